//! An HTTPS certificate that replaces another one.

use std::fs;

use tests::lab::WebCa;
use tests::site::LoopbackSite;

use super::brokers::{PUSH, copy_from, three_brokers};
use super::rooted_host::RootedHost;

#[test]
fn certificate_for_other_names_needs_overwrite_and_only_a_renewal_leaves_no_backup() {
    let site = LoopbackSite::create();
    let [first, second, _third] = &three_brokers(&site);
    let ca = WebCa::new("Web CA").unwrap();
    let mut keys = Vec::new();
    for (name, is_renewal) in [
        ("desktops", false),
        ("desktops", true),
        ("mail", false),
        ("desktops", false),
    ] {
        let old = second.run(KEY);
        let said = install(first, &ca, name);
        assert_eq!(said.contains(LOSES_NAMES), !is_renewal, "{said}");
        if is_renewal {
            first.run(PUSH);
        } else {
            for (host, command) in [(first, PUSH), (second, &copy_from(0))] {
                let said = host.try_run(command).unwrap_err();
                assert!(
                    said.contains(LOSES_NAMES) && said.contains("add --overwrite"),
                    "{said}"
                );
            }
            assert_eq!(second.run(KEY), old);
            first.run(&format!("{PUSH} --overwrite"));
        }
        assert_eq!(second.run(KEY), first.run(KEY));
        keys.push((old, is_renewal));
    }
    for host in [first, second] {
        let saved = host.run(LASTING_KEYS);
        for (key, was_renewed) in &keys {
            assert_eq!(saved.contains(key), !was_renewed);
        }
    }
    second.run("x2gobroker-retire; ! grep -r 'PRIVATE KEY' etc/x2go var");
}

#[test]
fn self_signed_certificate_is_no_renewal_of_a_trusted_one() {
    let site = LoopbackSite::create();
    let [first, second, _third] = &three_brokers(&site);
    install(first, &WebCa::new("Web CA").unwrap(), "desktops");
    let trusted = first.run(KEY);
    first.run("x2gobroker-setup --export");
    second.run(
        "rm etc/x2go/broker/ssl/broker.*
        openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=desktops -addext subjectAltName=DNS:desktops \
            -keyout run/key -out run/certificate
        x2gobroker-setup --certificate-only --certificate run/certificate --key run/key",
    );
    let said = first.try_run(&copy_from(1)).unwrap_err();
    assert!(
        said.contains("would undo") && said.contains("is self-signed"),
        "{said}"
    );
    assert_eq!(first.run(KEY), trusted);
    first.run(&format!("{} --overwrite", copy_from(1)));
    assert!(first.run(LASTING_KEYS).contains(&trusted));
}

fn install(host: &RootedHost, ca: &WebCa, name: &str) -> String {
    let issued = ca.issue(name).unwrap();
    fs::write(
        host.root.join("run/both.pem"),
        issued.certificate + &issued.key,
    )
    .unwrap();
    host.run("x2gobroker-setup --certificate-only --certificate run/both.pem --key run/both.pem")
}

const LOSES_NAMES: &str = "has none of the old names";
const KEY: &str = "cat etc/x2go/broker/ssl/broker.key";
const LASTING_KEYS: &str = "cat var/lib/x2gobroker-setup/previous/etc/x2go/broker/ssl/broker.key.*";
