//! The tasks of temporary keys, from installation to removal.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use proto::{KeyOutcome, MAX_KEY_LIFE, Username};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};

use super::journal::StoredKey;
use super::{Holder, Key, Keys};
use crate::host;
use crate::shim_client::{LATE_EFFECT_TIMEOUT, ShimError};

/// What came of adding a line to a file.
struct Addition {
    /// The answer for the login.
    outcome: KeyOutcome,
    /// Until when the setuid program may still add the line.
    may_appear_until: Instant,
}

impl Addition {
    /// The setuid program has ended, or was not started.
    fn ended(outcome: KeyOutcome) -> Self {
        Self {
            outcome,
            may_appear_until: Instant::now(),
        }
    }
}

impl Keys {
    /// Installs a key in the user's file, and removes it when it expires. `login` gets the outcome.
    pub(super) async fn keep_in_file(
        self,
        key: Key,
        holder: Holder,
        login: oneshot::Sender<KeyOutcome>,
    ) {
        let addition = self.add_line(&key, &holder, &login).await;
        if is_used(login, addition.outcome) {
            self.wait_for_end(&key).await;
        }
        self.remove(&key, addition.may_appear_until).await;
    }

    /// Lets sshd query a key until it expires. `login` gets the outcome.
    pub(super) async fn keep_for_sshd(self, key: Key, mut login: oneshot::Sender<KeyOutcome>) {
        let user = &key.edit.user;
        let is_ordinary = tokio::select! {
            is_ordinary = Self::is_ordinary(user) => Some(is_ordinary),
            // The login gave up.
            () = login.closed() => None,
        };
        let outcome = match is_ordinary {
            Some(true) => {
                tracing::info!(%user, "temporary key added for sshd's AuthorizedKeysCommand");
                key.is_added.store(true, Ordering::SeqCst);
                KeyOutcome::Installed
            }
            Some(false) => {
                tracing::warn!(%user, "temporary key not added: not an ordinary user");
                KeyOutcome::Refused
            }
            None => {
                tracing::warn!(%user, "temporary key not added: the name service is slow");
                KeyOutcome::Failed
            }
        };
        if is_used(login, outcome) {
            self.wait_for_end(&key).await;
        }
        self.with_list(|list| list.remove(&key));
    }

    /// Waits until a key expires, or its login is ended.
    async fn wait_for_end(&self, key: &Key) {
        let ended = timeout_at(key.until, self.0.setup.ended.wait_for_end(&key.login));
        if ended.await.is_ok() {
            tracing::info!(user = %key.edit.user, mark = key.mark(), "the login of a temporary key has been ended");
        }
    }

    /// Removes the keys of earlier agent processes when they expire.
    pub(super) fn take_over(&self, stored: Vec<StoredKey>) {
        if !stored.is_empty() {
            let n_keys = stored.len();
            tracing::info!(n_keys, "will remove temporary keys from before the restart");
        }
        let now = Instant::now();
        let since_epoch = self.0.clock.since_epoch();
        for StoredKey { until, edit, login } in stored {
            // If the clock was set back, don't keep the key longer than the maximum.
            let left = until.saturating_sub(since_epoch).min(MAX_KEY_LIFE);
            // The journal has only keys in files.
            let in_file = true;
            let key = self.with_list(|list| list.insert(edit, login, now + left, in_file));
            key.is_added.store(true, Ordering::SeqCst);
            let keys = self.clone();
            self.spawn(async move {
                keys.wait_for_end(&key).await;
                // A run that the earlier process started may still add the line.
                keys.remove(&key, now + LATE_EFFECT_TIMEOUT).await;
            });
        }
    }

    /// Adds the line of a key to its file, unless the login has given up.
    async fn add_line(
        &self,
        key: &Key,
        holder: &Holder,
        login: &oneshot::Sender<KeyOutcome>,
    ) -> Addition {
        let user = &key.edit.user;
        let mark = key.mark();
        if let Err(error) = self.save().await {
            tracing::error!(%user, %error, "temporary key not added");
            return Addition::ended(KeyOutcome::Failed);
        }
        let _permit = key.access.change.acquire().await;
        if login.is_closed() {
            tracing::warn!(%user, mark, "temporary key not added: the login gave up");
            return Addition::ended(KeyOutcome::Failed);
        }
        let shim = &self.0.shim;
        let edit = key.edit.clone();
        let added = if holder.may_get_home {
            shim.add_key_or_create_home(edit).await
        } else {
            shim.add_key(edit).await
        };
        match added {
            Ok(()) => {
                tracing::info!(%user, mark, "temporary key added");
                key.is_added.store(true, Ordering::SeqCst);
                key.access.changed.notify_waiters();
                Addition::ended(KeyOutcome::Installed)
            }
            Err(error) => {
                let text = runtime::chain_text(&error);
                tracing::warn!(%user, mark, error = text, "temporary key not added");
                failed_addition(key, &error)
            }
        }
    }

    /// Removes a key from its file, from the list and from the journal. An earlier run of the setuid
    /// program may add the line until `may_appear_until`, so it is then removed once more.
    async fn remove(&self, key: &Key, may_appear_until: Instant) {
        self.remove_line(key).await;
        if may_appear_until > Instant::now() {
            sleep_until(may_appear_until).await;
            self.remove_line(key).await;
        }
        self.with_list(|list| list.remove(key));
        // If this fails, the next agent process removes the line again, which changes nothing.
        let _may_fail = self.save().await;
    }

    /// Removes the line of a key from its file. Tries again until that succeeds, since the home may be
    /// unavailable.
    async fn remove_line(&self, key: &Key) {
        if !key.is_added.load(Ordering::SeqCst) {
            return;
        }
        let user = &key.edit.user;
        let mark = key.mark();
        let mut pause = FIRST_PAUSE;
        let mut is_retry = false;
        let mut refused_since = None;
        while let Err(error) = self.try_remove_line(key, is_retry).await {
            if matches!(error, ShimError::Busy) {
                sleep(FIRST_PAUSE).await;
                continue;
            }
            is_retry = true;
            let text = runtime::chain_text(&error);
            if error.is_refusal() {
                // A directory service that is down for hours gives the same error as a deleted user.
                let since = *refused_since.get_or_insert_with(Instant::now);
                if since.elapsed() >= REFUSED_FOR_GOOD {
                    let file = &key.edit.file;
                    tracing::error!(
                        %user, mark, %file, error = text,
                        "can't remove temporary key: remove it by hand"
                    );
                    return;
                }
            } else {
                refused_since = None;
            }
            tracing::warn!(%user, mark, error = text, "temporary key not removed, will try again");
            // Once another change of the user's files has succeeded, this one may, too.
            let _changed_or_late = timeout(pause, key.access.changed.notified()).await;
            pause = (pause * 2).min(LONGEST_PAUSE);
        }
        if is_retry {
            tracing::info!(%user, mark, "temporary key removed");
        }
    }

    async fn try_remove_line(&self, key: &Key, is_retry: bool) -> Result<(), ShimError> {
        let _removal = key.access.removal.acquire().await;
        let _permit = key.access.change.acquire().await;
        let edit = key.edit.clone();
        if is_retry {
            self.0.shim.remove_stuck_key(edit).await?;
        } else {
            self.0.shim.remove_key(edit).await?;
        }
        key.access.changed.notify_waiters();
        Ok(())
    }

    /// Returns once all keys of the list are in the journal. One write serves all callers that wait
    /// for it.
    pub(super) async fn save(&self) -> io::Result<()> {
        let permit = Arc::clone(&self.0.writing).acquire_owned().await;
        let now = Instant::now();
        let since_epoch = self.0.clock.since_epoch();
        let unsaved = self.with_list(|list| {
            if list.saved == Some(list.version) {
                return None;
            }
            let in_files = list.keys.values().filter(|key| key.in_file);
            let stored: Vec<StoredKey> = in_files
                .map(|key| StoredKey {
                    until: since_epoch + key.until.saturating_duration_since(now),
                    edit: key.edit.clone(),
                    login: key.login.clone(),
                })
                .collect();
            Some((list.version, stored))
        });
        let Some((version, stored)) = unsaved else {
            return Ok(());
        };
        let keys = self.clone();
        tokio::task::spawn_blocking(move || {
            let _permit = permit;
            keys.0.journal.write(&stored)?;
            keys.with_list(|list| list.saved = Some(version));
            Ok(())
        })
        .await?
    }

    /// Returns whether the setuid program would accept this user.
    async fn is_ordinary(user: &Username) -> bool {
        let user = user.clone();
        host::ask(move || host::is_ordinary(&user))
            .await
            .unwrap_or(false)
    }
}

/// Returns what came of a run that has failed with `error`, and notes whether it can have had an effect.
fn failed_addition(key: &Key, error: &ShimError) -> Addition {
    if !error.is_without_effect() {
        key.is_added.store(true, Ordering::SeqCst);
    }
    let outcome = if error.is_refusal() {
        KeyOutcome::Refused
    } else {
        KeyOutcome::Failed
    };
    let mut addition = Addition::ended(outcome);
    if matches!(error, ShimError::TimedOut) {
        addition.may_appear_until += LATE_EFFECT_TIMEOUT;
    }
    addition
}

/// Answers the login. Returns whether it uses the key.
fn is_used(login: oneshot::Sender<KeyOutcome>, outcome: KeyOutcome) -> bool {
    login.send(outcome).is_ok() && outcome == KeyOutcome::Installed
}

impl Key {
    /// Returns the mark of the line, which identifies it in the log.
    fn mark(&self) -> &str {
        self.edit.line.rsplit(' ').next().unwrap_or_default()
    }
}

/// Pause after the first failed removal. Later ones double, so a key is removed soon after a short
/// outage.
const FIRST_PAUSE: Duration = Duration::from_secs(1);
/// The home may be unavailable for weeks.
const LONGEST_PAUSE: Duration = Duration::from_secs(3600);
/// Long enough for an administrator to repair a directory service.
const REFUSED_FOR_GOOD: Duration = Duration::from_secs(24 * 3600);
