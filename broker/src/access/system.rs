//! Looks up whom the entries of lists mean on this host.

use std::cell::Cell;

use nix::unistd::{Gid, Group, Uid, User};
use proto::spellings_of;
use uzers::os::unix::GroupExt as _;

use super::name_service::means_missing;
use super::names::{Identity, Meaning, normal_form};

/// Whether a list contains users or groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Kind {
    User,
    Group,
}

/// A meaning, and whether all of the name service was asked.
#[derive(Debug)]
pub struct Answer {
    pub meaning: Meaning,
    pub is_certain: bool,
}

/// Looks up an entry of a list. Can block.
pub fn look_up(kind: Kind, entry: &str) -> nix::Result<Answer> {
    let is_certain = Cell::new(true);
    // A part of the name service may not run, and could know the name.
    let or_missing = |found: nix::Result<Option<Identity>>| match found {
        Err(error) if means_missing(error) => {
            is_certain.set(false);
            Ok(None)
        }
        found => found,
    };
    let meaning = match kind {
        Kind::User => Meaning::of(
            entry,
            |name| or_missing(User::from_name(name).map(user_identity)),
            |id| or_missing(User::from_uid(Uid::from_raw(id)).map(user_identity)),
        ),
        Kind::Group => Meaning::of(
            entry,
            |name| or_missing(group(name)),
            |id| or_missing(Group::from_gid(Gid::from_raw(id)).map(group_identity)),
        ),
    };
    Ok(Answer {
        meaning: meaning?,
        is_certain: is_certain.get(),
    })
}

/// Looks a name up in each of its spellings, until one is known. A part of the name service that does not run
/// can fail for one spelling while another part knows the next, so its error counts only at the end.
pub(super) fn in_any_spelling<T>(
    name: &str,
    by_name: impl Fn(&str) -> nix::Result<Option<T>>,
) -> nix::Result<Option<T>> {
    let mut missing = Ok(None);
    for spelling in spellings_of(name) {
        match by_name(&spelling) {
            Ok(None) => {}
            Err(error) if means_missing(error) => missing = Err(error),
            found => return found,
        }
    }
    missing
}

/// Looks up a group by name. Can block.
pub(crate) fn group(name: &str) -> nix::Result<Option<Identity>> {
    match Group::from_name(name) {
        // nix reads at most 1 MiB, which is too little for 70,000 members.
        Err(nix::Error::ERANGE) => {
            let group = uzers::get_group_by_name(name).ok_or(nix::Error::ERANGE)?;
            let members = group.members().iter().map(|name| name.to_string_lossy());
            Ok(Some(Identity {
                id: group.gid(),
                members: members.map(|name| normal_form(&name)).collect(),
            }))
        }
        found => found.map(group_identity),
    }
}

fn group_identity(group: Option<Group>) -> Option<Identity> {
    group.map(|group| Identity {
        id: group.gid.as_raw(),
        members: group.mem.iter().map(|name| normal_form(name)).collect(),
    })
}

fn user_identity(user: Option<User>) -> Option<Identity> {
    user.map(|user| Identity {
        id: user.uid.as_raw(),
        members: Vec::new(),
    })
}

#[cfg(test)]
mod tests {
    use nix::Error;

    use super::{Kind, in_any_spelling, look_up};
    use crate::access::names::Meaning;

    #[test]
    fn names_are_found_while_a_part_of_the_name_service_does_not_run() {
        let without_sssd = |name: &str| match name {
            "ann" => Ok(Some(1000)),
            "down" => Err(Error::EIO),
            _ => Err(Error::ENOENT),
        };
        for (name, expected) in [
            ("ann", Ok(Some(1000))),
            ("Ann", Ok(Some(1000))),
            ("bob", Err(Error::ENOENT)),
            ("Down", Err(Error::EIO)),
        ] {
            assert_eq!(in_any_spelling(name, without_sssd), expected, "{name}");
        }
    }

    #[test]
    fn users_and_groups_of_this_host_are_known() {
        for (kind, entry, is_known) in [
            (Kind::User, "root", true),
            (Kind::Group, "ROOT", true),
            (Kind::User, "no-such-user-here", false),
            (Kind::Group, "no-such-group-here", false),
        ] {
            let answer = look_up(kind, entry).unwrap();
            assert_eq!(
                matches!(answer.meaning, Meaning::Known(_)),
                is_known,
                "{entry}"
            );
        }
    }
}
