//! The output of different versions of sshd, and the operator's lines in our files for sshd.

use tests::site::LoopbackSite;

use super::brokers::{copy_from, three_brokers};
use super::rooted_host::assert_same;
use super::two_hosts::{JOIN, TwoHosts};

#[test]
fn host_keys_are_shared_and_restored_with_each_version_of_sshd() {
    let site = LoopbackSite::create();
    let [first, second, _third] = &three_brokers(&site);
    let share = copy_from(0) + " --ssh-host-keys";
    let key = "etc/ssh/ssh_host_ed25519_key";
    for (host, name) in [(first, "first"), (second, "second")] {
        host.run(&format!(
            "for key in {key} etc/ssh/site_ed25519_key; do echo {name} >$key; echo ssh-ed25519 {name} >$key.pub; done"
        ));
    }
    for system in ["debian-12", "debian-13", "debian-testing"] {
        first.run(&replay(&format!("{system}-default")));
        second.run(&replay(&format!("{system}-site")));
        let said = second.try_run(&share).unwrap_err();
        assert!(said.contains("has a HostCertificate"), "{system}: {said}");

        second.run(&replay(&format!("{system}-default")));
        first.run(&format!(
            "echo {system} >{key}; echo ssh-ed25519 {system} >{key}.pub"
        ));
        second.run(&share);
        assert_eq!(second.run(&format!("cat {key}")).trim(), system);
    }
    second.run("x2gobroker-retire");
    assert_eq!(second.run(&format!("cat {key}")), "second\n");
}

#[test]
fn finding_no_host_key_is_an_error_where_keys_are_shared() {
    let site = LoopbackSite::create();
    let [first, second, _third] = &three_brokers(&site);
    let export = first.try_run("x2gobroker-setup --export --ssh-host-keys >/dev/null");
    let retirement =
        second.try_run(": >var/lib/x2gobroker-setup/shares-host-keys; x2gobroker-retire");
    for said in [export.unwrap_err(), retirement.unwrap_err()] {
        assert!(said.contains("found no SSH host key"), "{said}");
    }
}

#[test]
fn lines_of_the_operator_stay_whenever_our_files_change() {
    let hosts = TwoHosts::prepare(&[JOIN]);
    let host = &hosts.second;
    // Such as after `echo >>`, `sed -i 1i`, and an editor that adds no final newline.
    let top = "# Audit of May\nPasswordAuthentication no\n";
    let end =
        "\nMaxStartups 50\nMatch User git\n  # No keys at home\n  AuthorizedKeysFile /etc/git";
    let files = ["01-x2gobroker.conf", "01-x2gobroker-brokers.conf"]
        .map(|name| format!("etc/ssh/sshd_config.d/{name}"));
    // The sshd of these hosts knows no blocks, and would take their lines for general ones.
    host.run(
        r#"sed "s/^        Include)/        Match) break ;;\n&/" usr/sbin/sshd >run/sshd.sh
        rm usr/sbin/sshd; install run/sshd.sh usr/sbin/sshd"#,
    );
    for file in &files {
        host.run(&format!(
            "ours=$(cat {file}); printf '%s%s\n%s' '{top}' \"$ours\" '{end}' >{file}"
        ));
    }
    let before = host.snapshot();
    host.run("x2gobroker-agentd --set-up-sshd");
    assert_same(
        &host.snapshot(),
        &before,
        "after a set-up with nothing to change",
    );

    let [keys, brokers] = &files;
    let theirs = format!("{top}{end}");
    for (change, file, expected) in [
        (
            "echo AuthorizedKeysFile .ssh/site >>etc/ssh/sshd_config; x2gobroker-agentd --follow-sshd",
            keys,
            Some("\nAuthorizedKeysFile .ssh/site %h/.x2go/authorized_keys\n"),
        ),
        (
            "echo PerSourcePenaltyExemptList 192.0.2.0/24 >>etc/ssh/sshd_config; x2gobroker-agentd --follow-sshd",
            brokers,
            Some("\nPerSourcePenaltyExemptList 192.0.2.0/24"),
        ),
        ("x2gobroker-agentd --package removing", brokers, None),
        (
            "x2gobroker-agentd --package installed",
            keys,
            Some("\nAuthorizedKeysCommandUser x2gobroker-keys\n"),
        ),
        (
            "sed -i s/command/off/ etc/x2go/x2gobroker-agentd.toml; x2gobroker-agentd --set-up-sshd",
            keys,
            None,
        ),
    ] {
        host.run(&format!("mkdir -p run/x2gobroker-sshd-settings; {change}"));
        let text = host.run(&format!("cat {file}"));
        let ours = text.strip_suffix(&theirs);
        let is_right =
            ours.is_some_and(|ours| expected.map_or(ours.is_empty(), |line| ours.contains(line)));
        assert!(is_right, "{change}:\n{text}");
    }
}

#[test]
fn exemptions_in_the_file_for_keys_belong_to_the_operator() {
    let line = "PerSourcePenaltyExemptList 192.0.2.0/24";
    let edit = format!("echo {line} >>etc/ssh/sshd_config.d/01-x2gobroker.conf");
    let hosts = TwoHosts::prepare(&[JOIN, &edit, "x2gobroker-agentd --set-up-sshd"]);
    for name in ["01-x2gobroker.conf", "01-x2gobroker-brokers.conf"] {
        let text = hosts
            .second
            .run(&format!("cat etc/ssh/sshd_config.d/{name}"));
        assert!(text.contains(line), "{name}:\n{text}");
    }
}

/// Returns a script after which sshd prints a recording. The recorded addresses do not belong to this machine.
fn replay(recording: &str) -> String {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/data/sshd");
    format!(
        "rm usr/sbin/sshd; printf '#!/bin/sh\ngrep -vi ^listenaddress {folder}/{recording}.txt\n' >usr/sbin/sshd
        chmod +x usr/sbin/sshd"
    )
}
