//! What every service of the project needs: clock, start and stop, local sockets, files, limits for log
//! lines, texts of errors, random bytes, and reports of problems. Knows nothing about certificates, users or sessions.

mod agent_account;
mod board;
mod checks;
mod clock;
mod digest;
mod disk;
pub mod distribution;
mod error_chain;
pub mod files;
pub mod frames;
mod lock;
mod log_limit;
mod near;
pub mod network;
mod owner;
pub mod process;
pub mod procfs;
pub mod program;
mod random;
pub mod socket;
mod text;
mod units;
mod version;

pub use agent_account::AgentAccount;
pub use board::Board;
pub use checks::{Checks, Schedule};
pub use clock::{Clock, DAY, ManualClock, after, milliseconds, parse_rfc3339, rfc3339};
pub use digest::sha256;
pub use disk::{full_disk, is_disk_full};
pub use error_chain::{NoConnection, chain_text};
pub use lock::locked;
pub use log_limit::LogLimit;
pub use near::nearest;
pub use owner::{OwnerGroups, become_owner, untrusted_part};
pub use random::{NoRandomness, hex, random_bytes, unhex};
pub use rustls_pki_types::UnixTime;
pub use text::{log_name, printable, printable_lines};
pub use units::hidden_units;
pub use version::{OLDEST_MEMBER, is_too_old, version};
