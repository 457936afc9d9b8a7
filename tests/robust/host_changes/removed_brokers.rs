//! What a broker can do to the others before and after it is removed from the farm.

use std::fs;

use tests::lab::WebCa;
use tests::site::LoopbackSite;
use tests::wait::{Progress, wait_until};

use super::brokers::{PUSH, copy_from, three_brokers};
use super::retirement::assert_refused;
use super::rooted_host::{RENEW, RootedHost};

#[test]
fn revoked_broker_changes_nothing_even_with_a_key_of_root() {
    let site = LoopbackSite::create();
    let [first, second, third] = &three_brokers(&site);
    second.run(&format!("echo name=Before >>{PROFILES}; {PUSH}"));
    let said = revoke_second(first, &[first, third]);
    for secret in ["HTTPS key", "sign-on.toml", "my-cookie"] {
        assert!(said.contains(secret), "{said}");
    }
    second.run(&format!("echo command=After >>{PROFILES}"));
    let said = second.try_run(PUSH).unwrap_err();
    assert_eq!(said.matches(REMOVED).count(), 2, "{said}");
    assert_refused(first, &copy_from(1), REMOVED);
    for (edit, reason) in [
        ("", REMOVED),
        ("s/host\":\"127.0.0.2/host\":\"127.0.0.3/", REMOVED),
        ("2d", REMOVED),
        ("2d; s/127.0.0.2/other/g", "does not list other"),
        ("2d; s/127.0.0.2/127.0.0.1/g", "does not list 127.0.0.1"),
    ] {
        assert_refused(first, &pushed_by("127.0.0.2", edit), reason);
    }
    for host in [first, third] {
        let profiles = host.run(&format!("cat {PROFILES}"));
        assert!(profiles.ends_with("name=Before\n"), "{profiles}");
    }
    // Without its signature, this is a push of version 0.6.0.
    first.run(&pushed_by("127.0.0.3", "2d"));
    let altered = pushed_by("127.0.0.3", "1s/420/438/");
    assert_refused(first, &altered, "cut or altered");
}

#[test]
fn brokers_need_no_login_of_root_after_setup_and_lose_their_power_with_their_certificate() {
    let site = LoopbackSite::create();
    let hosts = three_brokers(&site);
    let [first, second, third] = &hosts;
    for host in &hosts {
        host.run(&format!(
            "echo HostKey /etc/ssh/key >>etc/ssh/sshd_config; ssh-keygen -q -t ed25519 -N '' -f etc/ssh/key
            printf 'own key' >>{AUTHORIZED}; : >run/refuses-root"
        ));
    }
    // The second and the third broker have never met.
    for (host, key) in [(third, "name"), (first, "command"), (second, "icon")] {
        host.run(&format!("echo {key}=New >>{PROFILES}; {PUSH}"));
        for other in &hosts {
            other.run(&format!("grep {key}=New {PROFILES}"));
        }
    }

    let issued = WebCa::new("Web CA").unwrap().issue("desktops").unwrap();
    fs::write(second.root.join("run/fullchain.pem"), &issued.certificate).unwrap();
    fs::write(second.root.join("run/privkey.pem"), &issued.key).unwrap();
    let hook = format!(
        "sed \"s,^setup=,&$PWD,\" {}/../deploy/certbot/certbot-hook >run/hook; RENEWED_LINEAGE=run sh run/hook --all",
        env!("CARGO_MANIFEST_DIR")
    );
    second.run(&hook);
    for host in &hosts {
        let installed = host.run("cat etc/x2go/broker/ssl/broker.key");
        assert!(installed.contains(&issued.key));
    }

    // The second broker keeps what it gets, and passes that on.
    second.run(": >run/requests");
    first.run(&format!("{PUSH} --overwrite"));
    let replay = "x2gobroker-setup --receive <../127.0.0.2/run/requests";
    assert_refused(third, replay, "meant for another broker");
    let unsigned = "sed 2d ../127.0.0.2/run/requests | x2gobroker-setup --receive";
    assert_refused(second, unsigned, "has not proven");

    revoke_second(first, &[first, third]);
    second.run(&format!(
        "rm ../*/run/refuses-root; echo quality=1 >>{PROFILES}"
    ));
    for command in [PUSH, &hook] {
        let said = second.try_run(command).unwrap_err();
        let refusal = format!("this broker {REMOVED}");
        assert_eq!(said.matches(&refusal).count(), 2, "{said}");
    }
    first.run(&format!("! grep quality {PROFILES}"));
    third.run("x2gobroker-retire");
    assert_eq!(third.run(&format!("cat {AUTHORIZED}")), "own key");
}

#[test]
fn key_that_a_broker_process_can_read_signs_no_push() {
    let site = LoopbackSite::create();
    let [first, second, _third] = &three_brokers(&site);
    second.run("cp etc/x2go/pki/broker/leaf.* etc/x2go/pki/auth");
    assert_refused(first, &pushed_by("127.0.0.2", ""), "with the role broker");
}

/// Returns the receiving end of a push whose bundle and signature a script for sed has edited.
fn pushed_by(sender: &str, edit: &str) -> String {
    format!(
        "../{sender}/usr/sbin/x2gobroker-setup --export | sed '{edit}' | x2gobroker-setup --from - --pushed"
    )
}

/// Returns what the command has printed, once these hosts know of the revocation.
fn revoke_second(ca: &RootedHost, informed: &[&RootedHost]) -> String {
    let said = ca.run("x2gobroker-ca revoke 127.0.0.2");
    for host in informed {
        let _renew = host.start(RENEW);
        let has_learnt = "! grep 127.0.0.2 etc/x2go/pki/auth/brokers";
        wait_until(|| Progress::retry(host.try_run(has_learnt)));
    }
    said
}

const AUTHORIZED: &str = "root/.ssh/authorized_keys";
const PROFILES: &str = "etc/x2go/broker/x2gobroker-sessionprofiles.conf";
const REMOVED: &str = "was revoked, replaced or retired";
