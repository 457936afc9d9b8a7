//! Selects the X2Go server for a new session.
//!
//! Everything here is a pure function of the given view, so that each decision can be replayed and
//! explained. The view may be outdated, and the agent has the final say. Therefore a [`Placement`] is a
//! state machine: it names a server to ask, takes the answer, and names the next server. The caller
//! sends the requests.
//!
//! * [`Prior`]: servers on which the user has a session or a reservation. They are asked first.
//! * [`Preferred`]: servers that the profile prefers. They come first while they have room.
//! * [`PlacementKey`]: selects eight candidates per user, weighted by capacity. All replicas find
//!   the same candidates. Different users have different candidates, so that concurrent logins
//!   don't all choose the same server.
//! * [`Score`]: compares the candidates by their load once all sessions have grown. [`Estimates`] says what the
//!   sessions of each profile will need.
//! * [`CapacityBounds`] and a limit relative to the other servers: no server gets all sessions by
//!   reporting a wrong load.
//!
//! Only the preferences and the bounds are configurable, and nothing depends on the number of servers or replicas.

mod candidates;
mod conversation;
mod estimates;
mod forecast;
mod pools;
mod prior;
mod room;
mod score;
mod server;
mod share;
#[cfg(test)]
mod testing;

pub use candidates::PlacementKey;
pub use conversation::{Ask, Context, NewSession, Placement};
pub use estimates::{Estimate, Estimates};
pub use forecast::Shortage;
pub use pools::Preferred;
pub use prior::{Prior, Reason, best_first};
pub use room::{Room, lacks_memory};
pub use score::Score;
pub use server::Server;
pub use share::CapacityBounds;
