//! A model of `x2gobroker-screen` that speaks `proto::screen`.

use std::time::Duration;

use proto::screen::{GO_ON, Report, ScreenRequest, ScreenSession};
use proto::{Readiness, SessionId, SessionRecord, SessionState};
use russh::server::Msg;
use russh::{Channel, ChannelMsg};
use tests::lab::HostName;
use tokio::time::{Instant, sleep, timeout};

use super::scene::{Ending, Scene, WORKING_TIME, Wait};
use crate::network::node;

pub(super) struct Screen<'a> {
    pub(super) scene: &'a Scene<'a>,
    pub(super) server: HostName,
    pub(super) number: usize,
    pub(super) name: String,
    pub(super) channel: Channel<Msg>,
}

impl Screen<'_> {
    pub(super) async fn run(mut self) {
        if self.show().await.is_some() {
            let _or_closed = self.channel.exit_status(0).await;
        }
        let _or_closed = self.channel.close().await;
    }

    /// Returns None if the connection ends without an exit code.
    async fn show(&mut self) -> Option<()> {
        let Self { scene, server, .. } = *self;
        let request = ScreenRequest::from_bytes(&self.receive().await?[2..]).unwrap();
        scene.record(&self.name, format!("{request:?}"));
        scene.check(
            !scene.logout.is_cancelled(),
            "nothing starts after a logout",
        );
        scene.begin(Wait::Start);
        let session = match request.session {
            ScreenSession::Start(..) => {
                let view = scene.replica.services.feed.view();
                let readiness = &view.node(&node(server)).unwrap().state.readiness;
                scene.check(
                    !matches!(readiness, Readiness::Draining(_)),
                    "nothing starts on a server that the broker knows as drained",
                );
                let mut found =
                    Vec::from_iter(sessions(scene, server).into_iter().map(|row| row.id));
                found.retain(|id| !request.known.contains(id));
                if !found.is_empty() {
                    return self.report(&Report::Found(found)).await;
                }
                scene.check(
                    sessions(scene, server).is_empty(),
                    "a second tab starts no second session",
                );
                create_session(scene, server)
            }
            ScreenSession::Resume(record) => {
                let has_owner = scene.viewers.borrow().contains_key(&record.id);
                if !has_owner && self.is_running(&record.id) {
                    self.report(&Report::InUse).await?;
                    scene.begin(Wait::Takeover);
                    scene.check(
                        self.receive().await? == [GO_ON],
                        "the broker confirms a takeover",
                    );
                    scene.record(&self.name, "go on");
                }
                record.id
            }
        };
        scene
            .viewers
            .borrow_mut()
            .insert(session.clone(), self.number);
        sleep(Duration::from_secs(2)).await;
        set_state(scene, server, &session, SessionState::Running);
        self.report(&Report::Frames(session.clone())).await;
        let _or_closed = self.channel.data_bytes("picture").await;
        self.relay(&session).await
    }

    async fn relay(&mut self, session: &SessionId) -> Option<()> {
        let Self { scene, server, .. } = *self;
        let until = Instant::now() + WORKING_TIME;
        while Instant::now() < until && self.is_running(session) {
            if scene.viewers.borrow()[session] != self.number {
                return self
                    .channel
                    .extended_data_bytes(1, format!("{}\n", Report::Replaced))
                    .await
                    .ok();
            }
            match timeout(Duration::from_millis(500), self.receive()).await {
                Ok(Some(input)) if input != b"." => scene.record(&self.name, input.escape_ascii()),
                Ok(None) => {
                    set_state(scene, server, session, SessionState::Suspended);
                    return None;
                }
                _ => {}
            }
        }
        match scene.script.ending {
            _ if !self.is_running(session) => {}
            Ending::Suspension => set_state(scene, server, session, SessionState::Suspended),
            Ending::Termination => {
                scene.farm.wires.databases.write(server, std::iter::empty());
                scene.farm.read_sessions(server);
            }
            Ending::LostConnection => return None,
        }
        Some(())
    }

    /// Returns None after a signal, or the end of the connection.
    async fn receive(&mut self) -> Option<Vec<u8>> {
        loop {
            match self.channel.wait().await? {
                ChannelMsg::Data { data } => return Some(data.to_vec()),
                ChannelMsg::Signal { signal } => {
                    self.scene.record(&self.name, format!("{signal:?}"));
                    return None;
                }
                _ => {}
            }
        }
    }

    async fn report(&self, report: &Report) -> Option<()> {
        self.channel.data_bytes(format!("{report}\n")).await.ok()
    }

    fn is_running(&self, session: &SessionId) -> bool {
        let rows = sessions(self.scene, self.server);
        rows.iter()
            .any(|row| row.id == *session && row.state == SessionState::Running)
    }
}

fn sessions(scene: &Scene<'_>, server: HostName) -> Vec<SessionRecord> {
    scene.farm.wires.databases.read(server).sessions
}

/// The agent learns of it with the next [`set_state`].
pub(super) fn create_session(scene: &Scene<'_>, server: HostName) -> SessionId {
    let mut rows = sessions(scene, server);
    let (user, display, time) = (
        &scene.user,
        50 + scene.viewers.borrow().len() + rows.len(),
        "2026-12-01T12:00:00",
    );
    let line = format!(
        "1|{user}-{display}-1796126400_stDMATE_dp24|{display}|{server}|R|{time}|c00c1e|192.0.2.1|1|2|{time}|{user}|0|3"
    );
    let row = SessionRecord::parse(&line).unwrap();
    rows.push(row.clone());
    scene.farm.wires.databases.write(server, rows.into_iter());
    row.id
}

pub(super) fn set_state(
    scene: &Scene<'_>,
    server: HostName,
    session: &SessionId,
    state: SessionState,
) {
    scene
        .farm
        .wires
        .databases
        .set_state(server, session.as_str(), state);
    scene.farm.read_sessions(server);
}
