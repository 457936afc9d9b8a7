//! Tests of the lab itself: hosts, network failures, cleanup.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;

use tests::binaries::own_folder;
use tests::lab::{CLIENT_HOST, HostName, Lab, Plan, System};
use tests::process::{Process, command};
use tests::wait::{Progress, wait_until};

const SMALL: Plan = Plan {
    brokers: 1,
    servers: 1,
    system: System::Debian12,
};
const S1: HostName = HostName::server(1);

fn small_lab() -> Lab {
    Lab::up(SMALL, &own_folder().unwrap()).unwrap()
}

#[test]
#[ignore = "needs root and X2Go software"]
fn labs_run_independently_and_leave_nothing() {
    let (one, two) = (small_lab(), small_lab());
    println!("a lab with {SMALL:?} was up after {:?}", one.took());
    let shown = "hostname; id -un; pwd; getent hosts client";
    let shown = one.exec(S1, "alice", &["sh", "-c", shown]).unwrap();
    assert!(
        shown.starts_with("s1\nalice\n/home/alice\n10.77.0.20 "),
        "{shown}"
    );
    assert!(one.sessions(S1, "alice").unwrap().is_empty());
    one.write(S1, "alice", "/home/alice/note", "of lab one")
        .unwrap();
    assert!(two.exec(S1, "alice", &["cat", "note"]).is_err());

    // No reset and no ICMP error arrives, so the connection attempt times out.
    two.cut_off(S1).unwrap();
    greeting(&one).unwrap();
    let error = greeting(&two).unwrap_err().root_cause().to_string();
    assert!(error.contains("exit status: 124"), "{error}");
    two.restore(S1).unwrap();
    greeting(&two).unwrap();

    let folder = one.shared().parent().unwrap().to_owned();
    let service = one.start(S1, "alice", "service", &["sleep", "600"]);
    let theirs = namespaces_of(service.unwrap().pid());
    drop(one);
    assert_eq!(users_of(&theirs), Vec::<u32>::new());
    assert!(!folder.exists());
}

#[test]
#[ignore = "needs root and X2Go software"]
fn lab_is_cleaned_up_after_its_owner_is_killed() {
    let log = tempfile::NamedTempFile::new().unwrap();
    let mut owner = command(own_folder().unwrap().join("lab"));
    let mut owner = Process::start_tied("lab", owner.args(["1", "1"]), log.path()).unwrap();
    owner.wait_for_log(&["The lab started"]).unwrap();
    let line = owner.wait_for_log(&["logs: "]).unwrap();
    let folder = PathBuf::from(line.split("logs: ").nth(1).unwrap());
    let line = owner.wait_for_log(&["s1: ", "--target "]).unwrap();
    let first = line
        .split("--target ")
        .nth(1)
        .unwrap()
        .split(' ')
        .next()
        .unwrap();
    let theirs = namespaces_of(first.parse().unwrap());
    assert!(folder.exists() && !users_of(&theirs).is_empty());
    owner.kill().unwrap();
    wait_until(|| {
        let left = users_of(&theirs);
        Progress::when(left.is_empty() && !folder.exists(), || {
            format!("left: {left:?}")
        })
    });
}

/// Returns the greeting of sshd on s1, as the client host gets it.
fn greeting(lab: &Lab) -> anyhow::Result<String> {
    let read = "exec 3<>/dev/tcp/s1/22 && read -u 3 line";
    let call = ["timeout", "3", "bash", "-c", read];
    lab.exec(CLIENT_HOST, "desk", &call)
}

/// Returns the namespaces of a process that this process does not share.
fn namespaces_of(pid: u32) -> BTreeSet<PathBuf> {
    let links = |pid: &str| -> BTreeSet<PathBuf> {
        let kinds = ["mnt", "net", "pid", "uts", "ipc"].into_iter();
        kinds
            .filter_map(|kind| fs::read_link(format!("/proc/{pid}/ns/{kind}")).ok())
            .collect()
    };
    let theirs: BTreeSet<PathBuf> = &links(&pid.to_string()) - &links("self");
    assert_eq!(theirs.len(), 5);
    theirs
}

/// Returns the processes that use one of these namespaces.
fn users_of(namespaces: &BTreeSet<PathBuf>) -> Vec<u32> {
    let entries = fs::read_dir("/proc").unwrap().flatten();
    let pids = entries.filter_map(|entry| entry.file_name().to_str()?.parse::<u32>().ok());
    let uses = |pid: &u32| {
        let links = fs::read_dir(format!("/proc/{pid}/ns"))
            .into_iter()
            .flatten()
            .flatten();
        links
            .filter_map(|link| fs::read_link(link.path()).ok())
            .any(|ns| namespaces.contains(&ns))
    };
    pids.filter(uses).collect()
}
