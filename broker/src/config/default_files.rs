//! Warns about settings in `/etc/default` that have no effect under systemd.
//!
//! Init scripts of x2gobroker 0.0.4.3 source these files and pass the values in the environment.
//! Under systemd nothing reads them; `defaults.conf` is used instead.

use std::path::Path;

use proto::Code;

use super::keys;
use super::keys::PROSE;
use super::load::{self, Origin};
use super::raw::{Key, setting};
use crate::config_keys::ENV;
use crate::ini::{Ini, Problem, Section, flag, unquoted};

/// Returns a warning for each setting that has no effect.
pub(super) fn inspect(origin: &Origin, directory: &Path) -> Vec<Problem> {
    let defaults_file = &origin.defaults_file;
    let defaults = load::read_if_exists(defaults_file).unwrap_or_default();
    let (defaults, _) = Ini::parse_settings(defaults_file, &defaults.text, PROSE);
    let mut problems = Vec::new();
    for file in FILES {
        let path = directory.join(file);
        let text = match load::read_if_exists(&path) {
            Ok(file) => file.text,
            Err(problem) => {
                problems.push(problem.as_warning());
                continue;
            }
        };
        // These shell scripts consist of assignments, like the section of an INI file. So add a header.
        let (script, _) = Ini::parse_settings(&path, &format!("[script]\n{text}"), PROSE);
        for entry in script.sections().flat_map(Section::entries) {
            let name = entry.key.trim_prefix("export ");
            let value = unquoted(&entry.value);
            let is_name = name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
            let value_in_effect =
                setting(&origin.environment, defaults_file, &defaults, name).map(Key::value);
            if is_name
                && value_in_effect != Some(value)
                && let Some((code, text)) = remark(name, value)
            {
                let problem = Problem {
                    // The header is not in the file.
                    line: Some(entry.line - 1),
                    key: Some(name.to_owned()),
                    ..Problem::wrong_setting(&path, text)
                };
                problems.push(problem.with_code(code));
            }
        }
    }
    problems
}

/// Returns the code and the text of the warning for a setting of init scripts, unless systemd starts the same
/// services without it.
fn remark(name: &str, value: &str) -> Option<(Code, String)> {
    let is_on = flag(value).unwrap_or(true);
    let text = match name {
        "START_BROKER" | "START_AUTHSERVICE" if is_on => return None,
        "START_LOADCHECKER" if !is_on => return None,
        "START_LOADCHECKER" => {
            "only init scripts use this; enable x2gobroker-loadchecker.socket under systemd"
        }
        _ if name.starts_with("START_") && !is_on => {
            "only init scripts use this; use systemctl disable under systemd"
        }
        _ => match keys::remark(ENV, name) {
            Some(remark) => return Some(remark),
            None => "only init scripts use this; under systemd put it into defaults.conf",
        },
    };
    Some((Code::SettingIgnored, text.to_owned()))
}

/// In the order in which init scripts read them.
const FILES: [&str; 4] = [
    "python-x2gobroker",
    "x2gobroker-daemon",
    "x2gobroker-authservice",
    "x2gobroker-loadchecker",
];

#[cfg(test)]
mod tests {
    use super::inspect;
    use crate::config::load::Origin;

    #[test]
    fn settings_without_effect_are_reported() {
        let directory = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| {
            std::fs::write(directory.path().join(name), text).unwrap();
        };
        write(
            "x2gobroker-daemon",
            "START_BROKER=true\nDAEMON_BIND_ADDRESS=127.0.0.1:8443\nX2GOBROKER_DEBUG=1 # on\n\
             export X2GOBROKER_DEBGU='1'\n. /other\nif x=1; then\n",
        );
        write("x2gobroker-loadchecker", "START_LOADCHECKER=true\n");
        // As for the daemon, an empty value counts as missing.
        let defaults = "[common]\nX2GOBROKER_DEBUG=1\n[daemon]\nX2GOBROKER_DEBUG=\n";
        write("defaults.conf", defaults);
        let origin = Origin {
            defaults_file: directory.path().join("defaults.conf"),
            ..Origin::for_test()
        };
        let problems = inspect(&origin, directory.path());
        let found: Vec<_> = problems
            .iter()
            .map(|p| (p.line.unwrap(), p.key.as_deref().unwrap(), p.code.name()))
            .collect();
        let expected = [
            (2, "DAEMON_BIND_ADDRESS", "setting-ignored"),
            (4, "X2GOBROKER_DEBGU", "setting-unknown"),
            (1, "START_LOADCHECKER", "setting-ignored"),
        ];
        assert_eq!(found, expected);
        assert!(problems[1].text.ends_with("did you mean X2GOBROKER_DEBUG?"));
    }
}
