//! Access rules with a directory service, and while a script writes the session profiles.

use std::cell::Cell;
use std::time::Duration;

use tests::lab::{HostName, Lab, farm_user, password};
use tests::process::{command, run};
use tests::wait::{Progress, wait_until};

use crate::mesh::PROFILES_PATH;
use crate::site::{AGENT_CONFIG, BROKER, LabSite, Setup};

/// Each rule spells its group or user in another way than the directory service returns it.
const PROFILES: &str = terminal_profiles!(
    "\
[allowed]
name=Allowed
host=s1
acl-groups-allow=Contractors

[allowed-user]
name=Allowed user
host=s1
acl-users-allow=Alice@CORP.example

[denied]
name=Denied
host=s1
acl-groups-allow=ALL
acl-groups-deny=CORP\\Contractors

[denied-user]
name=Denied user
host=s1
acl-users-allow=ALL
acl-users-deny=CORP\\Alice

[denied-perhaps]
name=Denied perhaps
host=s1
acl-groups-allow=ALL
acl-groups-deny=guests contractors
"
);

/// Installs the directory service on a host.
const INSTALL: &str = r"
cp /lab/libnss_lab.so.2 /usr/lib
sed -i -E 's/^(passwd|group):.*/\1: files lab/' /etc/nsswitch.conf
getent group CONTRACTORS";

fn install_directory(lab: &Lab, host: HostName, options: &[&str]) {
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/farm/directory.c");
    let mut compile = command("cc");
    compile
        .args(options)
        .args([source, "-shared", "-fPIC", "-o"]);
    run(compile.arg(lab.shared().join("libnss_lab.so.2"))).unwrap();
    lab.exec(host, "root", &["sh", "-ec", INSTALL]).unwrap();
}

#[test]
#[ignore = "needs root and X2Go software"]
fn users_and_groups_of_a_directory_are_meant_in_every_spelling() {
    let setup = Setup {
        servers: 1,
        profiles: PROFILES,
        ..Setup::default()
    };
    let lab = setup.hosts();
    install_directory(&lab, BROKER, &[]);
    let site = LabSite::start(lab, setup);
    for (user, expected) in [
        ("alice", &["allowed", "allowed-user"][..]),
        ("bob", &["denied", "denied-perhaps", "denied-user"]),
    ] {
        let answer = site.caller.list(BROKER, user).answer.unwrap();
        let seen: Vec<&str> = PROFILES
            .lines()
            .filter_map(|line| line.strip_circumfix('[', ']'))
            .filter(|id| answer.profile(id).is_some())
            .collect();
        let mut expected = expected.to_vec();
        expected.sort_unstable();
        let mut sorted = seen.clone();
        sorted.sort_unstable();
        assert_eq!(sorted, expected, "{user}");
    }
    let (_desktop, session) = site.start_session(BROKER, "alice", "Allowed");
    println!("alice has the session {}", session.id);
    let hint = "may need its domain. Until it is corrected, it denies contractors";
    assert_eq!(site.logged(BROKER, &[hint]).len(), 1);
}

/// The agent and the broker agree on who a user is, and on the user of a login rule.
#[test]
#[ignore = "needs root and X2Go software"]
fn login_rules_are_for_users_of_a_directory_in_every_spelling() {
    let setup = Setup {
        servers: 1,
        settings: &[("logins", "CORP\\Alice", "bob")],
        ..Setup::default()
    };
    let server = HostName::server(1);
    let lab = setup.hosts();
    for host in [BROKER, server] {
        install_directory(&lab, host, &[]);
    }
    let mut site = LabSite::start(lab, setup);
    site.kill_agent(server);
    let rule = format!("echo \"logins = {{ 'CORP\\\\Alice' = 'bob' }}\" >>{AGENT_CONFIG}");
    site.script(server, &rule);
    site.start_agent(server);
    let select = |user: &str, login: &str| {
        let password = password("alice");
        let fields = [
            ("task", "selectsession"),
            ("sid", "farm"),
            ("user", user),
            ("login", login),
            ("password", password.as_str()),
        ];
        site.caller.post(BROKER, &fields)
    };
    for (user, login) in [
        ("alice", "alice"),
        ("ALICE", "ALICE"),
        ("ALICE", "alice"),
        ("alice", "bob"),
        ("alice@corp.example", "bob"),
    ] {
        wait_until(|| Progress::retry(select(user, login).server().map(drop)));
        println!("{user} logs in as {login}");
    }
    assert!(select("alice", "carol").server().is_err());
}

#[test]
#[ignore = "needs root and X2Go software"]
fn group_with_seventy_thousand_members_allows_and_denies_them() {
    let setup = Setup {
        servers: 1,
        open: true,
        profiles: "[allowed]\nname=Allowed\nhost=s1\nacl-groups-allow=crowd\n\
                   [denied]\nname=Denied\nhost=s1\nacl-groups-allow=ALL\nacl-groups-deny=crowd\n",
        ..Setup::default()
    };
    let lab = setup.hosts();
    install_directory(&lab, BROKER, &["-DLARGE"]);
    let site = LabSite::start(lab, setup);
    for (user, is_member) in [
        ("alice", true),
        ("bob", false),
        ("member1", true),
        ("member70000", true),
        ("member70001", false),
    ] {
        let answer = site.caller.list(BROKER, user).answer.unwrap();
        let sees = |id| answer.profile(id).is_some();
        let seen = (sees("allowed"), sees("denied"));
        assert_eq!(seen, (is_member, !is_member), "{user}");
    }
}

/// Looking up all names one by one takes 25 seconds.
#[test]
#[ignore = "needs root and X2Go software"]
fn five_thousand_names_in_a_slow_directory_do_not_delay_the_first_login() {
    let people: Vec<String> = (1..=5000).map(|number| format!("person{number}")).collect();
    let people = people.join(",");
    let profile = "[farm]\nname=Farm\nhost=s1\n";
    let profiles = format!("{profile}acl-users-allow=ALL\nacl-users-deny={people},alice\n");
    let setup = Setup {
        servers: 1,
        open: true,
        profiles: &profiles,
        ..Setup::default()
    };
    let lab = setup.hosts();
    install_directory(&lab, BROKER, &["-DSLOW"]);
    let create = ["install", "-m", "666", "/dev/null", "/tmp/lookups"];
    lab.exec(BROKER, "root", &create).unwrap();
    let site = LabSite::start(lab, setup);
    let n_lookups = || -> u32 {
        let size = site.script(BROKER, "stat -c %s /tmp/lookups");
        size.trim().parse().unwrap()
    };
    let sees = |user: &str| {
        let answer = site.caller.list(BROKER, user).answer.unwrap();
        answer.profile("farm").is_some()
    };
    let n_users = Cell::new(0);
    let first_login = || {
        n_users.set(n_users.get() + 1);
        let user = farm_user(n_users.get());
        let call = site.caller.list(BROKER, &user);
        assert!(call.answer.unwrap().profile("farm").is_some(), "{user}");
        call.took
    };
    let median_of_first_logins = || {
        let mut times: Vec<Duration> = (0..21).map(|_| first_login()).collect();
        times.sort_unstable();
        times[times.len() / 2]
    };

    // On a busy machine, the broker begins to serve before it has looked up all names.
    wait_until(|| {
        let n_done = n_lookups();
        Progress::when(n_done >= 5000, || {
            format!("{n_done} lookups before any login")
        })
    });
    wait_until(|| Progress::when(sees("bob"), || "the list still denies everybody".to_owned()));
    // The refresh in the background can coincide with some logins, but not with all.
    wait_until(|| {
        let before = n_lookups();
        first_login();
        let n_during = n_lookups() - before;
        Progress::when(n_during == 0, || {
            format!("{n_during} names of the list were looked up during a first login")
        })
    });
    assert!(!sees("alice"));
    assert!(!sees("person4999"));
    let with_list = median_of_first_logins();

    site.reconfigure(Setup {
        profiles: profile,
        ..setup
    });
    wait_until(|| Progress::when(sees("alice"), || "the list is still used".to_owned()));
    let without = median_of_first_logins();
    println!("median of first logins: {with_list:.1?} with the list, {without:.1?} without");
}

/// Writes the file as a cron job does that asks a directory for the lists.
const GENERATE: &str = r#"
for round in $(seq "$2"); do
    {
        sleep 0.5
        printf '[farm]\nname=Farm\nhost=s1\n[board]\nname=Board\nhost=s1\n'
        sleep 2.5
        printf 'acl-users-allow=ALL\nacl-users-deny=alice\n# %s\n' "$round"
    } >"$1"
    sleep 2.5
done
touch /tmp/generated"#;

#[test]
#[ignore = "needs root and X2Go software"]
fn logins_get_complete_profiles_while_a_script_writes_them() {
    let site = LabSite::up(Setup {
        servers: 1,
        open: true,
        profiles: "[farm]\nname=Farm\nhost=s1\n",
        ..Setup::default()
    });
    // Few rounds show the fault. Before a release, there can be more.
    let rounds = std::env::var("X2GOBROKER_ROUNDS").unwrap_or_else(|_unset| "2".to_owned());
    site.lab
        .write(BROKER, "root", "/tmp/generate", GENERATE)
        .unwrap();
    let start = format!("sh /tmp/generate {PROFILES_PATH} {rounds} >/dev/null 2>&1 &");
    site.script(BROKER, &start);
    let is_running = || {
        site.script(BROKER, "ls /tmp/generated 2>&1 || :")
            .contains("No such")
    };
    let mut n_logins = 0;
    while is_running() {
        for _ in 0..20 {
            let answer = site.caller.list(BROKER, "alice").answer.unwrap();
            let sees = |id| answer.profile(id).is_some();
            assert_eq!((sees("farm"), sees("board")), (true, false), "{answer:?}");
            n_logins += 1;
        }
    }
    println!("{n_logins} logins");
    wait_until(|| {
        let answer = site.caller.list(BROKER, "bob").answer.unwrap();
        let is_new = answer.profile("board").is_some();
        Progress::when(is_new, || "the new profiles are not used".to_owned())
    });
}
