use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};

use broker::config::HttpsConfig;
use pki::{NodeName, WebCertificate};
use runtime::process::block_on;
use runtime::{Clock, DAY, UnixTime};
use tempfile::TempDir;

use super::{
    CERTIFICATE, CertificateRequest, DEFAULTS, HttpsFacts, HttpsFiles, KEY, advice_for_clients,
    name_for_clients,
};
use crate::testing::apply;

struct Host {
    here: TempDir,
    system: provision::Host,
}

fn names(text: &str) -> Vec<NodeName> {
    text.split_whitespace()
        .map(|name| NodeName::parse(name).unwrap())
        .collect()
}

fn write(path: &Path, text: &str, mode: u32) {
    fs::write(path, text).unwrap();
    fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
}

fn mode(path: &Path) -> u32 {
    path.metadata().unwrap().mode() & 0o777
}

/// Returns the forms in which a key can accompany a certificate.
fn forms_of(key: &str) -> Vec<String> {
    let labelled = |label| key.replace("PRIVATE KEY", label);
    vec![
        key.to_owned(),
        key.replace('\n', "\r\n"),
        format!("Bag Attributes\n    localKeyID: 01\n{key}"),
        labelled("EC PRIVATE KEY"),
        labelled("ENCRYPTED PRIVATE KEY"),
        labelled("OPENSSH PRIVATE KEY"),
        "Private-Key: (256 bit)\npriv:\n    5e:c4:e7\n".to_owned(),
    ]
}

impl Host {
    fn new() -> Self {
        let here = tempfile::tempdir().unwrap();
        let system = provision::Host::below(here.path());
        fs::create_dir_all(system.path(broker::config::BROKER_FOLDER)).unwrap();
        Self { here, system }
    }

    /// Writes a certificate of the operator, and its key.
    fn certificate(&self, name: &str, created: UnixTime) -> (PathBuf, PathBuf) {
        let new = WebCertificate::self_signed(&names(name), created).unwrap();
        let [certificate, key] =
            ["crt", "key"].map(|ending| self.here.path().join(format!("{name}.{ending}")));
        fs::write(&certificate, new.certificate).unwrap();
        fs::write(&key, new.key).unwrap();
        (certificate, key)
    }

    /// Returns the texts of a new certificate and its key.
    fn texts(&self, name: &str) -> [String; 2] {
        let (certificate, key) = self.certificate(name, Clock::system().now());
        [certificate, key].map(|path| fs::read_to_string(path).unwrap())
    }

    /// Runs the setup with files that have these contents.
    fn install(&self, certificate: &str, key: &str) -> Result<String, String> {
        let paths = ["given.crt", "given.key"].map(|name| self.here.path().join(name));
        write(&paths[0], certificate, 0o600);
        write(&paths[1], key, 0o600);
        self.set_up(Some((&paths[0], &paths[1])), "")
    }

    /// Returns the text of the problem that `doctor` reports.
    fn exposure(&self) -> String {
        let problem = pki::exposed_key_problem(
            &self.system.path(CERTIFICATE),
            &self.system.path(pki::EXPOSED_KEYS),
        );
        problem.map(|problem| problem.text).unwrap_or_default()
    }

    /// Returns the name for clients, or the error.
    fn set_up(&self, files: Option<(&Path, &Path)>, wanted_names: &str) -> Result<String, String> {
        let defaults = fs::read_to_string(self.system.path(DEFAULTS)).unwrap_or_default();
        let value = |key| defaults.lines().find_map(|line| line.strip_prefix(key));
        let configured = value("X2GOBROKER_SSL_CERTFILE=").map(|certificate| HttpsConfig {
            bind: value("DAEMON_BIND_ADDRESS=").unwrap().parse().unwrap(),
            certificate: certificate.into(),
            key: value("X2GOBROKER_SSL_KEYFILE=").unwrap().into(),
        });
        let wanted = CertificateRequest {
            files,
            names: &names(wanted_names),
            own_names: names("b1.lab.test b1"),
        };
        // Tests name the operator's files with the root.
        let configured = configured.map(|https| HttpsConfig {
            certificate: self.system.name_of(&https.certificate),
            key: self.system.name_of(&https.key),
            ..https
        });
        let facts = block_on(HttpsFacts::read(&self.system, configured.as_ref(), &wanted));
        let mut facts = facts.map_err(|error| format!("{error:#}"))?;
        // The daemon is not the owner of the files.
        facts.files.daemon_user += 1;
        apply(&self.system, facts.plan()).unwrap();
        Ok(facts.name)
    }

    fn files(&self) -> [Option<String>; 3] {
        [CERTIFICATE, KEY, DEFAULTS].map(|path| fs::read_to_string(self.system.path(path)).ok())
    }

    #[track_caller]
    fn check_refusal(&self, files: Option<(&Path, &Path)>, wanted_names: &str, expected: &str) {
        let before = self.files();
        let error = self.set_up(files, wanted_names).unwrap_err();
        assert!(error.contains(expected), "{error}");
        assert_eq!(self.files(), before);
    }
}

#[test]
fn self_signed_certificate_is_created_once_also_after_an_interruption() {
    let host = Host::new();
    assert_eq!(host.set_up(None, "").unwrap(), "b1.lab.test");
    let first = host.files();
    assert_eq!(
        host.system.path(KEY).metadata().unwrap().mode() & 0o777,
        0o640
    );
    assert_eq!(host.set_up(None, "b1").unwrap(), "b1");
    fs::remove_file(host.system.path(DEFAULTS)).unwrap();
    host.set_up(None, "").unwrap();
    assert_eq!(host.files(), first);
    host.check_refusal(None, "www", "is for b1.lab.test, b1, not for www");

    // The key could be that of a certificate that is still to come.
    fs::remove_file(host.system.path(CERTIFICATE)).unwrap();
    host.check_refusal(None, "", "correct or remove the files");
    fs::remove_file(host.system.path(KEY)).unwrap();
    host.set_up(None, "192.0.2.1 www").unwrap();
    assert_eq!(host.set_up(None, "").unwrap(), "192.0.2.1");
}

#[test]
fn only_a_usable_certificate_replaces_the_present_one() {
    let host = Host::new();
    host.set_up(None, "").unwrap();
    let (certificate, key) = host.certificate("www", Clock::system().now());
    let (expired, its_key) = host.certificate("old", UnixTime::since_unix_epoch(DAY * 10));
    host.check_refusal(Some((&certificate, &its_key)), "", "does not belong");
    host.check_refusal(Some((&expired, &its_key)), "", "has expired");
    host.check_refusal(Some((&key, &certificate)), "", "www.key");
    assert_eq!(host.set_up(Some((&certificate, &key)), "").unwrap(), "www");
    assert_eq!(
        host.files()[..2],
        [certificate, key].map(|path| fs::read_to_string(path).ok())
    );
}

#[test]
fn only_certificates_are_published() {
    let host = Host::new();
    let [certificate, key] = host.texts("www");
    let [issuer, _] = host.texts("issuer");
    let chain = format!("{certificate}{issuer}");
    let without_label = Vec::from_iter(key.lines().filter(|line| !line.starts_with('-')));
    for secret in forms_of(&key)
        .into_iter()
        .chain([without_label.join("\n") + "\n"])
    {
        for given in [
            format!("{secret}{chain}"),
            format!("{certificate}{secret}{issuer}"),
            format!("\u{feff}{chain}{secret}"),
        ] {
            host.install(&given, &key).unwrap();
            assert_eq!(host.files()[0].as_ref(), Some(&chain), "{given}");
        }
    }
    let both = format!("{}{key}", chain.trim_end());
    host.install(&both, &both).unwrap();
    assert_eq!(host.files()[0].as_ref(), Some(&chain));
    assert_eq!(mode(&host.system.path(KEY)), 0o640);
    assert_eq!(host.exposure(), "");

    let mislabelled = key.replace("PRIVATE KEY", "CERTIFICATE");
    let error = host.install(&format!("{chain}{mislabelled}"), &key);
    assert!(error.unwrap_err().contains("remove the damaged block"));
    assert_eq!(host.files()[0].as_ref(), Some(&chain));
}

#[test]
fn exposed_key_is_reported_until_it_is_replaced() {
    let [certificate, key] = Host::new().texts("www");
    let repairs: [&dyn Fn(&Host); 3] = [
        &|host| {
            apply(
                &host.system,
                block_on(HttpsFiles::read(&host.system))
                    .unwrap()
                    .plan_withdrawal(),
            )
            .unwrap();
        },
        &|host| drop(host.set_up(None, "").unwrap()),
        &|host| drop(host.install(&certificate, &key).unwrap()),
    ];
    for secret in forms_of(&key) {
        for repair in repairs {
            let host = Host::new();
            let path = host.system.path(CERTIFICATE);
            host.install(&certificate, &key).unwrap();
            write(&path, &format!("{certificate}{secret}"), 0o644);
            assert!(host.exposure().contains("all users can read"), "{secret}");

            repair(&host);
            let is_clean = fs::read_to_string(&path).unwrap() == certificate;
            assert_eq!(mode(&path), if is_clean { 0o644 } else { 0o640 });
            assert!(host.exposure().contains("all users could read"), "{secret}");

            let [new_certificate, new_key] = host.texts("www");
            host.install(&new_certificate, &new_key).unwrap();
            assert_eq!(host.exposure(), "");
            host.install(&certificate, &key).unwrap();
            assert!(host.exposure().contains("all users could read"), "{secret}");
        }
    }
}

#[test]
fn exposed_key_of_another_certificate_is_recorded_and_the_target_of_a_link_stays() {
    let host = Host::new();
    let [certificate, key] = host.texts("www");
    let [next_certificate, next_key] = host.texts("www");
    host.install(&certificate, &key).unwrap();
    let target = host.here.path().join("bundle.pem");
    write(&target, &format!("{certificate}{next_key}"), 0o644);
    fs::remove_file(host.system.path(CERTIFICATE)).unwrap();
    symlink(&target, host.system.path(CERTIFICATE)).unwrap();
    host.install(&next_certificate, &next_key).unwrap();
    assert!(host.exposure().contains("all users could read"));
    assert_eq!(mode(&target), 0o644);
}

#[test]
fn operator_is_not_told_to_hand_out_a_file_with_the_key() {
    let host = Host::new();
    let [certificate, key] = host.texts("www");
    let path = host.here.path().join("www.pem");
    let copy_file = format!("copy {} to them", path.display());
    for (text, is_public) in [(certificate.clone(), true), (certificate + &key, false)] {
        write(&path, &text, 0o640);
        let advice = advice_for_clients("", &path).unwrap();
        assert_eq!(advice.contains(&copy_file), is_public, "{advice}");
    }
}

#[test]
fn daemon_gets_access_to_a_key_that_it_cannot_read() {
    let host = Host::new();
    host.set_up(None, "").unwrap();
    for (before, after) in [(0o600, 0o640), (0o440, 0o440)] {
        fs::set_permissions(host.system.path(KEY), Permissions::from_mode(before)).unwrap();
        host.set_up(None, "").unwrap();
        assert_eq!(mode(&host.system.path(KEY)), after);
    }
}

#[test]
fn settings_of_the_operator_stay() {
    let host = Host::new();
    let (certificate, key) = host.certificate("www", Clock::system().now());
    let for_proxy = "[daemon]\nDAEMON_BIND_ADDRESS=127.0.0.1:81\n";
    let elsewhere = format!(
        "{for_proxy}X2GOBROKER_SSL_CERTFILE={}\nX2GOBROKER_SSL_KEYFILE={}\n",
        certificate.display(),
        key.display()
    );
    for (settings, name) in [(for_proxy, ""), (&elsewhere, "www")] {
        fs::write(host.system.path(DEFAULTS), settings).unwrap();
        assert_eq!(host.set_up(None, "").unwrap(), name);
        assert_eq!(host.files(), [None, None, Some(settings.to_owned())]);
        host.check_refusal(
            Some((&certificate, &key)),
            "",
            "name your certificate there",
        );
    }
}

#[test]
fn clients_get_a_name_that_the_certificate_covers() {
    for (certified, wanted_names, expected) in [
        ("desktops b1", "", Some("desktops")),
        ("*.lab.test", "", Some("b1.lab.test")),
        ("*.example.org example.org", "", Some("example.org")),
        ("*.example.org", "", Some("NAME.example.org")),
        (
            "*.example.org",
            "x2go.example.org",
            Some("x2go.example.org"),
        ),
        ("*.example.org", "a.b.example.org", None),
        ("www", "www other", None),
        ("", "", Some("b1.lab.test")),
    ] {
        let wanted = CertificateRequest {
            files: None,
            names: &names(wanted_names),
            own_names: names("b1.lab.test b1"),
        };
        let list = Vec::from_iter(certified.split_whitespace().map(str::to_owned));
        let found = name_for_clients(&list, &wanted).ok();
        assert_eq!(found.as_deref(), expected, "{certified}: {wanted_names}");
    }
}
