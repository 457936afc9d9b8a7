//! Confirmation of sessions by the kernel.
//!
//! Every user of this server can write x2goserver's session database, so a row proves nothing. A
//! session counts only if its process exists, belongs to the user of the row, and was started for
//! this session ID and display, which x2goserver passes in the command line. The process of a session that
//! shows a desktop belongs to the user of that desktop.
//!
//! The ports of the row prove nothing either way. Nobody listens on them while the session is
//! suspended, so any program can get one. x2goserver then takes others when it resumes the session.
//!
//! x2goserver writes the process ID some seconds after the row. Until then, the kernel can't confirm
//! the session, so it does not count.

mod kernel;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use nix::unistd::{Uid, User};
use proto::{SessionId, SessionRecord, Username};

use super::reading::{Owner, Reading, Skip};
pub use kernel::ProcError;
pub(super) use kernel::claimed_sessions;

/// Returns whether the process of a session exists.
pub(crate) fn has_process(session: &SessionRecord) -> bool {
    kernel::owner_of_session(session).is_some()
}

/// The rows of the session database, and which of them the kernel confirms.
#[derive(Debug, Default)]
pub(super) struct SessionProcesses {
    /// The last content of the database, without its sessions.
    reading: Reading,
    rows: Vec<Row>,
    /// The owners that an earlier agent process has found, until the database is read.
    remembered: BTreeMap<SessionId, Owner>,
    ignores_owners: bool,
    /// Whether the result has changed since the caller got it.
    has_changed: bool,
    /// When the confirmed rows are due.
    next_check: Option<Instant>,
    /// When the others are due.
    next_retry: Option<Instant>,
}

/// A session in the database.
#[derive(Debug)]
struct Row {
    record: SessionRecord,
    /// The account of its process. None until a check has accepted it.
    owner: Option<Owner>,
    is_confirmed: bool,
}

impl SessionProcesses {
    /// With the owners that an earlier agent process has found, its sessions are confirmed even if the name service is down.
    pub(super) fn new(remembered: BTreeMap<SessionId, Owner>) -> Self {
        Self {
            remembered,
            ..Self::default()
        }
    }

    /// Accepts processes of any user. Only for tests and demos without accounts.
    pub(super) fn ignore_owners(&mut self) {
        self.ignores_owners = true;
    }

    /// Replaces all rows with the new content of the database.
    pub(super) fn replace(&mut self, mut reading: Reading) {
        let mut previous: BTreeMap<SessionId, Row> = self
            .rows
            .drain(..)
            .map(|row| (row.record.id.clone(), row))
            .collect();
        let mut remembered = std::mem::take(&mut self.remembered);
        for record in std::mem::take(&mut reading.sessions) {
            // A known owner needs no second lookup of the account.
            let known = previous
                .remove(&record.id)
                .filter(|row| row.record.user == record.user);
            let earlier = remembered
                .remove(&record.id)
                .filter(|owner| owner.user.stored() == record.user.stored());
            self.rows.push(Row {
                owner: known.and_then(|row| row.owner).or(earlier),
                is_confirmed: false,
                record,
            });
        }
        self.reading = reading;
        self.has_changed = true;
        self.next_check = None;
        self.next_retry = None;
    }

    /// Returns the confirmed sessions if they have changed since the last call. Checks those of
    /// `users` now, where None stands for all users, and the others each [`CHECK_INTERVAL`]. Fails if
    /// this process can't see the processes of other users.
    pub(super) fn confirmed(
        &mut self,
        now: Instant,
        users: &[Option<Username>],
    ) -> Result<Option<Reading>, ProcError> {
        if let Err(error) = self.check(now, users) {
            // The caller needs the sessions again as soon as they can be checked.
            self.has_changed = true;
            self.next_check = None;
            return Err(error);
        }
        if !self.has_changed {
            return Ok(None);
        }
        self.has_changed = false;
        let mut reading = self.reading.clone();
        for row in &self.rows {
            if row.is_confirmed {
                reading.add(Ok(row.session()));
                reading.owners.extend(
                    row.owner
                        .clone()
                        .map(|owner| (row.record.id.clone(), owner)),
                );
            } else {
                reading.add(Err(Skip::Unconfirmed));
                reading.unconfirmed.push(row.session());
            }
        }
        Ok(Some(reading))
    }

    /// Checks the confirmed rows of `users`, or of all if that is due. Checks unconfirmed rows each
    /// [`RETRY_INTERVAL`], since a user can write thousands of them.
    fn check(&mut self, now: Instant, users: &[Option<Username>]) -> Result<(), ProcError> {
        let checks_all_users = users.contains(&None) || self.next_check.is_none_or(|at| at <= now);
        let checks_unconfirmed = checks_all_users && self.next_retry.is_none_or(|at| at <= now);
        if checks_unconfirmed {
            self.next_retry = Some(now + RETRY_INTERVAL);
        }
        let mut rows = Vec::new();
        for row in &mut self.rows {
            let is_wanted = if row.is_confirmed {
                checks_all_users || row.is_of(users)
            } else {
                checks_unconfirmed
            };
            if is_wanted {
                rows.push(row);
            }
        }
        // Without sessions, a check of all users still shows whether the kernel could confirm any.
        if rows.is_empty() && !checks_all_users {
            return Ok(());
        }
        kernel::check_visibility()?;
        let mut check = Check {
            ignores_owners: self.ignores_owners,
            names: BTreeMap::new(),
        };
        for row in rows {
            let is_confirmed = check.confirm(row);
            if is_confirmed != row.is_confirmed {
                row.is_confirmed = is_confirmed;
                self.has_changed = true;
            }
        }
        if checks_all_users {
            self.next_check = Some(now + CHECK_INTERVAL);
        }
        Ok(())
    }
}

impl Row {
    /// Returns whether the session belongs to one of these users.
    fn is_of(&self, users: &[Option<Username>]) -> bool {
        self.owner
            .as_ref()
            .is_some_and(|owner| users.iter().flatten().any(|user| owner.user == *user))
    }

    /// Returns the session with the name of its account, of which the database has only some characters:
    /// `EXAMPLEann` for `EXAMPLE\ann`.
    fn session(&self) -> SessionRecord {
        let owner = self.owner.as_ref();
        SessionRecord {
            user: owner.map_or(&self.record.user, |owner| &owner.user).clone(),
            ..self.record.clone()
        }
    }
}

/// The state of one check of all rows.
struct Check {
    ignores_owners: bool,
    /// Account names by user ID. The name service may be slow, so each is looked up once.
    names: BTreeMap<u32, Option<Username>>,
}

impl Check {
    /// Returns whether the session has a process of its user. Keeps the account of the process in the row.
    fn confirm(&mut self, row: &mut Row) -> bool {
        let Some(uid) = kernel::owner_of_session(&row.record) else {
            return false;
        };
        if row.owner.as_ref().is_some_and(|owner| owner.uid == uid) {
            return true;
        }
        let user = if self.ignores_owners {
            Some(row.record.user.clone())
        } else {
            self.user_of(&row.record, uid)
        };
        let Some(user) = user else {
            return false;
        };
        row.owner = Some(Owner { uid, user });
        true
    }

    /// Returns the user of a session whose process has this user ID, if such a process may belong to it.
    fn user_of(&mut self, record: &SessionRecord, uid: u32) -> Option<Username> {
        let name = self.names.entry(uid).or_insert_with(|| {
            let account = User::from_uid(Uid::from_raw(uid)).ok().flatten()?;
            Username::parse(&account.name).ok()
        });
        let account = name.as_ref()?;
        if account.stored() == record.user.stored() {
            return Some(account.clone());
        }
        let is_watched = record.summary().watched_user() == Some(&account.stored());
        is_watched.then(|| record.user.clone())
    }
}

/// Time between checks without a login.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Time between checks of rows that are not confirmed.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

#[cfg(test)]
mod tests;
