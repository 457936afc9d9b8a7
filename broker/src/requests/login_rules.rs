//! The login rules of a request, with whom its names mean.

use proto::logins::{KnownName, LoginRules, NO_ACCOUNT};
use proto::{BrokerUser, Username};

use super::access::Directory;
use crate::access::accounts::Account;
use crate::access::names::{Entry, Listed};
use crate::live_config::Backend;

impl Directory {
    /// Returns the login rules with all names that mean this user, or the account `login`. Both are as the
    /// client has sent them.
    pub(crate) async fn login_rules(
        &self,
        backend: &Backend,
        user: &str,
        login: &str,
    ) -> LoginRules {
        let rules = &backend.accounts.logins;
        let asks_for_own_account = login.is_empty() || login == user;
        let Ok(user) = BrokerUser::parse(user) else {
            return rules.clone();
        };
        if asks_for_own_account && rules.rules().is_empty() {
            return rules.clone();
        }
        let user = user.as_str();
        let listed = backend.names.as_ref().map(|names| &names.users);
        let mut known = match self.accounts.of_user(user).await {
            Ok(Some(account)) => names_of(&account, user, listed),
            Ok(None) => names_without_account(user, login, listed),
            // Names are compared as texts.
            Err(_) => Vec::new(),
        };
        if !asks_for_own_account
            && Username::parse(login).is_ok()
            && let Ok(Some(account)) = self.accounts.by_name(login).await
        {
            known.extend(names_of(&account, login, listed));
        }
        rules.knowing(known)
    }
}

/// Returns all names of an account that occur in this request or in a list.
fn names_of(account: &Account, written: &str, listed: Option<&Listed>) -> Vec<KnownName> {
    let own: [Entry; 2] = [written.into(), account.name.as_str().into()];
    let in_lists =
        listed.map(|listed| listed.of_account(&[account.uid], &[written, &account.name]));
    own.into_iter()
        .chain(in_lists.into_iter().flat_map(|found| found.certain))
        .map(|name| (name, account.uid))
        .collect()
}

/// Returns the names that mean a user without an account on this host, whatever their capitals. They do not
/// include `login`: on the X2Go servers, capitals can make it another account.
fn names_without_account(user: &str, login: &str, listed: Option<&Listed>) -> Vec<KnownName> {
    let in_lists = listed.map(|listed| listed.without_account(user));
    std::iter::once(user.into())
        .chain(in_lists.into_iter().flat_map(|found| found.certain))
        .filter(|name| **name != *login)
        .map(|name| (name, NO_ACCOUNT))
        .collect()
}
