//! Whom a name in a list means.

use proto::spellings_of;

use super::guess::{can_be_name, parts, without_signs, words};
use proto::normal_form;

/// A user or a group that the name service knows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The user or group ID.
    pub id: u32,
    /// The names of a group's members, in normal form. They are for users without an account on this host.
    pub members: Vec<String>,
}

/// Whom an entry of a user or group list means.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Meaning {
    /// This user or group.
    Known(Identity),
    /// No user or group has this name.
    Unknown(Guess),
}

/// Whom the author of an entry without a user or group probably means.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Guess {
    /// Users or groups whose names are in the entry, each with this name.
    pub probable: Vec<(String, Identity)>,
    /// Names in the entry, in normal form, which users without an account can have.
    pub(super) words: Vec<String>,
    /// Whether a user or group could have this name.
    pub can_be_name: bool,
}

impl Meaning {
    /// Looks an entry up as it is written, then as its author may have meant it.
    pub fn of<E>(
        entry: &str,
        by_name: impl Fn(&str) -> Result<Option<Identity>, E>,
        by_id: impl Fn(u32) -> Result<Option<Identity>, E>,
    ) -> Result<Self, E> {
        if let Some(identity) = in_any_case(entry, &by_name)? {
            return Ok(Self::Known(identity));
        }
        let mut guess = Guess {
            can_be_name: can_be_name(entry),
            ..Guess::default()
        };
        let whole = without_signs(entry);
        if whole != entry
            && let Some(identity) = in_any_case(whole, &by_name)?
        {
            guess.probable.push((whole.to_owned(), identity));
            return Ok(Self::Unknown(guess));
        }
        for word in words(entry) {
            guess.words.push(normal_form(word));
            let found = if let Ok(id) = word.parse() {
                by_id(id)?
            } else if word == entry {
                // It was looked up above.
                None
            } else {
                in_any_case(word, &by_name)?
            };
            if let Some(identity) = found {
                guess.probable.push((word.to_owned(), identity));
                continue;
            }
            for part in parts(word) {
                if let Some(identity) = in_any_case(part, &by_name)? {
                    guess.probable.push((part.to_owned(), identity));
                }
            }
        }
        Ok(Self::Unknown(guess))
    }

    /// Returns the users or groups that are meant, certainly or probably.
    pub fn into_identities(self) -> Vec<Identity> {
        match self {
            Self::Known(identity) => vec![identity],
            Self::Unknown(guess) => guess.probable.into_iter().map(|(_, one)| one).collect(),
        }
    }
}

/// Looks a name up in each of its [spellings](spellings_of), until one is known.
fn in_any_case<T, E>(
    name: &str,
    by_name: impl Fn(&str) -> Result<Option<T>, E>,
) -> Result<Option<T>, E> {
    for spelling in spellings_of(name) {
        if let Some(found) = by_name(&spelling)? {
            return Ok(Some(found));
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::{Identity, Meaning};

    fn meaning(entry: &str) -> Meaning {
        let known = [
            ("anna", 1),
            ("ben", 2),
            ("Cem", 3),
            ("domain users", 4),
            ("users", 5),
        ];
        let find = |is_wanted: &dyn Fn(&(&str, u32)) -> bool| {
            let found = known.iter().find(|one| is_wanted(one));
            Ok::<_, !>(found.map(|(_, id)| Identity {
                id: *id,
                members: Vec::new(),
            }))
        };
        let found = Meaning::of(
            entry,
            |name| find(&|one| one.0 == name),
            |id| find(&|one| one.1 == id),
        );
        found.unwrap_or_else(|never| match never {})
    }

    #[test]
    fn entries_mean_users_and_groups_of_the_name_service() {
        for (entry, id) in [("ben", 2), ("Ben", 2), ("Cem", 3), ("Domain Users", 4)] {
            let Meaning::Known(identity) = meaning(entry) else {
                panic!("{entry} is not known");
            };
            assert_eq!(identity.id, id, "{entry}");
        }
    }

    #[test]
    fn other_texts_have_probable_meanings() {
        for (entry, probable, can_be_name) in [
            ("anna ben", &["anna", "ben"][..], true),
            ("anna and ben", &["anna", "ben"], true),
            ("ben.", &["ben"], true),
            ("@Domain Users", &["Domain Users"], false),
            ("users*", &["users"], false),
            ("2", &["2"], true),
            ("eve", &[], true),
            ("cem", &[], true),
            ("(all)", &[], false),
        ] {
            let Meaning::Unknown(guess) = meaning(entry) else {
                panic!("{entry} is known");
            };
            let found: Vec<&str> = guess
                .probable
                .iter()
                .map(|(name, _)| name.as_str())
                .collect();
            assert_eq!(
                (found.as_slice(), guess.can_be_name),
                (probable, can_be_name),
                "{entry}"
            );
        }
    }
}
