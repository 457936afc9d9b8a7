//! The call that asks an agent for a session: a new one, or one to resume.

use std::time::Duration;

use pki::ConnectError;
use proto::v1::admit_response::Verdict as WireVerdict;
use proto::v1::refused::Reason as Refusal;
use proto::v1::{AdmitRequest, AdmitResponse, LoginProof, LoginTarget, WithdrawRequest};
use proto::{NodeState, SessionRecord, Username, WireError};
use tokio::runtime::Handle;
use tokio::time::timeout;
use tonic::Status;

use super::link::{AgentLink, AskError};
use crate::profiles::SessionProfile;

/// How a session is requested.
#[derive(Clone, Copy, Debug)]
pub struct Attempt {
    /// Ignore the limit on concurrent logins, failed login checks and failed starts of the user.
    pub forced: bool,
    /// Ask only for a new session, although the user can resume one: X2Go Client lets the user choose.
    pub only_new: bool,
    /// Ask for no new reservation, since a limit of the farm may not allow one.
    pub only_existing: bool,
}

/// An agent's answer to the request to start a session.
#[derive(Clone, Debug, PartialEq)]
pub struct Admission {
    pub state: NodeState,
    pub verdict: Verdict,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Verdict {
    /// The user has sessions there; the best one to resume is first.
    Resume(Vec<SessionRecord>),
    /// The agent reserved capacity for a new session of the user.
    Admitted,
    /// The user can't start a session there now.
    Refused(Refusal),
}

/// One request to an agent. If it is dropped without an answer, the agent is told to undo it.
#[derive(Debug)]
pub struct AdmitCall {
    link: AgentLink,
    user: Username,
    /// Zero once there is nothing to undo.
    id: u64,
}

impl AdmitCall {
    pub fn new(link: &AgentLink, user: &Username) -> Self {
        Self {
            link: link.clone(),
            user: user.clone(),
            id: fastrand::u64(1..),
        }
    }

    /// Leaves in place whatever the agent has made of the request.
    pub fn keep(&mut self) {
        self.id = 0;
    }

    /// Asks whether the user may start a session on this server or has sessions to resume there. `proof` shows
    /// that the user has logged in.
    pub async fn send(
        &mut self,
        (profile, target): (&SessionProfile, LoginTarget),
        attempt: Attempt,
        proof: Option<&LoginProof>,
        limit: Duration,
    ) -> Result<Admission, AskError> {
        let request = AdmitRequest {
            node: self.link.node.as_str().to_owned(),
            user: self.user.as_str().to_owned(),
            call: self.id,
            profile: profile.id.as_str().to_owned(),
            forced: attempt.forced,
            proof: proof.cloned(),
            limited: profile.max_sessions.is_some(),
            only_new: attempt.only_new,
            only_existing: attempt.only_existing,
            target: Some(target),
        };
        let call = async {
            let mut client = self.link.client();
            match client.admit(request.clone()).await {
                // After a pause of this host, the first call meets connections that have just expired.
                // A repeated request has the same effect as a single one.
                Err(status) if has_lost_connection(&status) => client.admit(request).await,
                answered => answered,
            }
        };
        let response = self.link.answer(limit, call).await;
        if matches!(response, Ok(_) | Err(AskError::Failed { .. })) {
            self.keep();
        }
        self.link.valid(read_admission(response?, attempt.only_new))
    }
}

impl Drop for AdmitCall {
    fn drop(&mut self) {
        if self.id == 0 || Handle::try_current().is_err() {
            return;
        }
        let request = WithdrawRequest {
            user: self.user.to_string(),
            call: self.id,
        };
        let mut client = self.link.client();
        self.link.withdrawals.spawn(async move {
            // The reservation also expires.
            let _may_fail = timeout(WITHDRAW_TIMEOUT, client.withdraw(request)).await;
        });
    }
}

/// Whether an open connection ended during the call. An error that the agent sent has no source.
fn has_lost_connection(status: &Status) -> bool {
    std::error::Error::source(status).is_some() && ConnectError::find_in(status).is_none()
}

fn read_admission(wire: AdmitResponse, only_new: bool) -> Result<Admission, WireError> {
    let missing = |field| WireError {
        message: "AdmitResponse",
        field,
    };
    let state = wire.state.ok_or_else(|| missing("state"))?.try_into()?;
    let verdict = match wire.verdict.ok_or_else(|| missing("verdict"))? {
        WireVerdict::Resume(_) if only_new => return Err(missing("verdict.resume")),
        WireVerdict::Resume(resume) => {
            let records = resume
                .sessions
                .into_iter()
                .map(SessionRecord::try_from)
                .collect::<Result<Vec<_>, _>>()?;
            if records.is_empty() {
                return Err(missing("verdict.resume.sessions"));
            }
            Verdict::Resume(records)
        }
        WireVerdict::Admitted(_) => Verdict::Admitted,
        WireVerdict::Refused(refused) if refused.reason == 0 => {
            return Err(missing("verdict.refused.reason"));
        }
        WireVerdict::Refused(refused) => Verdict::Refused(match refused.exact_reason() {
            // The agent has a later version, with a new reason.
            Refusal::Unspecified => refused.reason(),
            exact => exact,
        }),
    };
    Ok(Admission { state, verdict })
}

/// Returns the reason for a refusal in a few words.
pub fn describe_refusal(refusal: Refusal) -> &'static str {
    match refusal {
        Refusal::Draining => "draining",
        Refusal::NotReady => "not ready",
        Refusal::Leaving => "leaving",
        Refusal::Crowded => "crowded",
        Refusal::Full => "full",
        Refusal::WrongNode => "wrong node",
        Refusal::NoAccount => "no account",
        Refusal::StartFailed => "the user's last session did not start",
        Refusal::WouldFail => "the login would fail, see check-login",
        Refusal::NoSession => "the session has ended",
        Refusal::Unspecified => "unknown reason",
    }
}

/// The agent is slow or stalled, and nobody waits for it.
const WITHDRAW_TIMEOUT: Duration = Duration::from_secs(30);

#[cfg(test)]
mod tests {
    use proto::v1;

    use super::{Refusal, Verdict, read_admission};

    fn answer(verdict: v1::admit_response::Verdict) -> v1::AdmitResponse {
        let readiness = v1::Readiness {
            state: 1,
            ..v1::Readiness::default()
        };
        let state = v1::NodeState {
            counts: Some(v1::Counts::default()),
            readiness: Some(readiness),
            ..v1::NodeState::default()
        };
        v1::AdmitResponse {
            state: Some(state),
            verdict: Some(verdict),
        }
    }

    #[test]
    fn verdicts_are_parsed() {
        use v1::admit_response::Verdict as Wire;
        let read =
            |verdict| read_admission(answer(verdict), false).map(|admission| admission.verdict);
        assert_eq!(read(Wire::Admitted(v1::Admitted {})), Ok(Verdict::Admitted));
        let crowded = Refusal::Crowded.into();
        for (reason, exact_reason, expected) in [
            (crowded, 0, Refusal::Crowded),
            (crowded, Refusal::StartFailed.into(), Refusal::StartFailed),
            (crowded, 99, Refusal::Crowded),
            (99, 0, Refusal::Unspecified),
        ] {
            let refused = v1::Refused {
                reason,
                exact_reason,
            };
            assert_eq!(read(Wire::Refused(refused)), Ok(Verdict::Refused(expected)));
        }
    }

    #[test]
    fn session_to_resume_is_no_answer_to_a_request_for_a_new_one() {
        let line = "332|alice-50-1797530176_stRTERMINAL_dp24|50|s1|S|2026-12-17T17:56:17|\
            7c328fc503e13bf465e53fa3a7cb1236|10.77.0.20|36395|36396|2026-12-17T17:56:24|alice|47|36397|-1|-1";
        let sessions = vec![line.to_owned()];
        let resume = answer(v1::admit_response::Verdict::Resume(v1::Resume { sessions }));
        let is_read =
            [false, true].map(|only_new| read_admission(resume.clone(), only_new).is_ok());
        assert_eq!(is_read, [true, false]);
    }

    #[test]
    fn malformed_answers_are_refused() {
        use v1::admit_response::Verdict as Wire;
        for verdict in [
            Wire::Resume(v1::Resume { sessions: vec![] }),
            Wire::Resume(v1::Resume {
                sessions: vec![String::new()],
            }),
            Wire::Refused(v1::Refused::default()),
        ] {
            assert!(
                read_admission(answer(verdict.clone()), false).is_err(),
                "{verdict:?}"
            );
        }
        assert!(read_admission(v1::AdmitResponse::default(), false).is_err());
    }
}
