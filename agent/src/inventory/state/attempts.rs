//! Follows each attempt through its stages, with what the kernel and sshd have shown.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use proto::{AttemptStage, RESERVATION_LIFE, SessionId, SessionRecord, SessionState, Username};

use super::blame::Sign;
use super::starts::Start;
use super::{Now, Reservation, State};

impl State {
    /// Returns the stage of a user who has just been admitted.
    pub(super) fn first_stage(&self) -> AttemptStage {
        if self.sees_logins {
            AttemptStage::Sent
        } else {
            AttemptStage::Unspecified
        }
    }

    /// Returns whether somebody has not logged in since they were sent here.
    pub(in crate::inventory) fn awaits_login(&self) -> bool {
        let mut all = self.reservations.values().chain(self.offered.values());
        all.any(|place| place.stage == AttemptStage::Sent)
    }

    pub(in crate::inventory) fn see_login(&mut self, user: &Username) {
        let own = [self.reservations.get_mut(user), self.offered.get_mut(user)];
        for place in own.into_iter().flatten() {
            place.stage = AttemptStage::LoggedIn;
        }
    }

    /// Notes whether logins at sshd are reported. If not, nobody can be said to have missed one.
    pub(in crate::inventory) fn set_sees_logins(&mut self, sees_logins: bool) {
        self.sees_logins = sees_logins;
        let all = self
            .reservations
            .values_mut()
            .chain(self.offered.values_mut());
        for place in all.filter(|place| !sees_logins && place.stage == AttemptStage::Sent) {
            place.stage = AttemptStage::Unspecified;
        }
    }

    /// Returns whether x2goagent waits for the client of this session. It answers no program meanwhile.
    pub(in crate::inventory) fn awaits_picture(&self, session: &SessionId) -> bool {
        self.starts.awaits_picture(session)
    }

    /// Takes the local ports of all TCP connections. From the first call on, sessions wait for their pictures.
    pub(in crate::inventory) fn see_connections(&mut self, ports: &BTreeSet<u16>, now: Instant) {
        let has_client = |id: &SessionId| {
            let entry = self.sessions.get(id);
            let port = entry.and_then(|entry| entry.record.graphics_port.try_into().ok());
            port.is_some_and(|port: u16| ports.contains(&port))
        };
        self.starts.is_observed = true;
        self.starts.see_pictures(has_client, now);
    }

    /// Notes that a session was suspended or resumed.
    pub(super) fn note_change(&mut self, record: &SessionRecord, now: Now) {
        if record.state == SessionState::Suspended {
            self.starts.suspend(&record.id);
        } else if self.starts.is_observed && record.summary().is_resumable() {
            if let Some(offered) = self.offered.get_mut(&record.user) {
                offered.awaited_since = None;
            }
            let profile = self.counted_profile(&record.id).cloned();
            let resume = Start {
                is_resume: true,
                ..now.start(record.user.clone(), profile, now.instant)
            };
            self.starts.begin(record.id.clone(), resume);
        }
    }

    /// Notes the users who have not resumed the session that they were offered. The offer itself lasts longer.
    pub(super) fn expire_resumes(&mut self, now: Now) {
        let is_due = |since: &mut Instant| *since + RESERVATION_LIFE <= now.instant;
        for (user, offered) in &mut self.offered {
            if let Some(since) = offered.awaited_since.take_if(is_due) {
                let resume = Start {
                    is_resume: true,
                    ..offered.attempt(user, since, now)
                };
                self.starts.miss(resume, Sign::NeverCame);
            }
        }
    }

    /// See [`proto::StartReport::under_way`].
    pub(super) fn under_way(&self) -> BTreeMap<Username, AttemptStage> {
        let places = self.offered.iter().chain(&self.reservations);
        let awaited = places.filter(|(_, place)| {
            place.awaited_since.is_some() && place.stage != AttemptStage::Unspecified
        });
        let awaited = awaited.map(|(user, place)| (user, place.stage));
        // A session without a picture is older than its user's next request.
        let all = self.starts.without_picture().chain(awaited);
        all.map(|(user, stage)| (user.clone(), stage)).collect()
    }
}

impl Reservation {
    pub(super) fn attempt(&self, user: &Username, since: Instant, now: Now) -> Start {
        Start {
            stage: self.stage,
            ..now.start(user.clone(), self.profile.clone(), since)
        }
    }
}
