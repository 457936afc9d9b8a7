//! Our line in x2goserver's `x2goagent.options`, which lets each start search for a display and ports at a random place.
//!
//! x2gostartagent tries the lowest free display, and ports that depend only on the current second. It gives up after ten
//! collisions. It reads this file after it has chosen both starting points.
//!
//! Symptom: simultaneous starts fail with "Unable to find free display port". Affects x2goserver 4.1.0.3 and 4.1.0.6.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use anyhow::{Context as _, Result};
use runtime::files::write_file;

/// Adds the line at the top, so that the operator's own values override it. Returns what was done.
pub(crate) fn randomize_ports(file: &Path) -> Result<String> {
    let report = format!(
        "Added a line to {}, so that simultaneous starts do not collide\n",
        file.display()
    );
    Ok(if rewrite(file, &format!("{LINE} {MARK}\n"))? {
        report
    } else {
        String::new()
    })
}

pub(crate) fn remove_line(file: &Path) -> Result<()> {
    if file.exists() {
        rewrite(file, "")?;
    }
    Ok(())
}

/// Returns advice for a server on which many starts at once would fail.
pub(crate) fn notes() -> Vec<String> {
    let settings = |path| {
        let text = String::from_utf8_lossy(&fs::read(path).ok()?).replace([' ', '\t', '"'], "");
        Some(Vec::from_iter(
            text.lines()
                .filter(|line| !line.starts_with('#'))
                .map(str::to_owned),
        ))
    };
    let mut notes = Vec::new();
    if settings(FILE).is_some_and(|lines| !lines.iter().any(|line| line.contains("X2GO_PORT="))) {
        notes.push("simultaneous starts can fail for lack of a display; run: x2gobroker-agentd --randomize-ports".to_owned());
    }
    if settings(SERVER_SETTINGS)
        .is_some_and(|lines| lines.iter().any(|line| line == "agent-startup-time=10"))
    {
        notes.push(format!(
            "x2goserver gives up starts that take over 10 s, as on a busy server; set agent-startup-time=60 in \
             {SERVER_SETTINGS}, and restart x2goserver"
        ));
    }
    notes
}

/// Replaces our line, and returns whether that changes the file.
fn rewrite(file: &Path, line: &str) -> Result<bool> {
    let before = fs::read(file).with_context(|| format!("{} can't be read", file.display()))?;
    let others = before
        .split_inclusive(|byte| *byte == b'\n')
        .filter(|line| !line.trim_ascii_end().ends_with(MARK.as_bytes()));
    let after = Vec::from_iter(line.bytes().chain(others.flatten().copied()));
    if after != before {
        write_file(
            &file.canonicalize()?,
            &after,
            file.metadata()?.mode() & 0o777,
        )?;
    }
    Ok(after != before)
}

pub(crate) const FILE: &str = "/etc/x2go/x2goagent.options";
const SERVER_SETTINGS: &str = "/etc/x2go/x2goserver.conf";
/// bash has `SRANDOM` only from version 5.1.
const LINE: &str = r"X2GO_PORT=$((50 + RANDOM % 900)); grep -qs '^\s*port_randomization.*host-based' /etc/x2go/x2goserver.conf || SSH_PORT=$((30000 + RANDOM))";
/// The packages' scripts look for it, too.
const MARK: &str = "# Added by x2gobroker-agentd --randomize-ports";

#[cfg(test)]
mod tests {
    use std::fs;
    use std::process::Stdio;
    use std::time::Duration;

    use super::{SERVER_SETTINGS, randomize_ports, remove_line};

    #[tokio::test]
    async fn choices_of_the_operator_stay_and_removal_restores_the_file() {
        let folder = tempfile::tempdir().unwrap();
        let [options, settings] = ["options", "settings"].map(|name| folder.path().join(name));
        for (own, method, expected) in [
            (&b"# f\xfcr alle"[..], "pure-random", "random random "),
            (b"", "host-based", "random 2 "),
            (b"X2GO_PORT=3\nSSH_PORT=4\n", "pure-random", "3 4 "),
        ] {
            fs::write(&options, own).unwrap();
            fs::write(
                &settings,
                format!("#port_randomization=host-based\nport_randomization=\"{method}\"\n"),
            )
            .unwrap();
            assert_ne!(randomize_ports(&options).unwrap(), "");
            assert_eq!(randomize_ports(&options).unwrap(), "");
            let text = String::from_utf8_lossy(&fs::read(&options).unwrap())
                .replace(SERVER_SETTINGS, settings.to_str().unwrap());
            let script = format!(
                "X2GO_PORT=1 SSH_PORT=2; {text}\nfor it in $X2GO_PORT $SSH_PORT; do ((it < 50)) || it=random; printf \"$it \"; done"
            );
            let found = runtime::program::run(
                "bash",
                &["-c", &script],
                Stdio::null(),
                Duration::from_secs(240),
            )
            .await;
            assert_eq!(found.unwrap(), expected);
            remove_line(&options).unwrap();
            assert_eq!(fs::read(&options).unwrap(), own);
        }
    }
}
