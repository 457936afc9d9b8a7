//! Client for the agents of x2gobroker 0.0.4.3 ("legacy agents").
//!
//! The original broker logs in to an X2Go server with SSH for each query and runs its agent
//! there. With `agent-query-mode = SSH`, this module does the same for hosts that are unknown to
//! the mesh. It uses the OpenSSH client, with one shared connection per server. With `LOCAL`, it
//! runs the agent program of this host.
//!
//! A login asks all legacy servers of its profile at the same time for the user's sessions, and waits
//! for at most [`LIST_TIMEOUT`]. A server that answers counts as willing to start a session.
//! Placement ranks it together with mesh servers. The agent installs temporary keys, and this broker
//! removes them. If no other server accepts the session, the login waits longer for the agents that
//! were too slow.
//!
//! A [`Poller`] asks each agent every 20 s for its load. Logins skip agents that can't be reached or
//! did not answer the poller, until they answer. A listing that times out says little about the agent,
//! because it may be due to the user's home.

mod agent;
pub mod agent_key;
mod agents;
pub mod answer;
mod call;
mod caller;
mod connection;
mod deadlines;
mod figures;
mod keys;
mod poll;
mod responses;
mod ssh;
mod take_over;

#[cfg(test)]
pub(crate) use agent::testing;
pub use agent::{LegacyAgent, LegacyHost, legacy_hosts};
pub use agents::{LegacyAgents, LegacyNetwork};
pub use call::{Call, OperandError};
pub use caller::CallError;
pub use deadlines::{LIST_TIMEOUT, SLOW_TIMEOUT};
pub(crate) use keys::install_key;
pub use poll::Poller;
pub use responses::{LegacyServer, Responses};
pub(crate) use responses::{ask_all, first_answer, list_servers, record_placement};
pub(crate) use take_over::suspend;
