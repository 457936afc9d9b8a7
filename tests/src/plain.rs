//! Client of a broker's `/plain/` interface.

use crate::http::{HttpClient, HttpResponse};

/// An answer of `/plain/`, as x2goclient reads it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PlainAnswer {
    /// The HTTP status.
    pub status: u16,
    /// Whether the answer contains "Access granted".
    pub granted: bool,
    /// The AUTHID for the next request.
    pub authid: Option<String>,
    /// The X2Go server from `SERVER:` and its port, 0 if missing.
    pub server: Option<(String, u16)>,
    /// The lines of `SESSION_INFO:`.
    pub session_info: Vec<String>,
    /// The listed session profiles.
    pub profiles: Vec<PlainProfile>,
    /// The complete body, for error messages.
    pub text: String,
}

/// A listed session profile.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PlainProfile {
    /// The section name.
    pub id: String,
    /// The options in their original order.
    pub options: Vec<(String, String)>,
}

impl PlainAnswer {
    /// Parses an answer. Missing parts stay empty; there are no errors.
    pub fn parse(response: &HttpResponse) -> Self {
        let text = response.text();
        let mut answer = Self {
            status: response.status,
            ..Self::default()
        };
        let mut in_list = false;
        // x2goclient(lab): only LF ends a line.
        for line in text.split('\n') {
            match line {
                "Access granted" => answer.granted = true,
                "START_USER_SESSIONS" => in_list = true,
                "END_USER_SESSIONS" => in_list = false,
                _ if in_list => answer.list_line(line),
                _ => answer.head_line(line),
            }
        }
        answer.text = text;
        answer
    }

    /// Returns the profile with this section name.
    pub fn profile(&self, id: &str) -> Option<&PlainProfile> {
        self.profiles.iter().find(|profile| profile.id == id)
    }

    /// Returns a field of the first `SESSION_INFO:` line, counted from 1. The fields are those of
    /// x2golistsessions(8).
    pub fn session_field(&self, number: usize) -> Option<&str> {
        self.session_info
            .first()?
            .split('|')
            .nth(number.checked_sub(1)?)
    }

    fn head_line(&mut self, line: &str) {
        if let Some(authid) = line.strip_prefix("AUTHID:") {
            self.authid = Some(authid.to_owned());
        } else if let Some(server) = line.strip_prefix("SERVER:") {
            let (name, port) = server.split_once(':').unwrap_or((server, "0"));
            self.server = Some((name.to_owned(), port.parse().unwrap_or(0)));
        } else if let Some(session) = line.strip_prefix("SESSION_INFO:") {
            self.session_info.push(session.to_owned());
        } else if !self.session_info.is_empty() && line.contains('|') {
            self.session_info.push(line.to_owned());
        }
    }

    fn list_line(&mut self, line: &str) {
        if let Some(id) = line.strip_circumfix('[', ']') {
            self.profiles.push(PlainProfile {
                id: id.to_owned(),
                options: Vec::new(),
            });
        } else if let Some((key, value)) = line.split_once('=')
            && let Some(profile) = self.profiles.last_mut()
        {
            profile.options.push((key.to_owned(), value.to_owned()));
        }
    }
}

impl PlainProfile {
    /// Returns the value of an option.
    pub fn option(&self, key: &str) -> Option<&str> {
        self.options
            .iter()
            .find(|(name, _)| name == key)
            .map(|(_, value)| value.as_str())
    }
}

/// Sends `listsessions`: requests the user's session profiles.
pub fn list_sessions(
    client: &mut HttpClient,
    user: &str,
    password: &str,
) -> anyhow::Result<PlainAnswer> {
    let fields = [
        ("task", "listsessions"),
        ("user", user),
        ("password", password),
        ("authid", ""),
    ];
    Ok(PlainAnswer::parse(&client.post_form("/plain/", &fields)?))
}

/// Sends `selectsession`: requests a server for a session in this profile.
pub fn select_session(
    client: &mut HttpClient,
    user: &str,
    password: &str,
    profile: &str,
) -> anyhow::Result<PlainAnswer> {
    let fields = [
        ("task", "selectsession"),
        ("sid", profile),
        ("user", user),
        ("password", password),
        ("authid", ""),
        ("login", user),
    ];
    Ok(PlainAnswer::parse(&client.post_form("/plain/", &fields)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn crlf_line_ends_are_not_accepted() {
        let response = HttpResponse {
            status: 200,
            headers: vec![],
            body: b"Access granted\r\n".to_vec(),
        };
        assert!(!PlainAnswer::parse(&response).granted);
    }
}
