//! Finds group rules that miss users because primary groups do not count.

use std::fs;

use proto::Code;

use crate::access::names::Entry;
use crate::access::system::Kind;
use crate::config::AccountsConfig;
use crate::ini::Problem;
use crate::profiles::SessionProfiles;

/// Returns a remark for each list with a group that is, or may be, somebody's primary one. `exists` tells whether
/// the name service knows a group.
pub(super) fn missed_users(
    accounts: &AccountsConfig,
    profiles: &SessionProfiles,
    exists: impl Fn(&Entry) -> bool,
) -> Vec<Problem> {
    if !accounts.ignore_primary_groups {
        return Vec::new();
    }
    let read = |path| String::from_utf8_lossy_owned(fs::read(path).unwrap_or_default());
    let (passwd, groups) = (read("/etc/passwd"), read("/etc/group"));
    let lists = profiles.name_lists().iter();
    let mut problems = Vec::new();
    for list in lists.filter(|list| list.kind == Kind::Group) {
        let found =
            list.entries
                .iter()
                .find_map(|group| match unlisted_user(&passwd, &groups, group) {
                    Local::Misses(user) => {
                        Some((format!("{user}, whose primary group is {group}"), true))
                    }
                    // A directory does not list its users, and often has them only in their primary group.
                    Local::NoGroup if exists(group) => Some((
                        format!("users whose primary group is {group}"),
                        !accounts.is_primary_rule_written,
                    )),
                    Local::NoGroup | Local::ListsAll => None,
                });
        let Some((whom, is_unexpected)) = found else {
            continue;
        };
        let text = format!(
            "this does not apply to {whom}; write ignore-primary-group-memberships = no into [global] \
             of x2gobroker.conf, which also counts for allow lists"
        );
        let problem = Problem {
            text,
            ..list.place.clone()
        };
        problems.push(if list.is_deny_list && is_unexpected {
            problem
        } else {
            problem.with_code(Code::SettingIgnored)
        });
    }
    problems
}

/// What the files of this host say about a group.
#[derive(Debug, PartialEq, Eq)]
enum Local<'a> {
    NoGroup,
    ListsAll,
    /// It is the primary group of this user, and does not list them.
    Misses(&'a str),
}

fn unlisted_user<'a>(passwd: &'a str, groups: &str, name: &str) -> Local<'a> {
    let fields = |line: &'a str| line.split(':').collect::<Vec<_>>();
    let mut groups = groups
        .lines()
        .map(|line| line.split(':').collect::<Vec<_>>());
    let group = groups.find(|it| it.first().is_some_and(|it| it.eq_ignore_ascii_case(name)));
    let Some([_, _, id, members]) = group.as_deref() else {
        return Local::NoGroup;
    };
    let missed = passwd
        .lines()
        .map(fields)
        .find_map(|account| match account[..] {
            [user, _, _, primary, ..]
                if primary == *id && !members.split(',').any(|it| it == user) =>
            {
                Some(user)
            }
            _ => None,
        });
    missed.map_or(Local::ListsAll, Local::Misses)
}

#[cfg(test)]
mod tests {
    use super::{Local, missed_users, unlisted_user};
    use crate::config::load::Origin;
    use crate::profiles::SessionProfiles;

    #[test]
    fn denied_group_of_a_directory_is_reported_unless_primary_groups_count() {
        let text = "[a]\nhost=s1\nacl-groups-allow=ALL\nacl-groups-deny=pupils of the school\n";
        let (profiles, _) = SessionProfiles::parse("profiles", text).unwrap();
        let packaged = include_str!("../../../deploy/examples/x2gobroker.conf");
        let chosen = "[global]\nignore-primary-group-memberships = yes\n";
        for (config, are_notes) in [("", &[false][..]), (chosen, &[true]), (packaged, &[])] {
            let (config, _) = Origin::for_test().parse(config, "").unwrap();
            let problems = missed_users(&config.accounts, &profiles, |_| true);
            assert_eq!(
                Vec::from_iter(problems.iter().map(proto::Problem::is_note)),
                are_notes
            );
        }
    }

    #[test]
    fn primary_members_count_only_if_they_are_listed() {
        let passwd = "ben:x:7001:7001::/:/bin/sh\ndora:x:7002:7101::/:/bin/sh\n";
        let groups = "ben:x:7001:ben\ntemps:x:7101:ben\nstaff:x:7102:dora\n";
        for (group, expected) in [
            ("temps", Local::Misses("dora")),
            ("ben", Local::ListsAll),
            ("staff", Local::ListsAll),
            ("domain users", Local::NoGroup),
        ] {
            assert_eq!(unlisted_user(passwd, groups, group), expected);
        }
    }
}
