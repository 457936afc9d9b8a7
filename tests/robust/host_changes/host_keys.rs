//! The SSH host keys of brokers.

use tests::site::LoopbackSite;

use super::brokers::{PUSH, copy_from, three_brokers};
use super::rooted_host::{RootedHost, assert_same};

#[test]
fn host_keys_are_shared_only_on_request_and_come_back_at_retirement() {
    let site = LoopbackSite::create();
    let [first, second, third] = &with_keys(&site);
    let own = second.run(KEYS);
    assert!(
        first
            .run("x2gobroker-setup --export")
            .contains(r#""private":null"#)
    );
    first.run(&format!(
        "printf '[ssh]\ngroup = users\n' >>etc/x2go/x2gobroker.conf; {PUSH}"
    ));
    let said = second.run(&copy_from(0));
    assert!(
        said.contains("127.0.0.1 ssh-ed25519 public0\n127.0.0.1 ssh-ed25519 public1\n"),
        "{said}"
    );
    let share = copy_from(0) + " --ssh-host-keys";
    let said = second.run(&format!("{share} --dry-run"));
    assert!(said.contains("will see a changed key"), "{said}");
    assert_eq!(second.run(KEYS), own);

    let said = third
        .try_run(&format!("sed -i s/ed25519/rsa/ etc/ssh/key.pub; {share}"))
        .unwrap_err();
    assert!(said.contains("ssh-rsa here"), "{said}");
    // The second time, the shared keys are replaced.
    for name in ["public0", "newer"] {
        first.run(&format!("echo ssh-ed25519 {name} >etc/ssh/key.pub; echo secret-{name} | tee etc/ssh/key >state/ssh.service"));
        second.run(&share);
        assert_eq!(second.run(KEYS), first.run(KEYS));
        for other in [first, third] {
            other.run(&format!(
                "grep -x '|1|hashed ssh-ed25519 {name}' root/.ssh/known_hosts"
            ));
        }
    }
    let said = first.run("x2gobroker-ca revoke 127.0.0.3");
    for part in [
        "SSH host keys, if brokers share them",
        "127.0.0.3 may still log in as root",
    ] {
        assert!(said.contains(part), "{said}");
    }
    second.run("x2gobroker-retire; ! grep -r secret- etc var");
    assert_eq!(second.run(KEYS), own);
    assert_eq!(
        second.run("ls etc/ssh/key*"),
        "etc/ssh/key\netc/ssh/key.pub\n"
    );
}

#[test]
fn host_keys_that_the_admin_has_made_since_are_kept_at_retirement() {
    // Version 0.5.0 has noted no received keys.
    for before in [":", "rm var/lib/x2gobroker-setup/received-host-keys"] {
        let site = LoopbackSite::create();
        let [_first, second, _third] = &with_keys(&site);
        second.run(&format!("{} --ssh-host-keys; {before}", copy_from(0)));
        second.run("echo ssh-ed25519 fresh root@second >etc/ssh/key.pub; echo fresh | tee etc/ssh/key >state/ssh.service");
        let fresh = second.run(KEYS);
        let said = second.run("x2gobroker-retire");
        assert!(said.contains("Kept the SSH host key"), "{said}");
        assert_eq!(second.run(KEYS), fresh);
    }
}

#[test]
fn host_keys_are_the_same_after_any_interruption() {
    let site = LoopbackSite::create();
    let [_first, second, _third] = &with_keys(&site);
    let share = copy_from(0) + " --ssh-host-keys";
    second.run(&format!(
        "mkdir run/saved; cp -a etc state var run/saved; {share}"
    ));
    let expected = second.snapshot();
    for n_changes in 1.. {
        let Err(said) = second.try_run(&format!(
            "rm -r etc state var; cp -a run/saved/* .; {share} --stop-after {n_changes}"
        )) else {
            assert!(n_changes > 5);
            break;
        };
        assert!(said.contains("interrupted before"), "{said}");
        second.run(&share);
        assert_same(&second.snapshot(), &expected, &said);
    }
}

fn with_keys(site: &LoopbackSite) -> [RootedHost; 3] {
    let hosts = three_brokers(site);
    for (index, host) in hosts.iter().enumerate() {
        host.run(&format!(
            "echo HostKey /etc/ssh/key >>etc/ssh/sshd_config; echo ssh-ed25519 public{index} >etc/ssh/key.pub
            echo private{index} | tee state/ssh.service | install -m 600 /dev/stdin etc/ssh/key
            mkdir -p root/.ssh; echo '|1|hashed ssh-ed25519 public1' >root/.ssh/known_hosts"
        ));
    }
    hosts
}

/// Also prints the key that sshd has loaded.
const KEYS: &str =
    "cat etc/ssh/key etc/ssh/key.pub state/ssh.service; stat -c %a etc/ssh/key etc/ssh/key.pub";
