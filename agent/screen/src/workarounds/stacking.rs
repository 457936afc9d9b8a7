//! The workarounds for rootless sessions whose windows come back in another order, or lose the focus.
//!
//! Symptom: after a resume, the window that the user has worked in is covered, and keys go to another one. Affects
//! x2goagent 3.5.99 and x2gokdrive 0.0.0.3.

use std::collections::HashSet;
use std::thread;
use std::time::Duration;

use anyhow::Result;
use proto::SessionKind;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout};
use x11rb::CURRENT_TIME;
use x11rb::protocol::xproto::{
    AtomEnum, ConfigureWindowAux, ConnectionExt as _, InputFocus, StackMode, Window,
};
use x11rb::rust_connection::RustConnection;

use crate::openbox::{Openbox, ScreenEvent};
use crate::x11::{Display, managed_windows, title_of};

/// What is known of the order before a resume.
pub(crate) enum OldOrder {
    /// x2goagent shows its topmost window first, so that each further one covers it.
    Reversed,
    /// The title of the window that had the focus.
    Focused(String),
}

impl OldOrder {
    /// Call this before the session has a client again. Only KDrive answers quickly then. Also prepares its windows.
    pub(crate) async fn read(kind: SessionKind, session: Display) -> Option<Self> {
        if !kind.is_kdrive() {
            return Some(Self::Reversed);
        }
        let title = spawn_blocking(move || {
            let x = session.connect()?;
            uncover_windows(&x)?;
            focused_title(&x)
        });
        let title = timeout(TIMEOUT, title).await;
        title.ok()?.ok()?.ok().map(Self::Focused)
    }

    /// If this fails, the user can still pick a window in the toolbar.
    pub(crate) async fn restore(self, screen: Display, session: Display) {
        let restored = spawn_blocking(move || -> Result<()> {
            let openbox = Openbox::connect(&screen)?;
            let n_expected = managed_windows(&session.connect()?)?.len();
            for _ in 0..MAX_PAUSES {
                if openbox.windows()?.len() >= n_expected {
                    break;
                }
                thread::sleep(PAUSE);
            }
            match self {
                Self::Reversed => openbox
                    .windows()?
                    .into_iter()
                    .rev()
                    .try_for_each(|window| openbox.activate(window)),
                Self::Focused(title) => activate_until_settled(&openbox, &title),
            }
        });
        let _or_other_order = timeout(TIMEOUT, restored).await;
    }
}

/// Moves the main windows so that a column of pixels of each is visible. Openbox maximises them again.
///
/// The client of KDrive hides a window that is fully covered when it first hears of it.
///
/// Symptom: after a resume, a window is missing from the toolbar. Affects x2gokdriveclient 0.0.0.1.
fn uncover_windows(x: &RustConnection) -> Result<()> {
    let is_main = |window: &Window| {
        let asked = x.get_property(
            false,
            *window,
            AtomEnum::WM_TRANSIENT_FOR,
            AtomEnum::ANY,
            0,
            1,
        );
        asked.is_ok_and(|asked| asked.reply().is_ok_and(|parent| parent.value.is_empty()))
    };
    for (window, column) in managed_windows(x)?.into_iter().filter(is_main).zip(0..) {
        let _has_gone = x
            .configure_window(window, &ConfigureWindowAux::new().x(column))?
            .check();
    }
    Ok(())
}

/// The client of KDrive names a window after it has shown it, and activates others while it restores their order.
fn activate_until_settled(openbox: &Openbox, title: &str) -> Result<()> {
    let has_title = |window: &Window| openbox.title(*window).is_ok_and(|found| found == title);
    let mut n_quiet_pauses = 0;
    for _ in 0..MAX_PAUSES {
        if openbox.active_window()?.filter(has_title).is_some() {
            n_quiet_pauses += 1;
        } else if let Some(window) = openbox.windows()?.into_iter().find(has_title) {
            n_quiet_pauses = 0;
            openbox.activate(window)?;
        }
        if n_quiet_pauses == SETTLED_PAUSES {
            break;
        }
        thread::sleep(PAUSE);
    }
    Ok(())
}

/// Starts a thread that keeps the focus of a KDrive session on the screen's active window, until the screen is closed.
/// It also applies the [`ActivationGuard`], and uncovers that window in the session, see [`Covered`].
///
/// The client of KDrive reports a window as focused if it has ever had the focus. Whenever it reports a move or a new
/// order, KDrive gives the focus to that window.
///
/// Symptom: keys go to a covered window, and a click does not help. Affects x2gokdriveclient 0.0.0.1.
pub(crate) fn follow_active_window(screen: Display, session: Display) {
    thread::spawn(move || -> Result<()> {
        let (openbox, session) = (Openbox::connect(&screen)?, session.connect()?);
        openbox.watch_events()?;
        let mut guard = ActivationGuard::new(openbox.windows()?, Instant::now());
        let mut watch = CoverWatch::default();
        loop {
            // In this order, the events include each request that has led to `active`.
            let (active, events) = (openbox.active_window()?, openbox.take_events()?);
            if let Some(wanted) = guard.update(active, &events, Instant::now()) {
                openbox.activate(wanted)?;
            } else if let Some(active) = active {
                let _has_gone = openbox.title(active).and_then(|title| {
                    focus(&session, &title)?;
                    let on_screen = openbox.windows_from_bottom()?;
                    // Dialogs and toolboxes stay above the active window.
                    let covered = if on_screen.last() == Some(&active) {
                        Covered::find(&session, &title, on_screen.len())?
                    } else {
                        None
                    };
                    if let Some(covered) = watch.lasting(covered) {
                        guard.renew(Instant::now());
                        covered.uncover(&session)?;
                    }
                    Ok(())
                });
            }
            if !events.is_empty() {
                guard.forget_closed(&openbox.windows()?);
            }
            thread::sleep(FOCUS_PAUSE);
        }
    });
}

/// Decides which activations by the client of KDrive are undone.
///
/// That client activates the window that it takes for the lowest as soon as KDrive reports another one below it. That is
/// right if a program has raised its window. But after a resume, the two can disagree about the order, and each resize
/// makes them compare it again.
///
/// Symptom: shortly after a resume or a resize, another window comes to the front. Affects x2gokdriveclient 0.0.0.1.
struct ActivationGuard {
    wanted: Option<Window>,
    /// The client also activates each new window, once.
    known: HashSet<Window>,
    guarded_until: Instant,
}

impl ActivationGuard {
    fn new(windows: Vec<Window>, now: Instant) -> Self {
        Self {
            wanted: None,
            known: HashSet::from_iter(windows),
            guarded_until: now + GUARD_TIME,
        }
    }

    fn renew(&mut self, now: Instant) {
        self.guarded_until = now + GUARD_TIME;
    }

    /// Returns the window to activate again, if any.
    fn update(
        &mut self,
        active: Option<Window>,
        events: &[ScreenEvent],
        now: Instant,
    ) -> Option<Window> {
        let mut last_requested = None;
        for &event in events {
            match event {
                ScreenEvent::Resized => self.renew(now),
                ScreenEvent::ClientActivated(window) => {
                    if self.known.insert(window) || now >= self.guarded_until {
                        self.wanted = Some(window);
                    }
                    last_requested = Some(window);
                }
                ScreenEvent::Activated(window) => {
                    self.wanted = Some(window);
                    last_requested = Some(window);
                }
            }
        }
        let Some(requested) = last_requested else {
            // No window is active while the focus moves.
            self.wanted = active.or(self.wanted);
            return None;
        };
        self.wanted.filter(|wanted| *wanted != requested)
    }

    fn forget_closed(&mut self, open: &[Window]) {
        self.known.retain(|window| open.contains(window));
    }
}

/// A window of the session that is on top on the screen, but lies below others in the session.
///
/// KDrive has one frame buffer, and its order can differ from the client's after a resume or when a window has opened.
///
/// Symptom: the active window shows the picture of another one. Affects x2gokdriveclient 0.0.0.1.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Covered {
    window: Window,
    /// From the top, without menus.
    by: Vec<Window>,
}

impl Covered {
    fn find(x: &RustConnection, title: &str, n_on_screen: usize) -> Result<Option<Self>> {
        let windows = managed_windows(x)?;
        // The client has yet to show a new window, and would hide it if it were covered.
        if windows.len() > n_on_screen {
            return Ok(None);
        }
        let mut by = Vec::new();
        for window in windows.into_iter().rev() {
            if title_of(x, window)? == title {
                return Ok((!by.is_empty()).then_some(Self { window, by }));
            }
            by.push(window);
        }
        Ok(None)
    }

    fn uncover(self, x: &RustConnection) -> Result<()> {
        let below = ConfigureWindowAux::new()
            .sibling(self.window)
            .stack_mode(StackMode::BELOW);
        for other in self.by.into_iter().rev() {
            x.configure_window(other, &below)?.check()?;
        }
        Ok(())
    }
}

/// Gives the client time to activate a window that a program has raised.
#[derive(Default)]
struct CoverWatch {
    last: Option<Covered>,
    n_repeats: usize,
}

impl CoverWatch {
    /// Returns `found` if it has stayed the same for [`COVERED_PAUSES`] calls.
    fn lasting(&mut self, found: Option<Covered>) -> Option<Covered> {
        if found != self.last {
            (self.last, self.n_repeats) = (found, 0);
        }
        self.n_repeats += 1;
        self.last.take_if(|_| self.n_repeats == COVERED_PAUSES)
    }
}

/// Only the title tells which window of the session a window of the screen shows.
fn focus(x: &RustConnection, title: &str) -> Result<()> {
    if focused_title(x).is_ok_and(|focused| focused == title) {
        return Ok(());
    }
    let mut from_top = managed_windows(x)?.into_iter().rev();
    if let Some(window) = from_top.find(|window| title_of(x, *window).is_ok_and(|it| it == title)) {
        x.set_input_focus(InputFocus::PARENT, window, CURRENT_TIME)?
            .check()?;
    }
    Ok(())
}

/// Toolkits give the focus to a child without a title.
fn focused_title(x: &RustConnection) -> Result<String> {
    let mut window = x.get_input_focus()?.reply()?.focus;
    loop {
        let tree = x.query_tree(window)?.reply()?;
        if tree.parent == tree.root {
            return title_of(x, window);
        }
        window = tree.parent;
    }
}

/// No event tells when the client has reported a window.
const FOCUS_PAUSE: Duration = Duration::from_millis(150);
/// KDrive and its client need a second or two to agree on the order, and more on a busy server. Meanwhile, a program can't
/// bring an old window to the front.
const GUARD_TIME: Duration = Duration::from_secs(10);
/// About a second.
const COVERED_PAUSES: usize = 7;
const PAUSE: Duration = Duration::from_millis(20);
/// Openbox takes some hundredths of a second for a window.
const MAX_PAUSES: usize = 150;
const SETTLED_PAUSES: usize = 15;
const TIMEOUT: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::Instant;

    use super::ScreenEvent::{Activated, ClientActivated, Resized};
    use super::{ActivationGuard, COVERED_PAUSES, CoverWatch, Covered, GUARD_TIME, Window};

    const EDITOR: Window = 1;
    const TERMINAL: Window = 2;
    const CLOCK: Window = 3;
    const NEW: Window = 4;

    #[test]
    fn only_activations_of_old_windows_by_the_client_after_a_resume_or_resize_are_undone() {
        let (soon, late) = (Duration::from_secs(1), GUARD_TIME);
        let stolen = ClientActivated(TERMINAL);
        for (after, events, expected) in [
            (soon, &[stolen][..], Some(EDITOR)),
            (soon, &[stolen, ClientActivated(CLOCK)], Some(EDITOR)),
            (late, &[Resized, stolen], Some(EDITOR)),
            (soon, &[Activated(CLOCK), stolen], Some(CLOCK)),
            (soon, &[ClientActivated(NEW), stolen], Some(NEW)),
            (late, &[stolen], None),
            (soon, &[], None),
            (soon, &[ClientActivated(EDITOR)], None),
            (soon, &[ClientActivated(NEW)], None),
            (soon, &[Activated(TERMINAL), stolen], None),
            (soon, &[stolen, Activated(CLOCK)], None),
        ] {
            let resumed = Instant::now();
            let mut guard = ActivationGuard::new(vec![EDITOR, TERMINAL, CLOCK], resumed);
            assert_eq!(guard.update(Some(EDITOR), &[], resumed), None);
            let undone = guard.update(Some(TERMINAL), events, resumed + after);
            assert_eq!(undone, expected, "{events:?} after {after:?}");
        }
    }

    #[test]
    fn window_is_uncovered_only_after_it_has_stayed_below_the_same_windows() {
        let below = |other| {
            Some(Covered {
                window: EDITOR,
                by: vec![other],
            })
        };
        let mut watch = CoverWatch::default();
        for found in [below(TERMINAL), None, below(TERMINAL), below(CLOCK)] {
            for _ in 1..COVERED_PAUSES {
                assert_eq!(watch.lasting(found.clone()), None);
            }
        }
        assert_eq!(watch.lasting(below(CLOCK)), below(CLOCK));
        assert_eq!(watch.lasting(below(CLOCK)), None);
    }

    #[test]
    fn window_that_the_user_has_clicked_is_kept() {
        let now = Instant::now();
        let mut guard = ActivationGuard::new(vec![EDITOR, TERMINAL, CLOCK], now);
        for active in [Some(EDITOR), Some(CLOCK), None] {
            assert_eq!(guard.update(active, &[], now), None);
        }
        let undone = guard.update(Some(TERMINAL), &[ClientActivated(TERMINAL)], now);
        assert_eq!(undone, Some(CLOCK));
    }
}
