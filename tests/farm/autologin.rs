//! Automatic login to X2Go servers with temporary SSH keys.
//!
//! sshd accepts no passwords here, so every successful login used a key. `tests/shim` shows that keys
//! are removed in time, also if the agent was killed.

use tests::lab::{CLIENT_HOST, ClientRelease, Desktop, HostName, Lab, Login, Pyhoca, password};
use tests::wait::{Progress, now, wait_until};

use crate::requests::give_passwords;
use crate::site::{BROKER, LabSite, ServerSettings, Setup};

const S1: HostName = HostName::server(1);
const S2: HostName = HostName::server(2);

/// Profiles without any password option.
const PROFILES: &str = terminal_profiles!(
    "broker-session-autologin=true\n",
    "\
[farm]
name=Farm
host=s1

[nowhere]
name=Nowhere
host=s1
broker-authorized-keys=/nobody/can/make/%u

[through]
name=Through
host=s1
usesshproxy=true
sshproxytype=SSH
sshproxyhost=s2
sshproxyport=22
sshproxysameuser=true
sshproxysamekey=true
"
);

#[test]
#[ignore = "needs root and X2Go software; ci, all swapped"]
fn clients_start_and_take_over_sessions_without_a_password() {
    let setup = Setup {
        servers: 2,
        // A client on a busy machine can need more than the default of 20 s until it uses its key.
        settings: &[
            ("global", "autologin-key-life", "600"),
            ("global", "autologin-key-type", "ecdsa"),
        ],
        profiles: PROFILES,
        server_settings: ServerSettings::UntunedWithKeyFiles,
        ..Setup::default()
    };
    let mut site = LabSite::up(setup);
    check_missing_key(&site);
    for server in [S1, S2] {
        take_keys_only(&site.lab, server);
    }
    check_proxy(&site);
    check_take_over(&site);
    check_pyhoca(&site);
    give_passwords(&site, 2);
    check_own_key(&site);

    // Replicas use an agent again after it was killed. Keys last as long as configured, and are RSA keys by default.
    site.kill_agent(S1);
    site.start_agent(S1);
    site.reconfigure(Setup {
        settings: &[("global", "autologin-key-life", "3")],
        ..setup
    });
    wait_until(|| {
        let answer = select(&site, "user002", None);
        Progress::when(answer.contains("BEGIN RSA PRIVATE KEY"), || answer)
    });
    wait_for_keys(&site, S1, "user002", 0);
    check_choice(&site);
}

/// x2goclient asks for the password if no key was installed.
fn check_missing_key(site: &LabSite) {
    let login = Login::new("bob", "Nowhere");
    let desktop = Desktop::log_in_with_texts(&site.lab, login).unwrap();
    desktop
        .wait_for_text("Enter user account password:")
        .unwrap();
    let words = ["no key; the user types their password", "user=bob"];
    assert_eq!(site.logged(BROKER, &words).len(), 1);
}

/// x2goclient uses the same key for an SSH proxy.
fn check_proxy(site: &LabSite) {
    let (_desktop, session) = site.start_session(BROKER, "bob", "Through");
    wait_for_keys(site, S2, "bob", 1);
    assert_eq!(session.server, S1);
    // The connection comes from the proxy, not from the client.
    let from = site.script(S1, "ss -Htn state established sport = :22");
    let (proxy, client) = (Lab::address(S2), Lab::address(CLIENT_HOST));
    assert!(from.contains(&format!("{proxy}:")), "{from}");
    assert!(!from.contains(&format!("{client}:")), "{from}");
}

/// Each client takes the session over, with an ECDSA key of its own.
fn check_take_over(site: &LabSite) {
    let (desktop, session) = site.start_session(BROKER, "alice", "Farm");
    let mut desktops = vec![desktop];
    for release in ClientRelease::ALL {
        site.lab.use_client(release).unwrap();
        let n_before = keys(site, S1, "alice").len();
        let begun = now();
        let (desktop, taken) = site.start_session(BROKER, "alice", "Farm");
        println!("{release:?} resumed it after {:.1?}", begun.elapsed());
        assert_eq!(taken, session);
        desktops.push(desktop);
        // Some releases select the session twice, and get a key each time.
        let keys = keys(site, S1, "alice");
        assert!(keys.len() > n_before);
        let is_ecdsa = |key: &String| key.contains(" ecdsa-sha2-nistp256 ");
        assert!(keys.iter().all(is_ecdsa), "{keys:?}");
    }
    let taken = site.logged(BROKER, &["a running session is taken over"]);
    assert_eq!(taken.len(), desktops.len() - 1);
    let listed = site.lab.sessions(S1, "alice").unwrap();
    assert_eq!(listed, [session]);
}

/// Each client logs in only after its user has chosen between the session and a new one. Its RSA key lasts until
/// then, unlike that of a user without a session.
fn check_choice(site: &LabSite) {
    for release in ClientRelease::ALL {
        site.lab.use_client(release).unwrap();
        let mut desktop = Desktop::log_in(&site.lab, Login::new("alice", "Farm")).unwrap();
        desktop.wait_for_choice().unwrap();
        let newest = keys(site, S1, "alice").pop().unwrap();
        assert!(newest.contains(" ssh-rsa "), "{newest}");
        select(site, "user002", None);
        wait_for_keys(site, S1, "user002", 0);
        desktop.wait_until_seen("XTerm").unwrap();
        let session = desktop.wait_until_running("alice").unwrap();
        site.lab.wait_until_connected(&session);
    }
}

/// pyhoca-cli uses its own key.
fn check_pyhoca(site: &LabSite) {
    let pyhoca = Pyhoca::with_own_key(&site.lab, "http://broker1:8080/json/", "carol").unwrap();
    let mut client = pyhoca.start(&["--session-profile", "farm"]).unwrap();
    wait_until(|| {
        if !client.is_running() {
            return Progress::Failed("pyhoca-cli ended by itself".to_owned());
        }
        let listed = site.lab.sessions(S1, "carol").unwrap();
        let runs = listed.iter().any(|one| one.started && one.state == "R");
        Progress::when(runs, || format!("listed: {listed:?}"))
    });
    let keys = keys(site, S1, "carol");
    assert!(keys[0].contains("ssh-rsa"), "{keys:?}");
}

/// A key that the client sends is installed instead of one of the broker.
fn check_own_key(site: &LabSite) {
    let make = "ssh-keygen -q -t ed25519 -N '' -f own && cat own.pub";
    let make = ["sh", "-c", make];
    let public = site.lab.exec(CLIENT_HOST, "desk", &make).unwrap();
    let answer = select(site, "user001", Some(public.trim()));
    let accepted = "\"authentication_pubkey\": \"ACCEPTED\"";
    assert!(answer.contains(accepted), "{answer}");
    assert!(!answer.contains("PRIVATE"), "{answer}");
    let user = log_in_with_own_key(&site.lab, "user001").unwrap();
    assert_eq!(user.trim(), "user001");
    let refused = log_in_with_own_key(&site.lab, "bob").unwrap_err();
    let refused = format!("{refused:#}");
    assert!(refused.contains("Permission denied"), "{refused}");
}

/// Sends `selectsession` through `/json/`, optionally with a public key.
pub(crate) fn select(site: &LabSite, user: &str, key: Option<&str>) -> String {
    let key = key.map(|key| format!("pubkey={key}"));
    let fields = [
        "task=selectsession",
        "profile-id=farm",
        &format!("user={user}"),
        &format!("password={}", password(user)),
    ];
    let fields = fields.into_iter().chain(key.as_deref());
    let mut argv = vec!["curl", "-sS", "http://broker1:8080/json/"];
    argv.extend(fields.flat_map(|field| ["--data-urlencode", field]));
    site.lab.exec(CLIENT_HOST, "desk", &argv).unwrap()
}

/// Logs in to the first server with the key `own` of the client host. Returns the user name there.
fn log_in_with_own_key(lab: &Lab, user: &str) -> anyhow::Result<String> {
    let options = [
        "StrictHostKeyChecking=no",
        "UserKnownHostsFile=/dev/null",
        "BatchMode=yes",
        "IdentitiesOnly=yes",
        "LogLevel=ERROR",
    ];
    let mut argv = vec!["ssh", "-i", "own"];
    argv.extend(options.iter().flat_map(|option| ["-o", *option]));
    let account = format!("{user}@{S1}");
    argv.extend([account.as_str(), "id", "-un"]);
    lab.exec(CLIENT_HOST, "desk", &argv)
}

/// Configures sshd to refuse passwords.
pub(crate) fn take_keys_only(lab: &Lab, server: HostName) {
    // The first value of a setting counts.
    let change = "sed -i '1i PasswordAuthentication no' /etc/ssh/sshd_config";
    lab.exec(server, "root", &["sh", "-ec", change]).unwrap();
    lab.reload_sshd(server).unwrap();
    let address = server.to_string();
    let options = ["StrictHostKeyChecking=no", "UserKnownHostsFile=/dev/null"];
    let mut ask = vec!["ssh", "-o", "PreferredAuthentications=none"];
    ask.extend(options.iter().flat_map(|option| ["-o", *option]));
    ask.extend(["-l", "alice", &address, "true"]);
    wait_until(|| {
        let error = lab.exec(CLIENT_HOST, "desk", &ask).unwrap_err();
        let text = format!("{error:#}");
        Progress::when(text.contains("(publickey)"), || text)
    });
}

/// Returns the lines of the file in which the agent installs keys of a user.
fn keys(site: &LabSite, server: HostName, user: &str) -> Vec<String> {
    let file = format!("/home/{user}/.x2go/authorized_keys");
    let text = site.script(server, &format!("cat {file} 2>/dev/null || true"));
    text.lines().map(str::to_owned).collect()
}

/// Waits until a user has `n_keys` keys.
fn wait_for_keys(site: &LabSite, server: HostName, user: &str, n_keys: usize) {
    wait_until(|| {
        let lines = keys(site, server, user);
        Progress::when(lines.len() == n_keys, || format!("{lines:?}"))
    });
}
