//! Two brokers from our packages under one name. The second one is also the X2Go server.

use tests::lab::{Booted, CLIENT_HOST, Desktop, HostName, Lab, Login};
use tests::wait::{Progress, wait_until};

use crate::browser_desktop::tab::Tab;
use crate::packaged_hosts::{
    ON_BROKER, allow_ssh, boot_installed, list_sessions, on_all, shell, start_x2goserver, up,
    wait_for_text, wait_until_ready,
};
use crate::versions::share_new;

#[test]
#[ignore = "needs root and X2Go software"]
fn two_brokers_act_as_one_over_ssh_and_in_changes_and_faults() {
    let lab = up(2, 0);
    let packages = share_new(&lab);
    let boot =
        |number, packages| boot_installed(&lab, HostName::broker(number), "desktops-13", packages);
    let first = &boot(1, ON_BROKER);
    let second = &boot(2, &["common", "daemon", "agent", "browser"]);
    on_all(&[first, second], |host| {
        shell(host, "usermod -aG x2gobroker-users alice");
    });
    shell(second, NEW_HOST_KEYS);
    allow_ssh(first, second);
    allow_ssh(second, first);
    shell(first, &format!("ssh broker2 true; {SET_UP}"));
    let said = shell(second, "x2gobroker-setup --from broker1");
    assert_eq!(said.matches(" ssh-ed25519 ").count(), 2, "{said}");
    start_x2goserver(second);
    wait_until_ready(first, "broker2");
    wait_for_text(first, DOCTOR, "SSH host keys of broker2 differ");
    println!(
        "{}",
        shell(second, "x2gobroker-setup --from broker1 --ssh-host-keys")
    );
    assert!(!shell(first, DOCTOR).contains("host keys"));
    wait_until_ready(first, "broker2");

    check_ssh_clients(&lab, first);
    Tab::open(&lab, HostName::broker(1), "alice", "profile=farm").wait_for("picture");
    check_history(first, second, &packages);
    check_key_for_pushes(first, second);
    check_push(first, second);
    check_authservices(first, second);
    check_revocation(first, second);
}

/// The session starts at one broker, and resumes at the other.
fn check_ssh_clients(lab: &Lab, operator: &Booted<'_>) {
    let on_client = |script: &str| {
        lab.exec(CLIENT_HOST, "root", &["sh", "-ec", script])
            .unwrap()
    };
    on_client("cp /etc/hosts /run/hosts");
    let sessions = [1, 2].map(|number| {
        let address = Lab::address(HostName::broker(number));
        on_client(&format!(
            "echo {address} desktops | cat - /run/hosts >/etc/hosts"
        ));
        let login = Login {
            broker_url: "ssh://desktops:22/usr/bin/x2gobroker-ssh",
            user: "alice",
            profile: "Desktop",
        };
        let mut client = Desktop::log_in(lab, login).unwrap();
        client.wait_until_seen("X2GoAgent").unwrap();
        let listed = wait_for_text(operator, "x2gobrokerctl sessions", "running");
        let ids = listed
            .split_whitespace()
            .filter(|word| word.starts_with("alice-"));
        Vec::from_iter(ids.map(str::to_owned))
    });
    assert!(
        sessions[0] == sessions[1] && sessions[0].len() == 1,
        "{sessions:?}"
    );
    assert_eq!(
        on_client("grep -c '^desktops ' ~desk/.ssh/known_hosts"),
        "1\n"
    );

    let key = on_client("ssh-keygen -q -t ed25519 -N '' -f /run/key; cat /run/key.pub");
    let let_in = format!("mkdir -p ~bob/.ssh; echo '{key}' >>~bob/.ssh/authorized_keys");
    shell(
        operator,
        &format!("usermod -aG x2gobroker-users bob; {let_in}"),
    );
    on_client(
        "ssh -i /run/key -o StrictHostKeyChecking=no bob@broker1 SSH_CLIENT=192.0.2.7 x2gobroker-ssh --task listsessions",
    );
    let real = format!("bob logged in from {}", Lab::address(CLIENT_HOST));
    wait_for_text(operator, "x2gobrokerctl explain bob 2>&1 || :", &real);
}

/// Setup has turned the history on, because the farm is new.
fn check_history(first: &Booted<'_>, second: &Booted<'_>, packages: &str) {
    let log_in = |host, user: &str, password: &str| {
        let form = format!("task=listsessions&user={user}&password={password}");
        shell(host, &format!("curl -sS -d '{form}' 127.0.0.1:8080/plain/"));
    };
    log_in(first, "bob", "wrong");
    log_in(first, "pw-bob", "bob");
    log_in(second, "bob", "pw-bob");
    // Setup has restarted the agent, which a broker may have seen as a second join.
    let n_joins = |events: &str| events.matches("broker2 joined").count();
    let n_before = n_joins(&shell(first, "x2gobrokerctl events"));
    on_all(&[first, second], |host| {
        let reinstall = format!("dpkg --install {packages}/x2gobroker-daemon_*.deb");
        shell(
            host,
            &format!("systemctl restart x2gobroker-daemon; {reinstall}"),
        );
    });
    for text in ["broker1: bob was refused", "broker2: bob logged in"] {
        wait_for_text(first, "x2gobrokerctl explain bob 2>&1 || :", text);
    }
    let events = wait_for_text(first, "x2gobrokerctl events", "alice on broker2");
    assert!(n_joins(&events) <= n_before, "{events}");

    // Nothing is saved at this end, as in a power cut.
    log_in(first, "carol", "wrong");
    let stored = wait_for_text(first, "cat /var/lib/x2gobroker/history", "carol");
    assert!(!stored.contains("pw-bob"), "{stored}");
    shell(
        first,
        "systemctl kill --signal KILL x2gobroker-daemon; systemctl restart x2gobroker-daemon",
    );
    wait_for_text(
        first,
        "x2gobrokerctl explain carol 2>&1 || :",
        "carol was refused",
    );
    wait_until_ready(first, "broker2");
}

/// Takes root's own keys and known hosts away, so that the later pushes have only what setup has made.
fn check_key_for_pushes(first: &Booted<'_>, second: &Booted<'_>) {
    on_all(&[first, second], |host| {
        shell(
            host,
            "cd /root/.ssh; mv id_ed25519 own_key; rm config known_hosts",
        );
    });
    let login = "ssh -n -i /var/lib/x2gobroker-setup/push-key -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null";
    for (arguments, expected) in [
        ("broker1 id", "the input is not from x2gobroker-setup"),
        ("-W localhost:22 broker1", "administratively prohibited"),
    ] {
        let said = shell(second, &format!("! {login} {arguments} 2>&1"));
        assert!(said.contains(expected), "{said}");
    }
}

fn check_revocation(first: &Booted<'_>, second: &Booted<'_>) {
    shell(first, USE_HTTPS);
    wait_for_text(first, "cat /var/lib/x2gobroker/shared-keys || :", "broker2");
    shell(first, "x2gobrokerctl revoke broker2");
    wait_for_text(first, "cat /etc/x2go/pki/auth/revoked || :", "* broker2");
    let push = format!("echo name=Revoked >>{PROFILES}; ! x2gobrokerctl push 2>&1");
    let said = shell(second, &push);
    assert!(said.contains("this broker was revoked"), "{said}");
    shell(first, &format!("! grep Revoked {PROFILES}"));
    let left = "broker2 was revoked or retired, but can still log in as root";
    wait_for_text(first, DOCTOR, left);
    shell(first, "sed -i /root@broker2/d /root/.ssh/authorized_keys");
    wait_until(|| Progress::when(!shell(first, DOCTOR).contains(left), String::new));

    let exposed = "broker2 had the private key";
    wait_for_text(first, DOCTOR, exposed);
    shell(first, "rm /etc/x2go/broker/ssl/broker.*; x2gobroker-setup");
    assert!(!shell(first, "x2gobrokerctl check-config 2>&1 || :").contains(exposed));
}

fn check_push(first: &Booted<'_>, second: &Booted<'_>) {
    let push = |edit: &str| {
        println!("{}", shell(first, &format!("{edit}; x2gobrokerctl push")));
    };
    push(&format!(
        "printf '[cad]\nhost=@all\nacl-users-allow=alice\n' >>{PROFILES}"
    ));
    assert!(list_sessions(second).unwrap().contains("[cad]"));
    shell(first, &format!("sed -i s/=alice/=bob/ {PROFILES}"));
    let found = shell(second, DOCTOR);
    assert!(
        found.contains(&format!(
            "broker2 is behind: {PROFILES} is newer on broker1"
        )),
        "{found}"
    );
    wait_for_text(
        first,
        "x2gobrokerctl check-login alice --profile cad 2>&1 || :",
        "The brokers disagree about ",
    );
    let said = shell(second, "! x2gobrokerctl push 2>&1");
    assert!(
        said.contains("would undo") && said.contains("were missed: broker1"),
        "{said}"
    );
    // This one needs a restart.
    push("printf '[status]\nbind = 127.0.0.1:7470\n' >>/etc/x2go/x2gobroker.conf");
    for host in [first, second] {
        assert!(!list_sessions(host).unwrap().contains("[cad]"));
        assert_eq!(shell(host, READINESS), "ok\n");
    }
    assert!(!shell(second, DOCTOR).contains("is behind"));
}

fn check_authservices(first: &Booted<'_>, second: &Booted<'_>) {
    shell(first, WRONG_PASSWORDS);
    assert!(!first.journal("x2gobroker-daemon").unwrap().contains(ASIDE));
    shell(first, "systemctl kill --signal STOP x2gobroker-authservice");
    wait_for_text(first, READINESS, ASIDE);
    wait_until(|| Progress::when(list_sessions(first).is_err(), String::new));
    wait_for_text(
        first,
        "x2gobrokerctl --broker broker1 status",
        "refuses clients, sees 1",
    );
    // Neither can stand in for the other.
    shell(second, "systemctl stop x2gobroker-authservice");
    wait_for_text(first, READINESS, "ok");
    assert!(!second.journal("x2gobroker-daemon").unwrap().contains(ASIDE));
    shell(first, "systemctl kill --signal CONT x2gobroker-authservice");
    wait_for_text(second, READINESS, ASIDE);
    shell(second, "systemctl start x2gobroker-authservice");
    wait_for_text(second, READINESS, "ok");
    assert!(second.journal("x2gobroker-daemon").unwrap().contains(ASIDE));
}

/// Hosts with the same system have the same keys.
pub(crate) const NEW_HOST_KEYS: &str =
    "rm /etc/ssh/ssh_host_*; ssh-keygen -A; systemctl restart ssh";
const DOCTOR: &str = "x2gobrokerctl doctor || :";
const PROFILES: &str = "/etc/x2go/broker/x2gobroker-sessionprofiles.conf";
const READINESS: &str = "curl -sS 127.0.0.1:7470/readyz";
const ASIDE: &str = "can't check logins";

/// Tabs speak no TLS, and the client host has neither a printer nor an sshd for shared folders.
const SET_UP: &str = r"
    x2gobroker-setup --browser-desktops
    cd /etc/x2go/broker
    printf '[daemon]\nDAEMON_BIND_ADDRESS=0.0.0.0:8080\n' >defaults.conf
    sed -i 's/^command=MATE/command=xterm\nrootless=false\nprint=false\nfstunnel=false/' x2gobroker-sessionprofiles.conf
    systemctl restart x2gobroker-daemon";

const USE_HTTPS: &str = "rm /etc/x2go/broker/defaults.conf; x2gobroker-setup";

/// From many addresses, so that the limits let them reach PAM.
const WRONG_PASSWORDS: &str = r#"
    seq 2 121 | xargs -P 40 -I N curl -sS --interface 127.0.0.N -d "task=listsessions&user=userN&password=wrong" 127.0.0.1:8080/plain/"#;
