//! Audit records of decisions on requests.

use proto::LoginClient;
use tokio::time::Instant;

use super::login::Denial;
use super::reply::{Answer, Reply};
use super::request::{Request, Task};
use crate::auth::WhyDenied;
use crate::net::ClientAddress;
use crate::telemetry::audit::{Audit, Field, Record};
use crate::telemetry::history::Access;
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
        client: ClientAddress,
    ) -> Self {
        let task = match request.task {
            Task::ListSessions => "listsessions",
            Task::SelectSession => "selectsession",
            Task::SetPassword => "setpass",
            Task::TestConnection => "testcon",
            Task::ClientEvent => "clientevent",
            Task::Other => "other",
        };
        let mut record = Record::of("decision", site, &request.credentials, client)
            .with(Field::Task, task)
            .by_client(Some(LoginClient::X2GoClient));
        if request.browser.is_some() {
            record = record
                .with(Field::Through, "browser")
                .by_client(Some(LoginClient::Browser));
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
            self.record = self
                .record
                .take()
                .map(|record| record.with(Field::Profile, sid));
        }
    }

    /// Writes the record of the decision.
    pub(super) fn end(mut self, decided: &Result<Reply<'_>, Denial>) {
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
            Err(denial) => denial.add_to(record),
            Ok(reply) => {
                let account = reply.who.account().map(ToString::to_string);
                with_answer(record.with(Field::Account, account), &reply.answer)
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
                .take(record.with(Field::Answer, "none").with(Field::Why, why));
        }
    }
}

fn with_answer(record: Record, answer: &Answer<'_>) -> Record {
    match answer {
        Answer::PasswordChanged => record.with(Field::Answer, "password changed"),
        Answer::Granted => record.with(Field::Answer, "granted"),
        Answer::PasswordKept(why) => record
            .with(Field::Answer, "password not changed")
            .with(Field::Why, why.to_string()),
        Answer::TestConnection => record.with(Field::Answer, "the broker is there"),
        Answer::Profiles { profiles, .. } => {
            let ids: Vec<String> = profiles
                .iter()
                .take(MAX_PROFILES)
                .map(|listed| listed.profile.id.to_string())
                .collect();
            record
                .shown_as(
                    profiles
                        .is_empty()
                        .then(|| Access::Refused(WhyDenied::NoProfile.to_string())),
                )
                .with(Field::Answer, "profiles")
                .with(Field::NProfiles, profiles.len())
                .with(Field::Profiles, ids)
        }
        Answer::Selected(selected) => {
            let sessions: Vec<String> = selected
                .resume
                .iter()
                .map(|known| known.id.to_string())
                .collect();
            record
                .with(Field::Answer, "server")
                .with(Field::Server, selected.server.to_string())
                .with(Field::KeyGiven, selected.key.is_installed())
                .with(Field::Sessions, sessions)
        }
        Answer::NoSuchProfile => record
            .shown_as(Some(Access::Refused(
                "the profile is denied by an ACL, or does not exist".to_owned(),
            )))
            .with(Field::Answer, "no such profile for this user"),
        Answer::NoServer { .. } => record.with(Field::Answer, "no server takes the session"),
        Answer::TryAgain { node, .. } => record
            .with(Field::Answer, "no server takes the session")
            .with(
                Field::Why,
                format!("the user's session is on {node}, which is not available"),
            ),
    }
}

/// Maximum number of profiles listed in a record.
const MAX_PROFILES: usize = 20;
