//! The certificate and the settings for HTTPS of a new broker.

use std::fs::{self, Metadata, Permissions};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use broker::config::HttpsConfig;
use nix::unistd::{Gid, Group, User, getgrouplist};
use pki::{NodeName, WebCertificate};
use proto::Problem;
use runtime::Clock;
use runtime::files::{self, FileError, PRIVATE, PUBLIC, cannot, directory_of, write_file};

/// [`BROKER_FOLDER`].
pub(super) struct HttpsFolder {
    pub(super) path: PathBuf,
    pub(super) daemon: Account,
}

/// The account of the daemon, which reads the key.
pub(super) struct Account {
    pub(super) user: u32,
    pub(super) group: u32,
    /// All its groups.
    pub(super) groups: Vec<u32>,
}

/// What the operator has asked for.
pub(super) struct CertificateRequest<'a> {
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
    /// Whether the broker has the files in the folder, rather than others or none.
    uses_own_files: bool,
    writes_defaults: bool,
    /// The name of the broker for clients. Empty without HTTPS.
    name: String,
}

impl HttpsFolder {
    pub(super) fn system() -> Result<Self> {
        let user = User::from_name("x2gobroker")
            .context("can't look up the user x2gobroker")?
            .context("there is no user x2gobroker; run: systemd-sysusers")?;
        let group = Group::from_name("x2gobroker")
            .context("can't look up the group x2gobroker")?
            .context("there is no group x2gobroker; run: systemd-sysusers")?;
        let groups = getgrouplist(c"x2gobroker", group.gid)
            .context("can't look up the groups of the user x2gobroker")?;
        Ok(Self {
            path: PathBuf::from(BROKER_FOLDER),
            daemon: Account {
                user: user.uid.as_raw(),
                group: group.gid.as_raw(),
                groups: groups.into_iter().map(Gid::as_raw).collect(),
            },
        })
    }

    /// Says how to add HTTPS to an existing `defaults.conf`.
    pub(super) fn advice(&self) -> String {
        format!(
            "{} sets up no HTTPS. Unless a proxy does that, remove the file and run this command again.\n",
            self.defaults().display()
        )
    }

    /// Withdraws access to a certificate file that contains a private key, as version 0.2.0 could write it. The
    /// contents stay, because other programs may take their key from there.
    pub(super) fn withdraw_exposed_key(&self) -> Result<()> {
        let certificate = self.certificate();
        if !pki::exposes_private_key(&certificate)? {
            return Ok(());
        }
        // First, so that the evidence can't be lost.
        pki::record_exposed_keys(&certificate, &self.exposed_keys())?;
        // The target of a link belongs to the operator.
        if !certificate.is_symlink() {
            self.give_to_daemon(&certificate)?;
        }
        Ok(())
    }

    /// Returns a problem if the key of a certificate is or was exposed.
    pub(super) fn exposure(&self, certificate: &Path) -> Option<Problem> {
        pki::exposed_key_problem(certificate, &self.exposed_keys())
    }

    /// Lets the daemon read a file that it can't read, as after a purge of the packages. Returns whether that was
    /// necessary. A file that it can read keeps its group, which the operator may have chosen.
    fn restore_access(&self, path: &Path) -> Result<bool> {
        let file = path.symlink_metadata().map_err(cannot("read", path))?;
        let read_permission = if file.uid() == self.daemon.user {
            0o400
        } else if self.daemon.groups.contains(&file.gid()) {
            0o040
        } else {
            0o004
        };
        if file.is_symlink() || file.mode() & read_permission != 0 {
            return Ok(false);
        }
        self.give_to_daemon(path)?;
        Ok(true)
    }

    /// Writes the key. It keeps the owner and group of the previous key if these let the daemon read it.
    fn write_key(&self, contents: &[u8]) -> Result<(), FileError> {
        let key = self.key();
        let old = key.symlink_metadata().ok().filter(Metadata::is_file);
        let is_usable = |old: Metadata| {
            old.uid() == self.daemon.user || self.daemon.groups.contains(&old.gid())
        };
        if old.is_some_and(is_usable) {
            return write_file(&key, contents, FOR_DAEMON);
        }
        write_file(&key, contents, PRIVATE)?;
        self.give_to_daemon(&key)
    }

    fn give_to_daemon(&self, path: &Path) -> Result<(), FileError> {
        chown(path, None, Some(self.daemon.group))
            .and_then(|()| fs::set_permissions(path, Permissions::from_mode(FOR_DAEMON)))
            .map_err(cannot("write", path))
    }

    fn defaults(&self) -> PathBuf {
        self.path.join("defaults.conf")
    }

    pub(super) fn certificate(&self) -> PathBuf {
        self.path.join("ssl/broker.crt")
    }

    fn key(&self) -> PathBuf {
        self.path.join("ssl/broker.key")
    }

    /// [`pki::EXPOSED_KEYS`], which the checks of the broker read.
    fn exposed_keys(&self) -> PathBuf {
        self.path.join("ssl/exposed-keys")
    }
}

impl Plan {
    /// `configured` has the present settings of the broker.
    pub(super) fn new(
        folder: &HttpsFolder,
        configured: Option<&HttpsConfig>,
        wanted: &CertificateRequest<'_>,
        clock: &Clock,
    ) -> Result<Self> {
        let own = (folder.certificate(), folder.key());
        let writes_defaults = configured.is_none() && !files::exists(&folder.defaults())?;
        let in_use = match configured {
            Some(https) => Some((https.certificate.clone(), https.key.clone())),
            None => writes_defaults.then(|| own.clone()),
        };
        let uses_own_files = in_use.as_ref() == Some(&own);
        let (certificate, names) = match (wanted.files, in_use) {
            (None, None) => return Ok(Self::default()),
            (Some((certificate, key)), _) if uses_own_files => {
                let names = usable_names(certificate, key, clock)?;
                let copy = WebCertificate {
                    certificate: pki::https_certificate_pem(certificate)?.into_bytes(),
                    key: files::read(key, |_| Ok(()))?,
                };
                let has = |path, new: &[u8]| fs::read(path).is_ok_and(|old| old == new);
                let is_installed = has(&own.0, &copy.certificate) && has(&own.1, &copy.key);
                ((!is_installed).then_some(copy), names)
            }
            (Some(_), _) => bail!(
                "{} does not use {}; name your certificate there, or remove that file",
                folder.defaults().display(),
                own.0.display()
            ),
            (None, _) if uses_own_files && !files::exists(&own.0)? && !files::exists(&own.1)? => {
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
            uses_own_files,
            writes_defaults,
            name: name_for_clients(&names, wanted)?,
        })
    }

    /// Writes the files. Returns what was done, for the operator.
    pub(super) fn apply(&self, folder: &HttpsFolder) -> Result<String> {
        let (certificate, key) = (folder.certificate(), folder.key());
        let mut report = String::new();
        folder.withdraw_exposed_key()?;
        if let Some(new) = &self.certificate {
            let ssl = directory_of(&key);
            if !files::exists(ssl)? {
                fs::create_dir(ssl).map_err(cannot("create", ssl))?;
                // Whatever the umask of root is.
                fs::set_permissions(ssl, Permissions::from_mode(0o755))
                    .map_err(cannot("write", ssl))?;
            }
            folder.write_key(&new.key)?;
            write_file(&certificate, &new.certificate, PUBLIC)?;
            report += &format!("Wrote {} and its key\n", certificate.display());
        } else if self.uses_own_files {
            for path in [&certificate, &key] {
                if folder.restore_access(path)? {
                    report += &format!("Gave {} to the group x2gobroker\n", path.display());
                }
            }
        }
        if self.writes_defaults {
            let settings = format!(
                "# Written by x2gobroker-setup, which changes it again only with --from.\n[daemon]\n\
                 DAEMON_BIND_ADDRESS=[::]:8443\nX2GOBROKER_SSL_CERTFILE={}\nX2GOBROKER_SSL_KEYFILE={}\n",
                certificate.display(),
                key.display()
            );
            write_file(&folder.defaults(), settings, PUBLIC)?;
            report += &format!("Wrote {}\n", folder.defaults().display());
        }
        Ok(report)
    }

    /// Returns whether the broker gets HTTPS with this plan, and so needs a restart.
    pub(super) fn enables_https(&self) -> bool {
        self.writes_defaults
    }

    /// Returns the URL of the broker, without a slash at its end.
    pub(super) fn url(&self, https: &HttpsConfig, base_path: &str) -> String {
        format!("https://{}:{}{base_path}", self.name, https.bind.port())
    }

    /// Says how clients connect.
    pub(super) fn for_clients(&self, https: &HttpsConfig, base_path: &str) -> Result<String> {
        let url = self.url(https, base_path);
        let path = https.certificate.display();
        let public = if pki::contains_private_key(&https.certificate)? {
            format!(
                "the output of \"openssl x509 -in {path}\" (the file itself contains the private key)"
            )
        } else {
            path.to_string()
        };
        Ok(format!(
            "Clients connect with:\n  x2goclient --broker-url={url}/plain/\n\
             If the certificate is self-signed, copy {public} to them, and add --broker-cacertfile=FILE\n"
        ))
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
fn name_for_clients(certified: &[String], wanted: &CertificateRequest<'_>) -> Result<String> {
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
    // The first name is usually the one that leads to all brokers.
    let first = certified
        .first()
        .map(String::as_str)
        .filter(|name| !name.starts_with('*'));
    let name = names.next().or(first).or(own).or(other);
    let pattern = || certified.first().map(|name| name.replace('*', "NAME"));
    Ok(name.map(str::to_owned).or_else(pattern).unwrap_or_default())
}

pub(super) const BROKER_FOLDER: &str = "/etc/x2go/broker";
/// The mode of a file with a private key.
const FOR_DAEMON: u32 = 0o640;

#[cfg(test)]
mod tests;
