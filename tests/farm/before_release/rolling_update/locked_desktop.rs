//! A farm from `x2gobroker-setup` is updated in one night, and taken back in the next. Both of its brokers are servers, too.

use std::fs;

use tests::lab::{Booted, Desktop, Lab, Login};

use super::{B1, B2, BETWEEN_STEPS};
use crate::before_release::logins::Users;
use crate::one_name::NEW_HOST_KEYS;
use crate::packaged_hosts::{
    allow_ssh, boot, install, shell, start_x2goserver, system, up, update, wait_until_ready,
};
use crate::versions::{RELEASED, share_new, share_released};
use crate::week::host::Host;
use crate::week::plan::{ClientKind, Environment, Screen, Step};
use crate::week::{end_lost_clients, live_with_maintenance};

#[test]
#[ignore = "needs root and X2Go software; all"]
fn desktop_waits_while_clients_log_in_over_https_and_ssh() {
    let lab = up(2, 0);
    let [new, released] = [share_new(&lab), share_released(&lab)];
    let first = Host::with_packages(&lab, "desktops-13", &released);
    first.shell(ADD_HTTPS);
    first.restart("x2gobroker-daemon");
    let second = boot(&lab, B2, &system("desktops-13"));
    let hosts = [&first.system, &second];
    let mut nights = [(&new, false), (&released, true)].into_iter();
    let mut users = None;
    let mut replace_packages = |session: &str| {
        // Only now, so that the desktop is on the first host.
        let users = users.get_or_insert_with(|| {
            add_host(&first.system, &second, &released);
            Users::over_https_and_ssh(&lab, &hosts, "MATE", session.to_owned())
        });
        let (packages, is_released) = nights.next().unwrap();
        let mut seen = users.log_in_during(|| {
            for host in hosts {
                update(host, packages);
                let version = shell(host, "x2gobrokerctl --version");
                assert_eq!(version.contains(RELEASED), is_released, "{version}");
                users.work_for(BETWEEN_STEPS);
                use_x2go_client(&lab, &first.system);
            }
        });
        println!("{packages}: {seen}");
        // sshd answers while its broker restarts, so these clients don't try the next one; see docs/brokers.md.
        seen.failures
            .retain(|failure| !failure.contains("the session broker on this host is not running"));
        seen.assert_unnoticed();
    };
    let night = [
        Step::Cover(Screen::Locked),
        Step::Suspend,
        Step::Maintenance,
    ];
    let in_browser = ClientKind::Browser([1100, 700]);
    let steps = [
        &night[..],
        &[Step::Resume(in_browser), Step::Work],
        &night,
        &[Step::Resume(ClientKind::X2go), Step::Work],
    ];
    live_with_maintenance(
        &first,
        "alice",
        Environment::MateWithoutIcons,
        ClientKind::Browser([800, 600]),
        &steps.concat(),
        &mut replace_packages,
    );
}

fn add_host(first: &Booted<'_>, second: &Booted<'_>, packages: &str) {
    install(second, packages, &["common", "daemon", "agent", "browser"]);
    shell(second, NEW_HOST_KEYS);
    allow_ssh(second, first);
    shell(second, "x2gobroker-setup --from broker1");
    start_x2goserver(second);
    wait_until_ready(first, "broker2");
}

/// carol opens her only session over HTTPS at one broker, and then over SSH at the other.
fn use_x2go_client(lab: &Lab, first: &Booted<'_>) {
    let certificate = shell(first, "cat /etc/x2go/broker/ssl/broker.crt");
    fs::write(lab.shared().join("broker.crt"), certificate).unwrap();
    let options = [
        "--no-menu",
        "--sessionid=xterm",
        "--broker-cacertfile=/lab/broker.crt",
    ];
    for broker_url in [
        &format!("https://{B1}:8443/plain/"),
        &format!("ssh://{B2}:22/usr/bin/x2gobroker-ssh"),
    ] {
        let login = Login {
            broker_url,
            ..Login::new("carol", "")
        };
        let mut client = Desktop::log_in_with(lab, login, &options).unwrap();
        client.wait_until_seen("X2GoAgent").unwrap();
        end_lost_clients(lab);
    }
    let listed = shell(first, "x2gobrokerctl sessions");
    assert_eq!(listed.matches(" carol-").count(), 1, "{listed}");
}

/// The tabs of the week keep their plain HTTP.
const ADD_HTTPS: &str = r"
    cd /etc/x2go/broker
    printf '%s\n' X2GOBROKER_SSL_CERTFILE=$PWD/ssl/broker.crt X2GOBROKER_SSL_KEYFILE=$PWD/ssl/broker.key >>defaults.conf
    printf '[http]\nhttps-bind = 0.0.0.0:8443\n' >>../x2gobroker.conf";
