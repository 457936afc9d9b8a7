//! The format of audit records.

use proto::{BrokerUser, LoginClient};
use runtime::Clock;
use serde::Serializer as _;
use serde_json::{Serializer, Value};
use time::OffsetDateTime;
use time::format_description::FormatItem;
use time::macros::format_description;

use super::field::Field;
use crate::net::ClientAddress;
use crate::telemetry::history::{Access, Attempt};
use crate::telemetry::typed_names;

/// An audit record under construction.
#[derive(Clone, Debug)]
pub struct Record {
    fields: Vec<(&'static str, Value)>,
    /// The fields with a name that a client has typed.
    typed: Vec<Field>,
    access: Option<Access>,
    client_kind: Option<LoginClient>,
}

impl Record {
    /// Creates a record about a request from `client` to the broker `site`.
    pub fn new(kind: &str, site: &str, client: ClientAddress) -> Self {
        let record = Self::empty()
            .with(Field::Record, kind)
            .with(Field::Broker, site)
            .with(Field::Client, client.to_string());
        match client {
            ClientAddress::Known(_) => record,
            ClientAddress::Behind(_) => record.with(Field::UnknownAddress, true),
        }
    }

    /// Creates a record about a session that was suspended or ended.
    pub(crate) fn of_session() -> Self {
        Self::empty().with(Field::Record, "session")
    }

    /// Creates a record that reports the number of lost records.
    pub(super) fn lost(n_records: u64) -> Self {
        Self::empty()
            .with(Field::Record, "lost")
            .with(Field::NRecords, n_records)
    }

    fn empty() -> Self {
        Self {
            fields: Vec::with_capacity(N_FIELDS),
            typed: Vec::new(),
            access: None,
            client_kind: None,
        }
    }

    /// Lets operators see this in the view of its user.
    pub(crate) fn shown_as(self, access: Option<Access>) -> Self {
        Self { access, ..self }
    }

    /// Only for the view of its user.
    pub(crate) fn by_client(self, client_kind: Option<LoginClient>) -> Self {
        Self {
            client_kind,
            ..self
        }
    }

    pub(super) fn attempt(&self) -> Option<Attempt> {
        let text = |field: Field| {
            self.fields
                .iter()
                .find(|(key, _)| *key == field.key())?
                .1
                .as_str()
        };
        let mut access = self.access.clone()?;
        if let Access::Refused(why) = &mut access {
            why.extend(text(Field::Server).map(|server| format!(", on {server}")));
            if text(Field::Why).is_none() {
                why.extend(
                    text(Field::Profile)
                        .map(|profile| format!(" ({})", runtime::log_name(profile))),
                );
            }
        }
        Some(Attempt {
            access,
            user: text(Field::User)?.to_owned(),
            client: text(Field::Client)?.parse().ok()?,
            is_behind: self
                .fields
                .iter()
                .any(|(key, _)| *key == Field::UnknownAddress.key()),
            client_kind: self.client_kind,
            n_repeated: 0,
        })
    }

    /// Adds a field, or replaces its value.
    pub fn with(mut self, field: Field, value: impl Into<Value>) -> Self {
        let key = field.key();
        let value = match value.into() {
            Value::String(text) => Value::String(bounded(text)),
            value => value,
        };
        match self.fields.iter_mut().find(|(known, _)| *known == key) {
            Some((_, old_value)) => *old_value = value,
            None => self.fields.push((key, value)),
        }
        self
    }

    /// Adds a name that a client has typed. It may be a password, so a refusal shows it only if it is confirmed.
    pub fn with_typed(mut self, field: Field, name: &str) -> Self {
        self.typed.push(field);
        self.with(
            field,
            BrokerUser::parse(name).ok().map(|name| name.to_string()),
        )
    }

    fn hide_unconfirmed_names(&mut self) {
        let is_accepted = self.fields.iter().any(|(key, value)| {
            *key == Field::Answer.key() && !matches!(value.as_str(), Some("denied" | "none"))
        });
        for (key, value) in self.fields.iter_mut().filter(|_| !is_accepted) {
            let is_typed = self.typed.iter().any(|field| field.key() == *key);
            if is_typed && !value.as_str().is_some_and(typed_names::is_confirmed) {
                *value = Value::Null;
            }
        }
    }

    /// Formats the record as one line without a line break. Contains only printable ASCII.
    pub(super) fn into_line(self, replica: &str, clock: &Clock) -> String {
        let now = OffsetDateTime::UNIX_EPOCH + clock.since_epoch();
        let mut record = self
            .with(Field::Replica, replica)
            .with(Field::Time, now.format(TIME).unwrap_or_default());
        record.hide_unconfirmed_names();
        // Filters such as those of fail2ban depend on the order.
        record.fields.sort_by_key(|(key, _)| *key);
        let mut line = Vec::with_capacity(LINE_BYTES);
        // Writing texts and numbers to memory can't fail.
        let _ = Serializer::new(&mut line).collect_map(record.fields);
        ascii(&String::from_utf8_lossy(&line))
    }
}

/// Escapes all characters of a JSON text that are not printable ASCII. Its line feeds stay: those in
/// values are escaped already.
pub(crate) fn ascii(json: &str) -> String {
    let mut text = String::with_capacity(json.len());
    for c in json.chars() {
        if matches!(c, ' '..='~' | '\n') {
            text.push(c);
        } else {
            for unit in c.encode_utf16(&mut [0; 2]) {
                text += &format!("\\u{unit:04x}");
            }
        }
    }
    text
}

/// Truncates long texts, which can't be genuine names.
fn bounded(mut text: String) -> String {
    if let Some((end, _)) = text.char_indices().nth(MAX_CHARACTERS) {
        text.truncate(end);
        text.push('…');
    }
    text
}

/// `2026-11-22T07:30:00.000Z`
const TIME: &[FormatItem<'_>] =
    format_description!("[year]-[month]-[day]T[hour]:[minute]:[second].[subsecond digits:3]Z");

/// Capacity for the fields of most records, and for their line.
const N_FIELDS: usize = 16;
const LINE_BYTES: usize = 512;

/// The longest user name with a domain has 129 characters.
const MAX_CHARACTERS: usize = 256;
