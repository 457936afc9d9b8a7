//! Tests of loading an identity, and of the errors for invalid files.

use std::fs;
use std::path::Path;

use pki::Role;
use runtime::{Clock, chain_text};

use crate::farm::{DAY, Farm, uri};

fn load_result(dir: &Path, clock: &Clock) -> String {
    match pki::load_identity(dir, clock) {
        Ok(identity) => identity.subject().to_uri(),
        Err(error) => chain_text(&error).replace(&dir.display().to_string(), "DIR"),
    }
}

#[test]
fn identity_has_its_subject_and_debug_output_has_no_key() {
    let farm = Farm::new("office");
    let issued = farm.issue(Role::Operator, "Desk-7.example.org", DAY);
    let identity = pki::load_identity(&issued.directory, &farm.clock).unwrap();
    assert_eq!(
        identity.subject().to_uri(),
        "x2gofarm://office/operator/desk-7.example.org"
    );
    assert_eq!(identity.serial(), issued.serial);
    assert_eq!(identity.not_after(), issued.not_after);
    assert_eq!(identity.chain().len(), 2);
    assert_eq!(identity.roots().len(), 1);
    let key = fs::read_to_string(issued.directory.join("leaf.key")).unwrap();
    let shown = format!("{identity:?}");
    assert!(
        shown.contains("desk-7") && shown.contains(&issued.serial),
        "{shown}"
    );
    for line in key.lines() {
        assert!(!shown.contains(line));
    }
}

#[test]
fn derived_keys_are_equal_within_a_farm_and_stay_when_its_ca_is_replaced() {
    let farm = Farm::new("office");
    let value = |watch: &pki::IdentityWatch, label| watch.borrow().derive_key(label);
    let a = value(&farm.member(Role::Agent, "a"), "placement");
    assert_ne!(a, value(&farm.member(Role::Agent, "a"), "placement2"));
    let other = Farm::new("lab").member(Role::Broker, "b");
    assert_ne!(a, value(&other, "placement"));
    let new_ca = Farm::new("office").member(Role::Broker, "b");
    assert_eq!(a, value(&new_ca, "placement"));
}

#[test]
fn mismatching_files_are_refused_with_the_reason() {
    let farm = Farm::new("office");
    let foreign = Farm::new("office");
    let dir = farm.issue(Role::Agent, "web1", DAY).directory;
    let other = farm.issue(Role::Agent, "web2", DAY).directory;
    let saved: Vec<_> = ["leaf.crt", "leaf.key", "roots.pem"]
        .map(|name| (dir.join(name), fs::read(dir.join(name)).unwrap()))
        .into();
    let mismatch = "leaf.crt, leaf.key and roots.pem in DIR do not fit together: ";
    let untrusted = "the leaf is not trusted by the roots: invalid peer certificate: ";
    let leaf_only = || {
        let chain = fs::read_to_string(dir.join("leaf.crt")).unwrap();
        let end = "-----END CERTIFICATE-----\n";
        let (leaf, _) = chain.split_once(end).unwrap();
        fs::write(dir.join("leaf.crt"), format!("{leaf}{end}")).unwrap();
    };
    let put = |name: &str, bytes: Vec<u8>| fs::write(dir.join(name), bytes).unwrap();
    let key_of_other = || put("leaf.key", fs::read(other.join("leaf.key")).unwrap());
    let foreign_roots = || {
        put(
            "roots.pem",
            fs::read(foreign.ca().join("root.crt")).unwrap(),
        );
    };
    let ca_as_leaf = || put("leaf.crt", fs::read(farm.ca().join("issuing.crt")).unwrap());
    let table: [(&str, &dyn Fn(), String); 6] = [
        ("nothing", &|| {}, "x2gofarm://office/agent/web1".to_owned()),
        (
            "no leaf",
            &|| fs::remove_file(dir.join("leaf.crt")).unwrap(),
            "can't read DIR/leaf.crt: No such file or directory (os error 2)".to_owned(),
        ),
        (
            "the key of another",
            &key_of_other,
            format!(
                "{mismatch}the key does not belong to the leaf, or has an unsupported type: \
                 keys may not be consistent: KeyMismatch"
            ),
        ),
        (
            "foreign roots",
            &foreign_roots,
            format!("{mismatch}{untrusted}UnknownIssuer"),
        ),
        (
            "no issuing CA in the chain",
            &leaf_only,
            format!("{mismatch}{untrusted}UnknownIssuer"),
        ),
        (
            "a CA as leaf",
            &ca_as_leaf,
            "the certificate DIR/leaf.crt is not usable: it has no URI \
             x2gofarm://FARM/ROLE/NODE among its alternative names"
                .to_owned(),
        ),
    ];
    for (what, change, expected) in table {
        change();
        assert_eq!(load_result(&dir, &farm.clock), expected, "{what}");
        for (path, bytes) in &saved {
            fs::write(path, bytes).unwrap();
        }
    }
}

#[test]
fn interrupted_renewals_keep_the_certificate_usable() {
    let farm = Farm::new("office");
    let first = farm.issue(Role::Agent, "web1", DAY);
    let path = first.directory.join("leaf.crt");
    let certificate = fs::read(&path).unwrap();
    for _ in 0..3 {
        // The certificate is the last file that a renewal writes.
        farm.issue(Role::Agent, "web1", DAY);
        fs::write(&path, &certificate).unwrap();
        let identity = pki::load_identity(&first.directory, &farm.clock).unwrap();
        assert_eq!(identity.serial(), first.serial);
    }
}

#[test]
fn leaf_must_name_exactly_one_member() {
    let farm = Farm::new("office");
    let unusable = "the certificate DIR/leaf.crt is not usable: ";
    let table: [(&[&str], &str); 5] = [
        (
            &[],
            "it has no URI x2gofarm://FARM/ROLE/NODE among its alternative names",
        ),
        (
            &["https://office/agent/a"],
            "it has no URI x2gofarm://FARM/ROLE/NODE among its alternative names",
        ),
        (
            &["x2gofarm://office/agent/a", "x2gofarm://office/broker/a"],
            "it names 2 members instead of one",
        ),
        (
            &["x2gofarm://office/agent"],
            "its URI is malformed: \"x2gofarm://office/agent\" is not of the form \
             x2gofarm://FARM/ROLE/NODE",
        ),
        (
            &["x2gofarm://office/chief/a"],
            "its URI is malformed: \"chief\" is not a role; the roles are agent, broker, operator, gateway and auth",
        ),
    ];
    for (uris, expected) in table {
        let dir = farm.member_with_custom_leaf("odd", |params| {
            params
                .subject_alt_names
                .extend(uris.iter().map(|text| uri(text)));
        });
        assert_eq!(
            load_result(&dir, &farm.clock),
            format!("{unusable}{expected}")
        );
        fs::remove_dir_all(&dir).unwrap();
    }
}

#[test]
fn client_only_certificate_is_refused() {
    let farm = Farm::new("office");
    let dir = farm.member_with_custom_leaf("half", |params| {
        params
            .subject_alt_names
            .push(uri("x2gofarm://office/agent/half"));
        params.extended_key_usages = vec![rcgen::ExtendedKeyUsagePurpose::ClientAuth];
    });
    let found = load_result(&dir, &farm.clock);
    assert!(
        found.contains("does not allow extended key usage for server auth"),
        "{found}"
    );
}

#[test]
fn leaf_of_a_sub_ca_is_refused() {
    use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
    use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};
    let farm = Farm::new("office");
    let dir = farm.issue(Role::Agent, "web1", DAY).directory;
    let read = |path: &Path| fs::read_to_string(path).unwrap();
    let issuing = read(&farm.ca().join("issuing.crt"));
    let issuing_key = KeyPair::from_pem(&read(&farm.ca().join("issuing.key"))).unwrap();
    let above = Issuer::from_ca_cert_pem(&issuing, issuing_key).unwrap();
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let below_key = KeyPair::generate().unwrap();
    let below = params.signed_by(&below_key, &above).unwrap().pem();

    let mut params = CertificateParams::new([pki::MEMBER_DNS_NAME.to_owned()]).unwrap();
    params
        .subject_alt_names
        .push(uri("x2gofarm://office/broker/web1"));
    params.extended_key_usages = vec![ServerAuth, ClientAuth];
    let key = KeyPair::from_pem(&read(&dir.join("leaf.key"))).unwrap();
    let signer = Issuer::from_ca_cert_pem(&below, below_key).unwrap();
    let leaf = params.signed_by(&key, &signer).unwrap().pem();
    fs::write(dir.join("leaf.crt"), leaf + &below + &issuing).unwrap();
    let found = load_result(&dir, &farm.clock);
    assert!(found.contains("PathLenConstraintViolated"), "{found}");
}

#[test]
fn validity_is_checked_with_the_given_clock() {
    let farm = Farm::new("office");
    let issued = farm.issue(Role::Agent, "web1", DAY);
    let at = |seconds: u64| {
        let time = std::time::Duration::from_secs(seconds);
        load_result(
            &issued.directory,
            &Clock::manual(runtime::UnixTime::since_unix_epoch(time)).0,
        )
    };
    let begin = crate::farm::start().as_secs() - 120;
    let end = issued.not_after.as_secs();
    assert_eq!(
        at(begin - 1),
        "the certificate DIR/leaf.crt is not valid before 2026-11-22T07:28:00Z; \
         check the system clock"
    );
    assert_eq!(at(begin), "x2gofarm://office/agent/web1");
    assert_eq!(at(end), "x2gofarm://office/agent/web1");
    assert_eq!(
        at(end + 1),
        "the certificate DIR/leaf.crt expired at 2026-11-23T07:30:00Z; let this host \
         join again with a new token, or issue a new one with x2gobroker-ca issue"
    );
}
