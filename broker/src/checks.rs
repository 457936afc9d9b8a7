//! What a broker host lacks: certificates, the authservice, the PAM service and groups. The running replica
//! checks it again and again, `x2gobroker check-config` once. Changes only the notes on shared keys.

pub(crate) mod browsers;
pub(crate) mod clocks;
mod named;
mod names;
mod pam;
pub(crate) mod placement;
pub(crate) mod profile_hosts;
pub(crate) mod programs;
pub(crate) mod replicas;
pub mod sessions;
mod staff_groups;

use std::fs::File;
use std::ops::Range;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use gossip::SeedCheck;
use nix::errno::Errno;
use nix::sys::statvfs::{FsFlags, statvfs};
use nix::unistd::{AccessFlags, eaccess};
use pki::{Role, SharedKeys, SpareCa, certificate_problem};
use proto::{Code, Problem};
use runtime::distribution::Distribution;
use runtime::files::{self, FileError};
use runtime::{AgentAccount, Checks, Clock, Schedule, chain_text, hidden_units, rfc3339};
use tokio::runtime::Handle;

use crate::auth::pam::{Pam, PamError};
use crate::config::load::Origin;
use crate::config::{BROKER_FOLDER, Config, NamedBroker};
use crate::profiles::AgentQueryMode;
use crate::scripts;
use crate::telemetry::audit::AuditTarget;
use pam::PamDirectories;
pub use pam::{SERVICE as PAM_SERVICE, missing_secrets};

/// What the checks need to know.
#[derive(Clone, Debug)]
pub(crate) struct Host {
    pub(crate) origin: Origin,
    pub(crate) config: Config,
    pub(crate) clock: Clock,
    pub(crate) runtime: Handle,
}

impl Host {
    /// Returns the host with the current configuration, if that can be used.
    fn reloaded(&self) -> Self {
        let mut host = self.clone();
        if let Ok((config, _)) = self.origin.read() {
            host.config = config;
        }
        host
    }

    /// Returns the configurations of all brokers on this host: this one and those of `[brokers]`.
    fn configs(&self) -> Vec<Config> {
        let read = |named: &NamedBroker| {
            let origin = Origin {
                config_file: named.config_file.clone(),
                ..self.origin.clone()
            };
            // The check of the files reports one that can't be used.
            Some(origin.read().ok()?.0)
        };
        let named = self.config.brokers.iter().filter_map(read);
        std::iter::once(self.config.clone()).chain(named).collect()
    }
}

type Check = fn(&Host) -> Option<Problem>;

/// With their names in the log.
const CHECKS: [(&str, Check); 20] = [
    ("certificate", mesh_certificate),
    ("spare CA", |host| {
        SpareCa::of_this_host().problem(&host.config.mesh.identity)
    }),
    ("web certificate", https_certificate),
    ("chain of the web certificate", |host| {
        pki::https_chain_problem(&host.config.http.https.as_ref()?.certificate)
    }),
    ("certificate of the gateway", gateway_certificate),
    ("settings of the gateway", gateway_settings),
    ("web client of xpra", web_client),
    ("key of the web certificate", public_https_key),
    ("exposure of the web key", |host| {
        exposed_key(host, &host.config.http.https.as_ref()?.certificate)
    }),
    ("exposure of the gateway's key", |host| {
        exposed_key(host, &host.config.gateway.tls.as_ref()?.certificate)
    }),
    ("authservice", authservice),
    ("host name", host_name),
    ("logo", logo),
    ("PAM service", pam_service),
    ("secrets of second factors", factor_secrets),
    ("groups", |host| {
        named::groups(&host.config, &host.origin.config_file)
    }),
    ("folders of sockets", |host| {
        named::socket_folders(&host.config, &host.origin.config_file)
    }),
    ("hook scripts", hook_scripts),
    ("account for LOCAL", local_agent),
    ("audit file", audit_file),
];

fn catalogues(host: &Host) -> Vec<Problem> {
    let directory = languages::SITE_DIRECTORY;
    let (known, mut problems) = languages::Languages::load(directory.as_ref());
    let wanted = &host.config.frontends.branding.language;
    if known.find(wanted).is_none() {
        let text = format!("there is no catalogue for {wanted:?}, so English is used");
        let problem = Problem::wrong_setting(&host.origin.config_file, text).as_warning();
        problems.push(Problem {
            section: Some("http".to_owned()),
            key: Some("page-language".to_owned()),
            ..problem.with_remedy(format!("write en, de, es or fr, or add one to {directory}"))
        });
    }
    problems
}

/// Returns the checks of a running replica.
pub(crate) fn of_replica(host: &Host) -> Checks {
    let mut checks = Checks::default();
    for (name, check) in CHECKS {
        let host = host.clone();
        checks.add(name, Schedule::NORMAL, move || {
            let mut problems = Vec::from_iter(check(&host.reloaded()));
            problems.retain(|problem| !problem.is_note());
            problems
        });
    }
    let with_gateway = host.clone();
    checks.add("files of the gateway", Schedule::NORMAL, move || {
        let mut problems = gateway_files(&with_gateway.reloaded());
        problems.retain(|problem| !problem.is_note());
        problems
    });
    let with_languages = host.clone();
    checks.add("languages", Schedule::NORMAL, move || {
        catalogues(&with_languages.reloaded())
    });
    let with_sign_on = host.clone();
    checks.add("single sign-on", Schedule::NORMAL, move || {
        sign_on(&with_sign_on.reloaded())
    });
    let with_pam = host.clone();
    checks.add("refused logins", Schedule::URGENT, move || {
        refused_logins(&with_pam)
    });
    let config = host.config.clone();
    checks.add("shared keys", Schedule::EACH_ROUND, move || {
        note_shared_keys(&config);
        Vec::new()
    });
    checks.add("units", Schedule::NORMAL, hidden_units);
    let state = host.config.mesh.state_directory.clone();
    checks.add("disk", Schedule::NORMAL, move || {
        Vec::from_iter(runtime::full_disk(&state))
    });
    let mesh = &host.config.mesh;
    let seeds = mesh.seeds.iter().map(ToString::to_string).collect();
    let seeds = SeedCheck::new(seeds, mesh.identity.clone(), host.clock.clone());
    let runtime = host.runtime.clone();
    checks.add("seeds", Schedule::NORMAL, move || {
        runtime.block_on(seeds.run())
    });
    checks
}

/// Returns all that would keep a replica on this host from starting, or its users or operators from logging in.
pub(crate) fn problems(host: &Host) -> Vec<Problem> {
    let found = CHECKS.iter().filter_map(|(_, check)| check(host));
    found
        .chain(gateway_files(host))
        .chain(catalogues(host))
        .chain(sign_on(host))
        .chain(refused_logins(host))
        .collect()
}

fn mesh_certificate(host: &Host) -> Option<Problem> {
    let mesh = &host.config.mesh;
    if mesh.is_standalone() {
        let text = "there is no certificate, so this broker serves alone and without agents";
        let mut problem = Problem::new(Code::SettingIgnored, text).in_file(&mesh.identity);
        if host.config.inifile.query_mode == AgentQueryMode::Mesh {
            "to resume sessions and install keys, join a farm; for agents of 0.0.4.3, set agent-query-mode = SSH \
             and see x2gobroker-testagent(8)"
                .clone_into(&mut problem.remedy);
        }
        return Some(problem);
    }
    certificate_problem(&mesh.identity, Role::Broker, Some(&mesh.node), &host.clock)
}

fn host_name(host: &Host) -> Option<Problem> {
    let mesh = &host.config.mesh;
    gossip::rename_problem(&mesh.node, &host.origin.host_name).filter(|_| !mesh.is_node_set)
}

fn https_certificate(host: &Host) -> Option<Problem> {
    let https = host.config.http.https.as_ref()?;
    unusable_https_files(&host.config).or_else(|| expiry(&https.certificate, &host.clock).ok()?)
}

pub(crate) fn unusable_https_files(config: &Config) -> Option<Problem> {
    let https = config.http.https.as_ref()?;
    let path = &https.certificate;
    let usable = pki::https_server_config(path, &https.key);
    let error = usable
        .and_then(|_config| pki::https_certificate_validity(path))
        .err()?;
    Some(Problem::new(Code::WebCertificateUnusable, chain_text(&error)).in_file(path))
}

/// The gateway has no connection on which it could report this. The key is not checked, since only the
/// gateway's own account can read it.
fn gateway_certificate(host: &Host) -> Option<Problem> {
    let gateway = &host.config.gateway;
    let is_used = gateway.login.is_some();
    let files = gateway.tls.as_ref().filter(|_| is_used)?;
    let path = &files.certificate;
    // Another check reports a missing file.
    File::open(path).ok()?;
    expiry(path, &host.clock).unwrap_or_else(|error| {
        let text = format!("the xpra gateway can't start: {}", chain_text(&error));
        Some(
            Problem::new(Code::WebCertificateUnusable, text)
                .as_warning()
                .in_file(path),
        )
    })
}

/// A note, because the gateway may have a file of its own.
fn gateway_settings(host: &Host) -> Option<Problem> {
    let text = format!(
        "the xpra gateway can't start: {}",
        host.config.gateway_conflict()?
    );
    Some(Problem::new(Code::SettingIgnored, text).in_file(&host.origin.config_file))
}

/// Returns the missing files of the gateway. Only the gateway's own account could tell whether it can read one that
/// exists.
fn gateway_files(host: &Host) -> Vec<Problem> {
    let gateway = &host.config.gateway;
    let tls = gateway.tls.as_ref();
    let named = [
        ("certificate", tls.map(|tls| &tls.certificate), "start"),
        ("key", tls.map(|tls| &tls.key), "start"),
        (
            "identity",
            gateway.brokers.first().and(Some(&gateway.identity)),
            "start",
        ),
        ("users", gateway.users.as_ref(), "find its users"),
        (
            "web-directory",
            gateway.web_directory.as_ref(),
            "serve the HTML5 client",
        ),
    ];
    let missing = |(key, path, task): (&str, Option<&PathBuf>, &str)| {
        let path = path.filter(|path| matches!(path.try_exists(), Ok(false)))?;
        let text = format!("this does not exist, so the xpra gateway can't {task}");
        // Hosts without a gateway can have the same configuration.
        let code = if gateway.operator_socket.exists() {
            Code::GatewayFileMissing
        } else {
            Code::SettingIgnored
        };
        let remedy = format!("create it, or correct [gateway] {key} in x2gobroker.conf");
        Some(Problem::new(code, text).in_file(path).with_remedy(remedy))
    };
    let is_used = gateway.login.is_some();
    named
        .into_iter()
        .filter(|_| is_used)
        .filter_map(missing)
        .collect()
}

/// Checks the libraries of xpra's HTML5 client. Packages have links to some of them, but do not require the
/// packages that these lead to.
fn web_client(host: &Host) -> Option<Problem> {
    let gateway = &host.config.gateway;
    if !gateway.operator_socket.exists() {
        return None;
    }
    let libraries = gateway.web_directory.as_ref()?.join("js/lib");
    let files = libraries.read_dir().ok()?.flatten().map(|file| file.path());
    let link = files
        .filter(|path| matches!(path.try_exists(), Ok(false)))
        .min()?;
    let text = "this link leads to no file, so the HTML5 client of xpra can't start";
    let library = link.file_stem()?.to_string_lossy();
    let remedy = Distribution::of_this_host().install_script_library(&library);
    let problem = Problem::new(Code::GatewayFileMissing, text).in_file(&link);
    Some(problem.with_remedy(remedy))
}

/// Returns a problem if a web certificate expires soon.
fn expiry(path: &Path, clock: &Clock) -> Result<Option<Problem>, FileError> {
    let Range { start, end } = pki::https_certificate_validity(path)?;
    // Certificates with a short life are renewed closer to their end.
    let soon = SOON.min(end.as_secs().saturating_sub(start.as_secs()) / 5);
    let problem = match end.as_secs().checked_sub(clock.now().as_secs()) {
        Some(seconds_left) if seconds_left >= soon => return Ok(None),
        Some(_) => {
            let text = format!("the certificate expires at {}", rfc3339(end));
            Problem::new(Code::WebCertificateExpires, text).as_warning()
        }
        None => {
            let text = format!(
                "the certificate expired at {}, so clients refuse it",
                rfc3339(end)
            );
            Problem::new(Code::WebCertificateExpires, text)
        }
    };
    Ok(Some(problem.in_file(path)))
}

fn exposed_key(host: &Host, certificate: &Path) -> Option<Problem> {
    pki::exposed_key_problem(certificate, Path::new(pki::EXPOSED_KEYS))
        .or_else(|| shared_keys(&host.config).problem(certificate))
}

fn shared_keys(config: &Config) -> SharedKeys<'_> {
    SharedKeys {
        identity: &config.mesh.identity,
        state_directory: &config.mesh.state_directory,
    }
}

/// Notes the keys that a copy between brokers carries.
fn note_shared_keys(config: &Config) {
    let https = config.http.https.iter().map(|https| &https.certificate);
    let gateway = config.gateway.tls.iter();
    let gateway = gateway.filter(|tls| tls.key.starts_with(BROKER_FOLDER));
    for certificate in https.chain(gateway.map(|tls| &tls.certificate)) {
        // Another check reports a disk that takes no files.
        let _ = shared_keys(config).note(certificate);
    }
}

fn public_https_key(host: &Host) -> Option<Problem> {
    let https = host.config.http.https.as_ref()?;
    let key = &https.key;
    let others_can_read = key.metadata().ok()?.mode() & 0o004 != 0;
    // A key in the certificate's file is reported as exposed, for which chmod is no remedy.
    if !others_can_read || *key == https.certificate {
        return None;
    }
    let problem =
        Problem::new(Code::KeyReadable, "all users can read this private key").in_file(key);
    let remedy = format!("run: chmod o= {}", key.display());
    Some(problem.with_remedy(remedy))
}

fn needs_pam(host: &Host) -> bool {
    host.configs().iter().any(Config::uses_pam)
}

fn authservice(host: &Host) -> Option<Problem> {
    if !needs_pam(host) {
        return None;
    }
    let socket = &host.config.authservice_socket;
    match host.runtime.block_on(Pam::new(socket).test()) {
        Ok(()) => None,
        // Without a farm, it needs no certificate.
        Err(PamError::NoProof) if host.config.mesh.is_standalone() => None,
        Err(PamError::NoProof) => {
            let text =
                "the authservice had no certificate when it started, so agents refuse its users";
            Some(Problem::new(Code::AuthserviceUnproven, text).in_file(socket))
        }
        Err(error) => {
            let text = format!("no user can log in: {}", chain_text(&error));
            Some(Problem::new(Code::AuthserviceDown, text).in_file(socket))
        }
    }
}

/// Another check reports an authservice that does not answer.
fn refused_logins(host: &Host) -> Vec<Problem> {
    let pam = Pam::new(&host.config.authservice_socket);
    let mut problems = host.runtime.block_on(pam.problems()).unwrap_or_default();
    problems.retain(|problem| problem.code != Code::CertificateExpired || needs_pam(host));
    problems
}

fn sign_on(host: &Host) -> Vec<Problem> {
    let mut configs = host.configs();
    configs.retain(|config| config.frontends.login_methods.has_sign_on());
    let pam = Pam::new(&host.config.authservice_socket);
    if configs.is_empty() {
        let policy = host.runtime.block_on(pam.policy());
        let is_set_up = policy.is_some_and(|policy| !policy.sign_on_digest.is_empty());
        let text = "no page offers single sign-on, but the authservice still trusts the provider";
        return Vec::from_iter(is_set_up.then(|| {
            Problem::new(Code::SettingWrong, text)
                .as_warning()
                .with_remedy("run: x2gobrokerctl sign-on --off")
        }));
    }
    if let Some(conflict) = configs.iter().find_map(Config::sign_on_conflict) {
        return vec![Problem::new(Code::SignOnFails, conflict).in_file(&host.origin.config_file)];
    }
    match host.runtime.block_on(pam.describe_sign_on()) {
        Ok(answer) => answer.problems,
        // Another check reports this.
        Err(_) => Vec::new(),
    }
}

fn logo(host: &Host) -> Option<Problem> {
    let configs = host.configs();
    let mut logos = configs
        .iter()
        .filter_map(|config| config.frontends.branding.logo.as_ref());
    let error = logos.find_map(|logo| files::read(&logo.path, |_| Ok(())).err())?;
    let text = format!("page-logo: {}", chain_text(&error));
    Some(Problem::new(Code::SettingWrong, text).as_warning())
}

fn factor_secrets(host: &Host) -> Option<Problem> {
    let pam = Pam::new(&host.origin.authservice_socket()?);
    missing_secrets(&host.runtime.block_on(pam.policy())?.factors)
}

fn pam_service(host: &Host) -> Option<Problem> {
    if !needs_pam(host) {
        return None;
    }
    PamDirectories::of_system().problem()
}

/// Returns a problem for the first script that can't be run. One is enough to keep all users out.
fn hook_scripts(host: &Host) -> Option<Problem> {
    let configs = host.configs();
    let scripts = configs.iter().map(|config| &config.scripts);
    let paths = scripts.flat_map(|scripts| {
        let names = scripts.names.values().flatten();
        names.map(move |name| scripts.directory.join(name))
    });
    for path in paths {
        let cause = match scripts::check(&path) {
            Err(error) => chain_text(&error),
            Ok(()) => match eaccess(&path, AccessFlags::X_OK) {
                Err(error) => format!("it can't be executed: {}", error.desc()),
                Ok(()) => continue,
            },
        };
        let text = format!("users can't log in, because this hook script can't run: {cause}");
        return Some(Problem::new(Code::ScriptUnusable, text).in_file(&path));
    }
    None
}

fn local_agent(host: &Host) -> Option<Problem> {
    let is_refused =
        AgentAccount::of_this_host() == AgentAccount::Own && host.origin.uses_local_agent();
    let text =
        "the query mode LOCAL can't work, because the agent of this host has its own account";
    let remedy = "use the mode MESH, or run: x2gobroker-setup --share-account";
    is_refused.then(|| {
        Problem::new(Code::SetuidProgramUnusable, text)
            .as_warning()
            .with_remedy(remedy)
    })
}

fn audit_file(host: &Host) -> Option<Problem> {
    let AuditTarget::File(path) = &host.config.audit else {
        return None;
    };
    let mut writable = eaccess(path, AccessFlags::W_OK);
    if writable == Err(Errno::ENOENT)
        && let Some(folder) = path.parent()
    {
        writable = eaccess(folder, AccessFlags::W_OK | AccessFlags::X_OK);
    }
    let error = writable.err()?;
    let text = format!("audit records are lost: {}", error.desc());
    let problem = Problem::new(Code::AuditUnwritable, text).in_file(path);
    let user = &host.config.process.user;
    let remedy = match path.parent() {
        Some(folder) if !folder.exists() => {
            format!(
                "run: install --directory --owner={user} {}",
                folder.display()
            )
        }
        // The kernel reports missing permissions first, but giving them would not help.
        Some(folder) if is_read_only(folder) => format!(
            "use a file in /var/log/x2gobroker, or let the service write here: systemctl edit \
             x2gobroker-daemon, [Service], ReadWritePaths={}",
            folder.display()
        ),
        _ => format!("let {user} write this file"),
    };
    Some(problem.with_remedy(remedy))
}

fn is_read_only(path: &Path) -> bool {
    statvfs(path).is_ok_and(|mount| mount.flags().contains(FsFlags::ST_RDONLY))
}

/// 14 days, in seconds. Web certificates are usually renewed earlier.
const SOON: u64 = 14 * 24 * 3600;

#[cfg(test)]
mod tests {
    use std::fs::Permissions;
    use std::os::unix::fs::PermissionsExt as _;

    use runtime::Clock;
    use tokio::runtime::Handle;

    use super::{CHECKS, Host, gateway_files, public_https_key};
    use crate::config::HttpsConfig;
    use crate::config::load::Origin;

    fn host_with(config: &str) -> Host {
        let origin = Origin::for_test();
        let (config, _) = origin.parse(config, "").unwrap();
        Host {
            origin,
            config,
            clock: Clock::system(),
            runtime: Handle::current(),
        }
    }

    #[tokio::test]
    async fn host_without_what_its_files_name_is_reported() {
        let folder = tempfile::tempdir().unwrap();
        let here = folder.path().display();
        for (check, config, expected) in [
            (
                "groups",
                "[operators]\ngroup=no such group\n".to_owned(),
                "x2gobroker.conf: [operators] group: there is no group \"no such group\""
                    .to_owned(),
            ),
            (
                "groups",
                "[gateway]\nstarters=no such group\n".to_owned(),
                "x2gobroker.conf: [gateway] starters: there is no group \"no such group\""
                    .to_owned(),
            ),
            (
                "hook scripts",
                format!("[global]\npre_auth_scripts=a\n[scripts]\ndirectory={here}\n"),
                format!(
                    "{here}/a: users can't log in, because this hook script can't run: {here}/a"
                ),
            ),
            (
                "audit file",
                format!("[global]\naudit-log={here}/missing/audit.log\n"),
                format!("{here}/missing/audit.log: audit records are lost: No such file"),
            ),
        ] {
            let host = host_with(&config);
            let (_, run) = CHECKS.iter().find(|(name, _)| *name == check).unwrap();
            let found = run(&host).unwrap().to_string();
            assert!(found.starts_with(&expected), "{found}");
        }
    }

    #[tokio::test]
    async fn web_key_that_all_users_can_read_is_reported() {
        let key = tempfile::NamedTempFile::new().unwrap();
        let mut host = host_with("");
        host.config.http.https = Some(HttpsConfig {
            bind: ([127, 0, 0, 1], 8443).into(),
            certificate: "broker.crt".into(),
            key: key.path().into(),
        });
        for (mode, expected) in [(0o640, None), (0o644, Some(proto::Code::KeyReadable))] {
            std::fs::set_permissions(&key, Permissions::from_mode(mode)).unwrap();
            let found = public_https_key(&host).map(|problem| problem.code);
            assert_eq!(found, expected);
        }
    }

    #[tokio::test]
    async fn key_in_a_public_certificate_file_is_reported_for_broker_and_gateway() {
        let both = tempfile::NamedTempFile::new().unwrap();
        let name = pki::NodeName::parse("b1").unwrap();
        let new = pki::WebCertificate::self_signed(&[name], Clock::system().now()).unwrap();
        std::fs::write(&both, [&new.certificate[..], &new.key].concat()).unwrap();
        let path = both.path().display();
        let gateway = host_with(&format!("[gateway]\ncertificate={path}\nkey={path}\n"));
        let mut broker = host_with("");
        broker.config.http.https = Some(HttpsConfig {
            bind: ([127, 0, 0, 1], 8443).into(),
            certificate: both.path().into(),
            key: both.path().into(),
        });
        for host in [broker, gateway] {
            for (mode, expected) in [(0o640, &[][..]), (0o644, &[proto::Code::WebKeyExposed])] {
                std::fs::set_permissions(&both, Permissions::from_mode(mode)).unwrap();
                let checks = CHECKS.iter().filter(|(name, _)| name.contains("key"));
                let found = checks.filter_map(|(_, check)| check(&host));
                assert_eq!(Vec::from_iter(found.map(|problem| problem.code)), expected);
            }
        }
    }

    #[tokio::test]
    async fn settings_and_certificate_that_stop_the_gateway_are_reported() {
        let certificate = tempfile::NamedTempFile::new().unwrap();
        let path = certificate.path().display();
        let host = host_with(&format!(
            "[global]\nrequire-cookie=yes\n[gateway]\nlogin=broker\ncertificate={path}\nkey={path}\n"
        ));
        for check in [super::gateway_settings, super::gateway_certificate] {
            assert!(check(&host).unwrap().text.contains("can't start"));
        }
    }

    #[tokio::test]
    async fn missing_files_of_the_gateway_are_notes_unless_it_runs() {
        let folder = tempfile::tempdir().unwrap();
        let path = |name: &str| folder.path().join(name).display().to_string();
        let config = format!(
            "[gateway]\nlogin=users\nusers={}\nweb-directory={}\noperator-socket={}\n",
            path("users"),
            path("www"),
            path("socket"),
        );
        let host = host_with(&config);
        for (created, expected) in [
            ("other", vec![("users", true), ("www", true)]),
            ("socket", vec![("users", false), ("www", false)]),
            ("users", vec![("www", false)]),
            ("www", vec![]),
        ] {
            std::fs::write(path(created), "").unwrap();
            let found = gateway_files(&host).into_iter();
            let found = Vec::from_iter(found.map(|it| (it.file.clone(), it.is_note())));
            let expected = expected
                .into_iter()
                .map(|(name, is_note)| (path(name), is_note));
            assert_eq!(found, Vec::from_iter(expected), "{created}");
        }
    }
}
