//! JSON messages between the broker and a script.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr};

use proto::NodeId;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::run::ScriptError;

/// The stage of a request at which a script runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Stage {
    /// Before authentication. The script can change user, login and profile.
    PreAuth,
    /// After authentication, successful or not. The script can change the profile.
    PostAuth,
    /// After the server was selected. The script can change server and port.
    SelectSession,
}

/// The request data that scripts receive.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Facts {
    /// The stage of the request.
    pub stage: Stage,
    /// The task, as the client sent it.
    pub task: String,
    /// The broker user.
    pub user: String,
    /// The account on the X2Go server; empty if it is the broker user's own.
    pub login: String,
    /// The ID of the session profile; empty if the request has none.
    pub profile: String,
    /// The address of the client; `0.0.0.0` if it is unknown.
    pub client: IpAddr,
    /// Whether authentication succeeded; None before it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub authenticated: Option<bool>,
    /// The selected server: a host name or an IPv4 address. None before the selection.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub server: Option<String>,
    /// The SSH port of the server.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub port: Option<u16>,
}

/// The output of a script; absent values stay as they are.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Values {
    user: Option<String>,
    login: Option<String>,
    profile: Option<String>,
    server: Option<String>,
    port: Option<u16>,
    /// See [`Self::reason`].
    pub(super) refuse: Option<String>,
}

impl Facts {
    pub(super) fn to_json(&self) -> Vec<u8> {
        // Strings and numbers only: this can't fail.
        serde_json::to_vec(self).unwrap_or_default()
    }

    /// Replaces values, and returns true if this changed anything.
    pub(super) fn apply(&mut self, values: Values) -> bool {
        let before = self.clone();
        let replace = |old: &mut String, new: Option<String>| {
            if let Some(new) = new {
                *old = new;
            }
        };
        replace(&mut self.user, values.user);
        replace(&mut self.login, values.login);
        replace(&mut self.profile, values.profile);
        self.server = values.server.or(self.server.take());
        self.port = values.port.or(self.port);
        *self != before
    }
}

impl Values {
    /// Parses the output of a script that got `facts`. Empty output changes nothing, and neither do
    /// values that are the same in `facts`. Changes of values that are fixed at this stage are an
    /// error.
    pub fn parse(facts: &Facts, output: &[u8]) -> Result<Self, ScriptError> {
        if output.trim_ascii().is_empty() {
            return Ok(Self::default());
        }
        let values = changes(facts, output).map_err(|error| {
            let fields = "user, login, profile, server, port and refuse";
            ScriptError::Output(format!("no JSON object with only {fields}: {error}"))
        })?;
        if values.reason().is_some() {
            return Ok(values);
        }
        let stage = facts.stage;
        let is_first = stage == Stage::PreAuth;
        let is_last = stage == Stage::SelectSession;
        for (field, is_set, is_allowed) in [
            ("user", values.user.is_some(), is_first),
            ("login", values.login.is_some(), is_first),
            ("profile", values.profile.is_some(), !is_last),
            ("server", values.server.is_some(), is_last),
            ("port", values.port.is_some(), is_last),
        ] {
            if is_set && !is_allowed {
                let text = format!("{field} can't be changed at {stage}");
                return Err(ScriptError::Output(text));
            }
        }
        let has_invalid_server = values.server.as_ref().is_some_and(|server| {
            NodeId::parse(server).is_err() && server.parse::<Ipv4Addr>().is_err()
        });
        if has_invalid_server || values.port == Some(0) {
            let server = values.server.unwrap_or_default();
            let text = "is neither a host name nor an IPv4 address, or its port is 0";
            return Err(ScriptError::Output(format!("the server {server:?} {text}")));
        }
        Ok(values)
    }

    /// Returns why the script rejects the request, if it does. An empty reason rejects nothing.
    pub(super) fn reason(&self) -> Option<&str> {
        self.refuse.as_deref().filter(|why| !why.trim().is_empty())
    }
}

/// Parses the output, and returns the values that differ from `facts`. Scripts in a shell may write the
/// port as text.
fn changes(facts: &Facts, output: &[u8]) -> serde_json::Result<Values> {
    let mut values: Map<String, Value> = serde_json::from_slice(output)?;
    if let Some(port) = values.get_mut("port")
        && let Some(number) = port.as_str().and_then(|text| text.parse::<u16>().ok())
    {
        *port = number.into();
    }
    let known = serde_json::to_value(facts)?;
    values.retain(|key, value| known.get(key) != Some(value));
    serde_json::from_value(values.into())
}

impl fmt::Display for Stage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::PreAuth => "pre_auth",
            Self::PostAuth => "post_auth",
            Self::SelectSession => "select_session",
        })
    }
}
