//! The last logins and refusals at this broker, in memory, for operators.

use std::collections::{HashMap, HashSet, VecDeque};
use std::net::IpAddr;

use proto::operator::Event;
use proto::{LoginClient, has_normal_form, normal_form};

use crate::net::site_of;

/// How a request for access has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Access {
    LoggedIn,
    Refused(String),
    /// The name comes from the OpenID provider, so it is no password.
    RefusedAfterSignOn(String),
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Attempt {
    /// As typed, so it may be a password.
    pub(crate) user: String,
    pub(crate) client: IpAddr,
    /// None for the operator page.
    pub(crate) client_kind: Option<LoginClient>,
    pub(crate) access: Access,
}

/// Each kind has its own limit, so guessing displaces no login.
#[derive(Debug, Default)]
pub(super) struct Attempts {
    logins: VecDeque<Entry>,
    refusals: VecDeque<Entry>,
}

#[derive(Debug)]
struct Entry {
    attempt: Attempt,
    /// In milliseconds since 1970.
    time: u64,
    /// The client's address, or its IPv6 site.
    site: IpAddr,
    /// The account's name, or the typed name if there is no account. None until the lookup, which no request waits for:
    /// its duration would tell whether the account exists.
    resolved: Option<String>,
}

impl Attempts {
    /// A repetition replaces the earlier entry: a client sends several requests for one login.
    pub(super) fn add(&mut self, attempt: Attempt, time: u64) {
        let is_login = attempt.access == Access::LoggedIn;
        let list = if is_login {
            &mut self.logins
        } else {
            &mut self.refusals
        };
        let site = site_of(attempt.client);
        let is_of_site = |entry: &Entry| entry.site == site;
        let recent = list.iter().enumerate().rev().take(MAX_COMPARED);
        let mut recent =
            recent.take_while(|(_, entry)| time.saturating_sub(entry.time) < REPETITION_MS);
        let displaced = match recent.find(|(_, entry)| entry.attempt == attempt) {
            Some((index, _)) => Some(index),
            None if list.len() < MAX_OF_KIND => None,
            None if is_login
                || list
                    .iter()
                    .rev()
                    .filter(|entry| is_of_site(entry))
                    .nth(SHARE_OF_SITE)
                    .is_none() =>
            {
                Some(0)
            }
            None => list.iter().position(is_of_site),
        };
        if let Some(index) = displaced {
            list.remove(index);
        }
        list.push_back(Entry {
            attempt,
            time,
            site,
            resolved: None,
        });
    }

    /// Returns the next names to look up. Each site gets its turn, so a flood delays only its own names.
    pub(super) fn unresolved(&self, max_names: usize) -> Vec<String> {
        let entries = self.logins.iter().chain(&self.refusals).rev();
        let mut ranked = Vec::from_iter(ranked_by_site(
            entries.filter(|entry| entry.resolved.is_none()),
        ));
        ranked.sort_by_key(|(rank, _)| *rank);
        let mut seen = HashSet::new();
        let names = ranked.into_iter().map(|(_, entry)| &entry.attempt.user);
        names
            .filter(|name| seen.insert(*name))
            .take(max_names)
            .cloned()
            .collect()
    }

    pub(super) fn resolve(&mut self, by_typed_name: &HashMap<String, String>) {
        let entries = self.logins.iter_mut().chain(&mut self.refusals);
        for entry in entries.filter(|entry| entry.resolved.is_none()) {
            entry.resolved = by_typed_name.get(&entry.attempt.user).cloned();
        }
    }

    /// Returns the last ones of each kind. A name that has neither an account nor a login has none: it is often a password.
    pub(super) fn of_user(&self, user: &str, account: Option<&str>) -> Vec<Event> {
        let names = [user, account.unwrap_or(user)].map(normal_form);
        let is_wanted = |entry: &&Entry| {
            (account.is_some() && entry.resolved.as_deref() == account)
                || names
                    .iter()
                    .any(|name| has_normal_form(&entry.attempt.user, name))
        };
        let mut all = self.logins.iter().chain(&self.refusals).filter(is_wanted);
        if account.is_none() && all.all(|entry| matches!(entry.attempt.access, Access::Refused(_)))
        {
            return Vec::new();
        }
        let found = [&self.logins, &self.refusals].map(|list| {
            let ranked = ranked_by_site(list.iter().rev().filter(is_wanted));
            ranked
                .filter(|(rank, _)| *rank <= MAX_SHOWN_OF_SITE)
                .take(MAX_SHOWN)
        });
        found
            .into_iter()
            .flatten()
            .map(|(_, entry)| entry.event())
            .collect()
    }
}

/// Numbers the entries of each site, from 1.
fn ranked_by_site<'a>(
    entries: impl Iterator<Item = &'a Entry>,
) -> impl Iterator<Item = (usize, &'a Entry)> {
    let mut counts = HashMap::<IpAddr, usize>::new();
    entries.map(move |entry| {
        let count = counts.entry(entry.site).or_default();
        *count += 1;
        (*count, entry)
    })
}

impl Entry {
    fn event(&self) -> Event {
        let Attempt {
            user,
            client,
            client_kind,
            access,
        } = &self.attempt;
        let with = match client_kind {
            Some(LoginClient::Xpra) => " with xpra",
            _ => "",
        };
        Event {
            time: self.time,
            user: user.clone(),
            text: match access {
                Access::LoggedIn => format!("logged in from {client}{with}"),
                Access::Refused(why) => format!("was refused from {client}{with}: {why}"),
                Access::RefusedAfterSignOn(why) => {
                    format!("was refused from {client} after single sign-on: {why}")
                }
            },
            client: client.to_string(),
            client_kind: match client_kind {
                // Scripts know only this name.
                Some(LoginClient::Ssh) => LoginClient::X2GoClient.name(),
                other => other.map_or("", LoginClient::name),
            }
            .to_owned(),
            is_over_ssh: *client_kind == Some(LoginClient::Ssh),
            is_refusal: *access != Access::LoggedIn,
            ..Event::default()
        }
    }
}

/// About 2 MB.
const MAX_OF_KIND: usize = 10_000;
/// A site with more refusals displaces only its own.
const SHARE_OF_SITE: usize = MAX_OF_KIND / 10;
const MAX_SHOWN_OF_SITE: usize = 5;
const MAX_SHOWN: usize = 15;
const MAX_COMPARED: usize = 100;
const REPETITION_MS: u64 = 60_000;

#[cfg(test)]
mod tests {
    use super::{Access, Attempt, Attempts, MAX_OF_KIND, REPETITION_MS};

    fn refusal(user: &str, client: &str) -> Attempt {
        Attempt {
            user: user.to_owned(),
            client: client.parse().unwrap(),
            client_kind: None,
            access: Access::Refused("wrong".to_owned()),
        }
    }

    #[test]
    fn guessing_displaces_no_login() {
        let mut all = Attempts::default();
        all.add(
            Attempt {
                access: Access::LoggedIn,
                ..refusal("Ann", "::1")
            },
            0,
        );
        let guessed = (0..MAX_OF_KIND).map(|number| format!("u{number}"));
        for user in guessed.chain(["ann"; 3].map(str::to_owned)) {
            all.add(refusal(&user, "::1"), 0);
        }
        let texts = Vec::from_iter(all.of_user("ann", None).into_iter().map(|event| event.text));
        assert_eq!(texts, ["logged in from ::1", "was refused from ::1: wrong"]);
        assert_eq!(
            [None, Some("u9")].map(|account| all.of_user("u9", account).len()),
            [0, 1]
        );
        assert_eq!(all.refusals.len(), MAX_OF_KIND);
    }

    #[test]
    fn refusal_under_another_name_is_found_after_a_flood_from_one_site() {
        let mut all = Attempts::default();
        all.add(refusal("a.meier@corp", "192.0.2.1"), 0);
        for number in 0..MAX_OF_KIND as u64 + 400 {
            let user = if number % 2 == 0 {
                "anna"
            } else {
                &format!("u{number}")
            };
            all.add(
                refusal(user, &format!("2001:db8:0:{number:x}::1")),
                number * REPETITION_MS,
            );
        }
        let typed = all.unresolved(2).pop().unwrap();
        all.resolve(&[(typed, "anna".to_owned())].into());
        let last = all.of_user("CORP\\anna", Some("anna")).pop().unwrap();
        assert_eq!([last.user, last.client], ["a.meier@corp", "192.0.2.1"]);
    }
}
