//! Names, addresses and users of this host, from the operating system.
//!
//! The submodules read its [`load`], listening `sockets` and installed `programs`, and answer its
//! programs on a [`local_socket`].

pub(crate) mod activity;
pub mod browser_programs;
pub mod cleaner;
pub mod display;
pub mod faults;
pub mod load;
pub mod local_socket;
pub(crate) mod mounts;
pub mod programs;
pub mod sockets;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ffi::CString;
use std::fs;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use nix::errno::Errno;
use nix::ifaddrs::getifaddrs;
use nix::net::if_::InterfaceFlags;
use nix::sys::socket::SockaddrStorage;
use nix::unistd::{Gid, Group, Uid, User, getgrouplist, gethostname};
use proto::{HostNames, NodeId, Username, spellings_of};
use shim::target::{self, Account};
use tokio::sync::Semaphore;

/// Returns the host name, or none if it is not a valid [`NodeId`].
pub fn name() -> Option<NodeId> {
    NodeId::parse(&name_as_written()).ok()
}

/// Returns the host name as x2goserver writes it into its records. It can change at any time.
pub(crate) fn name_as_written() -> String {
    let name = gethostname().unwrap_or_default();
    name.to_string_lossy().into_owned()
}

/// Returns the names and addresses by which session profiles may refer to the host `node`, with
/// `more` names from the configuration.
pub fn names(node: &NodeId, more: &[NodeId]) -> HostNames {
    let hosts = fs::read_to_string("/etc/hosts").unwrap_or_default();
    let of_host = [name(), full_name(&hosts, node)].into_iter().flatten();
    let mut names = vec![node.clone()];
    for name in of_host.chain(more.iter().cloned()) {
        if !names.contains(&name) {
            names.push(name);
        }
    }
    HostNames {
        names,
        addresses: addresses(),
    }
}

/// Returns the addresses of all active interfaces that other hosts can reach.
fn addresses() -> Vec<IpAddr> {
    let mut found = Vec::new();
    for interface in getifaddrs().into_iter().flatten() {
        let Some(address) = interface.address.as_ref().and_then(ip_of) else {
            continue;
        };
        let is_up = interface.flags.contains(InterfaceFlags::IFF_UP);
        if is_up && is_reachable_by_others(address) && !found.contains(&address) {
            found.push(address);
        }
    }
    // IPv4 first: X2Go Client can't use IPv6 addresses in a broker's answer.
    found.sort_by_key(IpAddr::is_ipv6);
    found.truncate(MAX_ADDRESSES);
    found
}

fn ip_of(address: &SockaddrStorage) -> Option<IpAddr> {
    if let Some(v4) = address.as_sockaddr_in() {
        return Some(IpAddr::V4(v4.ip()));
    }
    let v6 = address.as_sockaddr_in6()?;
    Some(IpAddr::V6(v6.ip()))
}

/// Asks the name service on a thread of its own, since a name service that hangs can block it forever. Only
/// some threads do so at once, so that others are left for the agent's own work. Returns None after a panic.
pub(crate) async fn ask<T: Send + 'static>(
    question: impl FnOnce() -> T + Send + 'static,
) -> Option<T> {
    on_thread(&ASKING, question).await
}

/// Like [`ask`], for files that may be on a share that hangs. Keys need the name service even then.
pub(crate) async fn look<T: Send + 'static>(
    at_files: impl FnOnce() -> T + Send + 'static,
) -> Option<T> {
    on_thread(&LOOKING, at_files).await
}

async fn on_thread<T: Send + 'static>(
    permits: &'static Semaphore,
    question: impl FnOnce() -> T + Send + 'static,
) -> Option<T> {
    // The semaphore is never closed.
    let permit = permits.acquire().await.ok()?;
    let asking = tokio::task::spawn_blocking(move || {
        let _held_until_the_answer = permit;
        question()
    });
    asking.await.ok()
}

/// Returns the uid of a user. Asks the name service, so it may block.
pub(crate) fn uid_of(user: &Username) -> Option<u32> {
    User::from_name(user.as_str())
        .ok()?
        .map(|user| user.uid.as_raw())
}

/// Like [`uid_of`]. If the name service does not have the name as it is written, it may have it in small
/// letters.
pub(crate) fn uid_in_any_spelling(name: &str) -> Option<u32> {
    account_in_any_spelling(name).map(|account| account.uid.as_raw())
}

fn account_in_any_spelling(name: &str) -> Option<User> {
    spellings_of(name)
        .iter()
        .find_map(|name| User::from_name(name).ok()?)
}

/// Returns the name of the account that a name spells. None if there is none, or the name service does not answer in time.
pub(crate) async fn account_name(spelled: &Username) -> Option<Username> {
    let spelled = spelled.clone();
    let found = ask(move || account_in_any_spelling(spelled.as_str()));
    let account = tokio::time::timeout(LOOK_UP_TIMEOUT, found)
        .await
        .ok()???;
    Username::parse(&account.name).ok()
}

/// Returns the ID of a group, in any spelling that the name service accepts, or in small letters. It may
/// block.
pub(crate) fn gid_of(group: &str) -> nix::Result<Option<u32>> {
    for name in spellings_of(group) {
        let found = match Group::from_name(&name) {
            // nix reads at most 1 MiB, which is too little for 70,000 members.
            Err(Errno::ERANGE) => {
                let group = uzers::get_group_by_name(&name).ok_or(Errno::ERANGE)?;
                Some(group.gid())
            }
            // getgrnam(3): these can mean that there is no such group.
            Err(Errno::ENOENT | Errno::ESRCH | Errno::EBADF | Errno::EPERM) => None,
            found => found?.map(|group| group.gid.as_raw()),
        };
        if found.is_some() {
            return Ok(found);
        }
    }
    Ok(None)
}

/// Returns the name of a user. root has no sessions.
pub(crate) async fn name_of(uid: u32) -> Option<Username> {
    if uid == 0 {
        return None;
    }
    // The name service may ask a directory server.
    let user = ask(move || User::from_uid(Uid::from_raw(uid)))
        .await?
        .ok()??;
    Username::parse(&user.name).ok()
}

/// Returns whether the setuid program accepts this user (see [`shim::target::is_ordinary`]).
/// Asks the name service, so it may block.
pub(crate) fn is_ordinary(user: &Username) -> bool {
    let Some(account) = account(user) else {
        return false;
    };
    let login_defs = fs::read_to_string(target::LOGIN_DEFS).unwrap_or_default();
    let first = target::first_ordinary_uid(&login_defs);
    // The name service also finds other spellings, but sshd asks for keys by the account's own name.
    account.name == user.as_str() && target::is_ordinary(&account, first)
}

/// Returns whether a user certainly has a shell that runs commands.
pub(crate) async fn has_shell(user: &Username) -> bool {
    let user = user.clone();
    let found = ask(move || {
        let account = User::from_name(user.as_str()).ok().flatten();
        account.is_some_and(|account| logins::runs_commands(&account.shell))
    });
    tokio::time::timeout(LOOK_UP_TIMEOUT, found).await == Ok(Some(true))
}

fn account(user: &Username) -> Option<Account> {
    let found = User::from_name(user.as_str()).ok()??;
    Some(Account {
        name: found.name,
        user: found.uid.as_raw(),
        group: found.gid.as_raw(),
        home: found.dir,
        shell: found.shell,
    })
}

/// Returns whether a user is in this group. Returns None if the name service fails, or does not answer
/// in time.
pub(crate) async fn is_member(user: &Username, group: &str) -> Option<bool> {
    let user = user.clone();
    let group = group.to_owned();
    let found = ask(move || look_up_member(&user, &group));
    tokio::time::timeout(LOOK_UP_TIMEOUT, found).await.ok()??
}

/// Like [`is_member`], but it may block.
pub(crate) fn look_up_member(user: &Username, group: &str) -> Option<bool> {
    let Some(user) = User::from_name(user.as_str()).ok()? else {
        return Some(false);
    };
    let Some(group) = gid_of(group).ok()? else {
        return Some(false);
    };
    let name = CString::new(user.name).ok()?;
    let groups = getgrouplist(&name, user.gid).ok()?;
    Some(groups.contains(&Gid::from_raw(group)))
}

/// Returns for each user those of `groups` that the user is in. Omits users whose groups are not known, and
/// all users if one of `groups` does not exist, or the name service does not answer in time.
pub(crate) async fn memberships(
    users: BTreeSet<Username>,
    groups: Vec<String>,
) -> BTreeMap<Username, BTreeSet<String>> {
    let found = ask(move || look_up_memberships(users, groups));
    match tokio::time::timeout(MEMBERSHIPS_TIMEOUT, found).await {
        Ok(Some(Some(found))) => found,
        _ => BTreeMap::new(),
    }
}

fn look_up_memberships(
    users: BTreeSet<Username>,
    groups: Vec<String>,
) -> Option<BTreeMap<Username, BTreeSet<String>>> {
    let mut names = HashMap::new();
    for name in groups {
        names.insert(Gid::from_raw(gid_of(&name).ok()??), name);
    }
    let mut found = BTreeMap::new();
    for user in users {
        let Ok(Some(account)) = User::from_name(user.as_str()) else {
            continue;
        };
        let of_user = getgrouplist(&CString::new(account.name).ok()?, account.gid).ok()?;
        let of_user = of_user.iter().filter_map(|id| names.get(id).cloned());
        found.insert(user, of_user.collect());
    }
    Some(found)
}

/// Returns the path of x2goserver's session database, if the user `x2gouser` exists.
pub fn session_database() -> Option<PathBuf> {
    let user = User::from_name("x2gouser").ok()??;
    Some(user.dir.join("x2go_sessions"))
}

/// Returns the fully qualified name of `node` from `/etc/hosts`.
fn full_name(hosts: &str, node: &NodeId) -> Option<NodeId> {
    for line in hosts.lines() {
        let without_comment = line.split('#').next().unwrap_or_default();
        // The first word is the address.
        let names: Vec<NodeId> = without_comment
            .split_whitespace()
            .skip(1)
            .filter_map(|name| NodeId::parse(name).ok())
            .collect();
        if names.contains(node) {
            // The line can also have names of other purposes, such as web sites.
            let full = names
                .into_iter()
                .find(|name| has_domain(name) && name.short() == node.short());
            if full.is_some() {
                return full;
            }
        }
    }
    None
}

/// Installers make up `localdomain` for hosts without a domain. No other host knows such a name.
fn has_domain(name: &NodeId) -> bool {
    name.as_str().contains('.') && !name.as_str().ends_with(".localdomain")
}

fn is_reachable_by_others(address: IpAddr) -> bool {
    let is_link_local = match address {
        IpAddr::V4(v4) => v4.is_link_local(),
        IpAddr::V6(v6) => v6.is_unicast_link_local(),
    };
    !address.is_loopback() && !address.is_unspecified() && !is_link_local
}

static ASKING: Semaphore = Semaphore::const_new(MAX_ASKING);
static LOOKING: Semaphore = Semaphore::const_new(MAX_LOOKING);

/// The agent has few threads.
pub(crate) const MAX_ASKING: usize = 3;
const MAX_LOOKING: usize = 1;

/// Shorter than a broker waits for the answer to a drain. A directory server that is down can block
/// for minutes.
pub(crate) const LOOK_UP_TIMEOUT: Duration = Duration::from_secs(3);

/// Nobody waits for the groups of users with suspended sessions, of whom there can be hundreds.
const MEMBERSHIPS_TIMEOUT: Duration = Duration::from_secs(30);

/// A host with containers can have hundreds. What the agent gossips about itself has room for 32 names and
/// addresses.
const MAX_ADDRESSES: usize = 24;

#[cfg(test)]
mod tests {
    use proto::NodeId;

    use super::{full_name, is_reachable_by_others};

    #[test]
    fn full_name_is_found_by_short_name() {
        let hosts = "127.0.0.1 localhost\n# 10.0.0.9 s1.old.test s1\n10.0.0.1\ts1.lab.test s1 # x\n\
                     10.0.0.2 s2.lab.test s2\n10.0.0.3 s3\n127.0.1.1 www.other.test s4\n127.0.1.1 s5.localdomain s5\n";
        let rows = [
            ("s1", Some("s1.lab.test")),
            ("s2.lab.test", Some("s2.lab.test")),
            ("s3", None),
            ("s4", None),
            ("s5", None),
            ("localhost", None),
        ];
        for (node, expected) in rows {
            let full = full_name(hosts, &NodeId::parse(node).unwrap());
            assert_eq!(full.as_ref().map(NodeId::as_str), expected, "{node}");
        }
    }

    #[test]
    fn local_addresses_are_not_advertised() {
        let rows = [
            ("10.0.0.1", true),
            ("fd00::1", true),
            ("127.0.0.1", false),
            ("::1", false),
            ("169.254.1.1", false),
            ("fe80::1", false),
            ("0.0.0.0", false),
        ];
        for (address, expected) in rows {
            assert_eq!(
                is_reachable_by_others(address.parse().unwrap()),
                expected,
                "{address}"
            );
        }
    }
}
