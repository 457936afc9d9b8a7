//! Slow clients with the many addresses of IPv6 networks.

use std::io::Write as _;
use std::net::{Ipv6Addr, SocketAddr, TcpStream};
use std::thread;
use std::time::Duration;

use tests::binaries;
use tests::http::connect_from;
use tests::process::{command, run};

use crate::flood::{MAX_PER_CLIENT, wait_until_limited};
use crate::raw::{exchange, login_form, post};
use crate::small_farm::{Plan, SmallFarm};

/// Returns the address of a numbered connection.
type Addresses = fn(u16) -> Ipv6Addr;

const TEST: &str = "slow_networks::slow_connections_from_large_networks_do_not_delay_logins";
const N_SLOW: u16 = 8192;
const N_CLIENTS: usize = 8;
const LOGINS_PER_CLIENT: usize = 25;
/// The default of `max-connections`.
const MAX_CONNECTIONS: usize = 4096;

#[test]
#[ignore = "needs root"]
fn slow_connections_from_large_networks_do_not_delay_logins() {
    if std::env::var_os(INSIDE).is_none() {
        return run_in_namespace();
    }
    let farm = SmallFarm::up(Plan {
        // Whether agents answer in time depends on the load of the machine.
        servers: &[],
        bind: Ipv6Addr::LOCALHOST.into(),
        // Only the limits on connections end slow ones before the test does.
        broker: |config, _| {
            config
                .set("limits", "request-timeout", 3600)
                .set("limits", "idle-timeout", 3600)
        },
        ..Plan::ONE_SERVER
    });
    // The first case exceeds the limit of a /48 network, the second the total limit.
    let networks: [(&str, usize, Addresses); 2] = [
        ("one /48 network", 4 * MAX_PER_CLIENT, |n| {
            Ipv6Addr::new(0x2001, 0xdb8, 0, n % 64 * 256, 0, 0, 0, n)
        }),
        ("64 /48 networks", MAX_CONNECTIONS, |n| {
            Ipv6Addr::new(0x2001, 0xdb8, n % 64, 0, 0, 0, 0, n)
        }),
    ];
    for (what, max_open, address) in networks {
        let open = |numbers: std::ops::Range<u16>| {
            let slow = numbers.map(|n| open_slow(address(n), farm.http));
            slow.collect::<Vec<_>>()
        };
        let mut slow = open(0..N_SLOW / 2);
        let slowest = thread::scope(|scope| {
            let opening = scope.spawn(|| open(N_SLOW / 2..N_SLOW));
            let farm = &farm;
            let logins = (0..N_CLIENTS).map(|client| {
                let log_in = move |n| log_in(farm, &format!("user{client}x{n}"));
                scope.spawn(move || (0..LOGINS_PER_CLIENT).map(log_in).max())
            });
            // All threads must have started before the first is awaited.
            let logins: Vec<_> = logins.collect();
            let slowest = logins.into_iter().map(|logins| logins.join().unwrap());
            let slowest = slowest.max().flatten().unwrap();
            slow.extend(opening.join().unwrap());
            slowest
        });
        println!("{N_SLOW} slow connections from {what}: the slowest login took {slowest:.1?}");
        wait_until_limited(&slow, max_open);
    }
}

/// Logs in, and returns the duration.
fn log_in(farm: &SmallFarm, user: &str) -> Duration {
    let request = post("/plain/", "", login_form(user).as_bytes());
    let got = exchange(farm.http, &request);
    assert!(got.text().contains("\nAccess granted\n"), "{}", got.text());
    got.took
}

/// Connects from this address and sends a request without its body.
fn open_slow(from: Ipv6Addr, to: SocketAddr) -> TcpStream {
    let mut stream = connect_from(from, to).unwrap();
    // The daemon may have closed the connection already.
    let _ = stream.write_all(b"POST /plain/ HTTP/1.1\r\nHost: b\r\nContent-Length: 9\r\n\r\n");
    stream
}

/// Runs this test again in a network namespace where all addresses are local.
fn run_in_namespace() {
    let mut inside = command("unshare");
    inside.args(["--net", "bash", "-ec", NAMESPACE, "inside"]);
    inside.arg(std::env::current_exe().unwrap()).arg(TEST);
    inside.env(INSIDE, "1");
    inside.env("X2GOBROKER_BIN_DIR", binaries::folder().unwrap());
    println!("{}", run(&mut inside).unwrap());
}

const INSIDE: &str = "ROBUST_TEST_INSIDE";
const NAMESPACE: &str = r#"
    ulimit -n 16384
    ip link set lo up
    ip -6 route add local 2001:db8::/32 dev lo
    echo 1 >/proc/sys/net/ipv6/ip_nonlocal_bind
    exec "$1" --include-ignored --exact "$2" --nocapture
"#;
