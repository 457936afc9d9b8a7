//! The sessions that each browser shows, and which of them are locked. All brokers know this.
//!
//! A lock restricts the logins that its browser has made before: they reach only the locked desktop, and the sessions
//! in the browser's other tabs. The restriction outlasts the tab, and ends when the user unlocks the desktop there.

mod file;

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use proto::screen::LINGER;
use proto::{MAX_SKEW, SessionId, v1};
use runtime::{Clock, locked, milliseconds};
use tokio::sync::broadcast;

use super::authid::chain::{self, Owner};

/// The tabs of all browsers.
#[derive(Debug)]
pub struct BrowserTabs {
    clock: Clock,
    tabs: Mutex<BTreeMap<Key, Tab>>,
    /// How many tabs of each browser wait for a session at this broker.
    opening: Mutex<HashMap<u64, usize>>,
    /// The changes at this broker, for the others.
    pub(super) changes: broadcast::Sender<v1::BrowserTab>,
}

/// A login of a browser.
#[derive(Clone, Copy, Debug)]
pub struct TabLogin {
    /// The ID of the chain, which a user's logins in one browser share.
    pub(super) browser: u64,
    /// When the user has authenticated.
    pub(super) first: u64,
}

/// A tab that waits for its session.
#[derive(Debug)]
pub struct OpeningTab {
    all: Arc<BrowserTabs>,
    login: TabLogin,
}

/// A tab that shows a session. Dropping it closes the tab.
#[derive(Debug)]
pub struct ShownTab {
    all: Arc<BrowserTabs>,
    key: Key,
    opened: u64,
}

/// The desktop that a restricted login has reached is no longer locked, so its user has gone on elsewhere.
#[derive(Debug)]
pub struct UnlockedElsewhere;

/// A browser, and the digest of a session's ID.
type Key = (u64, u64);

/// The latest connection of a browser to a session. Times are milliseconds since 1970.
#[derive(Clone, Copy, Debug)]
struct Tab {
    opened: u64,
    changed: u64,
    is_open: bool,
    lock: Lock,
}

/// With the time of the lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Lock {
    None,
    Locked(u64),
    UnlockedElsewhere(u64),
}

impl BrowserTabs {
    pub(super) fn new(clock: Clock) -> Self {
        Self {
            clock,
            tabs: Mutex::default(),
            opening: Mutex::default(),
            changes: broadcast::Sender::new(MAX_UNSENT),
        }
    }

    pub fn begin(self: &Arc<Self>, login: TabLogin) -> OpeningTab {
        *locked(&self.opening).entry(login.browser).or_default() += 1;
        let all = Arc::clone(self);
        OpeningTab { all, login }
    }

    /// Returns whether a lock restricts the login.
    pub fn is_restricted(&self, login: TabLogin) -> bool {
        self.restricted_since(login).is_some()
    }

    /// Returns whether a login may open a session. `reconnects` says that a page has lost its connection to it.
    pub fn may_show(&self, login: TabLogin, session: &SessionId, reconnects: bool) -> bool {
        let Some(since) = self.restricted_since(login) else {
            return true;
        };
        let pause = if reconnects { RECONNECT_TIME } else { LINGER };
        let tab = self.get(key_of(login, session));
        tab.is_some_and(|tab| match tab.lock {
            Lock::None => tab.was_open_at(since.max(self.ago(pause))),
            Lock::Locked(_) => true,
            Lock::UnlockedElsewhere(_) => false,
        })
    }

    /// Returns whether the browser shows a session, or waits for one. A broker that has crashed has closed no tabs, so
    /// only new tabs count without being among the user's `running` sessions.
    pub fn has_open_tab(&self, login: TabLogin, running: &[SessionId]) -> bool {
        let is_running = |key| running.iter().any(|id| key_of(login, id) == key);
        let mut tabs = self.of_browser(login).into_iter();
        tabs.any(|(key, tab)| {
            tab.is_open && (is_running(key) || tab.opened > self.ago(REPORT_TIME))
        }) || locked(&self.opening).contains_key(&login.browser)
    }

    /// Considers the locks in all browsers of a user, except those that were lifted in the same browser.
    pub(super) fn time_since_last_lock(&self, owner: Owner) -> Option<Duration> {
        let (first, last) = chain::ids_of(owner).into_inner();
        let tabs = locked(&self.tabs);
        let own = tabs.range((first, 0)..=(last, u64::MAX));
        let time = own.filter_map(|(_, tab)| tab.lock.time()).max()?;
        Some(Duration::from_millis(self.now().saturating_sub(time)))
    }

    pub(super) fn all(&self) -> Vec<v1::BrowserTab> {
        let tabs = locked(&self.tabs);
        tabs.iter().map(|(key, tab)| tab.to_message(*key)).collect()
    }

    /// Records a change at another broker. Ignores implausible times.
    pub(super) fn learn(&self, message: v1::BrowserTab) {
        let tab = Tab::from_message(message);
        let key = (message.browser, message.session);
        let is_past = tab.opened.max(tab.changed) <= self.now().saturating_add(MAX_SKEW);
        let mut tabs = locked(&self.tabs);
        let is_newer = |known: &Tab| (tab.opened, tab.changed) > (known.opened, known.changed);
        if is_past && tabs.get(&key).is_none_or(is_newer) {
            insert(&mut tabs, key, tab);
        }
    }

    /// Replaces a tab, unless `change` returns None, and tells the other brokers.
    fn change(&self, key: Key, change: impl FnOnce(Option<Tab>) -> Option<Tab>) {
        let mut tabs = locked(&self.tabs);
        let known = tabs.get(&key).copied();
        if let Some(mut tab) = change(known) {
            tab.changed = self.now().max(known.map_or(0, |known| known.changed + 1));
            insert(&mut tabs, key, tab);
            // Fails only if no other broker listens.
            let _ = self.changes.send(tab.to_message(key));
        }
    }

    fn restricted_since(&self, login: TabLogin) -> Option<u64> {
        let tabs = self.of_browser(login).into_iter();
        let locks = tabs.filter_map(|(_, tab)| tab.lock.time());
        locks.filter(|time| *time >= login.first).min()
    }

    fn of_browser(&self, TabLogin { browser, .. }: TabLogin) -> Vec<(Key, Tab)> {
        let tabs = locked(&self.tabs);
        let own = tabs.range((browser, 0)..=(browser, u64::MAX));
        own.map(|(key, tab)| (*key, *tab)).collect()
    }

    fn get(&self, key: Key) -> Option<Tab> {
        locked(&self.tabs).get(&key).copied()
    }

    fn now(&self) -> u64 {
        milliseconds(self.clock.since_epoch())
    }

    fn ago(&self, time: Duration) -> u64 {
        self.now().saturating_sub(milliseconds(time))
    }
}

impl OpeningTab {
    pub fn show(self, session: &SessionId, is_locked: bool) -> Result<ShownTab, UnlockedElsewhere> {
        let Self { all, login } = &self;
        let key = key_of(*login, session);
        let known = all.get(key);
        let known_lock = known.and_then(|tab| tab.lock.time());
        // The user may have unlocked the desktop here, just before a reload.
        let was_away = known.is_some_and(|tab| !tab.was_open_at(all.ago(LINGER)));
        if let Some(time) = known_lock
            && !is_locked
            && was_away
            && all.is_restricted(*login)
        {
            let lock = Lock::UnlockedElsewhere(time);
            all.change(key, |tab| Some(Tab { lock, ..tab? }));
            return Err(UnlockedElsewhere);
        }
        let now = all.now();
        let opened = now.max(known.map_or(0, |tab| tab.opened + 1));
        let lock = match known_lock {
            _ if !is_locked => Lock::None,
            Some(time) if time >= login.first => Lock::Locked(time),
            _ => Lock::Locked(now.max(login.first)),
        };
        let tab = Tab {
            opened,
            changed: now,
            is_open: true,
            lock,
        };
        all.change(key, |_| Some(tab));
        let all = Arc::clone(all);
        Ok(ShownTab { all, key, opened })
    }
}

impl Drop for OpeningTab {
    fn drop(&mut self) {
        let mut opening = locked(&self.all.opening);
        if let Some(n_others @ 1..) = opening.remove(&self.login.browser).map(|n| n - 1) {
            opening.insert(self.login.browser, n_others);
        }
    }
}

impl ShownTab {
    pub fn set_locked(&self, is_locked: bool) {
        let lock = if is_locked {
            Lock::Locked(self.all.now())
        } else {
            Lock::None
        };
        self.change(|tab| Some(Tab { lock, ..tab }));
    }

    pub fn close(&self) {
        let is_open = false;
        self.change(|tab| tab.is_open.then_some(Tab { is_open, ..tab }));
    }

    /// Does nothing once a newer connection has the session.
    fn change(&self, change: impl FnOnce(Tab) -> Option<Tab>) {
        self.all.change(self.key, |tab| {
            change(tab.filter(|tab| tab.opened == self.opened)?)
        });
    }
}

impl Drop for ShownTab {
    fn drop(&mut self) {
        self.close();
    }
}

impl Tab {
    fn was_open_at(&self, time: u64) -> bool {
        self.is_open || self.changed > time
    }

    fn to_message(self, (browser, session): Key) -> v1::BrowserTab {
        v1::BrowserTab {
            browser,
            session,
            opened: self.opened,
            changed: self.changed,
            is_open: self.is_open,
            locked: self.lock.time().unwrap_or_default(),
            is_unlocked_elsewhere: matches!(self.lock, Lock::UnlockedElsewhere(_)),
        }
    }

    fn from_message(message: v1::BrowserTab) -> Self {
        Self {
            opened: message.opened,
            changed: message.changed,
            is_open: message.is_open,
            lock: match message.locked {
                0 => Lock::None,
                time if message.is_unlocked_elsewhere => Lock::UnlockedElsewhere(time),
                time => Lock::Locked(time),
            },
        }
    }
}

impl Lock {
    fn time(self) -> Option<u64> {
        match self {
            Self::None => None,
            Self::Locked(time) | Self::UnlockedElsewhere(time) => Some(time),
        }
    }
}

/// A full table loses a quarter: first the tabs that are closed and unlocked, and of each kind the oldest.
fn insert(tabs: &mut BTreeMap<Key, Tab>, key: Key, tab: Tab) {
    if tabs.len() >= MAX_TABS {
        let rank =
            |key: &Key, tab: &Tab| (tab.is_open || tab.lock != Lock::None, tab.changed, *key);
        let mut ranks = Vec::from_iter(tabs.iter().map(|(key, tab)| rank(key, tab)));
        let lowest_kept = *ranks.select_nth_unstable(MAX_TABS / 4).1;
        tabs.retain(|key, tab| rank(key, tab) >= lowest_kept);
    }
    tabs.insert(key, tab);
}

/// The ID has the user's name, which is not to be stored.
fn key_of(login: TabLogin, session: &SessionId) -> Key {
    let digest = runtime::sha256(session.as_str().as_bytes());
    (login.browser, u64::from_be_bytes(digest))
}

/// About 5 MB. More tabs than the largest farm has open and locked.
const MAX_TABS: usize = 50_000;
/// Changes that wait for another broker. It gets the whole table again if it misses one.
const MAX_UNSENT: usize = 1024;
/// A page tries for two minutes.
const RECONNECT_TIME: Duration = Duration::from_secs(150);
/// An agent reports a session as running within seconds.
const REPORT_TIME: Duration = Duration::from_secs(30);

#[cfg(test)]
mod tests;
