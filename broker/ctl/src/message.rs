//! `x2gobrokerctl message`.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use clap::Args;
use pki::IdentityWatch;
use proto::Username;
use proto::operator::SessionsRequest;
use proto::v1::{ShowMessageRequest, ShowMessageResponse};
use serde_json::json;

use crate::agent::{Agent, order};
use crate::farm::Selection;
use crate::members::MemberOptions;
use crate::output::{AGENT_TIMEOUT, Answer};

#[derive(Clone, Debug, Args)]
pub(crate) struct Options {
    /// One-line message to display.
    text: String,

    #[command(flatten)]
    servers: Selection,

    /// Send the message only to this user. Without servers, it goes to all that have a session of the
    /// user.
    #[arg(long, value_name = "NAME", value_parser = Username::parse)]
    user: Option<Username>,
}

impl Options {
    /// Returns the selected servers, or else those with a session of the user.
    pub(crate) async fn selection(
        &self,
        members: &MemberOptions,
        identity: &IdentityWatch,
    ) -> Result<Selection> {
        let mut selection = self.servers.clone();
        if let Some(user) = self
            .user
            .as_ref()
            .filter(|_| selection.is_empty() && members.node.is_none())
        {
            let request = SessionsRequest {
                user: user.to_string(),
                ..SessionsRequest::default()
            };
            let sessions = members.replicas(identity)?.sessions(request).await?;
            ensure!(!sessions.is_empty(), "{user} has no session");
            let servers = BTreeSet::from_iter(sessions.into_iter().map(|session| session.node));
            selection.servers.extend(servers);
        }
        Ok(selection)
    }
}

/// Shows the message in the running sessions of a server, and reports in how many.
pub(crate) async fn show(agent: Agent, options: Options) -> Result<Answer> {
    let Agent { node, mut client } = agent;
    let request = ShowMessageRequest {
        node: node.clone(),
        text: options.text,
        user: options
            .user
            .map_or_else(String::new, |user| user.to_string()),
    };
    let ShowMessageResponse { shown, failed } =
        order(AGENT_TIMEOUT, client.show_message(request)).await?;
    let plural = if shown == 1 { "" } else { "s" };
    let error = match failed {
        0 => None,
        _ => Some(format!(
            "{node}: not confirmed in {failed}; the agent there tries again, and logs why"
        )),
    };
    Ok(Answer {
        text: format!("{node}: shown in {shown} session{plural}\n"),
        error,
        json: json!({"server": node, "shown": shown, "failed": failed}),
    })
}
