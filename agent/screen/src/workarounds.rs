//! What this program does about the bugs of x2goserver and x2goagent.
//!
//! Each workaround names its symptom and the affected versions, of those that we test: x2goserver 4.1.0.3 and 4.1.0.6,
//! and x2goagent 3.5.99. Those for all clients are not in this program: the scripts in
//! `deploy/x2goserver`, and the settings that `agent/src/provision/tuning.rs` changes as root.

pub(crate) mod defer;
pub(crate) mod drawing;
pub(crate) mod focus;
pub(crate) mod hook;
pub(crate) mod kdrive;
pub(crate) mod long_copy;
mod nx_options;
pub(crate) mod randr;
pub(crate) mod resize;
pub(crate) mod resize_relay;
pub(crate) mod resume;
pub(crate) mod root_state;
pub(crate) mod rootless_exit;
pub(crate) mod screen_saver;
pub(crate) mod selections;
pub(crate) mod splash;
pub(crate) mod spool;
pub(crate) mod stacking;
pub(crate) mod start;

/// Runs a script of x2goserver with fewer processes.
pub(crate) const WITH_SHORTCUTS: &str = "/usr/lib/x2gobroker/with-shortcuts";

/// x2goserver takes Perl's warning about a missing locale for an error of its database.
///
/// Symptom: every start fails with "Unable to find free display port". Affects x2goserver 4.1.0.3 and 4.1.0.6.
pub(crate) const QUIET_PERL: &str = "PERL_BADLANG=0";
