//! The authservice: checks passwords with PAM for the broker.
//!
//! It runs as root, since `pam_unix` requires that, and is the only crate that links PAM. The daemon
//! faces the network, does not run as root, and sends requests over a Unix socket:
//!
//! ```text
//!  x2gobroker-daemon ──socket──▶ [service]: access check, concurrency limit
//!                                    │ one process per request
//!                                    ▼
//!                                [conversation]: timeout ──▶ [pam]: calls libpam
//! ```
//!
//! After a login, [proofs] signs a statement about it. Agents on X2Go servers demand it from the
//! daemon. For xpra gateways without a farm, `xpra` opens the sessions of the user on this host.
//!
//! For single sign-on, `sign_on` lets an unprivileged program name the user, and PAM checks only the account.
//!
//! A request contains a user and a password; `dialogue` carries any further prompts. The command line of this program sets the PAM
//! service. A PAM module that hangs or crashes affects one login only.
//!
//! On purpose there are no PAM sessions, no PAM credentials, and no way for the broker to
//! select another PAM service than that of sshd for its account step.

mod answers;
pub mod cli;
pub mod conversation;
mod dialogue;
mod failure_counters;
pub mod gateway;
mod hardening;
pub mod pam;
mod password_changes;
mod peer;
pub mod proofs;
mod refusals;
pub mod service;
mod shadow;
mod sign_on;
pub mod socket;
mod ssh_connection;
mod system_accounts;
pub mod waiting_logins;
mod xpra;
