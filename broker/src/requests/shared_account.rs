//! Profiles that set the same account for all users, such as `user = guest`.
//!
//! X2Go Client sends this account as `login`. Unless a login rule allows it, the user gets a server,
//! but learns nothing about the account's sessions and gets no key for it: the user types the
//! password of the account.

use proto::BrokerUser;
use proto::logins::LoginRules;

use super::request::{Request, Task};
use crate::access::names::is_same_in_any_case;
use crate::live_config::Backend;
use crate::profiles::SessionProfile;

/// Whether `login` is the account of the profile, and no login rule allows it. Older clients send no `login`, but use
/// that account all the same.
pub(super) fn is_shared_account(backend: &Backend, rules: &LoginRules, request: &Request) -> bool {
    let credentials = &request.credentials;
    let login = credentials.login.as_str();
    if login.is_empty() && request.task == Task::SelectSession {
        let account = backend
            .profiles
            .get(&request.sid)
            .and_then(SessionProfile::shared_account);
        return account.is_some_and(|account| !is_same_in_any_case(account, &credentials.user));
    }
    let sets_it = |profile: &SessionProfile| profile.shared_account() == Some(login);
    let is_set = match request.task {
        Task::SelectSession => backend.profiles.get(&request.sid).is_some_and(sets_it),
        // An event names a session instead of a profile.
        Task::ClientEvent => backend.profiles.iter().any(sets_it),
        Task::ListSessions | Task::SetPassword | Task::TestConnection | Task::Other => false,
    };
    let is_allowed = |user| rules.login(&user, login).is_ok();
    is_set && !BrokerUser::parse(&credentials.user).is_ok_and(is_allowed)
}

/// With `--broker-noauth`, X2Go Client sends only the account for the session. Returns such a request with
/// this account as the user, for scripts and the audit log, too.
pub(super) fn with_login_as_user(backend: &Backend, request: &Request) -> Option<Request> {
    let sent = &request.credentials;
    let has_only_login = sent.user.is_empty() && !sent.login.is_empty();
    let rules = &backend.accounts.logins;
    if !has_only_login
        || backend.auth.requires_credentials()
        || is_shared_account(backend, rules, request)
    {
        return None;
    }
    let mut request = request.clone();
    request.credentials.user = std::mem::take(&mut request.credentials.login);
    Some(request)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use proto::logins::LoginRules;

    use super::{is_shared_account, with_login_as_user};
    use crate::auth::Credentials;
    use crate::config::load::Origin;
    use crate::live_config::Settings;
    use crate::profiles::SessionProfiles;
    use crate::requests::request::{Request, Task};

    fn selection(user: &str, login: &str, profile: &str) -> Request {
        let mut request = Request::list_sessions(Credentials {
            user: user.to_owned(),
            login: login.to_owned(),
            ..Credentials::default()
        });
        request.task = Task::SelectSession;
        profile.clone_into(&mut request.sid);
        request
    }

    #[test]
    fn account_of_a_profile_is_shared_also_for_clients_that_send_no_login() {
        let profiles = "[own]\nhost=s1\n[kiosk]\nhost=s1\nuser=guest\n";
        let (profiles, _) = SessionProfiles::parse("profiles", profiles).unwrap();
        let (config, _) = Origin::for_test().parse("", "").unwrap();
        let settings = Settings::new(&config, Arc::new(profiles));
        let backend = settings.backend("inifile").unwrap();
        for (user, login, profile, expected) in [
            ("ann", "guest", "kiosk", true),
            ("ann", "", "kiosk", true),
            ("guest", "", "kiosk", false),
            ("ann", "", "own", false),
        ] {
            let request = selection(user, login, profile);
            let found = is_shared_account(backend, &LoginRules::default(), &request);
            assert_eq!(found, expected, "{user} as {login} in {profile}");
        }
    }

    #[test]
    fn login_is_the_user_only_without_credentials() {
        let profiles = "[own]\nhost=s1\n[kiosk]\nhost=s1\nuser=guest\n";
        let (profiles, _) = SessionProfiles::parse("profiles", profiles).unwrap();
        let profiles = Arc::new(profiles);
        for (required, user, login, profile, expected) in [
            ("no", "", "ann", "own", Some("ann")),
            ("no", "", "guest", "kiosk", None),
            ("no", "ann", "bob", "own", None),
            ("no", "", "", "own", None),
            ("yes", "", "ann", "own", None),
        ] {
            let config = format!("[global]\nrequire-password={required}\n");
            let (config, _) = Origin::for_test().parse(&config, "").unwrap();
            let settings = Settings::new(&config, Arc::clone(&profiles));
            let request = selection(user, login, profile);
            let changed = with_login_as_user(settings.backend("inifile").unwrap(), &request);
            let found = changed.as_ref().map(|request| &request.credentials);
            assert_eq!(found.map(|found| found.user.as_str()), expected, "{login}");
            assert!(found.is_none_or(|found| found.login.is_empty()));
        }
    }
}
