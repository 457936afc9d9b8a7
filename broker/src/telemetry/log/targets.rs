//! Targets of log lines that differ from the paths of their modules. Operators match targets in `RUST_LOG`
//! and in log filters, so targets do not follow the layout of the code.

use std::io::{self, Write};

/// Modules, and the targets of their messages. The first matching row counts, also for submodules.
const TARGETS: &[(&str, &str)] = &[
    ("broker::auth::running_checks", "broker::auth::guard"),
    ("broker::live_config", "broker::settings"),
    ("broker::operator_service", "broker::farm::operator"),
    ("broker::process", "broker::daemon::process"),
    ("broker::requests", "broker::task"),
    ("broker::telemetry", "broker::daemon"),
    ("gateway::shared_failures", "broker::gateway::guard"),
    ("gateway", "broker::gateway"),
    ("tools", "broker::cli::tools"),
];

/// Replaces a module with its target in a line. Tracing writes each line with one call.
struct WithTarget {
    output: Box<dyn Write>,
    module: &'static str,
    target: &'static str,
}

impl Write for WithTarget {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let text = String::from_utf8_lossy(line).replacen(self.module, self.target, 1);
        self.output.write_all(text.as_bytes())?;
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.output.flush()
    }
}

/// Returns the writer for a message of the module at `path`.
pub(super) fn writer(path: &str, output: Box<dyn Write>) -> Box<dyn Write> {
    match TARGETS.iter().find(|(module, _)| path.starts_with(module)) {
        Some((module, target)) => Box::new(WithTarget {
            output,
            module,
            target,
        }),
        None => output,
    }
}

/// Extends the directives of `RUST_LOG` to the modules of the targets that they select.
pub(super) fn filter(rust_log: &str) -> String {
    let mut directives: Vec<(&str, &str)> = rust_log
        .split(',')
        .map(|text| text.split_at(text.find(['=', '[']).unwrap_or(text.len())))
        .filter(|(name, _)| !name.is_empty())
        .collect();
    // Of two directives for a module, the last one counts. That must be the more specific one.
    directives.sort_by_key(|(name, _)| name.len());
    let mut filter = rust_log.to_owned();
    for (name, level) in directives {
        for (module, target) in TARGETS {
            let selects_all = target.starts_with(name).then_some("");
            if let Some(submodule) = name.strip_prefix(target).or(selects_all) {
                filter += &format!(",{module}{submodule}{level}");
            }
        }
    }
    filter
}

#[cfg(test)]
mod tests {
    use std::io::{Write, pipe, read_to_string};

    use super::{filter, writer};

    #[test]
    fn lines_show_targets() {
        for (module, target) in [
            ("broker::requests::login_keys", "broker::task::login_keys"),
            ("gateway", "broker::gateway"),
            ("gateway::shared_failures", "broker::gateway::guard"),
            ("broker::app", "broker::app"),
        ] {
            let line = |name| format!(" INFO {name}: the gateway has started\n");
            let (written, output) = pipe().unwrap();
            writer(module, Box::new(output))
                .write_all(line(module).as_bytes())
                .unwrap();
            assert_eq!(read_to_string(written).unwrap(), line(target));
        }
    }

    #[test]
    fn directives_select_the_modules_of_their_targets() {
        for (rust_log, added) in [
            ("", ""),
            ("info,access=debug", ""),
            ("broker::task::login=off", ",broker::requests::login=off"),
            ("broker::cli", ",tools"),
            (
                "broker::farm::operator=off,broker::farm=debug",
                ",broker::operator_service=debug,broker::operator_service=off",
            ),
        ] {
            assert_eq!(filter(rust_log), format!("{rust_log}{added}"));
        }
        assert!(filter("broker=debug").contains(",gateway=debug"));
    }
}
