//! The session broker. Its main job, answering the request of a client, starts in [`requests`];
//! [`app`] starts and stops the daemon.
//!
//! A replica keeps no state that it can't rebuild in seconds: gossip lists the X2Go servers, and a
//! stream from each server's agent reports its sessions. Both feed one immutable snapshot, the
//! [`farm::view::FarmView`]. A request reads the snapshot, chooses a server with pure functions
//! ([`access::acl`], [`placement`]), and asks that server's agent, which decides.
//!
//! ```text
//!  client ──▶ frontend ──▶ requests ──▶ placement (pure)
//!                             │      └──▶ farm::agents ──gRPC──▶ agent of the chosen server
//!                             ▼
//!  gossip, Watch streams ──▶ farm::view::FarmView
//! ```
//!
//! Servers that have only the agent of x2gobroker 0.0.4.3 are queried over SSH
//! ([`legacy_agents`]).
//!
//! Modules import only modules that stand before them in `tests/layers/modules.rs`. The broker has
//! no database and no session files. It acts on a server through its agent, and for a browser through an
//! SSH login as the user ([`web::desktop`]).

pub mod access;
pub mod app;
pub mod auth;
pub mod autologin;
pub mod checks;
pub mod cli;
pub mod config;
pub mod config_keys;
pub mod farm;
pub mod frontend;
pub mod ini;
mod keyed_limiter;
pub mod legacy_agents;
pub mod live_config;
pub mod net;
pub mod operator_service;
pub mod placement;
pub mod policy;
mod previous_release;
pub mod process;
pub mod profiles;
pub mod requests;
pub mod scripts;
pub mod telemetry;
pub mod web;
