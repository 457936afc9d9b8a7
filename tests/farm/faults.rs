//! Random faults against the real programs, while users log in with passwords.
//!
//! Sessions are rows in a session database, each with a process of its user: thirty real desktops would need a larger
//! machine. `X2GOBROKER_SEED` and `X2GOBROKER_SECONDS` select another run.

mod operator;
mod users;

use std::thread;

use tests::faults::{Schedule, Shape, check, setting};
use tests::lab::{HostName, Lab, SERVICE, farm_user, password};

use crate::mesh::STATE;
use crate::site::{LabSite, Setup};
use operator::Operator;
use users::Users;

#[test]
#[ignore = "needs root and X2Go software"]
fn promises_hold_under_random_faults() {
    let seconds = setting("X2GOBROKER_SECONDS", 120);
    let shape = Shape {
        brokers: 3,
        servers: 5,
        users: 30,
        seconds,
        longest_fault: (seconds / 6).clamp(5, 60),
    };
    let schedule = Schedule {
        shares_the_machine: true,
        ..Schedule::new(setting("X2GOBROKER_SEED", 1), shape)
    };
    let max_of_user = schedule.max_of_user.map(|max| max.to_string());
    let limit = max_of_user
        .as_deref()
        .map(|max| ("global", "max-sessions-per-user", max));
    let setup = Setup {
        brokers: shape.brokers,
        servers: shape.servers,
        settings: limit.as_slice(),
        agent: &|config, server| {
            config.set("max_sessions", schedule.max_of_server).set(
                "session_database",
                format!("{}/{server}-sessions", Lab::SHARED),
            )
        },
        profiles: &shape.profiles(schedule.first_limit, |server| server.to_string()),
        log: "info",
        ..Setup::default()
    };
    let lab = setup.hosts();
    for host in shape.members() {
        prepare(&lab, host, shape);
    }
    let mut users = Users::new(&lab, &schedule);
    let mut site = LabSite::start(lab, setup);
    users.begin();

    thread::scope(|scope| {
        for user in 0..shape.users {
            let users = &users;
            scope.spawn(move || users.act_as(user));
        }
        Operator::new(&mut site, &users).apply(&schedule);
    });
    let history = users.into_history();
    let summary = check(&schedule, &history).unwrap_or_else(|failure| panic!("{failure}"));
    println!("seed {}: {summary}", schedule.seed);
    assert!(summary.reaches(990), "{summary}");
}

/// Gives a host a small disk for its state, and a broker the passwords of the users.
fn prepare(lab: &Lab, host: HostName, shape: Shape) {
    let mut script =
        format!("mount -t tmpfs -o size=1m,mode=700 state {STATE}; chown {SERVICE} {STATE}\n");
    if host.is_broker() {
        let names = (1..=shape.users).map(|number| farm_user(number.into()));
        let lines: Vec<String> = names
            .map(|name| format!("{name}:{}", password(&name)))
            .collect();
        // A cheap hash leaves the CPU to the programs under test.
        script += &format!("echo '{}' | chpasswd -c MD5", lines.join("\n"));
    } else {
        // It polls another database, which takes as much CPU time as the programs under test.
        script += "pkill -x x2gocleansessio || true";
    }
    lab.exec(host, "root", &["sh", "-ec", &script]).unwrap();
}
