//! Time to parse and to list a thousand session profiles.
//!
//! `cargo bench -p tests --bench profiles`. Measures, in this process, the parser of the profile
//! file and the plain-text answer to `listsessions` for a user who may use all profiles. Half of
//! the profiles have names that must be quoted for X2Go Client.

use std::collections::HashMap;
use std::hint::black_box;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{bail, ensure};
use broker::farm::view::FarmView;
use broker::frontend::plain;
use broker::profiles::{AgentQueryMode, PlainValues, SessionProfiles};
use broker::requests::list_sessions::list_sessions;
use proto::Username;
use tests::bench::DESKTOP_OPTIONS;
use tests::bench::performance_targets::{PerformanceTargets, headline, machine, median, ms, note};
use tests::wait::now;

/// Twice the usual time, since runs on a virtual machine vary by half.
const PARSED: Duration = Duration::from_millis(100);
const LISTED: Duration = Duration::from_millis(20);
const N_PROFILES: usize = 1000;

/// An odd number, so that the median is a measured value.
const N_ROUNDS: usize = 51;

fn main() -> anyhow::Result<ExitCode> {
    headline(format!("{N_PROFILES} session profiles; {}", machine()));
    let file = file();
    note(format!("size of the file: {} KB", file.len() / 1000));
    let mut targets = PerformanceTargets::new("session profiles");
    for values in [PlainValues::Raw, PlainValues::Quoted] {
        let profiles = parse(values, &file)?;
        ensure!(
            profiles.len() == N_PROFILES,
            "only {} profiles were parsed",
            profiles.len()
        );
        let parsed = median(N_ROUNDS, || {
            let begun = now();
            parse(values, black_box(&file)).map(|_| begun.elapsed())
        })?;
        let mut n_bytes = 0;
        let listed = median(N_ROUNDS, || {
            let begun = now();
            n_bytes = black_box(list(&profiles)?).len();
            Ok(begun.elapsed())
        })?;
        note(format!(
            "values {values:?}: parsed in {}, listed in {} ({} KB)",
            ms(parsed),
            ms(listed),
            n_bytes / 1000
        ));
        targets.at_most("parsing the file", parsed, PARSED);
        targets.at_most("listing all profiles", listed, LISTED);
    }
    Ok(targets.finish())
}

fn parse(values: PlainValues, file: &str) -> anyhow::Result<SessionProfiles> {
    match SessionProfiles::parse_with(values, "profiles", file) {
        Ok((profiles, _)) => Ok(profiles),
        Err(problems) => bail!("{problems:?}"),
    }
}

fn list(profiles: &SessionProfiles) -> anyhow::Result<String> {
    let user = Username::parse("alice")?;
    let view = FarmView::default();
    let legacy = HashMap::new();
    let mode = AgentQueryMode::None;
    let listed = list_sessions(profiles.iter(), &view, &legacy, Some(&user), mode, false);
    Ok(plain::list_sessions(None, Some(&user), &listed))
}

fn file() -> String {
    let profiles = (0..N_PROFILES).map(|number| {
        let name = match number % 2 {
            0 => format!("Desktop {number}"),
            _ => format!("Büro {number}, \"Süd\"; links"),
        };
        format!("[profile{number:04}]\nname={name}\n{OPTIONS}{DESKTOP_OPTIONS}\n")
    });
    let profiles: String = profiles.collect();
    format!("[DEFAULT]\nuser=BROKER_USER\nusebrokerpass=true\n{profiles}")
}

/// Options in addition to [`DESKTOP_OPTIONS`].
const OPTIONS: &str = "\
host=s1 (10.77.0.101), s2 (10.77.0.102:2022), s3
export=/home/shared:1;/srv:0;
acl-users-allow=alice,bob,carol
acl-clients-allow=10.77.0.0/24
";
