//! A farm in a real Active Directory: Samba, and SSSD with its default settings.

mod browser;
mod failover;
mod faults;

use tests::lab::{Booted, Desktop, HostName, Lab, Login};
use tests::wait::{Progress, now, wait_until};

use crate::packaged_hosts::{boot, join_command, on_all, set_up, shell, system, up};
use crate::versions::share_new;

/// The hosts. Their files and services are those of the packages.
struct Farm<'a> {
    lab: &'a Lab,
    controller: Booted<'a>,
    broker: Booted<'a>,
    s1: Booted<'a>,
    s2: Booted<'a>,
}

#[test]
#[ignore = "needs root and X2Go software; all"]
fn refusals_name_their_cause_and_directory_users_get_desktops() {
    let lab = up(2, 2);
    let farm = Farm::up(&lab);
    check_first_day(&farm);
    farm.allow_broker();
    check_desktop(&farm);
    check_ssh_group(&farm);
    check_outage(&farm);
}

#[test]
#[ignore = "needs root and X2Go software; all"]
fn each_fault_of_a_server_costs_at_most_one_login_and_is_named_within_30_s() {
    let lab = up(2, 2);
    let farm = Farm::up(&lab);
    farm.allow_broker();
    let failures = [faults::with_a_step(&farm), faults::without_a_step(&farm)].concat();
    assert!(failures.is_empty(), "\n{}", failures.join("\n"));
}

/// SSSD refuses PAM services that it does not know.
fn check_first_day(farm: &Farm<'_>) {
    let refused = farm.test_password("Anna@corp.example", "pw-anna");
    assert!(
        refused.contains("the password is right, but PAM's account step refuses"),
        "{refused}"
    );
    assert!(refused.contains(REMEDY), "{refused}");
    let wrong = farm.test_password("anna@corp.example", "other");
    assert!(wrong.contains("user or password is wrong"), "{wrong}");
    let checked = shell(
        &farm.broker,
        "! x2gobrokerctl check-login anna@corp.example",
    );
    assert!(
        checked.contains("would stop on the broker: PAM's account step"),
        "{checked}"
    );

    let ask = |password| {
        let form = format!("task=listsessions&user=ben@corp.example&password={password}");
        shell(
            &farm.broker,
            &format!("curl -sS -w '%{{http_code}}' -d '{form}' http://broker1:8080/plain/"),
        )
    };
    assert_eq!(ask("pw-ben"), ask("other"), "clients must learn nothing");
    let audit = shell(
        &farm.broker,
        "journalctl -u x2gobroker-daemon -o cat | grep ben@corp",
    );
    assert!(
        audit.contains("PAM's account step refuses the user"),
        "{audit}"
    );
    farm.wait_for_doctor(REMEDY);
}

/// Anna has no home yet, and an ID in the range that Debian reserves. sshd takes only large keys, and no passwords.
fn check_desktop(farm: &Farm<'_>) {
    assert_eq!(shell(&farm.s1, "id -u anna@corp.example | cut -c 1"), "6\n");
    let mut desktop = Desktop::open(
        farm.lab,
        Login::new("Anna@corp.example", "Desktop"),
        &["--no-menu"],
    )
    .unwrap();
    desktop.type_password("pw-anna").unwrap();
    desktop.wait_until_seen("XTerm").unwrap();
    for command in ["sessions --user", "explain", "events --user", "check-login"] {
        let found = shell(
            &farm.broker,
            &format!("x2gobrokerctl {command} ANNA@corp.example"),
        );
        assert!(found.contains("anna@corp.example"), "{command}: {found}");
    }
    for (command, expected) in [
        ("desktops", "anna@corp.example@"),
        ("message hello", "shown in 1 session"),
    ] {
        let found = shell(
            &farm.broker,
            &format!("x2gobrokerctl {command} --all --user Anna@corp.example"),
        );
        assert!(found.contains(expected), "{command}: {found}");
    }
    print!(
        "{}",
        shell(
            &farm.broker,
            "x2gobrokerctl check-login anna@corp.example --all"
        )
    );
    farm.wait_for_doctor("No problems found.");
}

fn check_ssh_group(farm: &Farm<'_>) {
    let settings = "/etc/x2go/x2gobroker.conf";
    let missing = format!(
        "printf '\\n[ssh]\\ngroup = No Users\\n' >>{settings}; x2gobroker check-config 2>&1 || :"
    );
    let found = shell(&farm.broker, &missing);
    assert!(found.contains("there is no group \"No Users\""), "{found}");
    let correct = format!(
        "sed -i 's/No Users/Linux Users@corp.example/' {settings}; systemctl restart x2gobroker-daemon"
    );
    shell(&farm.broker, &correct);
    let list = |user| {
        format!("runuser -u {user}@corp.example -- x2gobroker-ssh --task listsessions 2>&1 || :")
    };
    let of_member = shell(&farm.broker, &list("anna"));
    assert!(of_member.contains("Access granted"), "{of_member}");
    let of_other = shell(&farm.broker, &list("ben"));
    assert!(!of_other.contains("Access granted"), "{of_other}");
}

/// SSSD has never looked this user up.
fn check_outage(farm: &Farm<'_>) {
    shell(&farm.controller, "systemctl stop samba-ad-dc");
    let begun = now();
    let refused = farm.test_password("user01@corp.example", "pw-user01");
    assert!(refused.contains("the directory is down"), "{refused}");
    farm.wait_for_doctor("SSSD reaches no server of the directory");
    println!("the outage was named after {:.0?}", begun.elapsed());
}

impl<'a> Farm<'a> {
    fn up(lab: &'a Lab) -> Self {
        let packages = share_new(lab);
        let system = system("directory-12");
        let boot = |host| boot(lab, host, &system);
        let farm = Self {
            lab,
            controller: boot(CONTROLLER),
            broker: boot(HostName::broker(1)),
            s1: boot(HostName::server(1)),
            s2: boot(HostName::server(2)),
        };
        create_domain(&farm.controller, &[&farm.broker, &farm.s1, &farm.s2]);
        set_up(&packages, &[&farm.broker], &[&farm.s1, &farm.s2]);
        shell(
            &farm.broker,
            &join_command(&farm.broker, "--role operator --node broker1"),
        );
        shell(&farm.broker, USE_KEYS);
        farm
    }

    fn allow_broker(&self) {
        shell(
            &self.broker,
            &format!("echo '{REMEDY}' >>/etc/sssd/sssd.conf; systemctl restart sssd"),
        );
        let accepted = self.test_password("ben@corp.example", "pw-ben");
        assert!(accepted.contains("succeeded"), "{accepted}");
    }

    fn test_password(&self, user: &str, password: &str) -> String {
        shell(
            &self.broker,
            &format!("echo {password} | x2gobroker-testauth -u {user} 2>&1 || :"),
        )
    }

    fn doctor(&self) -> String {
        shell(&self.broker, "x2gobrokerctl doctor 2>&1 || :")
    }

    fn wait_for_doctor(&self, part: &str) {
        wait_until(|| {
            let found = self.doctor();
            Progress::when(found.contains(part), || found)
        });
    }
}

fn create_domain(controller: &Booted<'_>, members: &[&Booted<'_>]) {
    let address = format!("controller={}", Lab::address(CONTROLLER));
    shell(controller, &format!("{address}{CREATE_DOMAIN}"));
    wait_until(|| Progress::retry(controller.exec(&["sh", "-ec", SHOW_DOMAIN])));
    shell(controller, CREATE_ZONE);
    on_all(members, |host| {
        shell(host, &format!("{address}{JOIN_DOMAIN}"));
    });
}

const CONTROLLER: HostName = HostName::broker(2);

const REMEDY: &str = "ad_gpo_map_remote_interactive = +x2gobroker";

const CREATE_DOMAIN: &str = r#"
    rm /etc/samba/smb.conf
    samba-tool domain provision --quiet --realm CORP.EXAMPLE --domain CORP --server-role dc --host-ip $controller \
        --adminpass Of-The-Admin-1 --option 'log level = 0'
    sed -i '/dns forwarder/d' /etc/samba/smb.conf
    samba-tool domain passwordsettings set --complexity=off --min-pwd-length=0
    python3 -c '
from samba.auth import system_session
from samba.param import LoadParm
from samba.samdb import SamDB
settings = LoadParm()
settings.load_default()
directory = SamDB(session_info=system_session(), lp=settings)
for user in ["anna", "ben"] + [f"user{number:02}" for number in range(1, 81)]:
    directory.newuser(user, f"pw-{user}")
directory.newgroup("Linux Users")
directory.add_remove_group_members("Linux Users", ["anna"])'
    echo "nameserver $controller" >/etc/resolv.conf
    systemctl unmask samba-ad-dc
    systemctl start samba-ad-dc"#;

const SHOW_DOMAIN: &str = "adcli info corp.example; ss -ltn | grep :389";

/// The names of the lab are in `/etc/hosts`. One that is removed there then gets the answer "no such name".
const CREATE_ZONE: &str =
    "samba-tool dns zonecreate localhost lab.test -U Administrator%Of-The-Admin-1";

/// sssd.conf is what realm(8) writes, apart from the range of IDs.
const JOIN_DOMAIN: &str = r#"
    printf 'nameserver %s\nsearch corp.example\n' $controller >/etc/resolv.conf
    printf '[libdefaults]\ndefault_realm = CORP.EXAMPLE\nrdns = false\n' >/etc/krb5.conf
    printf Of-The-Admin-1 | adcli join --stdin-password --domain-controller broker2.corp.example corp.example
    umask 077
    cat >/etc/sssd/sssd.conf <<END
[sssd]
domains = corp.example
services = nss, pam

[domain/corp.example]
id_provider = ad
access_provider = ad
cache_credentials = True
use_fully_qualified_names = True
default_shell = /bin/bash
fallback_homedir = /home/%u@%d
ldap_idmap_range_min = 60000
ldap_idmap_range_size = 5000
ldap_idmap_default_domain = corp.example
ldap_idmap_range_max = 65000
ldap_idmap_helper_table_size = 0
END
    umask 022
    pam-auth-update --enable mkhomedir
    printf 'RequiredRSASize 3072\nPasswordAuthentication no\n' >/etc/ssh/sshd_config.d/hardening.conf
    systemctl start sssd
    systemctl restart ssh
    id administrator@corp.example"#;

const USE_KEYS: &str = "
    sed -i 's/^usebrokerpass=.*/broker-session-autologin=true/' /etc/x2go/broker/x2gobroker-sessionprofiles.conf
    sed -i '/^\\[global\\]/a autologin-key-life = 120' /etc/x2go/x2gobroker.conf
    systemctl restart x2gobroker-daemon";
