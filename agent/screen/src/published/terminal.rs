//! The terminal for entries with `Terminal=true`.

use std::path::Path;

use super::desktop_entry::program_of;
use crate::login::quote;

#[derive(Clone, Copy)]
pub(super) struct Terminal {
    program: &'static str,
    /// The title follows these options.
    title_options: &'static str,
    /// The command and its arguments follow this option.
    command_option: &'static str,
}

impl Terminal {
    pub(super) fn installed() -> Option<Self> {
        TERMINALS
            .into_iter()
            .find(|terminal| Path::new(terminal.program).exists())
    }

    /// Returns a line of sh that runs `command` in this terminal.
    pub(super) fn wrap(self, command: &str, title: &str) -> String {
        // A terminal would close at once, and report no error.
        let check = program_of(command)
            .map(|program| format!("command -v {program} >/dev/null || exit 127; "));
        format!(
            "{}exec {} {} {} {} sh -c {}",
            check.unwrap_or_default(),
            self.program,
            self.title_options,
            quote(&[title]),
            self.command_option,
            quote(&[command]),
        )
    }

    const fn new(
        program: &'static str,
        title_options: &'static str,
        command_option: &'static str,
    ) -> Self {
        Self {
            program,
            title_options,
            command_option,
        }
    }
}

/// xterm comes first, because it never hands over to a process in another session. Debian's terminals have its options.
const TERMINALS: [Terminal; 6] = [
    Terminal::new("/usr/bin/xterm", "-T", "-e"),
    Terminal::new("/usr/bin/x-terminal-emulator", "-T", "-e"),
    Terminal::new("/usr/bin/xfce4-terminal", "--disable-server --title", "-x"),
    Terminal::new("/usr/bin/mate-terminal", "--disable-factory --title", "-x"),
    Terminal::new("/usr/bin/konsole", "--separate --title", "-e"),
    Terminal::new("/usr/bin/gnome-terminal", "--title", "--"),
];
