//! Group membership of users.

use std::ffi::CString;
use std::sync::Arc;

use nix::unistd::{Gid, User, getgrouplist};
use proto::BrokerUser;

use super::group_name::GroupName;
use super::name_service::{CachedLookup, LookupError};
use super::names::{Identity, normal_form};
use super::system::{self, in_any_spelling};

/// The groups of one user.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UserGroups {
    /// Whether this host has an account of the user. Only then can groups be told by their IDs.
    pub has_account: bool,
    /// IDs of the groups that list the user as a member, then the primary group if it does not.
    ids: Box<[u32]>,
    /// The number of groups that list the user.
    n_listing: usize,
}

/// The groups of this host. Cheap to clone.
#[derive(Clone, Debug)]
pub struct GroupsHandle {
    by_user: CachedLookup<BrokerUser, Arc<UserGroups>>,
    by_name: CachedLookup<GroupName, Option<Arc<Identity>>>,
}

impl GroupsHandle {
    pub fn from_system() -> Self {
        let without_account = Arc::default();
        Self {
            by_user: CachedLookup::new(|user| look_up(user).map(Arc::new), without_account),
            by_name: CachedLookup::new(
                |name: &GroupName| Ok(in_any_spelling(name.as_str(), system::group)?.map(Arc::new)),
                None,
            ),
        }
    }

    /// Returns the groups of a user.
    pub async fn of(&self, user: &BrokerUser) -> Result<Arc<UserGroups>, LookupError> {
        self.by_user.get(user.clone()).await
    }

    pub async fn exists(&self, group: &GroupName) -> Result<bool, LookupError> {
        Ok(self.by_name.get(group.clone()).await?.is_some())
    }

    /// Whether a user is a member of the group, which can be the user's primary one.
    pub async fn is_member(
        &self,
        user: &BrokerUser,
        group: &GroupName,
    ) -> Result<bool, LookupError> {
        let Some(group) = self.by_name.get(group.clone()).await? else {
            return Ok(false);
        };
        let groups = self.of(user).await?;
        if groups.has_account {
            Ok(groups.all().contains(&group.id))
        } else {
            Ok(group.members.contains(&normal_form(user.as_str())))
        }
    }
}

impl UserGroups {
    /// All groups, the primary one included.
    pub fn all(&self) -> &[u32] {
        &self.ids
    }

    /// The groups that count for ACLs. With `ignore-primary-group-memberships`, the primary
    /// group counts only if it lists the user as a member.
    pub fn counting(&self, ignore_primary: bool) -> &[u32] {
        if ignore_primary {
            self.ids.get(..self.n_listing).unwrap_or_default()
        } else {
            &self.ids
        }
    }
}

/// Looks up the groups of a user, without their names and members: there can be very many of these.
fn look_up(user: &BrokerUser) -> nix::Result<UserGroups> {
    let Some(account) = in_any_spelling(user.as_str(), User::from_name)? else {
        return Ok(UserGroups::default());
    };
    // Groups can list the user in the spelling of the name service, or as typed.
    let mut names = vec![account.name.as_str(), user.as_str()];
    names.dedup();
    let mut ids = Vec::new();
    for name in names {
        // Never fails: the names contain no NUL.
        let name = CString::new(name).map_err(|_nul| nix::Error::EINVAL)?;
        // The function adds the group that it gets to the result, whether it lists the user or not.
        let listing = getgrouplist(&name, Gid::from_raw(NO_GROUP))?;
        ids.extend(listing.into_iter().map(Gid::as_raw));
    }
    ids.sort_unstable();
    ids.dedup();
    ids.retain(|id| *id != NO_GROUP);
    let n_listing = ids.len();
    let primary = account.gid.as_raw();
    if !ids.contains(&primary) {
        ids.push(primary);
    }
    Ok(UserGroups {
        has_account: true,
        ids: ids.into(),
        n_listing,
    })
}

/// No group has this ID: for chown(2) it means "unchanged".
const NO_GROUP: u32 = u32::MAX;

#[cfg(test)]
mod tests {
    use nix::unistd::Group;
    use proto::BrokerUser;

    use super::{GroupName, GroupsHandle, UserGroups};

    #[test]
    fn primary_group_counts_unless_it_is_ignored() {
        let groups = UserGroups {
            has_account: true,
            ids: [7, 100].into(),
            n_listing: 1,
        };
        assert_eq!(groups.counting(false), [7, 100]);
        assert_eq!(groups.counting(true), [7]);
    }

    #[tokio::test]
    async fn groups_of_the_system_are_found() {
        // On Debian, root and daemon have a group of their own that lists no members.
        for (user, own) in [
            ("root", Some("root")),
            ("daemon", Some("daemon")),
            ("DAEMON", Some("daemon")),
            ("no-such-user-here", None),
            ("NODOMAIN\\alice", None),
        ] {
            let user = BrokerUser::parse(user).unwrap();
            let groups = GroupsHandle::from_system().of(&user).await.unwrap();
            let own = own.map(|own| Group::from_name(own).unwrap().unwrap().gid.as_raw());
            assert_eq!(groups.all().last(), own.as_ref(), "{user}");
            assert_eq!(groups.has_account, own.is_some());
            assert!(own.is_none_or(|own| !groups.counting(true).contains(&own)));
        }
    }

    #[tokio::test]
    async fn members_are_found_in_every_spelling() {
        let groups = GroupsHandle::from_system();
        for (user, group, expected) in [
            ("daemon", "daemon", true),
            ("Daemon", "DAEMON", true),
            ("daemon", "root", false),
            ("daemon", "no-such-group-here", false),
            ("no-such-user-here", "daemon", false),
        ] {
            let user = BrokerUser::parse(user).unwrap();
            let group = GroupName::parse(group).unwrap();
            assert_eq!(
                groups.is_member(&user, &group).await,
                Ok(expected),
                "{user} {group}"
            );
        }
    }
}
