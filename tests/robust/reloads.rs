//! Configuration reloads under load: no dropped requests, and no answer from mixed configurations.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use tests::http::HttpClient;
use tests::wait::{Progress, now, wait_until};

use crate::small_farm::{Plan, SmallFarm};

const N_RELOADS: usize = 50;
const N_CLIENTS: usize = 4;
const N_PROFILES: usize = 20;
const BODY: &str = "task=listsessions&user=alice&password=pw";

/// The results of one client.
#[derive(Default)]
struct Seen {
    n_answers: usize,
    generations: BTreeSet<usize>,
    slowest: Duration,
    faults: Vec<String>,
}

#[test]
fn reloads_under_load_drop_no_request_and_never_mix_configurations() {
    let farm = SmallFarm::up(Plan {
        servers: &[],
        ..Plan::ONE_SERVER
    });
    write_generation(&farm, 0);
    farm.daemon.signal("HUP").unwrap();
    wait_for_generation(&farm, 0);
    let stop = AtomicBool::new(false);
    let begun = now();
    let seen = thread::scope(|scope| {
        let (stop, http) = (&stop, farm.http);
        let clients: Vec<_> = (0..N_CLIENTS)
            .map(|_| scope.spawn(move || ask_until(http, stop)))
            .collect();
        for generation in 1..=N_RELOADS {
            if generation % 10 == 0 {
                // An invalid file in between has no effect.
                farm.site.write("x2gobroker.conf", "[global\nbroken = 1\n");
                farm.daemon.signal("HUP").unwrap();
            }
            write_generation(&farm, generation);
            farm.daemon.signal("HUP").unwrap();
            wait_for_generation(&farm, generation);
        }
        stop.store(true, Ordering::Relaxed);
        let joined = clients.into_iter().map(|client| client.join().unwrap());
        joined.collect::<Vec<Seen>>()
    });
    let took = begun.elapsed();
    let faults: Vec<&String> = seen.iter().flat_map(|seen| &seen.faults).collect();
    let n_answers: usize = seen.iter().map(|seen| seen.n_answers).sum();
    let slowest = seen.iter().map(|seen| seen.slowest).max().unwrap();
    let generations: BTreeSet<usize> = seen.iter().flat_map(|s| s.generations.clone()).collect();
    println!(
        "{N_RELOADS} reloads in {took:.1?}: {n_answers} answers on {N_CLIENTS} connections that \
         stayed open, from {} generations; slowest {slowest:.1?}; {} faults",
        generations.len(),
        faults.len()
    );
    assert!(faults.is_empty(), "{faults:#?}");
    assert!(n_answers > N_RELOADS * N_CLIENTS, "{n_answers}");
    assert!(generations.len() > N_RELOADS / 2, "{generations:?}");
}

/// Writes the profiles of a generation to a new file, then the configuration that names it, so
/// that both change atomically. The query mode changes, too, and with it the listed hosts.
fn write_generation(farm: &SmallFarm, generation: usize) {
    let profiles: String = (0..N_PROFILES)
        .map(|n| format!("[p{n}]\nname=G{generation}-{n}\nhost=s{generation},t{generation}\n\n"))
        .collect();
    let name = format!("profiles-{generation}");
    let path = farm.site.write(&name, &profiles);
    let mode = if generation.is_multiple_of(2) {
        "NONE"
    } else {
        "SSH"
    };
    let config = farm
        .config
        .clone()
        .set("broker_inifile", "session-profiles", path.display())
        .set("global", "default-agent-query-mode", mode);
    farm.site.write("x2gobroker.conf", &config);
}

fn wait_for_generation(farm: &SmallFarm, generation: usize) {
    let mut client = farm.client();
    wait_until(|| match ask(&mut client) {
        // Until the first reload the default profiles are listed.
        Ok(body) => Progress::when(generation_of(&body) == Ok(generation), || body),
        Err(fault) => Progress::Failed(fault),
    });
}

fn ask_until(http: SocketAddr, stop: &AtomicBool) -> Seen {
    let mut seen = Seen::default();
    // All requests use one connection, which must stay open.
    let (mut client, mut connection) = (HttpClient::new(http), None);
    while !stop.load(Ordering::Relaxed) && seen.faults.is_empty() {
        let begun = now();
        match ask(&mut client).and_then(|body| generation_of(&body)) {
            Ok(generation) => {
                seen.n_answers += 1;
                seen.generations.insert(generation);
                seen.slowest = seen.slowest.max(begun.elapsed());
            }
            Err(fault) => seen.faults.push(fault),
        }
        let address = client.local_address();
        if address.is_none() || (connection.is_some() && connection != address) {
            seen.faults.push("the connection was closed".to_owned());
        }
        connection = address;
    }
    seen
}

/// Sends `listsessions`, and returns the body.
fn ask(client: &mut HttpClient) -> Result<String, String> {
    let answer = client.post("/plain/", BODY);
    let answer = answer.map_err(|error| error.to_string())?;
    match answer.status {
        200 => Ok(answer.text()),
        status => Err(format!("{status}: {}", answer.text())),
    }
}

/// Returns the generation of an answer, or an error if it mixes several.
fn generation_of(body: &str) -> Result<usize, String> {
    let names = body.lines().filter_map(|line| line.strip_prefix("name=G"));
    let generations: Vec<&str> = names.filter_map(|name| name.split('-').next()).collect();
    let Some(&first) = generations.first() else {
        return Err(format!("no profiles: {body}"));
    };
    let generation: usize = first
        .parse()
        .map_err(|_error| format!("unexpected profile name: {body}"))?;
    let hosts = if generation.is_multiple_of(2) {
        format!("s{generation},t{generation}")
    } else {
        format!("s{generation}")
    };
    let n_hosts = body.matches(&format!("host={hosts}\n")).count();
    let is_whole = generations.len() == N_PROFILES
        && generations.iter().all(|other| *other == first)
        && n_hosts == N_PROFILES
        && body.contains("END_USER_SESSIONS\n");
    if is_whole {
        Ok(generation)
    } else {
        Err(format!("old and new in one answer: {body}"))
    }
}
