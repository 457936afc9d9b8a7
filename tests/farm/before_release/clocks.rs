//! A farm that was switched off for weeks.

use tests::lab::HostName;
use tests::wait::{Progress, now, wait_until};

use crate::packaged_hosts::{
    ON_BROKER, ON_SERVER, boot_installed, form_farm, on_all, share, shell, up, wait_until_placing,
};
use crate::site::libfaketime;

#[test]
#[ignore = "needs root and X2Go software; all"]
fn farm_comes_back_without_a_command_after_its_certificates_have_expired() {
    let lab = up(1, 2);
    let clock = share(&lab, "clock", &[libfaketime().into()]);
    let roles = [
        (HostName::broker(1), ON_BROKER),
        (HostName::server(1), ON_SERVER),
        (HostName::server(2), ON_SERVER),
    ];
    let hosts = roles.map(|(name, packages)| boot_installed(&lab, name, "ready-12", packages));
    let hosts = hosts.each_ref();
    let [broker, servers @ ..] = &hosts;
    form_farm(&[broker], servers);

    let mut date = 0;
    for days in [21, 80] {
        date += days;
        on_all(&hosts, |host| {
            shell(host, SWITCH_OFF);
        });
        let environment = format!(
            "LD_PRELOAD={clock}/libfaketime.so.1 FAKETIME=+{date}d FAKETIME_DONT_FAKE_MONOTONIC=1"
        );
        let begun = now();
        on_all(&hosts, |host| {
            shell(host, &format!("environment='{environment}'; {SWITCH_ON}"));
        });
        wait_until_placing(broker);
        println!(
            "after {days} days, alice gets a server within {:.0?}",
            begun.elapsed()
        );
        for host in hosts {
            wait_until(|| {
                let found = shell(host, &format!("{environment} x2gobrokerctl doctor || :"));
                Progress::when(found.ends_with("No problems found.\n"), || found.clone())
            });
        }
    }
}

const SWITCH_OFF: &str = "
    systemctl list-unit-files --state=enabled --no-legend 'x2gobroker-*' | cut -d ' ' -f 1 >/run/units
    systemctl stop $(cat /run/units)";

/// Sets the clock of all our services, and starts them like a boot does.
const SWITCH_ON: &str = r#"
    mkdir -p /etc/systemd/system/x2gobroker-.service.d
    printf '[Service]\nEnvironment=%s\n' "$environment" >/etc/systemd/system/x2gobroker-.service.d/clock.conf
    systemctl daemon-reload
    systemctl --no-block start $(cat /run/units)"#;
