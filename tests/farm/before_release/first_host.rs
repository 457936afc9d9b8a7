//! `x2gobroker-setup` on hosts with our packages. The test of the README covers a broker without sessions.

use tests::lab::{Booted, CLIENT_HOST, Desktop, HostName, Lab, Login, WebCa, password};
use tests::wait::{Progress, wait_until};

use crate::packaged_hosts::{
    ON_BROKER, ON_SERVER, boot, install, shell, system, up, wait_until_ready,
};
use crate::versions::share_new;

#[test]
#[ignore = "needs root and X2Go software; all"]
fn one_host_becomes_a_farm_and_further_runs_change_only_what_is_asked() {
    let lab = &up(1, 2);
    let packages = share_new(lab);
    let system = system("ready-12");
    let [first, second] = &[1, 2].map(|n| boot(lab, HostName::server(n), &system));

    install(first, &packages, &["common", "daemon"]);
    assert!(refusal(first, "").contains("install the package x2gobroker-ca"));
    install(first, &packages, &["ca", "agent"]);
    assert!(refusal(first, "--certificate /etc/passwd --key /etc/passwd").contains("/etc/passwd"));
    shell(
        first,
        "test ! -e /var/lib/x2gobroker-ca/issuing.crt; test ! -e /etc/x2go/broker/ssl",
    );

    // An occupied port interrupts the first run after the CA was created.
    shell(
        first,
        "systemd-run --unit=other --socket-property=ListenStream=8443 /bin/true",
    );
    assert!(refusal(first, "").contains("journalctl -u x2gobroker-daemon"));
    shell(first, "systemctl stop other.socket");
    let printed = shell(first, "x2gobroker-setup");
    println!("{printed}");
    shell(
        first,
        "sed -i 's/^command=MATE/command=TERMINAL/' /etc/x2go/broker/*profiles.conf",
    );
    wait_until_ready(first, "s1");
    let own = shell(first, "cat /etc/x2go/broker/ssl/broker.crt");
    lab.write(CLIENT_HOST, "desk", TRUSTED, &own).unwrap();
    let login = Login {
        broker_url: url(&printed),
        ..Login::new("alice", "Desktop")
    };
    let trust = format!("--broker-cacertfile={TRUSTED}");
    let _desktop = Desktop::log_in_with(lab, login, &["--no-menu", &trust]).unwrap();
    let is_running = "pgrep -u alice -x xterm && x2gobrokerctl sessions | grep 'alice.*running'";
    wait_until(|| Progress::retry(first.exec(&["sh", "-c", is_running])));
    assert_eq!(shell(first, "x2gobrokerctl doctor"), "No problems found.\n");

    // The user page is still off, which is no fault of the URL. There is no provider.
    let sign_on = "! x2gobroker-setup sign-on --issuer https://localhost:1 --client-id x2go --claim sub \
        --public-url https://s1:8443 2>&1";
    let said = shell(first, sign_on);
    assert!(said.starts_with("Register this redirect URI"), "{said}");

    let state = || shell(first, &format!("{PROCESSES}; {FILES}"));
    let before = state();
    let again = shell(first, "x2gobroker-setup --farm other 2>&1");
    assert!(again.contains("--farm has no effect"), "{again}");
    assert_eq!(state(), before, "{again}");
    assert_eq!(url(&again), url(&printed));

    install(second, &packages, &[ON_SERVER, ON_BROKER].concat());
    shell(second, again.lines().last().unwrap());
    wait_until_ready(first, "s2");
    assert!(refusal(second, "").contains("CA is elsewhere"));
    shell(second, "test ! -e /var/lib/x2gobroker-ca/issuing.crt");

    check_given_certificate(lab, first);

    shell(
        first,
        "x2gobroker-setup --address s1; x2gobroker-agentd --leave --deadline 1s",
    );
    let again = shell(
        first,
        "x2gobroker-setup; ! systemctl is-active x2gobroker-agentd",
    );
    assert!(
        again.contains("role agent is off") && again.contains("agent@s1:"),
        "{again}"
    );

    // The broker of a farm that was set up by hand has no HTTPS.
    shell(
        first,
        "rm /etc/x2go/broker/defaults.conf; systemctl restart x2gobroker-daemon",
    );
    assert_listed(lab, url(&shell(first, "x2gobroker-setup")));
}

fn check_given_certificate(lab: &Lab, first: &Booted<'_>) {
    let ca = WebCa::new("Own web CA").unwrap();
    let issued = ca.issue("s1").unwrap();
    let write = format!(
        "cd /root; echo '{}' >new.crt; echo '{}' >new.key",
        issued.certificate, issued.key
    );
    let before = shell(first, PROCESSES);
    let printed = shell(
        first,
        &format!("{write}; x2gobroker-setup --certificate new.crt --key new.key 2>&1"),
    );
    assert!(printed.contains("the chain lacks the issuer"), "{printed}");
    assert_eq!(shell(first, PROCESSES), before);
    assert_eq!(
        shell(first, "stat -c '%U %G %a' /etc/x2go/broker/ssl/broker.key"),
        "root x2gobroker 640\n"
    );
    lab.write(CLIENT_HOST, "desk", TRUSTED, &ca.certificate().unwrap())
        .unwrap();
    assert_listed(lab, url(&printed));
}

fn assert_listed(lab: &Lab, url: &str) {
    let form = format!("task=listsessions&user=bob&password={}", password("bob"));
    let curl = ["curl", "-sS", "--cacert", TRUSTED, "-d", &form, url];
    let answer = lab.exec(CLIENT_HOST, "desk", &curl).unwrap();
    assert!(answer.contains("name=Desktop"), "{answer}");
}

/// Returns the output of a run that fails, with a umask that would hide new files from the services.
fn refusal(host: &Booted<'_>, options: &str) -> String {
    shell(
        host,
        &format!("umask 077; ! x2gobroker-setup {options} 2>&1"),
    )
}

fn url(printed: &str) -> &str {
    let (_, rest) = printed.split_once("--broker-url=").unwrap();
    rest.lines().next().unwrap()
}

const TRUSTED: &str = "/home/desk/trusted.crt";
const PROCESSES: &str = "systemctl show --property=MainPID x2gobroker-ca x2gobroker-renew x2gobroker-authservice \
                         x2gobroker-daemon x2gobroker-agentd";
const FILES: &str =
    "sha256sum /var/lib/x2gobroker-ca/issuing.* $(find /etc/x2go /etc/ssh -type f | sort)";
