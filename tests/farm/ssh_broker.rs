//! x2goclient with a broker over SSH: password, key, Kerberos, and x2gobroker-ssh as a forced command.

use tests::lab::{CLIENT_HOST, ClientRelease, Desktop, HostName, Lab, Login, password};
use tests::process::Process;
use tests::wait::{Progress, now, wait_until};

use crate::mesh::{operate_farm, program};
use crate::site::{BROKER, LabSite, Setup};

const S1: HostName = HostName::server(1);
pub(crate) const URL: &str = "ssh://broker1:22/usr/bin/x2gobroker-ssh";
const SSH: &str = "/usr/bin/x2gobroker-ssh";

#[test]
#[ignore = "needs root and X2Go software"]
fn session_starts_over_ssh_with_password_key_kerberos_and_forced_command() {
    let setup = Setup {
        servers: 1,
        profiles: PROFILES,
        settings: &[
            ("global", "client-events", "true"),
            ("global", "client-live-event", "2"),
        ],
        ssh: true,
        ..Setup::default()
    };
    let site = LabSite::up(setup);
    let _sshd = start_sshd(&site.lab);
    let public = make_key(&site.lab);
    let [alice, bob, carol] = ["alice", "bob", "carol"].map(|user| Person {
        user,
        public: &public,
    });
    carol.let_in(&site.lab, "");
    alice.let_in(&site.lab, "");
    // Forced command for bob. x2goclient needs a pty for its first command.
    bob.let_in(&site.lab, &format!("command=\"{SSH}\",restrict,pty "));

    check_access_control(&site, [&alice, &bob, &carol]);
    let _kerberos = start_kerberos(&site);

    let key = format!("--broker-ssh-key={KEY}");
    for release in ClientRelease::ALL {
        println!("{release:?}");
        site.lab.use_client(release).unwrap();
        let with_password = client(&site, URL, "alice", "Farm", &["--no-menu"]);
        session_runs(&site, with_password, "alice", |desktop| {
            desktop.type_password(&password("alice")).unwrap();
        });
        for (url, option) in [(URL, key.as_str()), (KERBEROS_URL, "--broker-krblogin")] {
            let without_password = client(&site, url, "bob", "With key", &["--no-menu", option]);
            session_runs(&site, without_password, "bob", |desktop| {
                answer_server(desktop, "bob");
            });
        }
    }
}

/// As when the directory is down while the broker starts.
#[test]
#[ignore = "needs root and X2Go software"]
fn front_end_opens_when_its_group_appears() {
    let site = LabSite::up(Setup {
        servers: 1,
        settings: &[("ssh", "group", "late")],
        ssh: true,
        ..Setup::default()
    });
    site.script(BROKER, "groupadd --users alice late");
    let ssh = program("x2gobroker-ssh");
    let list = |user| {
        site.lab
            .exec(BROKER, user, &[&ssh, "--task", "listsessions"])
    };
    let answer = wait_until(|| Progress::retry(list("alice")));
    assert!(answer.contains("\nEND_USER_SESSIONS\n"), "{answer}");
    let refused = format!("{:#}", list("bob").unwrap_err());
    assert!(refused.contains("exit status: 126"), "{refused}");
}

/// These hosts have no logind, so the address is unknown.
#[test]
#[ignore = "needs root and X2Go software"]
fn open_ssh_connection_is_a_login_that_ends() {
    let site = LabSite::up(Setup {
        servers: 1,
        profiles: terminal_profiles!(
            "host=s1\n",
            "[farm]\nname=Farm\nusebrokerpass=true\n[auto]\nbroker-session-autologin=true\n\
             [office]\nacl-clients-allow=192.0.2.0/24, 127.0.0.1\n"
        ),
        ssh: true,
        ..Setup::default()
    });
    let lab = &site.lab;
    let _sshd = start_sshd(lab);
    let public = &make_key(lab);
    let [alice, bob] = ["alice", "bob"].map(|user| Person { user, public });
    alice.let_in(lab, "");
    bob.let_in(lab, &format!("command=\"{SSH}\",restrict "));
    let list = format!("{SSH} --task listsessions");
    for claim in ["", "SSH_CLIENT=192.0.2.7", "env -i"] {
        let answer = alice.run(lab, &format!("{claim} {list}")).unwrap();
        assert!(
            answer.contains("[farm]") && !answer.contains("[office]"),
            "{claim}: {answer}"
        );
    }

    let selected = alice
        .run(lab, &format!("{SSH} --task selectsession --sid auto"))
        .unwrap();
    let keys = site.script(
        S1,
        "/usr/lib/x2go/x2gobroker-authorizedkeys alice; cat ~alice/.x2go/authorized_keys || :",
    );
    assert!(
        keys.contains(" AAAA") && !keys.contains("from="),
        "{selected}{keys}"
    );

    let ssh = |user: &str, rest: &str| {
        let line = format!("ssh -i {KEY} -S /tmp/to-{user} {user}@broker1 {rest}");
        lab.exec(CLIENT_HOST, "desk", &["sh", "-c", &line]).unwrap()
    };
    let list_again = |user| ssh(user, &format!("{list} 2>&1"));
    let is_ended = |user| list_again(user).contains("your login has been ended");
    for user in ["alice", "bob"] {
        ssh(user, "-MNf </dev/null >/dev/null 2>&1");
    }
    let (_desktop, session) = site.start_session(BROKER, "bob", "Farm");
    lab.wait_until_connected(&session);
    wait_until(|| {
        let listed = operate_farm(lab, &["sessions"]);
        Progress::when(listed.contains("running"), || listed)
    });
    let said = operate_farm(lab, &["end-logins", "bob"]);
    assert!(
        said.contains(&format!("{} is suspended", session.id)),
        "{said}"
    );
    assert_eq!(lab.sessions(S1, "bob").unwrap()[0].state, "S");
    assert!(is_ended("bob"));
    assert!(list_again("alice").contains("[farm]"));
    site.script(BROKER, "echo alice:other | chpasswd");
    wait_until(|| Progress::when(is_ended("alice"), || list_again("alice")));
    for person in [alice, bob] {
        assert!(person.run(lab, &list).unwrap().contains("[farm]"));
    }
}

fn check_access_control(site: &LabSite, [alice, bob, carol]: [&Person<'_>; 3]) {
    let list = format!("{SSH} --user alice --task listsessions");
    let begun = now();
    let answer = alice.run(&site.lab, &list).unwrap();
    println!("ssh with listsessions took {:.1?}", begun.elapsed());
    assert!(answer.starts_with("AUTHID:"), "{answer}");
    assert!(answer.contains("\nuser=alice\n"), "{answer}");
    assert!(answer.contains("\nEND_USER_SESSIONS\n"), "{answer}");
    // The SSH account decides, not `--user`; and the forced command runs nothing else.
    let answer = bob.run(&site.lab, &list).unwrap();
    assert!(answer.contains("\nuser=bob\n"), "{answer}");
    let refused = bob.run(&site.lab, "id").unwrap_err();
    let refused = format!("{refused:#}");
    assert!(refused.contains("exit status: 2"), "{refused}");
    assert!(
        refused.contains("only the session broker can be run here"),
        "{refused}"
    );
    let refused = carol.run(&site.lab, &list).unwrap_err();
    let refused = format!("{refused:#}");
    assert!(refused.contains("exit status: 126"), "{refused}");
    assert!(
        refused.contains("members of the group x2gobroker-users"),
        "{refused}"
    );
}

fn client<'a>(
    site: &'a LabSite,
    broker_url: &str,
    user: &str,
    profile: &str,
    options: &[&str],
) -> Desktop<'a> {
    let login = Login {
        broker_url,
        user,
        profile,
    };
    Desktop::open(&site.lab, login, options).unwrap()
}

fn session_runs(
    site: &LabSite,
    mut desktop: Desktop<'_>,
    user: &str,
    log_in: impl FnOnce(&mut Desktop<'_>),
) {
    let begun = now();
    log_in(&mut desktop);
    let session = desktop.wait_until_running(user).unwrap();
    println!("{} runs after {:.1?}", session.id, begun.elapsed());
    assert_eq!(session.server, S1);
    // Any event: the client sends each only once, and a busy broker may miss one. X2Go Client 4.1.2.3 adds
    // options that x2gobroker-ssh must ignore.
    site.wait_until_logged(BROKER, &["client event", &session.id]);
    let asked = site.logged(BROKER, &["request over SSH", "selectsession", user]);
    assert!(!asked.is_empty());
    drop(desktop);
    let end = ["x2goterminate-session", session.id.as_str()];
    site.lab.exec(S1, user, &end).unwrap();
    // That command only sends a signal. The next user gets the same display, so it has to be free.
    let free_display = format!("pkill -KILL -u {user} || :; rm -f /tmp/.X*-lock /tmp/.X11-unix/X*");
    site.script(S1, &free_display);
}

/// Types the password for the X2Go server. The broker needs none, as the client has a key for it.
fn answer_server(desktop: &mut Desktop<'_>, user: &str) {
    let title = desktop.wait_for_message().unwrap();
    assert_eq!(title, format!("{user}@s1:22"));
    desktop.type_into_message(&password(user)).unwrap();
}

pub(crate) fn start_sshd(lab: &Lab) -> Process {
    let install = ["install", "-m", "755", &program("x2gobroker-ssh"), SSH];
    lab.exec(BROKER, "root", &install).unwrap();
    let sshd = ["/usr/sbin/sshd", "-D", "-e"];
    let mut sshd = lab.start(BROKER, "root", "sshd", &sshd).unwrap();
    sshd.wait_for_log(&["Server listening"]).unwrap();
    sshd
}

/// Gives bob a Kerberos ticket on the client host, and starts a second sshd that accepts it.
fn start_kerberos(site: &LabSite) -> Process {
    for host in [CLIENT_HOST, BROKER] {
        site.script(host, &format!("printf '{REALM}' >/etc/krb5.conf"));
    }
    site.script(BROKER, KERBEROS);
    let forced = format!("ForceCommand={SSH}");
    let sshd = ["/usr/sbin/sshd", "-D", "-e", "-p", KERBEROS_PORT];
    let options = ["-o", "GSSAPIAuthentication=yes", "-o", &forced];
    let sshd = [&sshd[..], &options].concat();
    let mut sshd = site.lab.start(BROKER, "root", "sshd", &sshd).unwrap();
    sshd.wait_for_log(&["Server listening"]).unwrap();
    // x2goclient runs ssh(1), which must know the host.
    let log_in = format!(
        "echo {} | kinit bob; ssh -p {KERBEROS_PORT} -o StrictHostKeyChecking=no bob@broker1 '{SSH} --task testcon'",
        password("bob")
    );
    let log_in = ["sh", "-ec", &log_in];
    site.lab.exec(CLIENT_HOST, "desk", &log_in).unwrap();
    sshd
}

/// Creates a key pair on the client host, and returns the public key.
fn make_key(lab: &Lab) -> String {
    let make = [
        "ssh-keygen",
        "-q",
        "-t",
        "rsa",
        "-m",
        "PEM",
        "-N",
        "",
        "-f",
        KEY,
    ];
    lab.exec(CLIENT_HOST, "desk", &make).unwrap();
    let public = format!("{KEY}.pub");
    lab.exec(CLIENT_HOST, "desk", &["cat", &public]).unwrap()
}

/// A user whose broker account accepts the key.
struct Person<'a> {
    user: &'static str,
    public: &'a str,
}

impl Person<'_> {
    /// Adds the key to the account on the broker host, with these options.
    fn let_in(&self, lab: &Lab, options: &str) {
        let path = format!("/home/{}/.ssh/authorized_keys", self.user);
        let line = format!("{options}{}", self.public);
        lab.write(BROKER, self.user, &path, &line).unwrap();
    }

    /// Runs a command on the broker host by ssh(1), and returns its output.
    fn run(&self, lab: &Lab, line: &str) -> anyhow::Result<String> {
        let to = format!("{}@broker1", self.user);
        let ssh = [
            "ssh",
            "-i",
            KEY,
            "-o",
            "StrictHostKeyChecking=no",
            &to,
            line,
        ];
        lab.exec(CLIENT_HOST, "desk", &ssh)
    }
}

/// One profile that reuses the broker password, and one for users with a key: with `key` set, X2Go
/// Client connects at once and asks for a password if the key is refused.
const PROFILES: &str = terminal_profiles!(
    "host=s1\n",
    "\
[farm]
name=Farm
usebrokerpass=true

[key]
name=With key
key=/nowhere
"
);
const KEY: &str = "/home/desk/broker-key";

const KERBEROS_URL: &str = "ssh://broker1:2222/usr/bin/x2gobroker-ssh";
const KERBEROS_PORT: &str = "2222";
/// See krb5.conf(5).
const REALM: &str = r"[libdefaults]\ndefault_realm=LAB\n[realms]\nLAB={\nkdc=broker1\n}\n";
/// Starts the server of the realm, with accounts for bob and sshd.
const KERBEROS: &str = "
    kdb5_util create -r LAB -s -P master
    kadmin.local addprinc -pw pw-bob bob
    kadmin.local addprinc -randkey host/broker1
    kadmin.local ktadd host/broker1
    krb5kdc";
