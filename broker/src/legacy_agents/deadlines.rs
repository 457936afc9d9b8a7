//! How long logins wait for legacy agents (x2gobroker 0.0.4.3).

use std::time::Duration;

/// Deadline for listing sessions: several times the duration on a busy server (measured: 0.3 s to
/// 0.8 s).
pub const LIST_TIMEOUT: Duration = Duration::from_secs(4);

/// Deadline for agents that were too slow at first, if no other server accepts the session. X2Go Client waits
/// without a limit, but x2gobroker-ssh and many proxies give up after 60 s. The rest is for the first queries,
/// and for suspending a session.
pub const SLOW_TIMEOUT: Duration = Duration::from_secs(30);
