//! The Debian packages, installed on hosts with a real systemd.

use std::collections::BTreeSet;
use std::path::Path;

use tests::lab::debian::{LEGACY_DAEMON, fetch};
use tests::lab::{Booted, Desktop, HostName, Lab, Login};
use tests::wait::{Progress, now, wait_until};

use crate::packaged_hosts::{
    ON_BROKER, ON_SERVER, ON_SINGLE_HOST, boot, boot_installed, install, list_sessions, set_up,
    share, shell, system, up,
};
use crate::versions::share_new;

const BROKER: HostName = HostName::broker(1);

/// Prints how long it takes from nothing to a login, without downloads.
#[test]
#[ignore = "needs root and X2Go software; all"]
fn farm_works_after_few_commands_on_new_systems_and_purge_leaves_nothing() {
    for name in ["bare-12", "bare-13"] {
        let lab = up(1, 2);
        let packages = share_new(&lab);
        let system = system(name);
        let names = [BROKER, HostName::server(1), HostName::server(2)];
        let hosts = names.map(|name| boot(&lab, name, &system));
        let [broker, servers @ ..] = &hosts;
        let before = hosts.each_ref().map(|host| shell(host, TRACES));

        let begun = now();
        set_up(&packages, &[broker], &servers.each_ref());
        log_in(&lab);
        println!(
            "{name}: alice sees her session after {:.0?}",
            begun.elapsed()
        );
        for (host, packages) in hosts.iter().zip([ON_BROKER, ON_SERVER, ON_SERVER]) {
            let found = shell(host, "x2gobrokerctl doctor");
            assert!(found.ends_with("No problems found.\n"), "{found}");
            files_have_their_owners_and_modes(host, packages);
            assert_eq!(shell(host, "systemctl --failed --no-legend"), "");
        }
        let agent = "chmod 750 /usr/lib/x2go/x2gobroker-agent";
        suggested_command_works(&servers[0], agent);
        suggested_command_works(broker, "systemctl stop x2gobroker-daemon");

        // These files are the administrator's.
        let keys = "stat --format='%U %a' /var/lib/x2gobroker-ca";
        shell(broker, "rm /etc/x2go/broker/defaults.conf");
        for host in &hosts {
            shell(host, "apt-get purge --yes 'x2gobroker*'");
        }
        assert_eq!(shell(broker, keys), "root 700\n");
        shell(broker, "rm -r /var/lib/x2gobroker-ca");
        assert_eq!(hosts.each_ref().map(|host| shell(host, TRACES)), before);
    }
}

/// Other tests rely on that.
#[test]
#[ignore = "needs root and X2Go software; all"]
fn host_from_a_layer_has_the_files_accounts_and_services_of_an_installation() {
    for name in ["debian-12", "debian-13"] {
        let lab = up(2, 0);
        let installed = boot(&lab, BROKER, &system(name));
        install(&installed, &share_new(&lab), ON_SINGLE_HOST);
        let layered = boot_installed(&lab, HostName::broker(2), name, ON_SINGLE_HOST);
        let [installed, layered] = [installed, layered]
            .map(|host| BTreeSet::from_iter(shell(&host, OUR_PARTS).lines().map(str::to_owned)));
        let differences = &installed ^ &layered;
        assert!(differences.is_empty(), "{name}: {differences:#?}");
    }
}

/// Logs alice in with X2Go Client, and waits until she sees her session.
fn log_in(lab: &Lab) {
    let login = Login::new("alice", "Desktop");
    let mut desktop = Desktop::log_in(lab, login).unwrap();
    desktop.wait_until_seen("XTerm").unwrap();
}

/// Breaks a host, and repairs it with the command that `x2gobrokerctl doctor` prints.
fn suggested_command_works(host: &Booted<'_>, break_it: &str) {
    let found = shell(host, &format!("{break_it}; ! x2gobrokerctl doctor"));
    let (_, remedy) = found.split_once("; run: ").unwrap();
    let remedy = remedy.lines().next().unwrap();
    shell(host, &format!("{remedy}; x2gobrokerctl doctor"));
}

#[test]
#[ignore = "needs root and X2Go software; all"]
fn update_from_the_original_keeps_the_configuration_and_serves_at_once() {
    let lab = up(1, 0);
    let host = boot_with_the_original(&lab);
    shell(&host, CONFIGURE);
    let configuration = shell(&host, CONFIGURATION);
    shell(
        &host,
        "systemctl restart x2gobroker-authservice x2gobroker-daemon",
    );
    // These programs open their sockets after the start of their units.
    wait_until(|| match list_sessions(&host) {
        Ok(answer) => Progress::when(answer.contains(PROFILE), || answer.clone()),
        Err(error) => Progress::NotYet(format!("{error:#}")),
    });

    let packages = share_new(&lab);
    install(&host, &packages, &["daemon"]);
    let answer = list_sessions(&host).unwrap();
    assert!(answer.contains(PROFILE), "{answer}");
    assert_eq!(shell(&host, CONFIGURATION), configuration);
}

#[test]
#[ignore = "needs root and X2Go software; all"]
fn units_survive_if_dpkg_removes_packages_of_the_original_last() {
    let lab = up(1, 0);
    let host = boot_with_the_original(&lab);
    // With these two, dpkg would overlook the conflict with x2gobroker-authservice, and keep it.
    shell(&host, "dpkg --remove x2gobroker-daemon x2gobroker");
    let packages = share_new(&lab);
    for package in ["common", "daemon"] {
        let file = format!("{packages}/x2gobroker-{package}_*.deb");
        shell(&host, &format!("dpkg --unpack --auto-deconfigure {file}"));
    }
    let unit = "/usr/lib/systemd/system/x2gobroker-authservice.service";
    // dpkg has deleted our file with the other package.
    shell(&host, &format!("test ! -e {unit}"));
    shell(&host, "dpkg --configure --pending --force-confold");
    shell(&host, &format!("test -f {unit}"));
    shell(&host, "systemctl is-active x2gobroker-authservice");
}

#[test]
#[ignore = "needs root and X2Go software; all"]
fn ca_of_the_first_version_moves_with_the_command_in_the_log_of_its_service() {
    let lab = up(1, 0);
    let host = boot(&lab, BROKER, &system("ready-12"));
    install(&host, &share_new(&lab), &["ca"]);
    shell(&host, "x2gobroker-ca init --farm office --dir /etc/x2go/ca");
    shell(&host, "! systemctl start x2gobroker-ca");
    let log = host.journal("x2gobroker-ca").unwrap();
    let (_, command) = log.split_once("; run: ").unwrap();
    shell(&host, command.lines().next().unwrap());
    let members = shell(&host, "x2gobroker-ca token --any-node; ls /etc/x2go");
    assert!(members.contains("x2gobroker-join agent@"), "{members}");
}

/// Returns a broker host with the packages of 0.0.4.3.
fn boot_with_the_original(lab: &Lab) -> Booted<'_> {
    let host = lab.boot(BROKER).unwrap();
    shell(&host, REMOVE_TEST_FILES);
    shell(&host, NO_RECOMMENDED_PACKAGES);
    let legacy = [LEGACY_DAEMON, &["x2gobroker-authservice"]].concat();
    let original = share(lab, "original", &fetch(&legacy).unwrap());
    shell(&host, &format!("apt-get install --yes {original}/*.deb"));
    host
}

fn files_have_their_owners_and_modes(host: &Booted<'_>, packages: &[&str]) {
    let list = include_str!("../../../deploy/files.txt");
    let (mut paths, mut wanted) = (String::new(), String::new());
    for line in list.lines().filter(|line| line.starts_with("x2go")) {
        let fields: Vec<&str> = line.split(' ').collect();
        let [package, mode, owner, group, source, folder] = fields[..] else {
            panic!("not six fields: {line}");
        };
        let name = Path::new(source).file_name().unwrap().to_str().unwrap();
        let is_installed = packages.contains(&package.trim_start_matches("x2gobroker-"));
        // Man pages are compressed.
        if is_installed && !source.starts_with("man/") && !source.contains('*') {
            paths += &format!(" {folder}/{name}");
            wanted += &format!("{mode} {owner} {group} {folder}/{name}\n");
        }
    }
    let found = shell(host, &format!("stat --format='%04a %U %G %n' {paths}"));
    assert_eq!(found, wanted);
}

/// Hosts of a lab can't download them.
const NO_RECOMMENDED_PACKAGES: &str =
    "echo 'APT::Install-Recommends \"false\";' >/etc/apt/apt.conf.d/lab";

const PROFILE: &str = "name=Kept by the update\n";

/// Changes files that belong to packages of 0.0.4.3, as administrators do.
const CONFIGURE: &str = "
    cd /etc/x2go
    sed -i 's/^name=MATE.*/name=Kept by the update/' broker/x2gobroker-sessionprofiles.conf
    echo '# changed' >>x2gobroker.conf
    echo '# changed' >>/etc/pam.d/x2gobroker";

const CONFIGURATION: &str = "
    cd /etc
    sha256sum x2go/x2gobroker.conf x2go/broker/*.conf pam.d/x2gobroker";

/// Removes the account that labs create, and the file with which container images forbid packages
/// to start services.
const REMOVE_TEST_FILES: &str = "
    userdel x2gobroker
    groupdel x2gobroker-users
    rm -rf /var/lib/x2gobroker /usr/sbin/policy-rc.d";

/// Lists everything that our packages may leave behind.
const TRACES: &str = "
    getent passwd x2gobroker x2gobroker-gateway x2gobroker-oidc x2gobroker-ca || :
    getent group x2gobroker x2gobroker-users || :
    dpkg-statoverride --list '*x2gobroker*' || :
    find /etc /run /usr /var -xdev -name '*x2gobroker*' -not -path '/var/cache/*' | sort
    find /etc/x2go/broker /etc/x2go/pki | sort || :";

const OUR_PARTS: &str = r"
    find /etc /usr /var/lib /var/log -path '*x2gobroker*' -printf '%p %u %g %m\n'
    grep x2gobroker /etc/passwd /etc/group /var/lib/dpkg/statoverride | sed 's/:[0-9]\+//g'
    systemctl list-units --plain --no-legend 'x2gobroker*'";
