//! Signs the limits of the profiles and the groups of the operator page, which the daemon then carries to the servers.

use std::ffi::CString;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use broker::cli::sources::without_warnings;
use broker::config::Config;
use broker::config::load::{Origin, session_profiles};
use broker::policy::{POLICY_FILE, limits_of, read};
use nix::unistd::{User, getgrouplist};
use pki::{Role, load_identity_as_root, member_directory};
use proto::policy::{MAX_POLICY_BYTES, POLICY_RENEWAL, Policy, StaffGroups, common_groups};
use proto::{StaffRole, Stored as _};
use provision::Host;
use runtime::files::{PUBLIC, directory_of, write_file};
use runtime::{Clock, milliseconds};

use crate::facts;

/// Changes nothing while the signed policy is current. If a file is unusable, its last content is signed again.
pub(crate) fn sign(host: &Host) -> Result<()> {
    let clock = Clock::system();
    let identity = load_identity_as_root(&host.path(member_directory(Role::Auth)), &clock)
        .context("limits and groups need a broker that has joined a farm")?;
    let file = host.path(POLICY_FILE);
    let (signed, last) = read(&file).unzip();
    let (mut policy, outcome) = match (wanted(host, last.as_ref()), &last) {
        (Ok(Some(wanted)), _) => (wanted, Ok(())),
        (Ok(None), _) => return Ok(()),
        (Err(error), Some(last)) => (last.clone(), Err(error)),
        (Err(error), None) => return Err(error),
    };
    let now = clock.since_epoch();
    policy.broker = identity.subject().node.to_string();
    policy.issued = last.as_ref().map_or(0, |last| last.issued);
    let is_fresh = policy.age(now) < POLICY_RENEWAL;
    let leaf = identity.chain().first().map(|leaf| leaf.to_vec());
    if is_fresh && last.as_ref() == Some(&policy) && signed.map(|it| it.signer) == leaf {
        return outcome;
    }
    // The clock may have been set back a little.
    let after_last = is_fresh.then(|| Duration::from_millis(policy.issued + 1));
    policy.issued = milliseconds(now.max(after_last.unwrap_or(now)));
    std::fs::create_dir_all(directory_of(&file))?;
    write_file(&file, identity.sign_policy(&policy)?.to_bytes(), PUBLIC)?;
    outcome
}

/// Returns what the files say. None if root does not control them, but they ask for nothing either.
fn wanted(host: &Host, last: Option<&Policy>) -> Result<Option<Policy>> {
    let origin = facts::origin(host)?;
    let main = without_warnings(origin.read())?;
    let mut files = vec![origin.config_file.clone(), origin.defaults_file.clone()];
    let mut configs = vec![main.clone()];
    for named in &main.brokers {
        let config_file = named.config_file.clone();
        files.push(config_file.clone());
        configs.push(without_warnings(
            Origin {
                config_file,
                ..origin.clone()
            }
            .read(),
        )?);
    }
    let mut all = Vec::new();
    for Config { inifile, .. } in &configs {
        let unusable =
            |_| anyhow!("the session profiles are invalid; see x2gobrokerctl check-config");
        all.push(session_profiles(inifile).map_err(unusable)?.0);
        files.push(inifile.session_profiles.clone());
    }
    let mut limits = limits_of(all.iter().flat_map(|profiles| profiles.iter()));
    // A profile with a mistake stays in use as it was.
    if let Some(last) = last.filter(|_| all.iter().any(|it| it.has_invalid())) {
        let is_missing = |id: &str| all.iter().all(|profiles| profiles.get(id).is_none());
        limits.extend(
            last.by_profile()
                .into_iter()
                .filter(|(id, _)| is_missing(id.as_str())),
        );
    }
    let group = |role| {
        let name = main.operators.as_ref().and_then(|page| page.group_of(role));
        name.map_or("", |name| name.as_str()).to_owned()
    };
    let mut policy = Policy {
        groups: Some(StaffGroups {
            operators: group(StaffRole::Operator),
            help_desk: group(StaffRole::HelpDesk),
        }),
        ..Policy::default()
    };
    policy.set_limits(&limits);
    ensure!(
        policy.to_bytes().len() <= MAX_POLICY_BYTES,
        "the IDs of the profiles with limits take more than {MAX_POLICY_BYTES} bytes; set the limits on the servers"
    );
    // The files themselves name the first account, so that alone proves nothing.
    let mut accounts = Vec::new();
    for name in [&*main.process.user, "x2gobroker", "nobody"] {
        accounts.extend(User::from_name(name)?);
    }
    if let Some(path) = accounts
        .iter()
        .find_map(|it| files.iter().find_map(|file| writable_by(it, file)))
    {
        let has_groups = common_groups([&policy].into_iter()) != common_groups([].into_iter());
        if limits.is_empty() && !has_groups && last.is_none() {
            return Ok(None);
        }
        let path = path.display();
        bail!(
            "the daemon could change the limits and groups, so they are not signed; run: chown root {path}; chmod go-w {path}"
        );
    }
    Ok(Some(policy))
}

/// Returns the file, or a folder above it, if this account may write there.
fn writable_by(account: &User, file: &Path) -> Option<PathBuf> {
    const STICKY: u32 = 0o1000;
    let name = CString::new(&*account.name).unwrap_or_default();
    let groups = getgrouplist(&name, account.gid).unwrap_or_else(|_| vec![account.gid]);
    let is_writable = |path: &&Path| {
        path.metadata().is_ok_and(|it| {
            let for_group = if groups.contains(&it.gid().into()) {
                0o020
            } else {
                0
            };
            let is_shared =
                it.mode() & (for_group | 0o002) != 0 && !(it.is_dir() && it.mode() & STICKY != 0);
            (it.uid() == account.uid.as_raw() && !account.uid.is_root()) || is_shared
        })
    };
    let target = file.canonicalize().unwrap_or_default();
    file.ancestors()
        .chain(target.ancestors())
        .find(is_writable)
        .map(Path::to_owned)
}
