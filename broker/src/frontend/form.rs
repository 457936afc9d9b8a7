//! Parser for the form fields of a request.
//!
//! Fields come from the query string and the body. If a field is repeated, the last value
//! wins; the body follows the query. Every content type except `multipart/form-data` is parsed
//! as a URL-encoded form, since old clients send wrong types.

mod multipart;

use std::collections::HashMap;

use percent_encoding::{percent_decode, percent_decode_str};
use proto::{PublicKey, Secret};
use tracing::debug;

use crate::auth::{Credentials, LONGEST_PASSWORD};
use crate::requests::request::{EventFields, Request, Task};

/// The request is invalid, because this known field is not UTF-8.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the form field {0} is not UTF-8")]
pub struct NotUtf8(&'static str);

/// Protocol variant of the client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// `/plain/`: X2Go Client.
    Plain,
    /// `/json/`: python-x2go. `profile-id` is an alias of `sid`, which takes precedence.
    /// `listprofiles` is an alias of `listsessions`.
    Json,
}

/// Parses a request. `query` is the query string of the URL without `?`. `content_type` is empty if
/// the client sent none.
pub fn parse(
    protocol: Protocol,
    query: &str,
    content_type: &str,
    body: &[u8],
) -> Result<Request, NotUtf8> {
    let mut fields = Fields::default();
    fields.add_form(query.as_bytes())?;
    if is_multipart(content_type) {
        for (name, value) in multipart::fields(content_type, body) {
            fields.set(name, value.to_vec())?;
        }
    } else {
        fields.add_form(body)?;
    }
    Ok(fields.into_request(protocol))
}

/// The values of known fields.
#[derive(Default)]
struct Fields(HashMap<&'static str, String>);

impl Fields {
    fn into_request(mut self, protocol: Protocol) -> Request {
        let mut take = |name: &str| self.0.remove(name).unwrap_or_default();
        // Spaces at both ends count in a password, but not in other fields.
        let password = take("password");
        let new_password = take("newpass");
        let mut word = |name: &str| take(name).trim().to_owned();
        let task_word = word("task");
        let mut task = Task::parse(&task_word);
        let mut sid = word("sid");
        if protocol == Protocol::Json {
            if task_word == "listprofiles" {
                task = Task::ListSessions;
            }
            if sid.is_empty() {
                sid = word("profile-id");
            }
        }
        Request {
            task,
            task_word,
            credentials: Credentials {
                user: word("user"),
                password: Secret::new(password),
                login: word("login"),
                authid: Secret::new(word("authid")),
                person: None,
            },
            sid,
            pubkey: public_key(&word("pubkey")),
            browser_keys: None,
            needs_rsa: protocol == Protocol::Json,
            new_password: Secret::new(new_password),
            event: EventFields {
                event: word("event"),
                server: word("server"),
                command: word("cmd"),
                elapsed: word("elapsed"),
            },
            browser: None,
        }
    }

    fn add_form(&mut self, form: &[u8]) -> Result<(), NotUtf8> {
        for (name, value) in pairs(form) {
            self.set(&name, value)?;
        }
        Ok(())
    }

    /// Stores the value of a field, if its name is known. One that is too long to be valid is truncated to
    /// save memory, but stays longer than the limit, so that it is still rejected.
    fn set(&mut self, name: &[u8], value: Vec<u8>) -> Result<(), NotUtf8> {
        let Some((field, longest)) = FIELDS.iter().find(|(field, _)| field.as_bytes() == name)
        else {
            return Ok(());
        };
        let mut value = String::from_utf8(value).or(Err(NotUtf8(field)))?;
        if let Some((end, _)) = value.char_indices().find(|(at, _)| at > longest) {
            value.truncate(end);
            value.shrink_to_fit();
        }
        // Passwords can contain any character, so don't replace any.
        if !matches!(*field, "password" | "newpass") {
            value = value.replace(becomes_space, " ");
        }
        self.0.insert(field, value);
        Ok(())
    }
}

/// Decodes the path of a URL, where `+` is a plus sign. Invalid UTF-8 becomes replacement
/// characters, which match no name.
pub fn unescaped(path: &str) -> String {
    percent_decode_str(path).decode_utf8_lossy().into_owned()
}

/// Ignores an invalid key, since the client can still log in with a password.
fn public_key(text: &str) -> Option<PublicKey> {
    if text.is_empty() {
        return None;
    }
    match PublicKey::parse(text) {
        Ok(key) => Some(key),
        Err(error) => {
            debug!(%error, "ignoring an invalid public key of a client");
            None
        }
    }
}

/// Returns the value of a field in a form of the pages for browsers; empty if there is none.
pub(crate) fn field(form: &[u8], name: &str) -> String {
    pairs(form)
        .find(|(found, _)| found == name.as_bytes())
        .map(|(_, value)| String::from_utf8_lossy_owned(value))
        .unwrap_or_default()
}

/// Returns the names and values of a URL-encoded form.
fn pairs(form: &[u8]) -> impl Iterator<Item = (Vec<u8>, Vec<u8>)> {
    form.split(|&b| b == b'&').map(|pair| {
        let mut parts = pair.splitn(2, |&b| b == b'=');
        let name = parts.next().unwrap_or_default();
        let value = parts.next().unwrap_or_default();
        (decoded(name), decoded(value))
    })
}

/// Decodes URL encoding. Keeps a `%` that is not followed by two hexadecimal digits.
fn decoded(text: &[u8]) -> Vec<u8> {
    let spaces: Vec<u8> = text
        .iter()
        .map(|byte| if *byte == b'+' { b' ' } else { *byte })
        .collect();
    percent_decode(&spaces).collect()
}

/// Cleans a value that came over SSH, in the same way as those in forms.
pub(crate) fn cleaned(text: &str) -> String {
    text.replace(becomes_space, " ").trim().to_owned()
}

/// Returns true for control characters, except for TAB, LF, VT, FF and CR.
fn becomes_space(c: char) -> bool {
    matches!(c, '\u{0}'..='\u{8}' | '\u{e}'..='\u{1f}')
}

fn is_multipart(content_type: &str) -> bool {
    let start = content_type.trim_start().get(..MULTIPART.len());
    start.is_some_and(|start| start.eq_ignore_ascii_case(MULTIPART))
}

const MULTIPART: &str = "multipart/form-data";

/// Known fields, with the maximum length of a valid value in bytes.
const FIELDS: [(&str, usize); 13] = [
    ("task", LONGEST_WORD),
    ("user", LONGEST_WORD),
    ("password", LONGEST_PASSWORD),
    ("login", LONGEST_WORD),
    ("sid", LONGEST_WORD),
    ("authid", LONGEST_WORD),
    ("pubkey", LONGEST_KEY),
    ("newpass", LONGEST_PASSWORD),
    ("event", LONGEST_WORD),
    ("server", LONGEST_WORD),
    ("cmd", LONGEST_WORD),
    ("elapsed", LONGEST_WORD),
    ("profile-id", LONGEST_WORD),
];

/// AUTHIDs are the longest values, with less than 2 KB. A preset one, from the configuration, can be longer.
const LONGEST_WORD: usize = 4 << 10;
/// An RSA key of 16,384 bits with options and comment has 4 KB.
const LONGEST_KEY: usize = 16 << 10;

#[cfg(test)]
mod tests;
