//! Tests of what a lock leaves to a browser.

use std::sync::Arc;
use std::time::Duration;

use proto::SessionId;
use runtime::{Clock, ManualClock, UnixTime};

use super::{BrowserTabs, MAX_TABS, ShownTab, TabLogin};
use crate::auth::testing::START;

struct Browser {
    tabs: Arc<BrowserTabs>,
    hand: ManualClock,
    login: TabLogin,
}

impl Browser {
    fn new() -> Self {
        let (clock, hand) = Clock::manual(UnixTime::since_unix_epoch(Duration::from_secs(START)));
        let tabs = Arc::new(BrowserTabs::new(clock));
        let login = TabLogin {
            browser: 1,
            first: tabs.now(),
        };
        Self { tabs, hand, login }
    }

    fn wait(&self, seconds: u64) {
        self.hand.advance(Duration::from_secs(seconds));
    }

    fn open(&self, number: u32, is_locked: bool) -> Option<ShownTab> {
        let tab = self.tabs.begin(self.login);
        tab.show(&session(number), is_locked).ok()
    }

    /// Returns those of the sessions 1 to 4 that a page may open.
    fn reachable(&self, reconnects: bool) -> Vec<u32> {
        let may_show = |number: &u32| {
            self.tabs
                .may_show(self.login, &session(*number), reconnects)
        };
        (1..=4).filter(may_show).collect()
    }
}

fn session(number: u32) -> SessionId {
    SessionId::parse(&format!("ann-5{number}-1_stDMATE_dp24")).unwrap()
}

#[test]
fn last_lock_of_a_user_outlasts_its_tab_and_ends_with_the_unlock() {
    let browser = Browser::new();
    let since = |owner| browser.tabs.time_since_last_lock(owner);
    let [first, second] = [1, 2].map(|number| browser.open(number, false).unwrap());
    assert_eq!(since([0, 0, 0]), None);
    first.set_locked(true);
    drop(first);
    browser.wait(60);
    second.set_locked(true);
    browser.wait(5);
    assert_eq!(since([0, 0, 0]), Some(Duration::from_secs(5)));
    assert_eq!(since([0, 0, 1]), None);
    second.set_locked(false);
    assert_eq!(since([0, 0, 0]), Some(Duration::from_secs(65)));
}

#[test]
fn lock_leaves_a_login_only_its_open_tabs_until_the_unlock() {
    let browser = Browser::new();
    let [desktop, other, closed] = [1, 2, 3].map(|number| browser.open(number, false).unwrap());
    drop(closed);
    browser.wait(1);
    desktop.set_locked(true);
    assert_eq!(browser.reachable(true), [1, 2]);
    let elsewhere = TabLogin {
        browser: 2,
        ..browser.login
    };
    assert!(!browser.tabs.is_restricted(elsewhere));

    browser.wait(1);
    drop((desktop, other));
    for (seconds, reload, reconnection) in [
        (9, &[1, 2][..], &[1, 2][..]),
        (2, &[1], &[1, 2]),
        (140, &[1], &[1]),
    ] {
        browser.wait(seconds);
        assert_eq!(browser.reachable(false), reload, "{seconds}");
        assert_eq!(browser.reachable(true), reconnection, "{seconds}");
    }
    browser.open(1, true).unwrap().set_locked(false);
    assert_eq!(browser.reachable(false), [1, 2, 3, 4]);
}

#[test]
fn new_login_is_free_until_the_next_lock() {
    let mut browser = Browser::new();
    let desktop = browser.open(1, true).unwrap();
    browser.wait(1);
    browser.login.first = browser.tabs.now();
    assert_eq!(browser.reachable(false), [1, 2, 3, 4]);
    desktop.set_locked(false);
    desktop.set_locked(true);
    assert_eq!(browser.reachable(false), [1]);
}

#[test]
fn desktop_that_was_unlocked_elsewhere_needs_a_new_login() {
    let mut browser = Browser::new();
    drop(browser.open(1, true));
    browser.wait(60);
    assert!(browser.open(1, false).is_none());
    assert!(browser.reachable(true).is_empty());
    browser.login.first = browser.tabs.now();
    assert!(browser.open(1, false).is_some());
}

#[test]
fn only_tabs_with_a_live_session_count_as_open() {
    let browser = Browser::new();
    let has_open_tab = |running: &[SessionId]| browser.tabs.has_open_tab(browser.login, running);
    let opening = browser.tabs.begin(browser.login);
    assert!(has_open_tab(&[]));
    drop(opening);
    assert!(!has_open_tab(&[session(1)]));
    let [replaced, reloaded] = [1, 1].map(|number| browser.open(number, false));
    drop(replaced);
    assert!(has_open_tab(&[]));
    browser.wait(60);
    assert!(has_open_tab(&[session(1)]) && !has_open_tab(&[session(2)]));
    drop(reloaded);
    assert!(!has_open_tab(&[session(1)]));
}

#[test]
fn changes_count_in_any_order_and_after_a_restart() {
    let [here, there, restarted] = [(); 3].map(|()| Browser::new());
    let mut changes = here.tabs.changes.subscribe();
    here.open(1, false).unwrap().set_locked(true);
    let changes = Vec::from_iter(std::iter::from_fn(|| changes.try_recv().ok()));
    for change in changes.into_iter().rev() {
        there.tabs.learn(change);
    }
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("browser-tabs");
    there.tabs.store(&file).unwrap();
    restarted.tabs.load(&file).unwrap();
    assert_eq!(restarted.tabs.all(), here.tabs.all());
    assert_eq!(restarted.reachable(false), [1]);
}

#[test]
fn closed_tabs_displace_no_lock() {
    let browser = Browser::new();
    drop(browser.open(1, true));
    for number in (2..).take(MAX_TABS + 1) {
        browser.tabs.learn(proto::v1::BrowserTab {
            browser: number,
            changed: browser.tabs.now() + 100,
            ..Default::default()
        });
    }
    assert!(browser.tabs.all().len() <= MAX_TABS);
    assert_eq!(browser.reachable(false), [1]);
}
