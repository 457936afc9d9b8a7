//! Connection limits: 10,000 connections from one address.

use std::fs;
use std::io::Write as _;
use std::net::{SocketAddr, TcpStream};
use std::thread;
use std::time::Duration;

use tests::bench::performance_targets::max_open_files;
use tests::http::connect_from;
use tests::process::Process;
use tests::wait::{Progress, TIMEOUT, now, wait_until};

use crate::raw::{RawAnswer, is_closed, login_form, post};
use crate::small_farm::{OTHER_CLIENT, Plan, SmallFarm};

/// The default of `max-connections-per-client`.
pub(crate) const MAX_PER_CLIENT: usize = 256;
const N_CONNECTIONS: usize = 10_000;
const N_HANDSHAKES: usize = 2_000;
/// Threads that open the connections.
const N_THREADS: usize = 8;
/// A few KB of buffers for each accepted connection; the others are closed at once.
const MAX_GROWTH_KB: u64 = 24 * 1024;
/// File descriptors that this process needs in addition to the flood.
const SPARE_DESCRIPTORS: usize = 500;

#[test]
fn connection_flood_from_one_address_is_limited() {
    let mut farm = SmallFarm::up(Plan {
        // Whether agents answer in time depends on the load of the machine.
        servers: &[],
        https: true,
        ..Plan::ONE_SERVER
    });
    let mut kept = farm.client();
    let kept_open = "an earlier connection stays open";
    assert_eq!(kept.get("/").unwrap().status, 200, "{kept_open}");
    let (rss, n_files) = (farm.daemon.rss_kb().unwrap(), n_descriptors(&farm.daemon));
    let max_files = usize::try_from(max_open_files().unwrap()).unwrap();
    let n_connections = N_CONNECTIONS.min(max_files - SPARE_DESCRIPTORS);

    let (idle, meanwhile) = thread::scope(|scope| {
        let opening = scope.spawn(|| open(farm.http, n_connections, b""));
        let mut slowest = Duration::ZERO;
        while !opening.is_finished() {
            slowest = slowest.max(log_in_from_elsewhere(&farm, "meanwhile"));
        }
        (opening.join().unwrap(), slowest)
    });
    // The earlier connection counts towards the limit.
    wait_until_limited(&idle, MAX_PER_CLIENT - 1);
    // The last login may still hold descriptors. The flood must be open after they were counted.
    let n_held = wait_until(|| {
        let n_held = n_descriptors(&farm.daemon);
        if idle.iter().all(is_closed) {
            Progress::Failed("the flood has timed out first".to_owned())
        } else if n_held - n_files > MAX_PER_CLIENT {
            Progress::NotYet(format!("{n_held} descriptors"))
        } else {
            Progress::Ready(n_held)
        }
    });
    let rss_held = farm.daemon.rss_kb().unwrap();
    let afterwards = log_in_from_elsewhere(&farm, "elsewhere");
    println!(
        "{n_connections} connections: {} more descriptors, RSS {rss} KB, then {rss_held} KB; the \
         slowest login from another address took {meanwhile:.1?}, one afterwards {afterwards:.1?}",
        n_held - n_files
    );
    assert!(rss_held < rss + MAX_GROWTH_KB);
    assert_eq!(kept.get("/").unwrap().status, 200, "{kept_open}");
    drop(idle);

    // Send only the first bytes of a TLS record.
    let half = open(farm.https(), N_HANDSHAKES, b"\x16\x03\x01\x02\x00\x01");
    wait_until_limited(&half, MAX_PER_CLIENT - 1);
    let rss_half = farm.daemon.rss_kb().unwrap();
    log_in_from_elsewhere(&farm, "overthere");
    println!("{N_HANDSHAKES} unfinished handshakes: RSS {rss_half} KB");
    assert!(rss_half < rss + MAX_GROWTH_KB);

    // The daemon does not wait for unfinished handshakes when it stops.
    farm.daemon.terminate().unwrap();
    assert!(farm.daemon.wait_exit().unwrap().success());
    assert!(farm.daemon.log_lines(&["did not end in time"]).is_empty());
}

/// Opens connections from several threads, and sends `bytes` on each.
fn open(to: SocketAddr, n_connections: usize, bytes: &[u8]) -> Vec<TcpStream> {
    let some = || {
        let open_one = |_| {
            let mut stream = TcpStream::connect_timeout(&to, TIMEOUT).ok()?;
            // The daemon may have closed the connection already.
            let _ = stream.write_all(bytes);
            Some(stream)
        };
        let streams = (0..n_connections / N_THREADS).filter_map(open_one);
        streams.collect::<Vec<TcpStream>>()
    };
    thread::scope(|scope| {
        let threads: Vec<_> = (0..N_THREADS).map(|_| scope.spawn(some)).collect();
        let streams = threads
            .into_iter()
            .flat_map(|thread| thread.join().unwrap());
        streams.collect()
    })
}

/// Waits until the daemon has closed all connections beyond the limit, but not all.
pub(crate) fn wait_until_limited(streams: &[TcpStream], max_open: usize) {
    wait_until(|| {
        let n_open = streams.iter().filter(|stream| !is_closed(stream)).count();
        Progress::when((1..=max_open).contains(&n_open), || {
            format!("{n_open} are open")
        })
    });
}

fn log_in_from_elsewhere(farm: &SmallFarm, user: &str) -> Duration {
    let begun = now();
    let mut stream = connect_from(OTHER_CLIENT, farm.http).unwrap();
    let request = post("/plain/", "", login_form(user).as_bytes());
    stream.write_all(&request).unwrap();
    let got = RawAnswer::from(&mut stream);
    assert!(got.text().contains("\nAccess granted\n"), "{}", got.text());
    begun.elapsed()
}

/// Returns the number of open file descriptors of a process.
pub(crate) fn n_descriptors(process: &Process) -> usize {
    fs::read_dir(format!("/proc/{}/fd", process.pid()))
        .unwrap()
        .count()
}
