//! Orders of users to the agents: suspend or end one of their sessions.

use std::time::Duration;

use axum::Extension;
use axum::extract::State;
use axum::response::{IntoResponse as _, Redirect, Response};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use http::{HeaderMap, StatusCode, Uri, header};
use proto::notice::Cause;
use proto::{NodeId, SessionState, Text, Username, text};
use runtime::LogLimit;
use tokio::time::timeout;
use tracing::{info, warn};

use super::own_sessions::User;
use super::own_sessions::{OwnSession, own_sessions};
use super::state::{PageState, UserPage};
use super::visitor::Visitor;
use crate::farm::agents::AskError;
use crate::farm::view::FarmView;
use crate::frontend::form::field;
use crate::net::ClientAddress;
use crate::net::connection_limits::ConnectionPermit;
use crate::requests::NoDesktop;
use crate::telemetry::audit::Field;

/// What a user wants, as in the form.
#[derive(Debug)]
struct SessionCommand {
    /// `suspend` or `end`.
    action: String,
    server: String,
    session: String,
}

/// Why an order was not carried out.
#[derive(Debug, thiserror::Error)]
enum CommandError {
    #[error("the user has no such session")]
    NoSuchSession,
    #[error("{0} is down")]
    Down(NodeId),
    #[error("a desktop in the user's browser is locked")]
    Locked,
    #[error("there is no such action")]
    UnknownAction,
    #[error(transparent)]
    Agent(#[from] AskError),
}

/// Handles the form of a session.
pub(super) async fn command(
    State(page): PageState,
    visitor: Visitor,
    Extension(client): Extension<ClientAddress>,
    permit: Option<Extension<ConnectionPermit>>,
    headers: HeaderMap,
    form: Bytes,
) -> Response {
    let _processing = permit.map(|Extension(permit)| permit.process());
    let Ok(user) = page.user(&headers, client).await else {
        let problem = text!("Your session was not changed. Log in, and try again.");
        let form = page.login_form(&visitor, problem, "", &Uri::default());
        return (StatusCode::FORBIDDEN, form).into_response();
    };
    let command = SessionCommand {
        action: field(&form, "action"),
        server: field(&form, "server"),
        session: field(&form, "session"),
    };
    let result = page.carry_out(&command, &user).await;
    page.report(&command, &user.account, client, &result);
    match result {
        Ok(()) => Redirect::to("./").into_response(),
        Err(error) if user.restricted.is_some() => {
            let form = page.locked_form(&visitor, &user, &Uri::default());
            (error.answer().0, form).into_response()
        }
        // A reload must not repeat the order. Scripts would take the list for a confirmation.
        Err(error) if error.is_unconfirmed() && wants_page(&headers) => {
            let action = if command.action == "end" {
                "end"
            } else {
                "suspend"
            };
            // An ID may have characters that a query can't have.
            let session = URL_SAFE_NO_PAD.encode(&command.session);
            Redirect::to(&format!("./?{action}={session}")).into_response()
        }
        Err(error) => {
            let (status, problem) = error.answer();
            (status, page.list(&visitor.language, &user, problem)).into_response()
        }
    }
}

fn wants_page(headers: &HeaderMap) -> bool {
    let accepted = headers.get(header::ACCEPT);
    accepted.is_some_and(|types| types.as_bytes().starts_with(b"text/html"))
}

impl UserPage {
    /// Returns the text for an order in the query of the list, for as long as it has had no effect.
    pub(super) fn unconfirmed_order(&self, user: &User, uri: &Uri) -> Option<Text> {
        let query = uri.query()?.as_bytes();
        let is_open = |own: &OwnSession| {
            let is_named =
                |action| field(query, action) == URL_SAFE_NO_PAD.encode(own.session.id.as_str());
            is_named("end") || (is_named("suspend") && own.session.state == SessionState::Running)
        };
        own_sessions(&self.feed.view(), user)
            .iter()
            .any(is_open)
            .then(unconfirmed)
    }

    /// Asks the agent of the session, and returns when the page shows the result.
    async fn carry_out(&self, command: &SessionCommand, user: &User) -> Result<(), CommandError> {
        let view = self.feed.view();
        let account = &user.account;
        let OwnSession { node, session, .. } = own_sessions(&view, user)
            .into_iter()
            .find(|own| {
                own.node.as_str() == command.server && own.session.id.as_str() == command.session
            })
            .ok_or(CommandError::NoSuchSession)?;
        // Leaving a tab suspends its session.
        let is_leaving = command.action == "suspend" && user.may_show(&self.gate, &session.id);
        if user.restricted.is_some() && !is_leaving {
            return Err(CommandError::Locked);
        }
        let agent = view
            .link(&node)
            .ok_or_else(|| CommandError::Down(node.clone()))?;
        let proof = user.proof.as_ref();
        match command.action.as_str() {
            "suspend" => {
                agent
                    .suspend(account, &session.id, proof, Cause::User)
                    .await?;
            }
            "end" => agent.terminate(account, &session.id, proof).await?,
            _ => return Err(CommandError::UnknownAction),
        }
        // The view follows within milliseconds.
        let is_shown = |view: &FarmView| {
            let sessions = own_sessions(view, user);
            let changed = sessions
                .iter()
                .find(|own| own.node == node && own.session.id == session.id);
            match changed {
                None => true,
                Some(own) => {
                    command.action == "suspend" && own.session.state == SessionState::Suspended
                }
            }
        };
        let mut views = self.feed.views();
        let _too_late = timeout(VIEW_TIMEOUT, views.wait_for(|view| is_shown(view))).await;
        Ok(())
    }

    /// Writes the result into the log, the audit log and the history.
    fn report(
        &self,
        command: &SessionCommand,
        account: &Username,
        client: ClientAddress,
        result: &Result<(), CommandError>,
    ) {
        static FAILURES: LogLimit<Username> = LogLimit::new(Duration::from_secs(10));
        let SessionCommand {
            action,
            server,
            session,
        } = command;
        let record = self
            .gate
            .record(client)
            .with(Field::Task, format!("{action} session"))
            .with(Field::Account, account.as_str())
            .with(Field::Server, server.as_str())
            .with(Field::Session, session.as_str());
        let record = match result {
            Ok(()) => {
                info!(user = %account, %client, %session, node = %server, action, "a user's order was carried out");
                let done = if action == "suspend" {
                    "suspended"
                } else {
                    "ended"
                };
                let event = format!("{done} a session on {server} in a browser");
                self.feed.history().login(account, server, event);
                record.with(Field::Answer, "granted")
            }
            Err(error) if error.is_unconfirmed() => {
                let why = runtime::chain_text(error);
                info!(user = %account, %client, %session, node = %server, action, why, "a user's order is not confirmed yet");
                let event = format!(
                    "asked to {action} a session on {server} in a browser; that was not confirmed"
                );
                self.feed.history().login(account, server, event);
                record
                    .with(Field::Answer, "not confirmed")
                    .with(Field::Why, why)
            }
            Err(error) => {
                let why = runtime::chain_text(error);
                if FAILURES.record(account.clone()).is_some() {
                    let [action, session, node] =
                        [action, session, server].map(|text| runtime::log_name(text));
                    warn!(user = %account, %client, %session, %node, %action, error = why, "a user's order was refused");
                }
                let answer = match error {
                    CommandError::NoSuchSession
                    | CommandError::Locked
                    | CommandError::UnknownAction => "denied",
                    CommandError::Down(_) | CommandError::Agent(_) => "failed",
                };
                record.with(Field::Answer, answer).with(Field::Why, why)
            }
        };
        self.gate.audit(record);
    }
}

fn unconfirmed() -> Text {
    text!(
        "The server has not confirmed that yet. It may still happen; load this page again in a minute."
    )
}

impl CommandError {
    fn is_unconfirmed(&self) -> bool {
        matches!(self, Self::Agent(error) if error.is_unconfirmed())
    }

    /// Returns the status and the text for the user.
    fn answer(&self) -> (StatusCode, Text) {
        match self {
            Self::NoSuchSession => (
                StatusCode::NOT_FOUND,
                text!("You have no such session. Perhaps it has ended."),
            ),
            Self::Locked => (StatusCode::FORBIDDEN, NoDesktop::Locked.text()),
            Self::UnknownAction => (StatusCode::BAD_REQUEST, text!("That is not possible.")),
            Self::Down(_) => (
                StatusCode::BAD_GATEWAY,
                text!("The server of this session does not answer. Try again later."),
            ),
            Self::Agent(_) if self.is_unconfirmed() => (StatusCode::GATEWAY_TIMEOUT, unconfirmed()),
            Self::Agent(_) => (
                StatusCode::BAD_GATEWAY,
                text!("That did not work. Try again, or ask your administrator."),
            ),
        }
    }
}

/// A longer wait would not help the user, who can load the page again.
const VIEW_TIMEOUT: Duration = Duration::from_secs(2);
