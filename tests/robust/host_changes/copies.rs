//! Changes on their way between three brokers.

use std::collections::BTreeSet;
use std::fs;
use std::time::Duration;

use fastrand::Rng;
use pki::{NodeName, WebCertificate};
use runtime::UnixTime;
use tests::lab::WebCa;
use tests::site::LoopbackSite;
use tests::soak;

use super::brokers::{NAMES, PUSH, copy_from, three_brokers};
use super::rooted_host::{RootedHost, assert_same};

const CONFIG: &str = "etc/x2go/x2gobroker.conf";
const PROFILES: &str = "etc/x2go/broker/x2gobroker-sessionprofiles.conf";
const FILES: [&str; 3] = [CONFIG, PROFILES, "etc/x2go/broker/hook"];
const CERTIFICATE: &str = "etc/x2go/broker/ssl/broker.crt";
const SIGN_ON: &str = "etc/x2go/broker/sign-on.toml";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Outcome {
    Missed,
    Updated,
    Refused,
    Overwritten,
}

/// Each edit adds a line that no other has, so the lines tell what a copy would undo.
struct Farm {
    hosts: [RootedHost; 3],
    overwritten: [BTreeSet<String>; 3],
    seen: BTreeSet<(bool, Outcome)>,
}

#[derive(Clone, Copy, Debug)]
struct Transfer {
    source: usize,
    /// None for a push.
    target: Option<usize>,
    overwrites: bool,
    /// The broker that ssh does not reach, if the number is that of one.
    off: usize,
}

#[test]
fn no_edit_is_lost_without_a_message_and_a_backup() {
    let mut seen = BTreeSet::new();
    for seed in 0..soak::size(3, 30) {
        let site = LoopbackSite::create();
        let mut farm = Farm {
            hosts: three_brokers(&site),
            overwritten: Default::default(),
            seen,
        };
        let mut random = Rng::with_seed(seed);
        for step in 0..50 {
            let source = random.usize(..3);
            if random.u8(..5) < 2 {
                let edit = format!(
                    "printf '[edit{step}]\nhost=s1\n' >>{}",
                    FILES[random.usize(..3)]
                );
                println!("seed {seed}: at {source}: {edit:?}");
                farm.hosts[source].run(&edit);
            } else {
                let target = Some(random.usize(..3)).filter(|target| *target != source);
                farm.check(Transfer {
                    source,
                    target,
                    overwrites: random.u8(..4) == 0,
                    off: random.usize(..8),
                });
            }
        }
        seen = farm.seen;
    }
    assert_eq!(seen.len(), 8, "some outcome has never occurred: {seen:?}");
}

impl Farm {
    fn check(&mut self, transfer: Transfer) {
        let Transfer { source, target, .. } = transfer;
        let before = self.hosts.each_ref().map(edits);
        let result = self.run(transfer);
        let (Ok(said) | Err(said)) = &result;
        println!("{transfer:?}\n{said}");
        let is_push = target.is_none();
        let mut missed = Vec::new();
        for index in
            (0..3).filter(|index| target.map_or(*index != source, |target| target == *index))
        {
            let host = &self.hosts[index];
            let own = &before[index];
            // A file that the source lacks stays.
            let copied =
                [0, 1, 2].map(|file| before[source][file].clone().or_else(|| own[file].clone()));
            let lost = &all_of(own) - &all_of(&copied);
            let outcome = if transfer.off == if is_push { index } else { source } {
                Outcome::Missed
            } else if lost.is_empty() {
                Outcome::Updated
            } else if !transfer.overwrites {
                assert!(said.contains(&format!("nothing was changed on {}", NAMES[index])));
                Outcome::Refused
            } else {
                assert!(said.contains("warning: this copy undoes"));
                self.overwritten[index].extend(lost);
                Outcome::Overwritten
            };
            let is_unchanged = matches!(outcome, Outcome::Missed | Outcome::Refused);
            missed.extend(is_unchanged.then_some(NAMES[index]));
            assert_eq!(edits(host), if is_unchanged { own.clone() } else { copied });
            let saved = host
                .run("find var/lib/x2gobroker-setup -path '*/previous/*' -type f -exec cat {} +");
            assert!(
                self.overwritten[index]
                    .iter()
                    .all(|edit| saved.contains(edit))
            );
            self.seen.insert((is_push, outcome));
        }
        assert_eq!(result.is_ok(), missed.is_empty());
        assert!(
            !is_push
                || missed.is_empty()
                || said.contains(&format!("were missed: {}.", missed.join(", ")))
        );
    }

    fn run(&self, transfer: Transfer) -> Result<String, String> {
        let option = if transfer.overwrites {
            "--overwrite"
        } else {
            ""
        };
        let command = transfer
            .target
            .map_or_else(|| PUSH.to_owned(), |_| copy_from(transfer.source));
        let switch = NAMES
            .get(transfer.off)
            .map(|name| format!(": >../{name}/run/is-off;"))
            .unwrap_or_default();
        self.hosts[transfer.target.unwrap_or(transfer.source)].try_run(&format!(
            "rm -f ../*/run/is-off; {switch} {command} {option}"
        ))
    }
}

/// The edits in each of the [`FILES`] that exists.
type Edits = [Option<BTreeSet<String>>; 3];

fn edits(host: &RootedHost) -> Edits {
    FILES.map(|file| {
        let text = fs::read_to_string(host.root.join(file)).ok()?;
        Some(
            text.lines()
                .filter(|line| line.starts_with("[edit"))
                .map(str::to_owned)
                .collect(),
        )
    })
}

fn all_of(edits: &Edits) -> BTreeSet<String> {
    edits.iter().flatten().flatten().cloned().collect()
}

#[test]
fn removal_is_a_change_too_and_a_broker_without_a_record_only_warns() {
    let site = LoopbackSite::create();
    let [first, second, _third] = &three_brokers(&site);
    // The third broker never sees the line, so its file looks like the newest one.
    first.run(&format!(
        "echo acl-users-allow=bob >>{PROFILES}; : >etc/x2go/broker/hook"
    ));
    second.run(&copy_from(0));
    first.run(&format!(
        "sed -i /bob/d {PROFILES}; rm etc/x2go/broker/hook; {}",
        copy_from(2)
    ));
    let before = first.snapshot();
    let said = first.try_run(&copy_from(1)).unwrap_err();
    for part in [
        "[farm] acl-users-allow",
        "sessionprofiles.conf has a change",
        "hook has a change",
    ] {
        assert!(said.contains(part), "{said}");
    }
    assert_same(&first.snapshot(), &before, &said);
    let said = first.run(&format!(
        "rm var/lib/x2gobroker-setup/history.json; {}; grep bob {PROFILES}",
        copy_from(1)
    ));
    assert!(
        said.contains("no record") && said.contains("earlier files are in"),
        "{said}"
    );
}

#[test]
fn push_removes_only_unchanged_files_of_a_copy_and_claims_no_agreement_while_others_stay() {
    let site = LoopbackSite::create();
    let [first, second, third] = &three_brokers(&site);
    let agree = "All 3 brokers serve";
    let [hook, separator] = ["hook", "code-separator"].map(|it| format!("etc/x2go/broker/{it}"));
    let said = first.run(&format!("echo one >{hook}; echo + >{separator}; {PUSH}"));
    assert!(
        said.contains(agree) && !said.contains("same-files"),
        "{said}"
    );

    // The third broker misses the removal, and can't undo it.
    third.run(": >run/is-off");
    first.run(&format!("rm {hook} {separator}; {PUSH} --dry-run || :"));
    second.run(&format!("ls {hook}"));
    first.try_run(PUSH).unwrap_err();
    assert!(third.try_run(PUSH).unwrap_err().contains("would undo"));
    third.run("rm run/is-off");
    assert!(second.run(PUSH).contains(agree));
    for host in [second, third] {
        host.run(&format!(
            "test ! -e {hook}; test ! -e {separator}; grep one var/lib/x2gobroker-setup/previous/{hook}.*"
        ));
    }

    // No copy has brought this one, although it has the same name.
    second.run(&format!("echo own >{hook}"));
    let said = first.run(&format!("{PUSH} --overwrite"));
    assert!(
        said.contains("hook, which 127.0.0.1 lacks") && said.contains("differ: 127.0.0.2."),
        "{said}"
    );
    assert!(!said.contains(agree) && second.run(PUSH).contains(agree));

    second.run(&format!("echo edited >{hook}"));
    let said = first.try_run(&format!("rm {hook}; {PUSH}")).unwrap_err();
    assert!(said.contains("hook has a change"), "{said}");
    second.run(&format!("grep edited {hook}"));
    assert!(first.run(&format!("{PUSH} --overwrite")).contains(agree));
    second.run(&format!("test ! -e {hook}"));
}

#[test]
fn comment_or_mode_is_a_change_unless_the_source_has_it_too() {
    let site = LoopbackSite::create();
    let [first, second, _third] = &three_brokers(&site);
    for edit in [
        format!("echo '# Ask bob first' >>{CONFIG}"),
        format!("chmod 640 {PROFILES}"),
    ] {
        second.run(&edit);
        let said = first.try_run(PUSH).unwrap_err();
        assert!(said.contains("run on 127.0.0.2"), "{edit}: {said}");
        second.run(PUSH);
        first.run(PUSH);
    }
    second.run(&format!("chmod 600 {CONFIG}"));
    first.run(&format!(
        "chmod 600 {CONFIG}; printf '# New\n[new]\nkey = x\n' >>{CONFIG}; {PUSH}"
    ));
}

#[test]
fn refusal_tells_a_broker_that_is_ahead_from_a_conflict() {
    let site = LoopbackSite::create();
    let [first, second, _third] = &three_brokers(&site);
    second.run(&format!("echo acl-users-deny=bob >>{PROFILES}"));
    for (host, command) in [(second, copy_from(0)), (first, PUSH.to_owned())] {
        let said = host.try_run(&command).unwrap_err();
        assert!(
            said.contains("run on 127.0.0.2: x2gobrokerctl push"),
            "{said}"
        );
    }
    first.run(&format!(
        "printf 'acl-users-deny=eve\nname=Secret\n' >>{PROFILES}"
    ));
    for (source, both) in [
        (first, "127.0.0.1 and 127.0.0.2"),
        (second, "127.0.0.2 and 127.0.0.1"),
    ] {
        let said = source.try_run(PUSH).unwrap_err();
        for part in [
            &format!("both {both} have changed"),
            "127.0.0.1: [farm] acl-users-deny = eve",
            "127.0.0.2: [farm] acl-users-deny = bob",
            "[farm] name",
        ] {
            assert!(said.contains(part), "{part}: {said}");
        }
        assert!(!said.contains("Secret"), "{said}");
    }
}

#[test]
fn daemon_gets_revisions_but_no_digest_of_a_secret() {
    let site = LoopbackSite::create();
    let hosts = three_brokers(&site);
    hosts[0].run(&format!(
        "echo \"{PROVIDER}\" | install -m 600 /dev/stdin {SIGN_ON}; {PUSH}"
    ));
    for host in &hosts {
        let published = host.run("cat var/lib/x2gobroker-revisions/revisions.json");
        let published: serde_json::Value = serde_json::from_str(&published).unwrap();
        let [secret, readable] = [SIGN_ON, PROFILES].map(|path| &published[format!("/{path}")]);
        assert!(
            secret["ids"].is_array() && secret["digests"].is_null(),
            "{published}"
        );
        assert!(
            readable["digests"][0] != serde_json::Value::Null,
            "{published}"
        );
    }
}

#[test]
fn copy_from_a_version_without_revisions_is_refused() {
    let site = LoopbackSite::create();
    let [_first, second, third] = &three_brokers(&site);
    third.run(&format!("echo name=Third >>{PROFILES}"));
    let from_older = "../127.0.0.3/usr/sbin/x2gobroker-setup --export | sed -e s/revisions/unknown/ -e /^x2gobroker-signature/d | x2gobroker-setup --from -";
    let refusal = second.try_run(from_older).unwrap_err();
    assert!(refusal.contains("update the older one"), "{refusal}");
    assert!(!second.run(&format!("cat {PROFILES}")).contains("Third"));
}

#[test]
fn push_brings_a_missed_renewal_and_fails_at_a_link_with_other_contents() {
    let site = LoopbackSite::create();
    let [first, second, third] = &three_brokers(&site);
    let ca = WebCa::new("Web CA").unwrap();
    for host in [second, first] {
        let renewed = ca.issue("desktops").unwrap();
        let path = host.root.join(CERTIFICATE);
        fs::write(&path, &renewed.certificate).unwrap();
        fs::write(path.with_extension("key"), &renewed.key).unwrap();
        // The third broker gets the first of these certificates.
        if host.root == second.root {
            third.run(&(copy_from(1) + " --overwrite"));
        }
    }
    second.run(&format!(
        "mv {PROFILES} etc/profiles; ln -sr etc/profiles {PROFILES}"
    ));
    first.run(&format!(
        "{PUSH}; cmp {CERTIFICATE} ../127.0.0.2/{CERTIFICATE}; echo name=New >>{PROFILES}"
    ));
    for option in ["--dry-run", ""] {
        let said = first.try_run(&format!("{PUSH} {option}")).unwrap_err();
        assert!(
            said.contains("no copy replaces a link") && said.contains("were missed: 127.0.0.2."),
            "{said}"
        );
    }
    let said = second.try_run(&copy_from(0)).unwrap_err();
    assert!(said.contains("no copy replaces a link"), "{said}");
}

#[test]
fn push_misses_a_broker_of_another_distribution_until_it_has_the_access_rules() {
    let site = LoopbackSite::create();
    let [first, second, _third] = &three_brokers(&site);
    let add = |start: &str| {
        format!(
            "mkdir -p etc/pam.d; echo '{start} pam_access.so accessfile=/etc/x2go/broker/passwords.access' >>etc/pam.d/x2gobroker"
        )
    };
    first.run(&add("auth requisite"));
    let receive = r#"../127.0.0.1/usr/sbin/x2gobroker-setup --export | sed 's/"distribution":"/&Not /; /^x2gobroker-signature/d' |
        x2gobroker-setup --from - --pushed --dry-run"#;
    second.run(&add("# auth requisite"));
    let said = second.try_run(receive).unwrap_err();
    assert!(said.contains("add pam_access with /etc/x2go"), "{said}");
    second.run(&format!("{}; {receive}", add("auth required")));
}

#[test]
fn push_changes_nothing_with_an_error_or_a_dry_run_or_a_list_that_others_can_write() {
    let site = LoopbackSite::create();
    let hosts = three_brokers(&site);
    hosts[0].run(&format!("echo name=New >>{PROFILES}"));
    let before = hosts.each_ref().map(RootedHost::snapshot);
    for (script, expected) in [
        (format!("{PUSH} --dry-run"), "[farm] name"),
        (
            format!("echo '[broken' >>{PROFILES}; {PUSH} && exit 1; sed -i /broken/d {PROFILES}"),
            "have errors",
        ),
        (
            format!("chmod g+w etc/x2go/pki/auth; {PUSH} && exit 1; chmod g-w etc/x2go/pki/auth"),
            "other accounts than root",
        ),
    ] {
        let said = hosts[0].run(&script);
        assert!(said.contains(expected), "{said}");
        for (host, before) in hosts.iter().zip(&before) {
            assert_same(&host.snapshot(), before, &said);
        }
    }
}

#[test]
fn expired_certificate_replaces_no_valid_one() {
    let site = LoopbackSite::create();
    let [first, second, _third] = &three_brokers(&site);
    first.run(&format!(
        "cp {CERTIFICATE} etc/x2go/broker/ssl/gateway.crt; {PUSH}"
    ));
    let long_ago = UnixTime::since_unix_epoch(Duration::from_secs(100_000_000));
    let expired = WebCertificate::self_signed(&[NodeName::localhost()], long_ago).unwrap();
    for name in ["gateway", "broker"] {
        let path = second.root.join("etc/x2go/broker/ssl").join(name);
        fs::write(path.with_extension("crt"), &expired.certificate).unwrap();
        let before = first.snapshot();
        let said = first
            .try_run(&format!("{} --overwrite", copy_from(1)))
            .unwrap_err();
        assert!(
            said.contains(&format!("{name}.crt of the other broker has expired")),
            "{said}"
        );
        assert_same(&first.snapshot(), &before, &said);
    }
}

#[test]
fn broker_keeps_its_own_certificate_and_proxy_in_both_directions_without_a_warning() {
    let site = LoopbackSite::create();
    let [first, second, third] = &three_brokers(&site);
    first.run(&format!(
        "echo \"{PROVIDER}\" | install -m 600 /dev/stdin {SIGN_ON}; {PUSH}"
    ));
    second.run(&format!(
        "printf '[global]\nkeep-own = certificate, proxy\n[http]\ntrusted-proxies = 192.0.2.5\n' >>{CONFIG}
        echo \"proxy = 'http://127.0.0.1:2'\" >>{SIGN_ON}; echo '# own' >>{CERTIFICATE}"
    ));
    for (host, word) in [(first, "one"), (second, "two"), (third, "three")] {
        let said = host.run(&format!("printf '[{word}]\nkey = x\n' >>{CONFIG}; sed -i s/s3cret/s3cret{word}/ {SIGN_ON}; {PUSH}"));
        assert!(!said.contains("undo"), "{said}");
        for (host, n_own) in [(first, 0), (second, 4), (third, 0)] {
            let text = host.run(&format!("cat {CONFIG} {SIGN_ON} {CERTIFICATE}"));
            let own = ["keep-own", "192.0.2.5", "127.0.0.1:2", "# own"];
            assert_eq!(
                own.iter().filter(|part| text.contains(**part)).count(),
                n_own,
                "{text}"
            );
            assert!(text.contains(&format!("[{word}]")) && text.contains(&format!("s3cret{word}")));
        }
    }
}

#[test]
fn change_that_a_broker_with_its_own_proxy_could_not_pass_on_is_not_undone() {
    let site = LoopbackSite::create();
    let [first, second, third] = &three_brokers(&site);
    second.run(&format!("printf '[global]\nkeep-own = proxy\n' >>{CONFIG}"));
    first.run(&format!(
        "{PUSH}; printf '[http]\ntrusted-proxies = 192.0.2.5\n' >>{CONFIG}"
    ));
    // The third broker misses that change.
    second.run(&copy_from(0));
    second.run(&format!("printf '[two]\nkey = x\n' >>{CONFIG}; {PUSH}"));
    let said = third.try_run(PUSH).unwrap_err();
    assert!(said.contains("would undo"), "{said}");
    first.run(&format!("grep 192.0.2.5 {CONFIG}; {PUSH}"));
    third.run(&format!("grep 192.0.2.5 {CONFIG}; {PUSH}"));
}

const PROVIDER: &str = "issuer = 'https://127.0.0.1:1'
client-id = 'x2go'
client-secret = 's3cret'
public-url = 'https://desktops.example.org'
claim = 'preferred_username'";
