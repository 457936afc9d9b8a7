//! The part of [`Step::Account`] that compares a user's processes with the limits of pam_limits and systemd.
//!
//! At the limit, sshd accepts the login, and the user's shell then waits for a free process without a word.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;

use logins::pam_stack::{SERVICES, sets_limits};
use nix::unistd::User;
use proto::{Code, Step, StepResult, Username};

use crate::host;

/// How specific a line of limits.conf(5) is. A line replaces those that are no more specific.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Domain {
    All,
    Group,
    User,
}

/// Returns a result if the user has few processes left. Blocks.
pub(super) fn check(user: &Username, account: &User) -> Option<StepResult> {
    let usages = [of_pam(user, account), of_systemd(account)]
        .into_iter()
        .flatten();
    let (n_used, limit, source) =
        usages.min_by_key(|(n_used, limit, _)| limit.saturating_sub(*n_used))?;
    let text = format!("{n_used} processes and threads are running, and {source} allows {limit}");
    match limit.saturating_sub(n_used) {
        ..FOR_ANY_LOGIN => Some(Step::Account.failed(Code::ProcessLimit, text)),
        FOR_ANY_LOGIN..FOR_A_SESSION => Some(Step::Account.warning(Code::ProcessLimit, text)),
        _ => None,
    }
}

/// The number of tasks, their limit, and its name.
type Usage = (u64, u64, &'static str);

fn of_pam(user: &Username, account: &User) -> Option<Usage> {
    let further = fs::read_dir("/etc/security/limits.d")
        .into_iter()
        .flatten()
        .flatten();
    let mut files = Vec::from_iter(further.map(|entry| entry.path()));
    files.retain(|file| file.extension().is_some_and(|ending| ending == "conf"));
    files.sort();
    files.insert(0, "/etc/security/limits.conf".into());
    // A file that only root can read may raise the limit.
    let texts: Vec<_> = files
        .iter()
        .map(|file| fs::read(file).ok())
        .collect::<Option<_>>()?;
    let text = String::from_utf8_lossy_owned(texts.join(&b'\n'));
    let limit = limit_in(&text, |domain| domain_of(domain, user, account))?;
    sets_limits(&SERVICES.map(PathBuf::from), "sshd").then(|| {
        (
            count_tasks(account.uid.as_raw()),
            limit,
            "nproc in limits.conf",
        )
    })
}

fn of_systemd(account: &User) -> Option<Usage> {
    let number = |name| {
        let file = format!(
            "/sys/fs/cgroup/user.slice/user-{}.slice/pids.{name}",
            account.uid
        );
        fs::read_to_string(file).ok()?.trim().parse().ok()
    };
    Some((
        number("current")?,
        number("max")?,
        "TasksMax of the user's slice",
    ))
}

/// Returns the limit that a login gets. None if it has none, or `domain_of` can't tell whether a line applies.
fn limit_in(
    text: &str,
    domain_of: impl Fn(&str) -> Result<Option<Domain>, Unknown>,
) -> Option<u64> {
    let mut limits = [("soft", None), ("hard", None)];
    for line in text.lines() {
        let line = line.split('#').next().unwrap_or_default();
        match Vec::from_iter(line.split_whitespace()).as_slice() {
            [domain, "-"] if domain_of(domain).ok()? > Some(Domain::All) => return None,
            [domain, kind, item, value, ..] if item.eq_ignore_ascii_case("nproc") => {
                let Some(domain) = domain_of(domain).ok()? else {
                    continue;
                };
                for (own_kind, limit) in &mut limits {
                    let applies = *kind == "-" || kind.eq_ignore_ascii_case(own_kind);
                    if applies && limit.is_none_or(|(earlier, _)| earlier <= domain) {
                        *limit = Some((domain, value.parse::<u64>().ok()));
                    }
                }
            }
            _ => {}
        }
    }
    limits.into_iter().filter_map(|(_, limit)| limit?.1).min()
}

#[derive(Debug)]
struct Unknown;

/// Returns None if the first field of a line is about other users.
fn domain_of(field: &str, user: &Username, account: &User) -> Result<Option<Domain>, Unknown> {
    let (domain, applies) = match (field.strip_prefix('@'), field.split_once(':')) {
        _ if field == "*" => (Domain::All, true),
        (Some(_), Some(_)) => return Err(Unknown),
        (Some(group), None) => (
            Domain::Group,
            host::look_up_member(user, group).ok_or(Unknown)?,
        ),
        (None, Some((first, last))) => {
            let last = last.parse().unwrap_or(u32::MAX);
            let range = first.parse().unwrap_or(last)..=last;
            (Domain::User, range.contains(&account.uid.as_raw()))
        }
        (None, None) => (Domain::User, field == account.name),
    };
    Ok(applies.then_some(domain))
}

/// Reads no file of a process, which could wait for that process.
pub(super) fn count_tasks(uid: u32) -> u64 {
    let processes = runtime::procfs::processes().into_iter().flatten();
    let folders = processes.filter_map(|process| fs::metadata(process.folder().join("task")).ok());
    let own = folders.filter(|folder| folder.uid() == uid);
    own.map(|folder| folder.nlink().saturating_sub(2)).sum()
}

/// sshd, the shell, a script of x2goserver, Perl, and the program for the session database.
const FOR_ANY_LOGIN: u64 = 5;
/// A session with a terminal needs about this many, and a desktop hundreds.
const FOR_A_SESSION: u64 = 40;

#[cfg(test)]
mod tests {
    use nix::unistd::{User, getuid};
    use proto::Username;

    use super::{count_tasks, domain_of, limit_in};

    #[test]
    fn most_specific_line_decides_and_the_lower_of_soft_and_hard() {
        let account = User::from_uid(0.into()).unwrap().unwrap();
        let user = Username::parse("root").unwrap();
        for (text, expected) in [
            ("#* hard nproc 1\n* hard nofile 1", None),
            ("* hard nproc 80 # jobs", Some(80)),
            ("* soft nproc 40\n* hard nproc 80", Some(40)),
            ("* soft nproc 90\n*\tHard\tNPROC\t80", Some(80)),
            ("* - nproc 40\n* - nproc 80", Some(80)),
            ("root - nproc 80\n@root - nproc 60\n* - nproc 40", Some(80)),
            ("@root - nproc 60\n* - nproc 40", Some(60)),
            ("* - nproc 40\nroot - nproc unlimited", None),
            ("* - nproc 40\nroot hard nproc -1", Some(40)),
            ("* - nproc 40\n@root -", None),
            (
                "ann - nproc 1\n@no-such-group - nproc 1\n1000: - nproc 1\n:7 - nproc 1",
                None,
            ),
            ("0:999 - nproc 40", Some(40)),
            ("* - nproc 40\n@100: - nproc 80", None),
        ] {
            let found = limit_in(text, |field| domain_of(field, &user, &account));
            assert_eq!(found, expected, "{text}");
        }
    }

    #[test]
    fn threads_count() {
        let barrier = std::sync::Barrier::new(201);
        std::thread::scope(|threads| {
            for _ in 0..200 {
                threads.spawn(|| barrier.wait());
            }
            let n_tasks = count_tasks(getuid().as_raw());
            barrier.wait();
            assert!(n_tasks > 200, "{n_tasks}");
        });
    }
}
