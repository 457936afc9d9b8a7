//! Sockets and addresses of clients, and limits of connections.

mod address;
mod basic_login;
mod client_address;
pub mod connection_limits;
mod forwarded;
pub(crate) mod probe;
pub mod socket;
pub mod websocket;

pub use address::without_port;
pub(crate) use address::{network_of, site_of, split_port};
pub use basic_login::BasicLogin;
pub use client_address::ClientAddress;
pub use forwarded::{ForwardedError, ForwardedHeader, TrustedProxies};
