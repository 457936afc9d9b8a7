//! Clients that send requests or read answers slowly or not at all.

use std::io::{ErrorKind, Write as _};
use std::net::TcpStream;
use std::thread;
use std::time::Duration;

use tests::wait::{Progress, now, wait_for};

use crate::raw::{RawAnswer, connect, is_closed, login_form};
use crate::small_farm::{Plan, SmallFarm};

const PLAN: Plan = Plan {
    broker: |config, _| {
        config
            .set("limits", "request-timeout", 1)
            .set("limits", "idle-timeout", 2)
    },
    ..Plan::ONE_SERVER
};
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
const IDLE_TIMEOUT: Duration = Duration::from_secs(2);
/// The shortest timeout for clients that do not read.
const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// Tolerance for a busy machine.
const LATENESS: Duration = Duration::from_secs(15);
/// The interval between two bytes of a slow client.
const PAUSE: Duration = Duration::from_millis(100);

/// Sends a slow request, and returns what was received until the daemon disconnected.
type SlowClient = fn(&SmallFarm) -> RawAnswer;

#[test]
fn slow_clients_are_disconnected_and_others_are_served() {
    let farm = SmallFarm::up(PLAN);
    let farm = &farm;
    thread::scope(|scope| {
        let clients: [(&str, Duration, u16, SlowClient); 4] = [
            ("no byte", IDLE_TIMEOUT, 0, silent),
            ("a slow head", IDLE_TIMEOUT, 0, slow_head),
            ("a slow body", REQUEST_TIMEOUT, 408, slow_body),
            ("a slow chunked body", REQUEST_TIMEOUT, 408, slow_chunks),
        ];
        let clients: Vec<_> = (0..3)
            .flat_map(|_| clients)
            .map(|(what, limit, status, client)| {
                (what, limit, status, scope.spawn(move || client(farm)))
            })
            .collect();
        let mut slowest = Duration::ZERO;
        for turn in 0..20 {
            slowest = slowest.max(farm.log_in(&format!("during{turn}")));
            thread::sleep(PAUSE);
        }
        println!("the slowest of 20 logins meanwhile took {slowest:.1?}");
        for (what, limit, status, client) in clients {
            let got = client.join().unwrap();
            println!(
                "{what}: status {}, disconnected after {:.1?}",
                got.status(),
                got.took
            );
            assert!(got.closed, "{what}: still open after {:?}", got.took);
            assert!(
                got.took + PAUSE > limit,
                "{what}: disconnected after {:?}",
                got.took
            );
            assert!(got.took < limit + LATENESS, "{what}: {:?}", got.took);
            // The daemon may answer an unfinished head with 408 or close without an answer.
            if status != 0 || got.status() != 0 {
                assert_eq!(got.status(), 408, "{what}: {}", got.text());
            }
        }
    });
    farm.log_in("after");
}

#[test]
fn client_that_does_not_read_answers_is_disconnected() {
    let farm = SmallFarm::up(Plan {
        log_level: "broker=debug",
        ..PLAN
    });
    let mut stream = connect(farm.http);
    let form = "task=listsessions&user=alice&password=pw";
    let request = format!(
        "POST /plain/ HTTP/1.1\r\nHost: b\r\nContent-Length: {}\r\n\r\n{form}",
        form.len()
    );
    // More answers than all socket buffers can hold.
    let requests = request.repeat(1000);
    stream.set_write_timeout(Some(PAUSE)).unwrap();
    let (begun, mut at) = (now(), 0);
    // Write errors show that the connection has ended.
    while begun.elapsed() < FILLED_TIMEOUT {
        match stream.write(&requests.as_bytes()[at..]) {
            Ok(n_taken) => at = (at + n_taken) % requests.len(),
            Err(error) if error.kind() == ErrorKind::WouldBlock => {}
            Err(_) => break,
        }
    }
    let begun = now();
    let cut = wait_for(READ_TIMEOUT + LATENESS, || {
        let ended = farm.daemon.log_lines(&["connection ended", "timed out"]);
        Progress::when(!ended.is_empty(), || {
            "the connection is still served".to_owned()
        })
    });
    cut.unwrap();
    println!(
        "disconnected {:.1?} after the last byte was accepted",
        begun.elapsed()
    );
    farm.log_in("after");
}

/// The time to fill all buffers; a busy machine answers some hundred requests per second.
const FILLED_TIMEOUT: Duration = Duration::from_secs(15);

fn silent(farm: &SmallFarm) -> RawAnswer {
    RawAnswer::from(&mut connect(farm.http))
}

fn slow_head(farm: &SmallFarm) -> RawAnswer {
    trickle(
        connect(farm.http),
        &b"POST /plain/ HTTP/1.1\r\nX-Slow: ".repeat(9),
    )
}

fn slow_body(farm: &SmallFarm) -> RawAnswer {
    let mut stream = connect(farm.http);
    let head = "POST /plain/ HTTP/1.1\r\nHost: b\r\nContent-Length: 200\r\n\r\n";
    stream.write_all(head.as_bytes()).unwrap();
    trickle(stream, login_form("slow").repeat(9).as_bytes())
}

fn slow_chunks(farm: &SmallFarm) -> RawAnswer {
    let mut stream = connect(farm.http);
    let head = "POST /plain/ HTTP/1.1\r\nHost: b\r\nTransfer-Encoding: chunked\r\n\r\n";
    stream.write_all(head.as_bytes()).unwrap();
    trickle(stream, "1\r\nx\r\n".repeat(99).as_bytes())
}

/// Sends one byte per `PAUSE` until the daemon answers or closes the connection.
fn trickle(mut stream: TcpStream, bytes: &[u8]) -> RawAnswer {
    let begun = now();
    for byte in bytes {
        let sent = stream.write_all(&[*byte]);
        if sent.is_err() || begun.elapsed() > IDLE_TIMEOUT + LATENESS || has_answer(&stream) {
            break;
        }
        thread::sleep(PAUSE);
    }
    let took = begun.elapsed();
    let got = RawAnswer::from(&mut stream);
    RawAnswer { took, ..got }
}

/// Returns whether the daemon has answered or closed the connection.
fn has_answer(stream: &TcpStream) -> bool {
    let closed = is_closed(stream);
    let answered = stream.peek(&mut [0]).is_ok();
    stream.set_nonblocking(false).unwrap();
    closed || answered
}
