//! Tests of [`Process`].

use crate::wait::{Progress, wait_until};

use super::*;

fn shell(script: &str, log: &Path) -> Process {
    Process::start("shell", command("sh").args(["-c", script]), log).unwrap()
}

fn exists(pid: u32) -> bool {
    Path::new(&format!("/proc/{pid}")).exists()
}

#[test]
fn dropped_process_is_killed_and_reaped() {
    let folder = tempfile::tempdir().unwrap();
    let process = shell("exec sleep 600", &folder.path().join("log"));
    let pid = process.pid();
    assert!(exists(pid));
    drop(process);
    assert!(!exists(pid));
}

#[test]
fn failed_wait_shows_the_end_of_the_log() {
    let folder = tempfile::tempdir().unwrap();
    let mut process = shell("echo the port is taken >&2", &folder.path().join("log"));
    let error = process.wait_for_log(&["ready"]).unwrap_err();
    assert!(
        format!("{error:#}").contains("the port is taken"),
        "{error:#}"
    );
}

#[test]
fn memory_and_cpu_time_are_measured() {
    let folder = tempfile::tempdir().unwrap();
    let process = shell("while :; do :; done", &folder.path().join("log"));
    wait_until(|| {
        let cpu = process.cpu().unwrap();
        Progress::when(cpu > Duration::from_millis(20), || format!("only {cpu:?}"))
    });
    assert!(process.rss_kb().unwrap() > 100);
}

#[test]
fn log_tail_has_the_lines_before_a_long_one() {
    let folder = tempfile::tempdir().unwrap();
    let log = folder.path().join("log");
    let text: String = (0..2000).map(|number| format!("line {number}\n")).collect();
    std::fs::write(&log, text + &"x".repeat(100_000)).unwrap();
    let end = tail(&log).unwrap();
    assert!(
        end.starts_with("line ") && end.contains("line 1999\nx") && end.len() < 2000,
        "{end}"
    );
}
