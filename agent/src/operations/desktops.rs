//! Lists the desktops on this server that a user may watch or control.
//!
//! The list comes from x2golistdesktops(8), run as that user. Displays of shadow sessions are
//! removed from it: they only show another desktop.

use proto::{Desktop, DesktopListing, Session, Username};

use super::{OperationError, Operations};

impl Operations {
    /// Returns the desktops that `user` may watch, in the order of x2golistdesktops(8).
    pub async fn desktops(&self, user: &Username) -> Result<Vec<Desktop>, OperationError> {
        let DesktopListing {
            desktops,
            n_invalid,
            n_left_out,
        } = self.shim.desktops(user).await?;
        if n_invalid > 0 || n_left_out > 0 {
            // Users control the text of these lines, so it is not logged.
            tracing::debug!(%user, n_invalid, n_left_out, "ignored lines from x2golistdesktops");
        }
        let snapshot = self.inventory.snapshot();
        Ok(without_watchers(desktops, snapshot.x2go_sessions()))
    }
}

/// Removes the displays of shadow sessions.
fn without_watchers<'a>(
    mut desktops: Vec<Desktop>,
    sessions: impl Iterator<Item = &'a Session>,
) -> Vec<Desktop> {
    // Their processes belong to the user who is watched, and so do their displays.
    let shadows: Vec<(&str, u32)> = sessions
        .filter_map(|session| Some((session.watched_user()?, session.display()?)))
        .collect();
    desktops
        .retain(|desktop| !shadows.contains(&(desktop.user.stored().as_str(), desktop.display)));
    desktops
}

#[cfg(test)]
mod tests {
    use proto::{Desktop, Session, SessionId, SessionState, Username};

    use super::without_watchers;

    #[test]
    fn displays_of_shadow_sessions_are_removed() {
        let session = |user: &str, id: &str| Session {
            id: SessionId::parse(id).unwrap(),
            user: Username::parse(user).unwrap(),
            state: SessionState::Running,
            last_used: 0,
            limits: proto::policy::Limits::default(),
            profile: None,
            client: proto::Client::default(),
        };
        // Recorded in the lab while alice watched her own desktop.
        let sessions = [
            session("alice", "alice-50-1795886231_stRxterm_dp24"),
            session("alice", "alice-51-1795886231_stDxterm_dp24"),
            session("alice", "alice-52-1795886378_stS1XSHADaliceXSHADPP51_dp24"),
            session("bob", "bob-53-1795886378_stS1XSHADaliceXSHADPP51_dp24"),
        ];
        let listed = [
            "alice@:51",
            "alice@:52",
            "alice@:53",
            "alice@:50",
            "bob@:52",
            "bob@:78.0",
        ];
        let listed = listed.map(|line| Desktop::parse(line).unwrap());
        let left = without_watchers(listed.to_vec(), sessions.iter());
        let left: Vec<String> = left.iter().map(Desktop::to_string).collect();
        assert_eq!(left, ["alice@:51", "alice@:50", "bob@:52", "bob@:78.0"]);
    }
}
