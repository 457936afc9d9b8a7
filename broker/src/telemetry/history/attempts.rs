//! The last logins and refusals at this broker, for operators.

use proto::operator::{Event, EventKind};
use proto::{LoginClient, has_normal_form, normal_form};

use super::{Access, Attempt, Lists, event_of};
use crate::net::ClientAddress;
use crate::telemetry::recent::{Entry, Recent, Stored, ranked_by_site};

impl Lists {
    pub(super) fn add_attempt(&mut self, mut attempt: Attempt, time: u64) {
        // It has no account, so nobody could ask for it.
        if attempt.user.is_empty() {
            return;
        }
        let list = self.list_for(&attempt);
        // A client sends several requests for one login, but only one for each refusal.
        if let Some(n_repeated) = take_repeated(list, &attempt, time)
            && attempt.access != Access::LoggedIn
        {
            attempt.n_repeated = n_repeated.saturating_add(1);
        }
        list.push(attempt, time);
    }

    pub(super) fn add_stored_attempt(&mut self, stored: Stored<Attempt>) {
        let list = self.list_for(&stored.item);
        take_repeated(list, &stored.item, stored.time);
        list.push_stored(stored);
    }

    fn list_for(&mut self, attempt: &Attempt) -> &mut Recent<Attempt> {
        match attempt.access {
            Access::LoggedIn => &mut self.logins,
            _ => &mut self.refusals,
        }
    }

    /// Returns the last ones of each kind. A name that has neither an account nor a login has none: it is often a password.
    pub(super) fn attempts_of(&self, user: &str, account: Option<&str>, limit: u32) -> Vec<Event> {
        let limit = match limit {
            // Not set.
            0 => MAX_SHOWN,
            limit => MAX_SHOWN.min(limit as usize),
        };
        let names = [user, account.unwrap_or(user)].map(normal_form);
        let is_wanted = |entry: &&Entry<Attempt>| {
            (account.is_some() && entry.account() == account)
                || names
                    .iter()
                    .any(|name| has_normal_form(&entry.item.user, name))
        };
        let mut all = self
            .logins
            .iter()
            .chain(self.refusals.iter())
            .filter(is_wanted);
        if account.is_none() && all.all(|entry| matches!(entry.item.access, Access::Refused(_))) {
            return Vec::new();
        }
        let found = [&self.logins, &self.refusals].map(|list| {
            let ranked = ranked_by_site(list.iter().rev().filter(is_wanted));
            ranked
                // A flood from one site leaves room for the others.
                .filter(|(rank, _)| *rank <= limit.div_ceil(4))
                .take(limit)
        });
        found
            .into_iter()
            .flatten()
            .map(|(_, entry)| entry.item.event(entry.time))
            .collect()
    }
}

/// Removes the entry that this attempt repeats, and returns how many that has repeated.
fn take_repeated(list: &mut Recent<Attempt>, attempt: &Attempt, time: u64) -> Option<u32> {
    let recent = list.iter().enumerate().rev().take(MAX_COMPARED);
    let mut recent =
        recent.take_while(|(_, entry)| time.saturating_sub(entry.time) < REPETITION_MS);
    let (index, entry) = recent.find(|(_, entry)| attempt.repeats(&entry.item))?;
    let n_repeated = entry.item.n_repeated;
    list.remove(index);
    Some(n_repeated)
}

impl Attempt {
    fn event(&self, time: u64) -> Event {
        let Self {
            user,
            client: peer,
            is_behind,
            client_kind,
            access,
            n_repeated,
        } = self;
        let (address, client) = if *is_behind {
            (
                ClientAddress::Behind(*peer),
                format!("an unknown address behind {peer}"),
            )
        } else {
            (ClientAddress::Known(*peer), peer.to_string())
        };
        let with = match client_kind {
            Some(LoginClient::Xpra) => " with xpra",
            None => " at the operator page",
            Some(_) => "",
        };
        let times = match n_repeated {
            0 => String::new(),
            _ => format!(" {} times", n_repeated.saturating_add(1)),
        };
        let kind = if *access == Access::LoggedIn {
            EventKind::Login
        } else {
            EventKind::Denial
        };
        Event {
            user: user.clone(),
            text: match access {
                Access::LoggedIn => format!("logged in from {client}{with}"),
                Access::Refused(why) => format!("was refused{times} from {client}{with}: {why}"),
                Access::RefusedAfterSignOn(why) => {
                    format!("was refused{times} from {client} after single sign-on: {why}")
                }
            },
            client: address.or_unspecified().to_string(),
            client_kind: match client_kind {
                // Scripts know only this name.
                Some(LoginClient::Ssh) => LoginClient::X2GoClient.name(),
                other => other.map_or("", LoginClient::name),
            }
            .to_owned(),
            is_over_ssh: *client_kind == Some(LoginClient::Ssh),
            ..event_of(kind, time)
        }
    }
}

const MAX_SHOWN: usize = 1000;
const MAX_COMPARED: usize = 100;
const REPETITION_MS: u64 = 60_000;

#[cfg(test)]
mod tests {
    use super::{Access, Attempt, Lists, LoginClient, REPETITION_MS};

    const FLOOD: usize = 30_000;

    fn refusal(user: &str, client: &str) -> Attempt {
        Attempt {
            user: user.to_owned(),
            client: client.parse().unwrap(),
            is_behind: false,
            client_kind: Some(LoginClient::Ssh),
            access: Access::Refused("wrong".to_owned()),
            n_repeated: 0,
        }
    }

    #[test]
    fn guessing_displaces_no_login() {
        let mut all = Lists::default();
        all.add_attempt(
            Attempt {
                access: Access::LoggedIn,
                ..refusal("Ann", "::1")
            },
            0,
        );
        let guessed = (0..FLOOD).rev().map(|number| format!("u{number}"));
        for user in guessed.chain(["ann"; 3].map(str::to_owned)) {
            all.add_attempt(refusal(&user, "::1"), 0);
        }
        let texts = Vec::from_iter(
            all.attempts_of("ann", None, 20)
                .into_iter()
                .map(|event| event.text),
        );
        assert_eq!(
            texts,
            ["logged in from ::1", "was refused 3 times from ::1: wrong"]
        );
        assert_eq!(
            [None, Some("u9")].map(|account| all.attempts_of("u9", account, 20).len()),
            [0, 1]
        );
        assert!(all.refusals.iter().len() < FLOOD / 2);
    }

    #[test]
    fn refusal_under_another_name_is_found_after_a_flood_from_one_site() {
        let mut all = Lists::default();
        all.add_attempt(refusal("a.meier@corp", "192.0.2.1"), 0);
        for number in 0..FLOOD as u64 {
            let user = if number % 2 == 0 {
                "anna"
            } else {
                &format!("u{number}")
            };
            all.add_attempt(
                refusal(user, &format!("2001:db8:0:{number:x}::1")),
                number * REPETITION_MS,
            );
        }
        let typed = all.refusals.unresolved(2).pop().unwrap();
        all.refusals
            .resolve(&[(typed, Some("anna".to_owned()))].into());
        let last = all
            .attempts_of("CORP\\anna", Some("anna"), 20)
            .pop()
            .unwrap();
        assert_eq!([last.user, last.client], ["a.meier@corp", "192.0.2.1"]);
    }

    #[test]
    fn refusal_of_an_account_outlasts_a_flood_of_names_from_many_sites() {
        let mut all = Lists::default();
        all.add_attempt(refusal("anna", "192.0.2.1"), 0);
        let anna = "anna".to_owned();
        all.refusals.resolve(&[(anna.clone(), Some(anna))].into());
        for number in 0..FLOOD {
            let client = format!("2001:{number:x}::1");
            all.add_attempt(refusal(&format!("u{number}"), &client), 1);
        }
        assert_eq!(all.attempts_of("anna", Some("anna"), 20).len(), 1);
    }

    #[test]
    fn earlier_refusals_are_found_with_a_larger_limit() {
        let mut all = Lists::default();
        for number in 0..30 {
            all.add_attempt(refusal("ann", "::1"), number * REPETITION_MS);
        }
        let found = [20, 1000, 0].map(|limit| all.attempts_of("ann", Some("ann"), limit).len());
        assert_eq!(found, [5, 30, 30]);
    }

    #[test]
    fn flood_with_one_name_among_many_leaves_the_refusals_of_that_user() {
        let mut all = Lists::default();
        for number in 0..3 {
            all.add_attempt(refusal("anna", "192.0.2.1"), number * REPETITION_MS);
        }
        for number in 3..FLOOD as u64 {
            let other = format!("u{number}");
            let user = if number % 10 == 0 { "anna" } else { &other };
            all.add_attempt(refusal(user, "192.0.2.66"), number * REPETITION_MS);
        }
        let found = all.attempts_of("anna", Some("anna"), 20);
        assert_eq!(
            found.iter().filter(|it| it.client == "192.0.2.1").count(),
            3
        );
    }
}
