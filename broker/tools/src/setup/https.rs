//! The certificate and the settings for HTTPS of a new broker.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt as _, chown};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use broker::config::HttpsConfig;
use pki::{NodeName, WebCertificate};
use runtime::Clock;
use runtime::files::{self, PUBLIC, cannot, directory_of, write_file};

/// `/etc/x2go/broker`.
pub(super) struct Folder {
    pub(super) path: PathBuf,
    /// The group of the daemon, which reads the key.
    pub(super) group: u32,
}

/// What the operator has asked for.
pub(super) struct Wanted<'a> {
    /// A certificate and its key.
    pub(super) files: Option<(&'a Path, &'a Path)>,
    pub(super) names: &'a [NodeName],
    /// The default for `names`.
    pub(super) own_names: Vec<NodeName>,
}

/// The files to write. Making a plan changes nothing.
#[derive(Default)]
pub(super) struct Plan {
    certificate: Option<WebCertificate>,
    writes_defaults: bool,
    /// The name of the broker for clients. Empty without HTTPS.
    name: String,
}

impl Folder {
    /// Says how to add HTTPS to an existing `defaults.conf`.
    pub(super) fn advice(&self) -> String {
        format!(
            "{} sets up no HTTPS. Unless a proxy does that, remove the file and run this command again.\n",
            self.defaults().display()
        )
    }

    fn defaults(&self) -> PathBuf {
        self.path.join("defaults.conf")
    }

    fn certificate(&self) -> PathBuf {
        self.path.join("ssl/broker.crt")
    }

    fn key(&self) -> PathBuf {
        self.path.join("ssl/broker.key")
    }
}

impl Plan {
    /// `configured` has the present settings of the broker.
    pub(super) fn new(
        folder: &Folder,
        configured: Option<&HttpsConfig>,
        wanted: &Wanted<'_>,
        clock: &Clock,
    ) -> Result<Self> {
        let own = (folder.certificate(), folder.key());
        let writes_defaults = configured.is_none() && !files::exists(&folder.defaults())?;
        let in_use = match configured {
            Some(https) => Some((https.certificate.clone(), https.key.clone())),
            None => writes_defaults.then(|| own.clone()),
        };
        let (certificate, names) = match (wanted.files, in_use) {
            (None, None) => return Ok(Self::default()),
            (Some((certificate, key)), Some(in_use)) if in_use == own => {
                let names = usable_names(certificate, key, clock)?;
                let copy = WebCertificate {
                    certificate: files::read(certificate, |_| Ok(()))?.to_vec(),
                    key: files::read(key, |_| Ok(()))?,
                };
                (Some(copy), names)
            }
            (Some(_), _) => bail!(
                "{} does not use {}; name your certificate there, or remove that file",
                folder.defaults().display(),
                own.0.display()
            ),
            (None, Some(in_use))
                if in_use == own && !files::exists(&own.0)? && !files::exists(&own.1)? =>
            {
                let names = if wanted.names.is_empty() {
                    &wanted.own_names
                } else {
                    wanted.names
                };
                let new = WebCertificate::self_signed(names, clock.now())
                    .context("can't create a certificate")?;
                (Some(new), names.iter().map(ToString::to_string).collect())
            }
            (None, Some((certificate, key))) => {
                let names = usable_names(&certificate, &key, clock).with_context(|| {
                    format!(
                        "correct or remove the files {} and {}",
                        certificate.display(),
                        key.display()
                    )
                })?;
                (None, names)
            }
        };
        Ok(Self {
            certificate,
            writes_defaults,
            name: name_for_clients(&names, wanted)?,
        })
    }

    /// Writes the files. Returns what was done, for the operator.
    pub(super) fn apply(&self, folder: &Folder) -> Result<String> {
        let (certificate, key) = (folder.certificate(), folder.key());
        let mut report = String::new();
        if let Some(new) = &self.certificate {
            let ssl = directory_of(&key);
            if !files::exists(ssl)? {
                fs::create_dir(ssl).map_err(cannot("create", ssl))?;
                // Whatever the umask of root is.
                fs::set_permissions(ssl, Permissions::from_mode(0o755))
                    .map_err(cannot("write", ssl))?;
            }
            // A key that is replaced keeps its group, which the operator may have chosen. That of a link is root.
            let has_group = key.symlink_metadata().is_ok_and(|old| old.is_file());
            write_file(&key, &new.key, 0o640)?;
            if !has_group {
                chown(&key, None, Some(folder.group)).map_err(cannot("write", &key))?;
            }
            write_file(&certificate, &new.certificate, PUBLIC)?;
            report += &format!("Wrote {} and its key\n", certificate.display());
        }
        if self.writes_defaults {
            let settings = format!(
                "# Written by x2gobroker-setup, which never changes it again.\n[daemon]\n\
                 DAEMON_BIND_ADDRESS=[::]:8443\nX2GOBROKER_SSL_CERTFILE={}\nX2GOBROKER_SSL_KEYFILE={}\n",
                certificate.display(),
                key.display()
            );
            write_file(&folder.defaults(), settings, PUBLIC)?;
            report += &format!("Wrote {}\n", folder.defaults().display());
        }
        Ok(report)
    }

    /// Says how clients connect.
    pub(super) fn for_clients(&self, https: &HttpsConfig, base_path: &str) -> String {
        let name = &self.name;
        let port = https.bind.port();
        format!(
            "Clients connect with:\n  x2goclient --broker-url=https://{name}:{port}{base_path}/plain/\n\
             If the certificate is self-signed, copy {} to them, and add --broker-cacertfile=FILE\n",
            https.certificate.display()
        )
    }
}

/// Returns the names in a certificate, if the broker and its clients can use it now.
fn usable_names(certificate: &Path, key: &Path, clock: &Clock) -> Result<Vec<String>> {
    pki::https_server_config(certificate, key)?;
    ensure!(
        pki::https_certificate_validity(certificate)?.contains(&clock.now()),
        "the certificate {} has expired, or is not valid yet",
        certificate.display()
    );
    Ok(pki::https_certificate_names(certificate)?)
}

/// Returns a name that clients accept for a certificate with these names.
fn name_for_clients(certified: &[String], wanted: &Wanted<'_>) -> Result<String> {
    let is_certified = |name: &&str| {
        let pattern = name
            .split_once('.')
            .map(|(_, domain)| format!("*.{domain}"));
        // Without alternative names, clients compare the common name, which is not checked here.
        certified.is_empty()
            || certified
                .iter()
                .any(|it| it == name || Some(it) == pattern.as_ref())
    };
    let listed = certified.join(", ");
    let mut names = wanted.names.iter().map(NodeName::as_str);
    if let Some(name) = names.clone().find(|name| !is_certified(name)) {
        bail!(
            "the certificate is for {listed}, not for {name}; give another one with --certificate, or remove it \
             and its key to get a new self-signed one"
        );
    }
    let own = wanted
        .own_names
        .iter()
        .map(NodeName::as_str)
        .find(is_certified);
    let other = certified
        .iter()
        .map(String::as_str)
        .find(|name| !name.starts_with('*'));
    let name = names.next().or(own).or(other);
    name.map(str::to_owned).with_context(|| {
        format!("the certificate is for {listed}; give the name of this broker with --name")
    })
}

#[cfg(test)]
mod tests;
