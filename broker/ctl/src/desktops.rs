//! `x2gobrokerctl desktops`: lists the desktops that a user may view.

use anyhow::Result;
use clap::Args;
use proto::v1::ListDesktopsRequest;
use proto::{Desktop, Username};
use serde_json::json;

use crate::agent::{Agent, explain};
use crate::farm::Selection;
use crate::output::Answer;

#[derive(Clone, Debug, Args)]
pub(crate) struct Options {
    #[command(flatten)]
    pub(crate) servers: Selection,

    /// User whose access to desktops is checked.
    #[arg(long, value_name = "NAME", value_parser = Username::parse)]
    user: Username,
}

/// Lists the desktops of a server in the format of x2golistdesktops(8). Among several servers, it names this one.
pub(crate) async fn list(agent: Agent, options: Options) -> Result<Answer> {
    let Agent { node, mut client } = agent;
    let user = options.user.to_string();
    let request = ListDesktopsRequest {
        node: node.clone(),
        user: user.clone(),
        proof: None,
    };
    let answer = client.list_desktops(request).await.map_err(explain)?;
    let desktops: Vec<String> = answer
        .into_inner()
        .desktops
        .into_iter()
        .map(|found| Ok(Desktop::try_from(found)?.to_string()))
        .collect::<Result<_>>()?;
    let is_one_server = options.servers.labels.is_empty()
        && !options.servers.all
        && options.servers.servers.len() < 2;
    let text = if desktops.is_empty() {
        format!("{node} has no desktop that {user} may view\n")
    } else if is_one_server {
        desktops.join("\n") + "\n"
    } else {
        desktops.join(&format!(" on {node}\n")) + &format!(" on {node}\n")
    };
    let json = json!({"server": node, "user": user, "desktops": desktops});
    Ok(Answer {
        json,
        text,
        error: None,
    })
}
