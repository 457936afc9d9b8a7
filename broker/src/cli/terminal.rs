//! Output for people and scripts. Texts of other hosts can't control the terminal.

use std::io::Write as _;

use anyhow::{Context as _, Result};
use runtime::printable_lines;

/// Prints a result to standard output.
pub fn print(text: &str) -> Result<()> {
    let mut out = std::io::stdout().lock();
    out.write_all(printable_lines(text).as_bytes())
        .and_then(|()| out.flush())
        .context("standard output")
}

/// Prints a message to standard error.
pub fn note(program: &str, text: &str) {
    // There is no other way to report an error.
    let _ = writeln!(std::io::stderr(), "{program}: {}", printable_lines(text));
}

#[cfg(test)]
mod tests {
    use super::printable_lines;

    #[test]
    fn texts_of_other_hosts_do_not_control_the_terminal() {
        assert_eq!(printable_lines("s1\u{1b}[2J\t\u{9b}2J\r\n"), "s1[2J\t2J\n");
    }
}
