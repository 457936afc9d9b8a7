//! The elapsed and CPU time of steps and tests, and the lists of the most expensive ones.

use std::cmp::Reverse;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result};

use crate::cargo::programs;
use crate::steps::{Cost, finished_steps, root, say};

/// Returns the command that runs a test program, and records its cost.
pub(crate) fn runner() -> Result<[PathBuf; 3]> {
    Ok(["bash".into(), root().join("tests/measure.sh"), record()?])
}

/// Runs `steps`, and then prints what they and their tests have cost, also after a failure.
pub(crate) fn measure(steps: impl FnOnce() -> Result<()>) -> Result<()> {
    let record = record()?;
    fs::write(&record, "").with_context(|| format!("can't write {}", record.display()))?;
    let result = steps();
    let lines = fs::read_to_string(&record).unwrap_or_default();
    let tests: Vec<_> = lines.lines().filter_map(parse).collect();
    let cpu: Duration = tests.iter().map(|test| test.cpu).sum();
    let title = format!(
        "tests (all need {} s of CPU time, see {})",
        cpu.as_secs(),
        record.display()
    );
    say(&table(&title, tests));
    let steps = finished_steps();
    say(&table(
        "steps (some overlap; without the services of test hosts)",
        steps,
    ));
    result
}

fn record() -> Result<PathBuf> {
    Ok(programs()?.join("test-costs.txt"))
}

/// Parses a line of `tests/measure.sh`.
fn parse(line: &str) -> Option<Cost> {
    let mut fields = line.splitn(3, ' ');
    let mut time = || fields.next()?.parse().ok().map(Duration::from_millis);
    Some(Cost {
        elapsed: time()?,
        cpu: time()?,
        name: fields.next()?.to_owned(),
    })
}

/// Lists those that are among the highest in either time, by their CPU time.
fn table(title: &str, mut costs: Vec<Cost>) -> String {
    costs.sort_by_key(|cost| Reverse(cost.elapsed));
    let long = costs
        .get(N_LISTED)
        .map(|cost| cost.elapsed)
        .unwrap_or_default();
    costs.sort_by_key(|cost| Reverse(cost.cpu));
    let mut lines = vec![format!("elapsed     CPU  {title}")];
    for (rank, Cost { name, elapsed, cpu }) in costs.iter().enumerate() {
        if rank < N_LISTED || *elapsed > long {
            lines.push(format!(
                "{:5} s {:5} s  {name}",
                elapsed.as_secs(),
                cpu.as_secs()
            ));
        }
    }
    lines.join("\n")
}

const N_LISTED: usize = 15;

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::{N_LISTED, parse, runner, table};

    #[test]
    fn table_has_the_tests_that_compute_and_those_that_wait() {
        let mut lines = vec!["9000 8000 computes"; N_LISTED];
        lines.extend(["60000 0 only waits", "1000 1000 cheap"]);
        let table = table("tests", lines.into_iter().filter_map(parse).collect());
        assert!(
            table.ends_with("    9 s     8 s  computes\n   60 s     0 s  only waits"),
            "{table}"
        );
    }

    #[test]
    fn measured_test_keeps_its_output_and_its_exit_status() {
        let record = tempfile::NamedTempFile::new().unwrap();
        let [shell, script, _] = runner().unwrap();
        let test =
            "i=0; while [ $i -lt 50000 ]; do i=$((i + 1)); done; echo out; echo err >&2; exit 3";
        let mut measured = Command::new(shell);
        let done = measured
            .arg(script)
            .arg(record.path())
            .args(["sh", "-c", test, "--exact", "a::b"])
            .output()
            .unwrap();
        assert_eq!(done.status.code(), Some(3));
        assert_eq!([done.stdout, done.stderr], [b"out\n", b"err\n"]);
        let cost = parse(&std::fs::read_to_string(record).unwrap()).unwrap();
        assert!(
            cost.name.contains("a::b") && !cost.cpu.is_zero(),
            "{cost:?}"
        );
    }
}
