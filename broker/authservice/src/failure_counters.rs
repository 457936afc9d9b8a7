//! Keeps the check of an account from resetting the counter of wrong passwords.
//!
//! In the account step, pam_faillock assumes that the user has just logged in, and truncates the user's tally file. The
//! step has to run under the site's service, with all its modules. So the process loses the ability to truncate
//! files. The call still reports success, or pam_faillock would log an error at each check.

use anyhow::Result;
use nix::libc;
use seccompiler::{BpfProgram, SeccompAction, SeccompFilter};

/// Makes ftruncate(2) do nothing in this thread and its children.
pub(crate) fn protect() -> Result<()> {
    let filter = SeccompFilter::new(
        [(libc::SYS_ftruncate, Vec::new())].into(),
        SeccompAction::Allow,
        SeccompAction::Errno(0),
        std::env::consts::ARCH.try_into()?,
    )?;
    Ok(seccompiler::apply_filter(&BpfProgram::try_from(filter)?)?)
}

#[cfg(test)]
mod tests {
    #[test]
    fn truncation_reports_no_error_and_has_no_effect() {
        let file = tempfile::tempfile().unwrap();
        file.set_len(64).unwrap();
        let in_own_thread = std::thread::spawn(move || {
            super::protect().unwrap();
            file.set_len(0).unwrap();
            file.metadata().unwrap().len()
        });
        assert_eq!(in_own_thread.join().unwrap(), 64);
    }
}
