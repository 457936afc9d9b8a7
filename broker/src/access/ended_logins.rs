//! Ended logins, for users who can type their names in several spellings.

use logins::ended_logins::{EndedLogins, Login, Scope};
use proto::{BrokerUser, LoginFacts};

use super::accounts::Accounts;

/// The list of ended logins, and the name service. Cheap to clone.
#[derive(Clone, Debug)]
pub struct LoginEnds {
    pub list: EndedLogins,
    accounts: Accounts,
}

impl Default for LoginEnds {
    fn default() -> Self {
        Self {
            list: EndedLogins::default(),
            accounts: Accounts::from_system(),
        }
    }
}

impl LoginEnds {
    /// Ends the logins of a user up to `until`, in each spelling of the name. Returns whether this host has the account.
    pub async fn end(&self, user: &BrokerUser, until: u64) -> bool {
        self.list.learn(Scope::of_user(user.as_str()), until);
        let Ok(Some(account)) = self.accounts.of_user(user.as_str()).await else {
            return false;
        };
        self.list.learn(Scope::of_user(&account.name), until);
        true
    }

    /// Returns the login of an AUTHID. Only one that names no account needs a lookup, and counts by its name if that fails.
    pub async fn login_of(&self, facts: &LoginFacts) -> Login {
        match (&facts.user, &facts.account) {
            (Some(user), None) => self.with_account(Login::of(facts), user).await,
            _ => Login::of(facts),
        }
    }

    /// Like [`Self::login_of`], for a login without an AUTHID.
    pub async fn login_of_user(&self, user: &BrokerUser, first: u64) -> Login {
        self.with_account(Login::of_user(user.as_str(), first), user)
            .await
    }

    async fn with_account(&self, login: Login, user: &BrokerUser) -> Login {
        match self.accounts.of_user(user.as_str()).await {
            Ok(Some(account)) => login.with_account(&account.name),
            Ok(None) | Err(_) => login,
        }
    }
}
