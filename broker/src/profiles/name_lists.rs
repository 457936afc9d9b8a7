//! User and group lists as they are written, and what is wrong with their entries.

use proto::Code;

use crate::access::names::{Entry, Guess, Meaning, means_everybody};
use crate::access::system::Kind;
use crate::ini::Problem;

/// A user or group list of one key.
#[derive(Clone, Debug)]
pub struct NamesOfKey {
    pub kind: Kind,
    pub entries: Vec<Entry>,
    pub is_deny_list: bool,
    pub home: Home,
    /// A warning about this key, still without a text.
    pub place: Problem,
}

/// Where the users or groups of a list exist.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Home {
    /// Where users have accounts: on this host, unless a web server checks their passwords.
    Users,
    /// On the X2Go servers, and perhaps on this host.
    Servers,
}

impl NamesOfKey {
    /// Returns remarks about entries that no user or group has as a name. A name that only other hosts may know
    /// gets none. `has_accounts` is whether users have accounts on this host.
    pub fn problems<'a>(
        &self,
        meaning_of: impl Fn(Kind, &Entry) -> Option<&'a Meaning>,
        has_accounts: bool,
    ) -> Vec<Problem> {
        let must_be_known = match self.home {
            // Groups come only from this host, also for users without an account.
            Home::Users => has_accounts || self.kind == Kind::Group,
            Home::Servers => false,
        };
        let mut texts = Vec::new();
        let mut missing = Vec::new();
        for entry in &self.entries {
            let Some(Meaning::Unknown(guess)) = meaning_of(self.kind, entry) else {
                continue;
            };
            // Another host may know ben@corp.example, also if this one has a ben.
            let may_exist_elsewhere =
                !must_be_known && self.kind == Kind::User && !entry.contains(' ');
            let is_plausible =
                guess.can_be_name && (guess.probable.is_empty() || may_exist_elsewhere);
            if !is_plausible {
                texts.push((
                    self.describe(entry, guess),
                    guess.can_be_name && !entry.contains(' '),
                ));
            } else if must_be_known {
                missing.push(entry);
            }
        }
        if !missing.is_empty() {
            texts.push((self.describe_missing(&missing), true));
        }
        texts
            .into_iter()
            .map(|(text, may_be_deleted)| {
                let problem = Problem {
                    text,
                    ..self.place.clone()
                };
                // In a deny list, a wrong name lets somebody in.
                if may_be_deleted && !self.is_deny_list {
                    problem.with_code(Code::SettingIgnored)
                } else {
                    problem
                }
            })
            .collect()
    }

    /// Describes an entry that its author probably meant in another way.
    fn describe(&self, entry: &str, guess: &Guess) -> String {
        let names: Vec<&str> = guess
            .probable
            .iter()
            .map(|(name, _)| name.as_str())
            .collect();
        let kind = self.noun();
        let remedy = match names.as_slice() {
            [] if means_everybody(entry) => "write ALL for everybody.".to_owned(),
            [] => format!("write names of {kind}s with commas between them."),
            // Only an ID is its own guess, since a name would be known.
            [one] if *one == entry => format!("write the name of the {kind} instead of its ID."),
            // One word of a name with blanks is often another group, such as "users".
            [_] if guess.can_be_name && entry.contains(' ') && !entry.contains(['@', '\\']) => {
                "check the spelling and the commas; a name from a directory may need its domain."
                    .to_owned()
            }
            [one] => format!("did you mean {one}?"),
            [all @ .., last] => format!(
                "is there a comma missing between {} and {last}?",
                all.join(", ")
            ),
        };
        let effect = if !self.is_deny_list {
            "it allows nobody".to_owned()
        } else if guess.can_be_name {
            format!("it denies {}", names.join(" and "))
        } else {
            "it counts as ALL, so that nobody gets access by mistake".to_owned()
        };
        let entry = shortened(entry);
        format!("no {kind} is called {entry:?}; {remedy} Until it is corrected, {effect}")
    }

    fn describe_missing(&self, missing: &[&Entry]) -> String {
        let kind = self.noun();
        let remedy = if missing.iter().any(|entry| entry.contains(' ')) {
            "check the spelling, and write commas between names"
        } else {
            "check the spelling"
        };
        let shown: Vec<String> = missing
            .iter()
            .take(MAX_SHOWN_NAMES)
            .map(|entry| format!("{:?}", shortened(entry)))
            .collect();
        let shown = shown.join(", ");
        match missing.len().saturating_sub(MAX_SHOWN_NAMES) {
            0 => format!("no {kind} is called {shown}; {remedy}"),
            n_others => format!("no {kind} is called {shown}, or like {n_others} other entries"),
        }
    }

    fn noun(&self) -> &'static str {
        match self.kind {
            Kind::User => "user",
            Kind::Group => "group",
        }
    }
}

/// Returns the start of an entry, for a message.
pub(super) fn shortened(entry: &str) -> String {
    entry.chars().take(MAX_SHOWN_CHARS).collect()
}

const MAX_SHOWN_CHARS: usize = 64;
const MAX_SHOWN_NAMES: usize = 5;
