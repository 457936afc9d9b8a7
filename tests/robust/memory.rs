//! The memory of a service after many clients.

use std::fs;
use std::net::TcpStream;

use tests::process::Process;
use tests::site::LoopbackSite;
use tests::wait::{Progress, wait_until};

use crate::gateway::{attach, start_gateway, start_session};

#[test]
fn memory_returns_to_the_system_when_clients_have_left() {
    let site = LoopbackSite::create();
    let users = format!("root|x|nobody|nobody|tcp://{}/||\n", start_session());
    let (gateway, address) = start_gateway(&site, &users);
    let before = heap_kb(&gateway);
    let clients: Vec<TcpStream> = (0..N_CLIENTS).map(|_| attach(address)).collect();
    let half = before.midpoint(heap_kb(&gateway));
    drop(clients);
    wait_until(|| {
        let now = heap_kb(&gateway);
        Progress::when(now < half, || format!("{now} KiB, {half} expected"))
    });
}

/// Returns the memory of a process that holds no files.
fn heap_kb(process: &Process) -> u64 {
    let status = fs::read_to_string(format!("/proc/{}/status", process.pid())).unwrap();
    let mut lines = status.lines();
    let size = lines.find_map(|line| line.strip_prefix("RssAnon:"));
    let size = size.unwrap().trim().trim_end_matches(" kB");
    size.parse().unwrap()
}

const N_CLIENTS: usize = 300;
