//! Access of a user to session profiles.
//!
//! Each request that uses a profile checks it again: that a profile was listed to a client earlier proves nothing.

use std::sync::Arc;

use proto::{BrokerUser, Code, Step, StepResult, Username};

use crate::access::accounts::Accounts;
use crate::access::acl::{Asker, ClientNames};
use crate::access::groups::GroupsHandle;
use crate::access::names::Matching;
use crate::config::Mechanism;
use crate::live_config::Backend;
use crate::live_config::client_names::ClientNamesWatch;
use crate::net::ClientAddress;
use crate::profiles::SessionProfile;

/// Sources of the data that ACLs depend on.
#[derive(Clone, Debug)]
pub struct Directory {
    pub accounts: Accounts,
    /// The same accounts, for names from clients that have not authenticated. Their lookups must not delay others.
    pub accounts_before_login: Accounts,
    pub groups: GroupsHandle,
    /// The addresses of clients that rules name.
    pub client_names: ClientNamesWatch,
}

impl Directory {
    /// Returns the account in the spelling of the name service, which X2Go servers use for the
    /// owner of a session. None if only the servers may know it.
    pub(crate) async fn spelling_of(&self, account: &Username) -> Option<Username> {
        let found = self.accounts.by_name(account.as_str()).await.ok()??;
        Username::parse(&found.name).ok()
    }

    /// Returns the first part of an e-mail address if it is the name of an account, and the whole address is
    /// not. Returns None if the users of this backend have no accounts here, or if `[logins]` shows that they log
    /// in with the whole address.
    pub(super) async fn name_in_address<'a>(
        &self,
        backend: &Backend,
        address: &'a str,
    ) -> Option<&'a str> {
        let user = BrokerUser::parse(address).ok()?;
        let (name, _) = address.split_once('@')?;
        if backend.auth.mechanism != Mechanism::Pam || backend.accounts.logins.name_realm_of(&user)
        {
            return None;
        }
        let accounts = &self.accounts_before_login;
        let whole = accounts.of_user(address).await.ok()?;
        let first = accounts.of_user(name).await.ok()?;
        (whole.is_none() && first.is_some()).then_some(name)
    }

    /// Returns the entries of user lists that mean this user.
    async fn entries_for(&self, user: &BrokerUser, backend: &Backend) -> Matching {
        let typed = user.as_str();
        match (&backend.names, self.accounts.of_user(typed).await) {
            (Some(names), Ok(Some(account))) => names
                .users
                .of_account(&[account.uid], &[typed, &account.name]),
            (Some(names), Ok(None)) => names.users.without_account(typed),
            // The entries were not looked up yet, or the user can't be.
            (None, _) | (_, Err(_)) => Matching::of_unknown(typed),
        }
    }

    /// Returns the entries of group lists that mean a group of this user.
    async fn entries_for_groups_of(&self, user: &BrokerUser, backend: &Backend) -> Matching {
        let ignore_primary = backend.accounts.ignore_primary_groups;
        match (&backend.names, self.groups.of(user).await) {
            (Some(names), Ok(groups)) if groups.has_account => {
                let account = self.accounts.of_user(user.as_str()).await.ok().flatten();
                let own = account
                    .as_ref()
                    .map_or(user.as_str(), |account| &account.name);
                names
                    .groups
                    .of_account(groups.counting(ignore_primary), &[user.as_str(), own])
            }
            (Some(names), Ok(_)) => names.groups.without_account(user.as_str()),
            (None, _) | (_, Err(_)) => Matching::of_unknown_groups(),
        }
    }
}

/// Data about one user for evaluating ACLs.
#[derive(Debug)]
pub(super) struct Access {
    client: ClientAddress,
    /// The entries of user lists that mean the user.
    user: Option<Matching>,
    /// The entries of group lists that mean a group of the user; None if no ACL needs them.
    groups: Option<Matching>,
    client_names: Arc<ClientNames>,
}

impl Access {
    /// Collects the data for evaluating the ACLs of these profiles. Only the user is looked up, and the
    /// user's groups if an ACL needs them. After a failed lookup, the ACLs deny in case of doubt.
    pub(super) async fn load<'p>(
        directory: &Directory,
        user: Option<&BrokerUser>,
        client: ClientAddress,
        backend: &Backend,
        profiles: impl Iterator<Item = &'p SessionProfile> + Clone,
    ) -> Self {
        let mut access = Self {
            client,
            user: None,
            groups: None,
            client_names: Arc::clone(&directory.client_names.borrow()),
        };
        let Some(user) = user else {
            return access;
        };
        let mut acls = profiles.map(|profile| &profile.acl);
        let name_nobody = acls
            .clone()
            .all(|acl| acl.users.is_none() && acl.groups.is_none());
        if name_nobody {
            access.user = Some(Matching::default());
            return access;
        }
        access.user = Some(directory.entries_for(user, backend).await);
        let asker = access.asker();
        if acls.any(|acl| acl.needs_groups(&asker)) {
            access.groups = Some(directory.entries_for_groups_of(user, backend).await);
        }
        access
    }

    /// Like [`Self::load`], with the groups, whatever the ACLs need.
    pub(super) async fn load_all(
        directory: &Directory,
        user: &BrokerUser,
        client: ClientAddress,
        backend: &Backend,
    ) -> Self {
        let client_names = Arc::clone(&directory.client_names.borrow());
        Self {
            client,
            user: Some(directory.entries_for(user, backend).await),
            groups: Some(directory.entries_for_groups_of(user, backend).await),
            client_names,
        }
    }

    /// Returns the result of [`Step::Acl`].
    pub(super) fn explain(&self, profile: &SessionProfile, knows_client: bool) -> StepResult {
        let reason = profile.acl.reason(&self.asker(), knows_client);
        let text = profile.acl_lines.describe(reason);
        if !reason.allows() {
            Step::Acl.failed(Code::AclDenies, text)
        } else if knows_client || profile.acl.clients.is_none() {
            Step::Acl.passed(text)
        } else {
            Step::Acl.unknown(format!(
                "{text}, but it also depends on the address of the client"
            ))
        }
    }

    pub(super) fn may_use(&self, profile: &SessionProfile) -> bool {
        profile.acl.allows(&self.asker())
    }

    fn asker(&self) -> Asker<'_> {
        Asker {
            user: self.user.as_ref(),
            groups: self.groups.as_ref(),
            client: self.client.known(),
            client_names: &self.client_names,
        }
    }
}
