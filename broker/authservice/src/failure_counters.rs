//! Keeps the check of an account from resetting the counter of wrong passwords.
//!
//! In the account step, pam_faillock assumes that the user has just logged in, and truncates the user's tally file. The
//! step has to run under the site's service, with all its modules. So the process loses the right to truncate files,
//! and pam_faillock ignores that error.

use anyhow::Result;
use nix::libc;
use seccompiler::{BpfProgram, SeccompAction, SeccompFilter};

/// Makes ftruncate(2) fail in this thread and its children.
pub(crate) fn protect() -> Result<()> {
    let filter = SeccompFilter::new(
        [(libc::SYS_ftruncate, Vec::new())].into(),
        SeccompAction::Allow,
        SeccompAction::Errno(libc::EPERM.unsigned_abs()),
        std::env::consts::ARCH.try_into()?,
    )?;
    Ok(seccompiler::apply_filter(&BpfProgram::try_from(filter)?)?)
}
