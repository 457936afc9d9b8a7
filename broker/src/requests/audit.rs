//! Audit records of decisions on requests.

use std::net::IpAddr;

use tokio::time::Instant;

use super::reply::{Answer, Reply};
use super::request::{Request, Task};
use super::selected::GivenKey;
use crate::auth::WhyDenied;
use crate::telemetry::audit::{Audit, Record};
use crate::telemetry::metrics::RequestMetrics;

/// A decision in progress. It writes exactly one record, even if the client disconnects early.
#[derive(Debug)]
pub(crate) struct Decision {
    audit: Audit,
    record: Option<Record>,
    metrics: RequestMetrics,
    task: &'static str,
    begun: Instant,
}

impl Decision {
    /// Starts the record of a request.
    pub(crate) fn begin(
        audit: &Audit,
        metrics: &RequestMetrics,
        site: &str,
        request: &Request,
        client: IpAddr,
    ) -> Self {
        let task = match request.task {
            Task::ListSessions => "listsessions",
            Task::SelectSession => "selectsession",
            Task::SetPassword => "setpass",
            Task::TestConnection => "testcon",
            Task::ClientEvent => "clientevent",
            Task::Other => "other",
        };
        let mut record =
            Record::of("decision", site, &request.credentials, client).with("task", task);
        if request.browser.is_some() {
            record = record.with("through", "browser");
        }
        let mut decision = Self {
            audit: audit.clone(),
            record: Some(record),
            metrics: metrics.clone(),
            task,
            begun: Instant::now(),
        };
        decision.set_profile(request.task, &request.sid);
        decision
    }

    /// Replaces the request, after scripts have changed it.
    pub(crate) fn set_request(&mut self, request: &Request) {
        let record = self.record.take();
        self.record = record.map(|record| record.of_user(&request.credentials));
        self.set_profile(request.task, &request.sid);
    }

    /// Sets the profile, or the session of a client event.
    pub(crate) fn set_profile(&mut self, task: Task, sid: &str) {
        if matches!(task, Task::SelectSession | Task::ClientEvent) {
            self.record = self.record.take().map(|record| record.with("profile", sid));
        }
    }

    /// Writes the record of the decision.
    pub(crate) fn end(mut self, decided: &Result<Reply<'_>, WhyDenied>) {
        let Some(record) = self.record.take() else {
            return;
        };
        let outcome = match decided.as_ref().map(|reply| &reply.answer) {
            Err(_denied) => "denied",
            // Not a failure of the farm, so it raises no alert.
            Ok(Answer::NoServer { is_limit: true, .. }) => "limit",
            Ok(Answer::NoServer { .. }) => "no server",
            Ok(Answer::TryAgain { .. }) => "try again",
            Ok(Answer::NoSuchProfile) => "no profile",
            Ok(_) => "granted",
        };
        self.metrics.add(self.task, outcome, self.begun.elapsed());
        let record = match decided {
            Err(why) => record.denied(*why),
            Ok(reply) => {
                let account = reply.who.account().map(ToString::to_string);
                with_answer(record.with("account", account), &reply.answer)
            }
        };
        self.audit.take(record);
    }
}

impl Drop for Decision {
    fn drop(&mut self) {
        if let Some(record) = self.record.take() {
            self.metrics.add(self.task, "none", self.begun.elapsed());
            let why = "the client hung up, or its time was over";
            self.audit
                .take(record.with("answer", "none").with("why", why));
        }
    }
}

fn with_answer(record: Record, answer: &Answer<'_>) -> Record {
    match answer {
        Answer::PasswordChanged => record.with("answer", "password changed"),
        Answer::Granted => record.with("answer", "granted"),
        Answer::PasswordKept(why) => record
            .with("answer", "password not changed")
            .with("why", why.to_string()),
        Answer::TestConnection => record.with("answer", "the broker is there"),
        Answer::Profiles { profiles, .. } => {
            let ids: Vec<String> = profiles
                .iter()
                .take(MAX_PROFILES)
                .map(|listed| listed.profile.id.to_string())
                .collect();
            record
                .with("answer", "profiles")
                .with("n_profiles", profiles.len())
                .with("profiles", ids)
        }
        Answer::Selected(selected) => {
            let sessions: Vec<String> = selected
                .resume
                .iter()
                .map(|known| known.id.to_string())
                .collect();
            record
                .with("answer", "server")
                .with("server", selected.server.to_string())
                .with("key_given", selected.key != GivenKey::Nothing)
                .with("sessions", sessions)
        }
        Answer::NoSuchProfile => record.with("answer", "no such profile for this user"),
        Answer::NoServer { .. } => record.with("answer", "no server takes the session"),
        Answer::TryAgain { node, .. } => record.with("answer", "no server takes the session").with(
            "why",
            format!("the user's session is on {node}, which is not available"),
        ),
    }
}

/// Maximum number of profiles listed in a record.
const MAX_PROFILES: usize = 20;
