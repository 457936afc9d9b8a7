//! Records what an operator sees while a schedule runs.

use std::time::Duration;

use proto::Problem;
use serde::Deserialize;
use tests::faults::Status;
use tests::lab::{Entrance, HostName, SERVICE};
use tests::process::run;

use super::browser_users::server_of;
use super::users::Users;
use crate::mesh::{OPERATOR, program};

/// The parts of `x2gobrokerctl --json status` that the invariants are about.
#[derive(Deserialize)]
struct Farm {
    servers: Vec<Server>,
    problems: Vec<Problem>,
}

#[derive(Deserialize)]
struct Server {
    node: String,
    state: String,
    reason: String,
}

/// Asks one broker after the other from the operator's host, for as long as `goes_on`.
pub(super) fn watch(users: &Users<'_>, host: Entrance, goes_on: impl Fn() -> bool) {
    let shape = users.schedule.shape;
    for broker in shape
        .brokers()
        .into_iter()
        .cycle()
        .take_while(|_| goes_on())
    {
        let begun = users.now();
        let argv = [
            &program("x2gobrokerctl"),
            "--identity",
            OPERATOR,
            "--broker",
            &format!("{broker}:7465"),
            "--json",
            "status",
        ];
        let output = run(&mut host.command(SERVICE, &argv).unwrap());
        // A late answer describes no certain moment.
        if let Some(json) = output.ok().filter(|_| users.now() < begun + PAUSE) {
            let farm: Farm = serde_json::from_str(&json).unwrap();
            let is_blamed = |host: &HostName| {
                let mut servers = farm.servers.iter();
                servers.any(|server| {
                    let is_for_starts = BLAMED.iter().any(|reason| server.reason.contains(reason));
                    server.node == host.to_string() && server.state == "not ready" && is_for_starts
                })
            };
            users.record().history.statuses.push(Status {
                at: begun,
                broker,
                not_ready: shape
                    .servers()
                    .into_iter()
                    .chain([server_of(shape)])
                    .filter(is_blamed)
                    .collect(),
                // Operators don't see these. A relayed link is among the problems.
                suspect: Vec::new(),
                relayed: Vec::new(),
                problems: farm.problems,
            });
        }
        users.pause_until(begun + PAUSE);
    }
}

const PAUSE: Duration = Duration::from_secs(2);
/// The reasons of a server on which sessions do not start.
const BLAMED: [&str; 2] = ["got no session here", "sessions do not start"];
