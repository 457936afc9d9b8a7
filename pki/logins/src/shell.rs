//! Login shells of accounts.

use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

/// Returns whether sshd accepts a shell, and the shell runs commands.
pub fn runs_commands(shell: &Path) -> bool {
    if shell.as_os_str().is_empty() {
        // Stands for /bin/sh.
        return true;
    }
    if shell.ends_with("nologin") || shell.ends_with("false") {
        return false;
    }
    match fs::metadata(shell) {
        Ok(file) => file.is_file() && file.permissions().mode() & 0o111 != 0,
        // systemd hides the homes from this program.
        Err(error) => error.kind() != ErrorKind::NotFound || shell.starts_with("/home"),
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::runs_commands;

    #[test]
    fn only_existing_shells_that_run_commands_are_accepted() {
        for (shell, expected) in [
            ("", true),
            ("/bin/sh", true),
            ("/bin/zsh-of-another-server", false),
            ("/usr/sbin/nologin", false),
            ("/bin/false", false),
            ("/etc/passwd", false),
            ("/home/alice/bin/shell", true),
        ] {
            assert_eq!(runs_commands(Path::new(shell)), expected, "{shell:?}");
        }
    }
}
