//! Orders of operators to the agents.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use axum::Extension;
use axum::extract::{Path, State};
use axum::response::{IntoResponse as _, Redirect, Response};
use bytes::Bytes;
use http::StatusCode;
use proto::v1::act_for_operator_request::Act;
use proto::{AtDeadline, Deadline, Drain, DrainOrder, NodeId, Permission, SessionId, Username};
use tracing::info;

use super::orders::{Outcome, new_form_id};
use super::pages::{DonePage, UnconfirmedPage};
use super::sessions::Operator;
use super::state::{Page, PageState, no_session};
use crate::farm::agents::AskError;
use crate::farm::view::feed::FarmEvent;
use crate::frontend::form::field;
use crate::operator_service::text::{OLD_AGENT, details, ignored_end, plan};
use crate::web::common::render;

/// What the path of a form asks of a server.
#[derive(Debug)]
enum Order {
    Drain,
    Undrain,
    /// With its ID.
    Session(String),
}

pub(super) async fn drain(
    State(page): PageState,
    Extension(operator): Extension<Operator>,
    Path(node): Path<String>,
    form: Bytes,
) -> Response {
    answer(page, operator, node, Order::Drain, form).await
}

pub(super) async fn undrain(
    State(page): PageState,
    Extension(operator): Extension<Operator>,
    Path(node): Path<String>,
    form: Bytes,
) -> Response {
    answer(page, operator, node, Order::Undrain, form).await
}

pub(super) async fn act(
    State(page): PageState,
    Extension(operator): Extension<Operator>,
    Path((node, id)): Path<(String, String)>,
    form: Bytes,
) -> Response {
    answer(page, operator, node, Order::Session(id), form).await
}

async fn answer(
    page: Arc<Page>,
    operator: Operator,
    node: String,
    order: Order,
    form: Bytes,
) -> Response {
    // A script sends no ID, and means each request.
    let unique = field(&form, "form").is_empty().then(new_form_id);
    let request = format!("{} {node} {order:?} {form:?} {unique:?}", operator.user);
    let work = Arc::clone(&page).carry_out(operator.clone(), node.clone(), order, form);
    let outcome = page.orders.once(request.as_bytes(), work).await;
    let frame = page.frame(&operator);
    match outcome {
        Outcome::Changed => {
            Redirect::to(&format!("{}/server/{node}", operator.root)).into_response()
        }
        Outcome::Done { user, text } => render(&DonePage { frame, user, text }),
        Outcome::Refused(status, problem) => page.problem(&operator, status, problem),
        Outcome::Forbidden => page.forbidden(&operator),
        Outcome::Unconfirmed(why) => (
            StatusCode::ACCEPTED,
            render(&UnconfirmedPage { frame, node, why }),
        )
            .into_response(),
    }
}

impl Outcome {
    /// `claim` says what has not happened, and is made only if that is certain.
    fn of_error(error: &AskError, claim: &str) -> Self {
        if error.is_unconfirmed() {
            return Self::Unconfirmed(text_of(error));
        }
        Self::Refused(
            StatusCode::BAD_GATEWAY,
            format!("{claim}: {}.", text_of(error)),
        )
    }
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

/// Parses the form of a drain.
fn requested(form: &[u8], now: Duration) -> anyhow::Result<DrainOrder> {
    let time = |name| match field(form, name).as_str() {
        "" => Ok(None),
        text => times::parse_time(text, now.as_secs())
            .map(Some)
            .with_context(|| format!("the broker's time zone has no time {text:?}")),
    };
    let from = time("from")?;
    let action = field(form, "then").parse::<AtDeadline>()?;
    let at = match field(form, "hours").as_str() {
        "" if action == AtDeadline::Accept => None,
        _ if action == AtDeadline::Accept => {
            anyhow::bail!(
                "a deadline needs an action for the sessions; to end the drain, fill in Until"
            )
        }
        "" => Some(from.context("choose a deadline for the sessions that are left")?),
        hours => Some(from.unwrap_or(now.as_secs()) + u64::from(hours.parse::<u16>()?) * 3600),
    };
    let drain = Drain {
        deadline: at.map(|at| Deadline { at, action }),
        until: time("until")?,
        ..Drain::new(&field(form, "reason")).with_message(&field(form, "message"))?
    };
    Ok(DrainOrder::new(drain, from, now)?)
}

impl Page {
    async fn carry_out(
        self: Arc<Self>,
        operator: Operator,
        node: String,
        order: Order,
        form: Bytes,
    ) -> Outcome {
        let order = match order {
            Order::Session(id) => return self.act(&operator, &node, id, &form).await,
            Order::Undrain if field(&form, "planned").is_empty() => DrainOrder::End,
            Order::Undrain => DrainOrder::CancelPlan,
            Order::Drain => match requested(&form, self.sources.farm.clock.since_epoch()) {
                Ok(order) => order,
                Err(error) => {
                    let problem = format!("{node} was not changed: {error}.");
                    return Outcome::Refused(StatusCode::BAD_REQUEST, problem);
                }
            },
        };
        let change = match order {
            DrainOrder::Start(_) | DrainOrder::End => self.change_since(&form, &node),
            DrainOrder::Plan(_) | DrainOrder::CancelPlan => self.change_of_plan_since(&form, &node),
        };
        match change {
            Some(problem) => Outcome::Refused(StatusCode::CONFLICT, problem),
            None => self.change_drain(&operator, &node, order).await,
        }
    }

    /// Like [`Self::change_since`], for the planned drain.
    fn change_of_plan_since(&self, form: &[u8], node: &str) -> Option<String> {
        let shown: u64 = field(form, "planned_from").parse().ok()?;
        let change = match self.server(node)?.planned {
            Some(now) if now.from != shown => {
                format!("{} has planned a drain {}", now.by, plan(&now))
            }
            None if shown != 0 => "the planned drain has ended or was cancelled".to_owned(),
            _ => return None,
        };
        Some(format!(
            "Your order was not carried out, because {change} meanwhile."
        ))
    }

    /// Describes how the drain of a server has changed since this form was shown.
    fn change_since(&self, form: &[u8], node: &str) -> Option<String> {
        let shown: u64 = field(form, "drained_at").parse().ok()?;
        let server = self
            .server(node)
            .filter(|_| self.drained_at(node) != shown)?;
        let details = details(&server, self.sources.farm.clock.since_epoch().as_secs());
        let by = match server.drained_by.as_str() {
            "" => "somebody",
            by => by,
        };
        Some(format!(
            "Your order was not carried out, because {by} has changed the drain of {node} meanwhile. It is now {}{details}.",
            server.state
        ))
    }

    async fn change_drain(&self, operator: &Operator, node: &str, order: DrainOrder) -> Outcome {
        let view = self.sources.farm.feed.view();
        let Some(link) = NodeId::parse(node).ok().and_then(|id| view.link(&id)) else {
            return Outcome::Refused(StatusCode::NOT_FOUND, format!("{node} is down."));
        };
        let starts = matches!(order, DrainOrder::Start(_) | DrainOrder::Plan(_));
        match link
            .change_drain(order.clone(), operator.proof.as_ref())
            .await
        {
            Ok(state) => {
                info!(user = %operator.user, %node, drain = starts, "an operator changed a drain");
                let shortfall = ignored_end(&order, &state);
                // The next page shows it.
                self.sources.farm.feed.report(FarmEvent::Answered {
                    node: link.node().clone(),
                    state,
                    admitted: None,
                });
                shortfall.map_or(Outcome::Changed, |why| {
                    Outcome::Refused(
                        StatusCode::BAD_GATEWAY,
                        format!("{node} is drained, but {why}."),
                    )
                })
            }
            Err(error) => Outcome::of_error(&error, &format!("{node} was not changed")),
        }
    }

    /// Suspends a session, or gives its user a message. Without such a field in the form, it ends the session.
    async fn act(&self, operator: &Operator, node: &str, id: String, form: &[u8]) -> Outcome {
        let view = self.sources.farm.feed.view();
        let found = self.session(node, &id).and_then(|session| {
            let link = view.link(&NodeId::parse(&session.node).ok()?)?;
            Some((link, Username::parse(&session.user).ok()?))
        });
        let (Some((link, user)), Ok(session)) = (found, SessionId::parse(&id)) else {
            return Outcome::Refused(StatusCode::NOT_FOUND, no_session(&id));
        };
        let proof = operator.proof.as_ref();
        let done = |text| Outcome::Done {
            user: user.to_string(),
            text,
        };
        let act = field(form, "act");
        let permission = match act.as_str() {
            "message" => Permission::SendMessage,
            "suspend" => Permission::to_suspend(session.kind(&user)),
            _ => Permission::Terminate,
        };
        if !operator.role.allows(permission) {
            return Outcome::Forbidden;
        }
        let (answer, failure) = match act.as_str() {
            "" => {
                let ended = link.terminate_by_operator(&user, &session, proof).await;
                if ended.is_ok() {
                    info!(by = %operator.user, %user, %session, %node, "an operator has ended a session");
                }
                (ended.map(|()| Outcome::Changed), "was not ended")
            }
            "suspend" => {
                let suspended = link.act_for_operator(&user, Act::Suspend(id), proof).await;
                (
                    suspended.map(|_| done("The session is suspended.")),
                    "was not suspended",
                )
            }
            "message" => {
                let message = Act::Message(field(form, "text"));
                let sent = link.act_for_operator(&user, message, proof).await;
                let text = |n_shown| {
                    if n_shown == 0 {
                        STORED
                    } else {
                        "The desktop shows the message."
                    }
                };
                (sent.map(text).map(done), "got no message")
            }
            _ => {
                return Outcome::Refused(
                    StatusCode::BAD_REQUEST,
                    "There is no such order.".to_owned(),
                );
            }
        };
        answer.unwrap_or_else(|error| {
            Outcome::of_error(&error, &format!("The session of {user} {failure}"))
        })
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use proto::{AtDeadline, Deadline, Drain, DrainOrder};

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
            ("reason=&hours=9999&then=suspend", None),
            ("reason=&hours=0&then=suspend", None),
            ("reason=&hours=1&then=accept", None),
        ];
        for (form, expected) in rows {
            let found = requested(form.as_bytes(), now).ok();
            assert_eq!(found, expected.map(DrainOrder::Start), "{form}");
        }
        let form = b"from=1970-01-02T00:00Z&until=1970-01-03T00:00Z&hours=&then=terminate";
        let Ok(DrainOrder::Plan(plan)) = requested(form, now) else {
            panic!("no plan");
        };
        let times = (
            plan.from,
            plan.drain.eviction().map(|it| it.at),
            plan.drain.end(),
        );
        assert_eq!(times, (86_400, Some(86_400), Some(172_800)));
    }
}
