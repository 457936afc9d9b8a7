//! Two brokers with keepalived, set up with the commands of docs/brokers.md, while X2Go Client logs in over both protocols.

use std::thread;

use tests::lab::{Booted, CLIENT_HOST, Desktop, HostName, Lab, Login};
use tests::wait::{Progress, now, wait_until};

use super::{CONTROLLER, REMEDY, create_domain};
use crate::one_name::NEW_HOST_KEYS;
use crate::packaged_hosts::{
    ON_BROKER, ON_SERVER, allow_ssh, boot, install, join_command, on_all, shell, system, up,
    wait_until_ready,
};
use crate::versions::share_new;

#[test]
#[ignore = "needs root and X2Go software; all"]
fn clients_get_profiles_after_a_stop_a_lost_directory_and_a_power_cut() {
    let lab = up(3, 1);
    let names = [CONTROLLER, FIRST, SECOND, HostName::server(1)];
    let [controller, first, second, server] =
        &names.map(|host| boot(&lab, host, &system("directory-12")));
    create_domain(controller, &[first, second]);
    set_up(&lab, [first, second], server);
    let wait_until_home =
        || wait_until(|| Progress::when(has_address(first) && !has_address(second), String::new));

    wait_until_home();
    log_in_after(&lab, "no fault", || {});
    check_doctor(first, second);
    wait_until_ready(second, "s1");
    wait_until_home();
    log_in_after(&lab, "a stop", || {
        shell(first, "systemctl stop x2gobroker-daemon");
    });
    shell(first, "systemctl start x2gobroker-daemon");
    wait_until_home();
    log_in_after(&lab, "SSSD has stopped", || {
        shell(first, "systemctl stop sssd");
        // Until then, right passwords are refused.
        wait_until(|| Progress::when(has_address(second), String::new));
    });
    shell(
        first,
        "x2gobrokerctl --broker broker1 status; systemctl start sssd",
    );
    wait_until_home();
    log_in_after(&lab, "a power cut", || lab.cut_off(FIRST).unwrap());
}

fn check_doctor(first: &Booted<'_>, second: &Booted<'_>) {
    let wait_for_doctor = |warns: bool| {
        let doctor = || shell(first, "x2gobrokerctl doctor || :");
        let is_expected = |said: String| {
            said.contains("only broker1 can hold") == warns && said.contains("floating") == warns
        };
        wait_until(|| Progress::when(is_expected(doctor()), doctor));
    };
    wait_for_doctor(false);
    shell(second, "systemctl stop keepalived");
    wait_for_doctor(true);
    shell(second, "systemctl start keepalived");
    wait_for_doctor(false);
}

fn set_up(lab: &Lab, brokers: [&Booted<'_>; 2], server: &Booted<'_>) {
    let packages = share_new(lab);
    let [first, second] = brokers;
    on_all(&brokers, |host| {
        install(host, &packages, ON_BROKER);
        shell(
            host,
            &format!("echo '{REMEDY}' >>/etc/sssd/sssd.conf; {ADMIT_ANNA}; {NEW_HOST_KEYS}"),
        );
    });
    allow_ssh(first, second);
    allow_ssh(second, first);
    // The server has no MATE, and would be ready only until its agent has noticed that.
    shell(
        first,
        "sed -i s/^command=MATE/command=TERMINAL/ /etc/x2go/broker/*profiles.conf",
    );
    type_in(
        first,
        "x2gobroker-setup --name desktops.example.org --name broker1",
    );
    install(server, &packages, ON_SERVER);
    shell(server, &join_command(first, "--any-node"));
    shell(
        second,
        "x2gobroker-setup --from broker1 --spare-ca --ssh-host-keys",
    );
    on_all(&brokers, |host| {
        type_in(host, COPY_EXAMPLES);
        let [one, other] = [FIRST, SECOND].map(Lab::address);
        shell(
            host,
            &format!(
                "sed -i 's/192.0.2.11$/{one}/; s/192.0.2.12$/{other}/; s/192.0.2.10/10.77.0.24/' /etc/keepalived/keepalived.conf"
            ),
        );
        type_in(
            host,
            "systemctl reenable keepalived\nsystemctl restart keepalived",
        );
        wait_until_ready(host, "s1");
    });
    shell(first, "cp /etc/x2go/broker/ssl/broker.crt /lab");
    // Without the second address, no client can avoid the fault.
    let name = format!("echo {FLOATING} desktops.example.org >>/etc/hosts");
    lab.exec(CLIENT_HOST, "root", &["sh", "-c", &name]).unwrap();
}

/// The users begin to type when `fault` returns.
fn log_in_after(lab: &Lab, name: &str, fault: impl FnOnce()) {
    let clients = URLS.map(|broker_url| {
        let login = Login {
            broker_url,
            user: "anna@corp.example",
            profile: "",
        };
        Desktop::open(
            lab,
            login,
            &["--no-menu", "--broker-cacertfile=/lab/broker.crt"],
        )
        .unwrap()
    });
    let begun = now();
    fault();
    thread::scope(|scope| {
        for (mut client, url) in clients.into_iter().zip(URLS) {
            scope.spawn(move || {
                client.type_password("pw-anna").unwrap();
                println!(
                    "FIGURE profiles from {url} after {name}: {:.1?}",
                    begun.elapsed()
                );
            });
        }
    });
}

fn has_address(host: &Booted<'_>) -> bool {
    shell(host, "ip address").contains(FLOATING)
}

fn type_in(host: &Booted<'_>, commands: &str) {
    assert!(include_str!("../../../../docs/brokers.md").contains(commands));
    println!("# {commands}\n{}", shell(host, commands));
}

const FIRST: HostName = HostName::broker(1);
const SECOND: HostName = HostName::broker(3);
/// That of the first broker.
const FLOATING: &str = "10.77.0.241";
const URLS: [&str; 2] = [
    "https://desktops.example.org:8443/plain/",
    "ssh://desktops.example.org:22/usr/bin/x2gobroker-ssh",
];
const ADMIT_ANNA: &str = "systemctl restart sssd; gpasswd -a anna@corp.example x2gobroker-users; rm /etc/ssh/sshd_config.d/hardening.conf";
const COPY_EXAMPLES: &str = "cp /usr/share/doc/x2gobroker-daemon/examples/keepalived.conf /etc/keepalived
install -Dm644 /usr/share/doc/x2gobroker-daemon/examples/keepalived-unit.conf /etc/systemd/system/keepalived.service.d/x2gobroker.conf";
