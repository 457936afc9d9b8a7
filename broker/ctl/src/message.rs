//! `x2gobrokerctl message`.

use anyhow::Result;
use clap::Args;
use proto::Username;
use proto::v1::{ShowMessageRequest, ShowMessageResponse};
use serde_json::json;

use crate::agent::{Agent, explain};
use crate::farm::Selection;
use crate::output::Answer;

#[derive(Clone, Debug, Args)]
pub(crate) struct Options {
    /// One-line message to display.
    text: String,

    #[command(flatten)]
    pub(crate) servers: Selection,

    /// Send the message only to this user.
    #[arg(long, value_name = "NAME", value_parser = Username::parse)]
    user: Option<Username>,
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
    let answer = client.show_message(request).await.map_err(explain)?;
    let ShowMessageResponse { shown, failed } = answer.into_inner();
    let plural = if shown == 1 { "" } else { "s" };
    let error = match failed {
        0 => None,
        _ => Some(format!(
            "{node}: {failed} failed, see the log of the agent there"
        )),
    };
    Ok(Answer {
        text: format!("{node}: shown in {shown} session{plural}\n"),
        error,
        json: json!({"server": node, "shown": shown, "failed": failed}),
    })
}
