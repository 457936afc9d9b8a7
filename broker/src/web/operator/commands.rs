//! Orders of operators to the agents.

use std::time::Duration;

use axum::Extension;
use axum::extract::{Path, State};
use axum::response::{IntoResponse as _, Redirect, Response};
use bytes::Bytes;
use http::StatusCode;
use proto::v1::act_for_operator_request::Act;
use proto::{AtDeadline, Deadline, Drain, NodeId, Permission, SessionId, Username};
use tracing::info;

use super::pages::DonePage;
use super::sessions::Operator;
use super::state::{Page, PageState};
use crate::farm::agents::AskError;
use crate::farm::view::feed::FarmEvent;
use crate::frontend::form::field;
use crate::operator_service::text::OLD_AGENT;
use crate::web::common::render;

pub(super) async fn drain(
    State(page): PageState,
    Extension(operator): Extension<Operator>,
    Path(node): Path<String>,
    form: Bytes,
) -> Response {
    match requested(&form, page.sources.farm.clock.since_epoch()) {
        Some(drain) => match drain.with_message(&field(&form, "message")) {
            Ok(drain) => page.set_drain(&operator, &node, Some(drain)).await,
            Err(error) => {
                let problem = format!("{node} was not changed: {error}.");
                page.problem(&operator, StatusCode::BAD_REQUEST, problem)
            }
        },
        None => {
            let problem = "Choose a time at which the sessions are to be suspended or terminated.";
            page.problem(&operator, StatusCode::BAD_REQUEST, problem.to_owned())
        }
    }
}

pub(super) async fn undrain(
    State(page): PageState,
    Extension(operator): Extension<Operator>,
    Path(node): Path<String>,
) -> Response {
    page.set_drain(&operator, &node, None).await
}

/// Suspends a session, or gives its user a message. Without such a field in the form, it ends the session.
pub(super) async fn act(
    State(page): PageState,
    Extension(operator): Extension<Operator>,
    Path((node, id)): Path<(String, String)>,
    form: Bytes,
) -> Response {
    let view = page.sources.farm.feed.view();
    let found = page.session(&node, &id).and_then(|session| {
        let node = NodeId::parse(&session.node).ok()?;
        let user = Username::parse(&session.user).ok()?;
        Some((view.link(&node)?, node, user))
    });
    let (Some((link, node, user)), Ok(session)) = (found, SessionId::parse(&id)) else {
        return page.unknown_session(&operator, &id);
    };
    let by = &operator.user;
    let proof = operator.proof.as_ref();
    let done = |text| {
        render(&DonePage {
            frame: page.frame(&operator),
            user: user.to_string(),
            text,
        })
    };
    let act = field(&form, "act");
    let permission = match act.as_str() {
        "message" => Permission::SendMessage,
        "suspend" => Permission::to_suspend(session.kind(&user)),
        _ => Permission::Terminate,
    };
    if !operator.role.allows(permission) {
        return page.forbidden(&operator);
    }
    let (answer, failure) = match act.as_str() {
        "" => {
            let ended = link.terminate_by_operator(&user, &session, proof).await;
            let ended = ended.inspect(
                |()| info!(%by, %user, %session, %node, "an operator has ended a session"),
            );
            (
                ended.map(|()| {
                    Redirect::to(&format!("{}/server/{node}", operator.root)).into_response()
                }),
                "was not ended",
            )
        }
        "suspend" => {
            let suspended = link.act_for_operator(&user, Act::Suspend(id), proof).await;
            (
                suspended.map(|_| done("The session is suspended.")),
                "was not suspended",
            )
        }
        "message" => {
            let sent = link
                .act_for_operator(&user, Act::Message(field(&form, "text")), proof)
                .await;
            (
                sent.map(|n_shown| {
                    done(if n_shown == 0 {
                        STORED
                    } else {
                        "The desktop shows the message."
                    })
                }),
                "got no message",
            )
        }
        _ => {
            return page.problem(
                &operator,
                StatusCode::BAD_REQUEST,
                "There is no such order.".to_owned(),
            );
        }
    };
    answer.unwrap_or_else(|error| {
        let problem = format!("The session of {user} {failure}: {}.", text_of(&error));
        page.problem(&operator, StatusCode::BAD_GATEWAY, problem)
    })
}

const STORED: &str =
    "No desktop shows the message yet. The user gets it at the next resume, and on the user page.";

/// Returns what an agent answered, or why it did not.
pub(super) fn text_of(error: &AskError) -> String {
    match error {
        AskError::Failed { status, .. } if status.code() == tonic::Code::Unimplemented => {
            OLD_AGENT.to_owned()
        }
        AskError::Failed { status, .. } => status.message().to_owned(),
        _ => error.to_string(),
    }
}

/// Parses the form of a drain. Returns none if the deadline is invalid, or missing for its action.
fn requested(form: &[u8], now: Duration) -> Option<Drain> {
    let action = field(form, "then").parse::<AtDeadline>().ok()?;
    let deadline = match field(form, "hours").as_str() {
        // Without a time, the drain lasts until an operator ends it. The other actions need a time.
        "" if action == AtDeadline::Accept => None,
        hours => {
            let seconds = hours.parse::<u64>().ok()?.checked_mul(3600)?;
            let at = now.as_secs().checked_add(seconds)?;
            Some(Deadline { at, action }.check(now).ok()?)
        }
    };
    Some(Drain {
        deadline,
        ..Drain::new(&field(form, "reason"))
    })
}

impl Page {
    async fn set_drain(&self, operator: &Operator, node: &str, drain: Option<Drain>) -> Response {
        let view = self.sources.farm.feed.view();
        let down = || {
            let problem = format!("{node} is down.");
            self.problem(operator, StatusCode::NOT_FOUND, problem)
        };
        let Ok(id) = NodeId::parse(node) else {
            return down();
        };
        let Some(link) = view.link(&id) else {
            return down();
        };
        let starts = drain.is_some();
        match link.set_drain(drain, operator.proof.as_ref()).await {
            Ok(state) => {
                info!(user = %operator.user, node = %id, drain = starts, "an operator changed a drain");
                // The next page shows it.
                self.sources.farm.feed.report(FarmEvent::Answered {
                    node: id,
                    state,
                    admitted: None,
                });
                Redirect::to(&format!("{}/server/{node}", operator.root)).into_response()
            }
            Err(error) => {
                let problem = format!("{node} was not changed: {}.", text_of(&error));
                self.problem(operator, StatusCode::BAD_GATEWAY, problem)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use proto::{AtDeadline, Deadline, Drain};

    use super::requested;

    #[test]
    fn drains_are_parsed() {
        let now = Duration::from_secs(1000);
        let deadline = Some(Deadline {
            at: 8200,
            action: AtDeadline::Suspend,
        });
        let rows = [
            (
                "reason=new+disks&hours=&then=accept",
                Some(Drain::new("new disks")),
            ),
            (
                "reason=&hours=2&then=suspend",
                Some(Drain {
                    deadline,
                    ..Drain::default()
                }),
            ),
            ("reason=&hours=&then=terminate", None),
            ("reason=&hours=2&then=reboot", None),
            ("reason=&hours=9999&then=accept", None),
            ("reason=&hours=0&then=accept", None),
        ];
        for (form, expected) in rows {
            assert_eq!(requested(form.as_bytes(), now), expected, "{form}");
        }
    }
}
