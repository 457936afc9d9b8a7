//! Keeps the watch stream of one server open: directly if that is possible, and otherwise through another broker. Also
//! measures the round trip of that connection.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::select_ok;
use pki::ConnectError;
use proto::v1::WatchEvent;
use proto::{Code, Problem};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep, timeout};
use tonic::Streaming;
use tracing::{debug, info};

use super::FarmView;
use super::event::FarmEvent;
use super::response_time::{NEAR, Timing};
use super::stream::{read, report_version};
use crate::farm::agents::{AgentLink, AskError};
use crate::farm::network::{Endpoint, Network};

/// Follows one server.
pub(super) struct Follower {
    pub(super) direct: AgentLink,
    pub(super) network: Arc<dyn Network>,
    /// The brokers that may carry a connection.
    pub(super) relays: watch::Receiver<Vec<Endpoint>>,
    pub(super) views: watch::Receiver<Arc<FarmView>>,
    pub(super) events: mpsc::Sender<FarmEvent>,
}

/// An open stream, and the link that it uses.
type Opened = (AgentLink, Box<Streaming<WatchEvent>>);

impl Follower {
    /// Never returns. `head_start` is for the first attempt.
    pub(super) async fn run(self, mut head_start: Duration) {
        let node = self.direct.node();
        let mut backoff = FIRST_BACKOFF;
        let mut spent_until = Instant::now();
        loop {
            // Calls are in boxes, so that the task needs no memory for them while it reads the stream.
            match Box::pin(self.open(head_start)).await {
                Ok(opened) => {
                    backoff = FIRST_BACKOFF;
                    let end = self.read_until_broken(opened, &mut spent_until).await;
                    debug!(%node, end, "watch stream ended");
                }
                Err(error) => Box::pin(self.report_unreachable(error)).await,
            }
            head_start = HEAD_START;
            // Sent even if no stream was opened: a late message from the previous follower of this server may have
            // marked the server as connected.
            self.send(FarmEvent::WatchBroke(node.clone())).await;
            sleep(jittered(backoff)).await;
            backoff = next_backoff(backoff, self.is_live());
        }
    }

    /// Opens the stream. Tries relays if the direct link fails, is doubted, or has used up its head start. The error
    /// is that of the direct link.
    async fn open(&self, head_start: Duration) -> Result<Opened, AskError> {
        let relay = async {
            let _or_elapsed = timeout(head_start, self.direct.doubted()).await;
            loop {
                if let Some(opened) = self.open_relayed().await {
                    return opened;
                }
                sleep(LIVE_BACKOFF).await;
            }
        };
        let error = tokio::select! {
            biased;
            direct = open_with(self.direct.clone()) => match direct {
                Ok(opened) => return Ok(opened),
                Err(error) => error,
            },
            opened = relay => return Ok(opened),
        };
        let relay = timeout(RELAY_TIMEOUT, self.open_relayed()).await;
        relay.ok().flatten().ok_or(error)
    }

    /// Asks several brokers at once, and takes the first that reaches the agent.
    async fn open_relayed(&self) -> Option<Opened> {
        // Gossip would hear a server that another broker reaches.
        if !self.is_live() {
            return None;
        }
        let mut relays = self.relays.borrow().clone();
        if relays.is_empty() {
            return None;
        }
        fastrand::shuffle(&mut relays);
        let links = relays.iter().take(MAX_RELAYS);
        let links = links.map(|replica| self.direct.relayed(replica, &*self.network));
        let attempts: Vec<_> = links.map(|link| Box::pin(open_with(link))).collect();
        let (opened, _slower) = select_ok(attempts).await.ok()?;
        Some(opened)
    }

    /// Reads the stream, and changes to a better one if there is one. Returns why the last one has ended.
    async fn read_until_broken(&self, mut opened: Opened, spent_until: &mut Instant) -> String {
        let agent = self.direct.endpoint();
        let mut was_relayed = false;
        let end = loop {
            let (link, stream) = &mut opened;
            let is_relayed = link.through().is_some();
            if is_relayed || was_relayed {
                self.reroute(link).await;
            }
            was_relayed = is_relayed;
            opened = tokio::select! {
                biased;
                end = read(&agent, stream, &self.events, spent_until) => break end,
                direct = self.reopen_directly(), if is_relayed => direct,
                other = self.reopen_after_doubt() => other,
                never = self.measure(link) => match never {},
            };
        };
        if was_relayed {
            self.send(FarmEvent::Rerouted(self.direct.clone())).await;
        }
        end
    }

    /// Measures the round trip, and repeats that while it is long. A server that was near and misses a deadline is measured
    /// again, too, because the doubt leads to a new stream.
    async fn measure(&self, link: &AgentLink) -> ! {
        loop {
            // A busy host or a lost packet only make a call slower, so the shortest one counts.
            let mut shortest = Duration::MAX;
            for _ in 0..N_PINGS {
                let Some(time) = Box::pin(link.measure_round_trip()).await else {
                    break;
                };
                shortest = shortest.min(time);
                let timing = Timing::RoundTrip(shortest);
                self.send(FarmEvent::Timed(link.node().clone(), timing))
                    .await;
                if shortest < NEAR {
                    pending::<!>().await;
                }
            }
            sleep(MEASURE_PAUSE).await;
        }
    }

    async fn reopen_directly(&self) -> Opened {
        loop {
            sleep(REOPEN_PAUSE).await;
            if let Ok(opened) = Box::pin(open_with(self.direct.clone())).await {
                return opened;
            }
        }
    }

    async fn reopen_after_doubt(&self) -> Opened {
        loop {
            sleep(REOPEN_PAUSE).await;
            self.direct.doubted().await;
            if let Ok(opened) = Box::pin(self.open(HEAD_START)).await {
                return opened;
            }
        }
    }

    /// Lets logins use this link.
    async fn reroute(&self, link: &AgentLink) {
        let node = link.node();
        if let Some(replica) = link.through() {
            info!(%node, %replica, "no direct connection to a server; another broker carries it");
        } else {
            info!(%node, "the connection to a server is direct again");
        }
        self.send(FarmEvent::Rerouted(link.clone())).await;
    }

    async fn report_unreachable(&self, error: AskError) {
        let node = self.direct.node();
        debug!(%node, error = runtime::chain_text(&error), "watch stream could not be opened");
        if let AskError::Failed { status, .. } = &error {
            report_version(node, status, &self.events).await;
        }
        self.send(FarmEvent::Unreachable(
            node.clone(),
            problem(node.as_str(), &error),
        ))
        .await;
    }

    /// Returns whether there are signs of the server's life.
    fn is_live(&self) -> bool {
        let view = self.views.borrow();
        view.node(self.direct.node())
            .is_some_and(|server| server.reachability.is_live())
    }

    fn send(&self, event: FarmEvent) -> impl Future<Output = ()> {
        Box::pin(async {
            let _feed_ended = self.events.send(event).await;
        })
    }
}

async fn open_with(link: AgentLink) -> Result<Opened, AskError> {
    let stream = link.watch().await?;
    Ok((link, Box::new(stream)))
}

fn next_backoff(last: Duration, is_live: bool) -> Duration {
    let longest = if is_live { LIVE_BACKOFF } else { LAST_BACKOFF };
    (last * 2).min(longest)
}

/// Varies the delay by ±25 %, so that not all brokers reconnect to a restarted agent at once.
fn jittered(backoff: Duration) -> Duration {
    backoff.mul_f64(0.75 + fastrand::f64() / 2.0)
}

/// Describes why a server can't be followed.
fn problem(node: &str, error: &AskError) -> Problem {
    match ConnectError::find_in(error) {
        Some(error) => error.problem(node),
        None => Problem::new(Code::AgentFails, runtime::chain_text(error)),
    }
}

const FIRST_BACKOFF: Duration = Duration::from_millis(200);
/// The longest delay for a server that gossip hears. Nothing announces the repair of the link to it, and its users
/// start sessions through other brokers meanwhile.
const LIVE_BACKOFF: Duration = Duration::from_secs(1);
/// The longest delay for a server that is down. It is called at once when gossip hears it again.
const LAST_BACKOFF: Duration = Duration::from_secs(30);

/// The time for the direct link until relays are tried, too.
pub(super) const HEAD_START: Duration = Duration::from_millis(250);
/// The same for the first attempt. A broker that starts connects to all servers at once, which takes seconds.
pub(super) const FIRST_HEAD_START: Duration = Duration::from_secs(5);
/// The time for relays after the direct link has failed. It is tried again only afterwards.
const RELAY_TIMEOUT: Duration = Duration::from_secs(2);
/// The pause before an open stream is replaced, since each new one begins with all sessions.
const REOPEN_PAUSE: Duration = Duration::from_secs(1);
/// Calls in one measurement of a server that seems distant.
const N_PINGS: u32 = 3;
/// The pause between these measurements. A deadline that is too long delays logins only if the server dies meanwhile.
const MEASURE_PAUSE: Duration = Duration::from_secs(10);
/// Brokers that are asked for a relay at once.
const MAX_RELAYS: usize = 3;

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{FIRST_BACKOFF, next_backoff};

    #[test]
    fn only_servers_without_a_sign_of_life_are_called_rarely() {
        let after_many =
            |is_live| (0..20).fold(FIRST_BACKOFF, |last, _| next_backoff(last, is_live));
        assert_eq!(after_many(true), Duration::from_secs(1));
        assert_eq!(after_many(false), Duration::from_secs(30));
    }
}
