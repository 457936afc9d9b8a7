//! The connection that watches a session, and the choice between it and a newer one.

use proto::screen::{Clipboard, LINGER, ScreenRequest, Tab};
use tokio::time::{Instant, sleep_until};

use super::link::{OwnerCommand, OwnerLink, OwnerStatus};
use super::session::ClientState;

pub(super) enum Viewer {
    Attached(OwnerLink),
    /// The session is suspended at this time, unless a connection comes.
    Awaited(Instant),
}

/// The parts of a connection's request that decide whether it gets the session.
#[derive(Clone, Copy, Debug)]
pub(super) struct Claim {
    tab: Tab,
    clipboard: Clipboard,
}

/// What an owner does with a new connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Handover {
    Accept,
    /// The attached tab keeps the session.
    Refuse,
    /// The owner has lost the session, so another one resumes it.
    AfterSuspension,
    /// Another owner resumes the session. The VNC server and x2goagent enforce the clipboard rule that they were started with.
    WithNewRule,
}

impl From<&ScreenRequest> for Claim {
    fn from(request: &ScreenRequest) -> Self {
        Self {
            tab: request.tab,
            clipboard: request.clipboard,
        }
    }
}

impl Viewer {
    /// `current` is the claim of the last connection that has got the session.
    pub(super) fn choose(&self, current: Claim, new: Claim, state: ClientState) -> Handover {
        let is_unasked = new.tab.reconnects && current.tab.id != new.tab.id;
        match (state, self) {
            (ClientState::Suspended, _) => Handover::AfterSuspension,
            (_, Self::Attached(_)) if is_unasked => Handover::Refuse,
            _ if new.clipboard != current.clipboard => Handover::WithNewRule,
            _ => Handover::Accept,
        }
    }

    pub(super) async fn send(&mut self, status: &OwnerStatus) {
        if let Self::Attached(link) = self {
            link.send(status).await;
        }
    }

    /// Returns when the connection orders a suspension, or was lost and has no successor. Can be cancelled.
    pub(super) async fn wait_until_gone(&mut self) {
        loop {
            match self {
                Self::Attached(link) => match link.receive().await {
                    Ok(Some(OwnerCommand::Suspend)) => return,
                    Ok(Some(OwnerCommand::Show(_) | OwnerCommand::GoOn)) => {}
                    Ok(None) | Err(_) => *self = Self::Awaited(Instant::now() + LINGER),
                },
                Self::Awaited(until) => return sleep_until(*until).await,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proto::screen::{Clipboard, LINGER, Tab};
    use tokio::time::{Instant, timeout};

    use super::{Claim, ClientState, Handover, OwnerCommand, OwnerLink, Viewer};

    #[tokio::test]
    async fn newest_tab_wins_unless_nobody_has_asked_for_it() {
        use ClientState::{InUse, Suspended};
        use Handover::{Accept, AfterSuspension, Refuse, WithNewRule};
        let claim = |(id, reconnects), clipboard| Claim {
            tab: Tab { id, reconnects },
            clipboard: Clipboard::parse(clipboard).unwrap(),
        };
        let attached = &Viewer::Attached(OwnerLink::pair().0);
        let awaited = &Viewer::Awaited(Instant::now());
        let [first, first_again] = [(1, false), (1, true)];
        let [second, second_again] = [(2, false), (2, true)];
        let rows = [
            (attached, first, second, "both", InUse, Accept),
            (attached, first, first_again, "both", InUse, Accept),
            (attached, first, second_again, "both", InUse, Refuse),
            (awaited, first, second_again, "both", InUse, Accept),
            (attached, first, second, "none", InUse, WithNewRule),
            (awaited, first, first_again, "client", InUse, WithNewRule),
            (attached, first, second_again, "none", InUse, Refuse),
            (
                attached,
                first,
                second_again,
                "both",
                Suspended,
                AfterSuspension,
            ),
            (awaited, first, second, "none", Suspended, AfterSuspension),
        ];
        for (row, (viewer, current, new, clipboard, state, expected)) in
            rows.into_iter().enumerate()
        {
            let chosen = viewer.choose(claim(current, "both"), claim(new, clipboard), state);
            assert_eq!(chosen, expected, "row {row}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn lost_connection_is_awaited_once_however_often_the_wait_is_cancelled() {
        let (own, other) = OwnerLink::pair();
        let mut viewer = Viewer::Attached(own);
        assert!(
            timeout(LINGER * 100, viewer.wait_until_gone())
                .await
                .is_err()
        );
        drop(other);
        while matches!(viewer, Viewer::Attached(_)) {
            assert!(
                timeout(LINGER / 100, viewer.wait_until_gone())
                    .await
                    .is_err()
            );
        }
        let lost_at = Instant::now();
        assert!(timeout(LINGER / 2, viewer.wait_until_gone()).await.is_err());
        viewer.wait_until_gone().await;
        assert!((LINGER * 98 / 100..=LINGER).contains(&lost_at.elapsed()));
    }

    #[tokio::test]
    async fn order_to_suspend_ends_the_wait_without_lingering() {
        let (own, mut other) = OwnerLink::pair();
        let mut viewer = Viewer::Attached(own);
        other.send(&OwnerCommand::GoOn).await;
        other.send(&OwnerCommand::Suspend).await;
        drop(other);
        viewer.wait_until_gone().await;
        assert!(matches!(viewer, Viewer::Attached(_)));
    }
}
