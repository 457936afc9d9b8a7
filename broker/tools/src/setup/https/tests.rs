use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use broker::config::HttpsConfig;
use pki::{NodeName, WebCertificate};
use runtime::{Clock, DAY, UnixTime};
use tempfile::TempDir;

use super::{Folder, Plan, Wanted, name_for_clients};

struct Host {
    here: TempDir,
    folder: Folder,
}

fn names(text: &str) -> Vec<NodeName> {
    text.split_whitespace()
        .map(|name| NodeName::parse(name).unwrap())
        .collect()
}

impl Host {
    fn new() -> Self {
        let here = tempfile::tempdir().unwrap();
        let path = here.path().join("broker");
        fs::create_dir(&path).unwrap();
        let group = path.metadata().unwrap().gid();
        Self {
            here,
            folder: Folder { path, group },
        }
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

    /// Returns the name for clients, or the error.
    fn set_up(&self, files: Option<(&Path, &Path)>, wanted_names: &str) -> Result<String, String> {
        let defaults = fs::read_to_string(self.folder.defaults()).unwrap_or_default();
        let value = |key| defaults.lines().find_map(|line| line.strip_prefix(key));
        let configured = value("X2GOBROKER_SSL_CERTFILE=").map(|certificate| HttpsConfig {
            bind: value("DAEMON_BIND_ADDRESS=").unwrap().parse().unwrap(),
            certificate: certificate.into(),
            key: value("X2GOBROKER_SSL_KEYFILE=").unwrap().into(),
        });
        let wanted = Wanted {
            files,
            names: &names(wanted_names),
            own_names: names("b1.lab.test b1"),
        };
        let plan = Plan::new(&self.folder, configured.as_ref(), &wanted, &Clock::system());
        let plan = plan.map_err(|error| format!("{error:#}"))?;
        plan.apply(&self.folder).unwrap();
        Ok(plan.name)
    }

    fn files(&self) -> [Option<String>; 3] {
        let folder = &self.folder;
        [folder.certificate(), folder.key(), folder.defaults()]
            .map(|path| fs::read_to_string(path).ok())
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
    assert_eq!(host.folder.key().metadata().unwrap().mode() & 0o777, 0o640);
    assert_eq!(host.set_up(None, "b1").unwrap(), "b1");
    fs::remove_file(host.folder.defaults()).unwrap();
    host.set_up(None, "").unwrap();
    assert_eq!(host.files(), first);
    host.check_refusal(None, "www", "is for b1.lab.test, b1, not for www");

    // The key could be that of a certificate that is still to come.
    fs::remove_file(host.folder.certificate()).unwrap();
    host.check_refusal(None, "", "correct or remove the files");
    fs::remove_file(host.folder.key()).unwrap();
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
        fs::write(host.folder.defaults(), settings).unwrap();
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
        ("www b1", "", Some("b1")),
        ("*.lab.test", "", Some("b1.lab.test")),
        ("*.example.org example.org", "", Some("example.org")),
        ("*.example.org", "", None),
        (
            "*.example.org",
            "x2go.example.org",
            Some("x2go.example.org"),
        ),
        ("*.example.org", "a.b.example.org", None),
        ("www", "www other", None),
        ("", "", Some("b1.lab.test")),
    ] {
        let wanted = Wanted {
            files: None,
            names: &names(wanted_names),
            own_names: names("b1.lab.test b1"),
        };
        let list = Vec::from_iter(certified.split_whitespace().map(str::to_owned));
        let found = name_for_clients(&list, &wanted).ok();
        assert_eq!(found.as_deref(), expected, "{certified}: {wanted_names}");
    }
}
