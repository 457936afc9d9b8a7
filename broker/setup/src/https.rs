//! The certificate and the settings for HTTPS of a new broker.

use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use broker::config::HttpsConfig;
use pki::{EXPOSED_KEYS, NodeName, WebCertificate};
use provision::{Change, Content, FileFacts, Host, Journal, Owner, Plan, Transaction, groups_of};
use runtime::Clock;
use runtime::files::{self, PRIVATE, PUBLIC, directory_of, write_file};
use tokio::time::timeout;

use crate::backup::{self, PREVIOUS_FILES};
use crate::certified::{Certified, Replacement, covers};

/// The files that setup writes for HTTPS, and the account of the daemon, which reads them.
pub(crate) struct HttpsFiles {
    certificate: Option<FileFacts>,
    key: Option<FileFacts>,
    defaults: Option<FileFacts>,
    /// The new list of exposed keys, if all users can read a key in the certificate file.
    exposed_keys: Option<String>,
    daemon_user: u32,
    daemon_groups: Vec<u32>,
    /// Root, with the daemon's group.
    for_daemon: Owner,
}

/// What the operator has asked for.
pub(crate) struct CertificateRequest<'a> {
    /// A certificate and its key.
    pub(crate) files: Option<(&'a Path, &'a Path)>,
    pub(crate) names: &'a [NodeName],
    /// The default for `names`.
    pub(crate) own_names: Vec<NodeName>,
}

pub(crate) struct HttpsFacts {
    files: HttpsFiles,
    /// A checked certificate that is not installed yet.
    new: Option<WebCertificate>,
    replacement: Replacement,
    /// Whether the broker has the usual files, rather than others or none.
    uses_own_files: bool,
    /// Whether the broker gets HTTPS, and so needs a restart.
    pub(crate) writes_defaults: bool,
    /// The name of the broker for clients. Empty without HTTPS.
    pub(crate) name: String,
}

impl HttpsFiles {
    pub(crate) async fn read(host: &Host) -> Result<Self> {
        let missing = "there is no user or group x2gobroker; run: systemd-sysusers";
        let for_daemon = host.root_with_group(DAEMON)?.context(missing)?;
        let daemon_user = host.account(DAEMON)?.context(missing)?.user;
        let groups = groups_of(host, DAEMON).await.unwrap_or_default();
        let certificate = host.path(CERTIFICATE);
        let is_exposed = pki::exposes_private_key(&certificate)?;
        Ok(Self {
            certificate: host.file(CERTIFICATE)?,
            key: host.file(KEY)?,
            defaults: host.file(DEFAULTS)?,
            exposed_keys: is_exposed
                .then(|| pki::with_exposed_keys(&certificate, &host.path(EXPOSED_KEYS)))
                .transpose()?,
            daemon_user,
            daemon_groups: groups
                .iter()
                .map(|group| group.id)
                .chain([for_daemon.group])
                .collect(),
            for_daemon,
        })
    }

    /// Withdraws access to a certificate file that contains a private key, as version 0.2.0 could write it. The
    /// contents stay, because other programs may take their key from there.
    pub(crate) fn plan_withdrawal(&self) -> Plan {
        let mut plan = Plan::default();
        if let Some((list, certificate)) =
            self.exposed_keys.as_deref().zip(self.certificate.as_ref())
        {
            // First, so that the evidence can't be lost.
            plan.apply([Change::write(EXPOSED_KEYS, list, PUBLIC)], "");
            // The target of a link belongs to the operator.
            plan.apply(
                (!certificate.is_link).then(|| self.give_to_daemon(CERTIFICATE)),
                "",
            );
        }
        plan
    }

    /// Removes what setup has written or copied, and names a key that stays. `configured` is the key in use.
    pub(crate) fn plan_removal(&self, configured: Option<&Path>) -> Plan {
        let mut plan = Plan::default();
        let defaults = self
            .defaults
            .as_ref()
            .filter(|file| file.content.starts_with(HEADING.as_bytes()));
        let mut kept = configured
            .filter(|key| *key != Path::new(KEY))
            .into_iter()
            .collect::<Vec<_>>();
        for (path, file) in [(KEY, &self.key), (CERTIFICATE, &self.certificate)] {
            match file {
                Some(file) if defaults.is_some() && !file.is_link => {
                    plan.apply([Change::Delete(path.into())], format!("Deleted {path}\n"));
                }
                Some(file) if path == KEY => kept.push(&file.target),
                _ => {}
            }
        }
        if defaults.is_some_and(|file| *file.content == default_settings().as_bytes()) {
            let folder = Change::RemoveIfEmpty(directory_of(KEY.as_ref()).into());
            plan.apply(
                [folder, Change::Remove(DEFAULTS.into())],
                format!("Removed {DEFAULTS}\n"),
            );
        }
        for key in kept {
            plan.warn(format!(
                "the HTTPS key {} stays, since it may be your only copy",
                key.display()
            ));
        }
        plan
    }

    fn replacement(&self, host: &Host, new: Option<&WebCertificate>) -> Result<Replacement> {
        let Some((old, new)) = self.certificate.as_ref().zip(new) else {
            return Ok(Replacement::Other);
        };
        let old = Certified::inspect(host, &old.content)?;
        let both = old.zip(Certified::inspect(host, &new.certificate)?);
        Ok(both.map_or(Replacement::Other, |(old, new)| new.replacing(&old)))
    }

    /// The target of a link stays where it is.
    fn plan_backup(&self) -> Plan {
        let files = [(KEY, &self.key), (CERTIFICATE, &self.certificate)];
        let backups = files.into_iter().filter_map(|(path, file)| {
            let file = file.as_ref().filter(|file| !file.is_link)?;
            Some(backup::lasting(path.as_ref(), &file.content))
        });
        let mut plan = Plan::default();
        plan.add(Transaction {
            changes: backups.flatten().collect(),
            report: format!("The earlier certificate and its key are in {PREVIOUS_FILES}\n"),
            summary: Some(format!(
                "Save the certificate and its key in {PREVIOUS_FILES}\n"
            )),
            ..Transaction::default()
        });
        plan
    }

    /// After a purge of the packages, the daemon can't read its key.
    fn is_readable(&self, file: &FileFacts) -> bool {
        let read_permission = if file.owner.user == self.daemon_user {
            0o400
        } else if self.daemon_groups.contains(&file.owner.group) {
            0o040
        } else {
            0o004
        };
        file.mode & read_permission != 0
    }

    /// The key keeps the owner and group of the previous key if these let the daemon read it.
    fn write_key(&self, content: &[u8]) -> Change {
        let previous = self
            .key
            .as_ref()
            .filter(|key| !key.is_link)
            .map(|key| key.owner);
        let usable = previous.filter(|owner| {
            owner.user == self.daemon_user || self.daemon_groups.contains(&owner.group)
        });
        Change::Write {
            path: KEY.into(),
            content: Content(content.to_vec()),
            mode: FOR_DAEMON,
            owner: usable.or(Some(self.for_daemon)),
        }
    }

    fn give_to_daemon(&self, path: &str) -> Change {
        Change::SetGroup {
            path: path.into(),
            group: self.for_daemon.group,
            mode: FOR_DAEMON,
        }
    }
}

impl HttpsFacts {
    /// Checks or creates the certificate. `configured` has the present settings of the broker.
    pub(crate) async fn read(
        host: &Host,
        configured: Option<&HttpsConfig>,
        wanted: &CertificateRequest<'_>,
    ) -> Result<Self> {
        let files = HttpsFiles::read(host).await?;
        let own = (PathBuf::from(CERTIFICATE), PathBuf::from(KEY));
        let writes_defaults = configured.is_none() && files.defaults.is_none();
        let in_use = match configured {
            Some(https) => Some((https.certificate.clone(), https.key.clone())),
            None => writes_defaults.then(|| own.clone()),
        };
        let uses_own_files = in_use.as_ref() == Some(&own);
        // Any other key could be for a certificate that is still to come.
        let has_none = files.certificate.is_none()
            && (files.key.is_none() || Journal::read(host)?.is_unfinished(NEW_KEY));
        let (new, names) = match (wanted.files, in_use) {
            (None, None) => {
                return Ok(Self {
                    files,
                    new: None,
                    replacement: Replacement::Other,
                    uses_own_files,
                    writes_defaults,
                    name: String::new(),
                });
            }
            (Some((certificate, key)), _) if uses_own_files => {
                let names = usable_names(certificate, key)?;
                let copy = WebCertificate {
                    certificate: pki::https_certificate_pem(certificate)?.into_bytes(),
                    key: files::read(key, |_| Ok(()))?,
                };
                let has = |old: &Option<FileFacts>, new: &[u8]| {
                    old.as_ref().is_some_and(|old| *old.content == new)
                };
                let is_installed =
                    has(&files.certificate, &copy.certificate) && has(&files.key, &copy.key);
                ((!is_installed).then_some(copy), names)
            }
            (Some(_), _) => bail!(
                "{DEFAULTS} does not use {CERTIFICATE}; name your certificate there, or remove that file"
            ),
            (None, _) if uses_own_files && has_none => {
                let names = if wanted.names.is_empty() {
                    &wanted.own_names
                } else {
                    wanted.names
                };
                let new = WebCertificate::self_signed(names, Clock::system().now())
                    .context("can't create a certificate")?;
                (Some(new), names.iter().map(ToString::to_string).collect())
            }
            (None, Some((certificate, key))) => {
                let names = usable_names(&host.path(&certificate), &host.path(&key)).with_context(
                    || {
                        format!(
                            "correct or remove the files {} and {}",
                            certificate.display(),
                            key.display()
                        )
                    },
                )?;
                (None, names)
            }
        };
        Ok(Self {
            replacement: files.replacement(host, new.as_ref())?,
            files,
            new,
            uses_own_files,
            writes_defaults,
            name: name_for_clients(&names, wanted)?,
        })
    }

    pub(crate) fn plan(&self) -> Plan {
        let files = &self.files;
        let mut plan = files.plan_withdrawal();
        if let Some(new) = &self.new {
            if let Some(text) = self.replacement.warning() {
                plan.warn(text);
            }
            if self.replacement != Replacement::Renewal && files.certificate.is_some() {
                plan.append(files.plan_backup());
            }
            let certificate = Change::write(CERTIFICATE, new.certificate.clone(), PUBLIC);
            plan.apply(
                [
                    Change::begin(NEW_KEY),
                    files.write_key(&new.key),
                    certificate,
                ],
                format!("Wrote {CERTIFICATE} and its key\n"),
            );
        } else if self.uses_own_files {
            for (path, file) in [(CERTIFICATE, &files.certificate), (KEY, &files.key)] {
                // A file that the daemon can read keeps its group, which the operator may have chosen.
                if file
                    .as_ref()
                    .is_some_and(|file| !file.is_link && !files.is_readable(file))
                {
                    plan.apply(
                        [files.give_to_daemon(path)],
                        format!("Gave {path} to the group x2gobroker\n"),
                    );
                }
            }
        }
        plan.apply([Change::finish(NEW_KEY)], "");
        if self.writes_defaults {
            plan.apply(
                [Change::write(DEFAULTS, default_settings(), PUBLIC)],
                format!("Wrote {DEFAULTS}\n"),
            );
        }
        plan
    }
}

fn default_settings() -> String {
    format!(
        "{HEADING}, which changes it again only with --from.\n[daemon]\n\
         DAEMON_BIND_ADDRESS={DEFAULT_BIND}\nX2GOBROKER_SSL_CERTFILE={CERTIFICATE}\nX2GOBROKER_SSL_KEYFILE={KEY}\n"
    )
}

/// Says how clients connect. `url` has no slash at its end.
pub(crate) fn advice_for_clients(url: &str, certificate: &Path) -> Result<String> {
    let path = certificate.display();
    let public = if pki::contains_private_key(certificate)? {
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

/// Fails unless the broker and its clients can use a certificate and a key that are not in files yet.
pub(crate) fn check_contents(host: &Host, certificate: &[u8], key: &[u8]) -> Result<()> {
    let folder = tempfile::tempdir_in(host.path("/run")).context("can't write in /run")?;
    let [certificate_file, key_file] = ["certificate", "key"].map(|name| folder.path().join(name));
    write_file(&certificate_file, certificate, PRIVATE)?;
    write_file(&key_file, key, PRIVATE)?;
    usable_names(&certificate_file, &key_file).map(drop)
}

/// Returns the full name of this host, if it has one, and its short name.
pub(crate) async fn own_names(host: &Host, node: &NodeName) -> Vec<NodeName> {
    let printed = timeout(LOOKUP_TIMEOUT, host.run("hostname", &["--fqdn"])).await;
    let printed = printed.ok().and_then(Result::ok).unwrap_or_default();
    // Installers make up `localdomain`, which no other host knows.
    let full = NodeName::parse(printed.trim()).ok().filter(|full| {
        let name = full.as_str();
        name.starts_with(&format!("{node}.")) && !name.ends_with(".localdomain")
    });
    full.into_iter().chain([node.clone()]).collect()
}

/// Returns the names in a certificate, if the broker and its clients can use it now.
fn usable_names(certificate: &Path, key: &Path) -> Result<Vec<String>> {
    pki::https_server_config(certificate, key)?;
    ensure!(
        pki::https_certificate_validity(certificate)?.contains(&Clock::system().now()),
        "the certificate {} has expired, or is not valid yet",
        certificate.display()
    );
    Ok(pki::https_certificate_names(certificate)?)
}

/// Returns a name that clients accept for a certificate with these names.
fn name_for_clients(certified: &[String], wanted: &CertificateRequest<'_>) -> Result<String> {
    let is_certified = |name: &&str| {
        // Without alternative names, clients compare the common name, which is not checked here.
        certified.is_empty() || certified.iter().any(|it| covers(it, name))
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

pub(crate) const CERTIFICATE: &str = "/etc/x2go/broker/ssl/broker.crt";
const KEY: &str = "/etc/x2go/broker/ssl/broker.key";
pub(crate) const DEFAULTS: &str = "/etc/x2go/broker/defaults.conf";
pub(crate) const DEFAULT_BIND: SocketAddr =
    SocketAddr::new(IpAddr::V6(Ipv6Addr::UNSPECIFIED), 8443);
const HEADING: &str = "# Written by x2gobroker-setup";
const DAEMON: &str = "x2gobroker";
/// The task of writing a key and then its certificate.
const NEW_KEY: &str = "https-key";
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);
/// The mode of a file with a private key.
const FOR_DAEMON: u32 = 0o640;

#[cfg(test)]
mod tests;
