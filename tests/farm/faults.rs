//! Random faults against the real programs, while users log in with passwords.
//!
//! Sessions are rows in a session database, each with a process of its user: thirty real desktops would need a larger
//! machine. Three further people have real ones. `X2GOBROKER_SEED` and `X2GOBROKER_SECONDS` select another run.

mod browser_users;
pub(crate) mod links;
mod operator;
mod users;
mod watcher;

use std::thread;
use std::time::Duration;

use tests::faults::{Account, Schedule, Shape, check, setting};
use tests::lab::{HostName, Lab, SERVICE, WebCa, password};

use crate::mesh::STATE;
use crate::site::{BROKER, LabSite, Setup};
use browser_users::BrowserUsers;
use operator::Operator;
use users::{UNPROVEN_ACCOUNT, Users};

#[test]
#[ignore = "needs root and X2Go software"]
fn promises_hold_under_random_faults() {
    let plan = plan(6);
    run(&Schedule {
        has_labels: plan.seed % 2 == 1,
        ..plan
    });
}

/// Plans a run whose faults last for at most such a part of it.
pub(crate) fn plan(part: u64) -> Schedule {
    let seconds = setting("X2GOBROKER_SECONDS", 120);
    let shape = Shape {
        brokers: 3,
        servers: 5,
        users: 30,
        seconds,
        longest_fault: (seconds / part).clamp(5, 60),
    };
    Schedule {
        shares_the_machine: true,
        ..Schedule::new(setting("X2GOBROKER_SEED", 1), shape)
    }
}

pub(crate) fn run(schedule: &Schedule) {
    let shape = schedule.shape;
    let has_people = schedule.people.is_some();
    let max_of_user = schedule.max_of_user.map(|max| max.to_string());
    let unproven = names_with(schedule, Account::Unproven);
    let mut settings = Vec::from_iter(
        unproven
            .iter()
            .map(|name| ("logins", name.as_str(), UNPROVEN_ACCOUNT)),
    );
    settings.extend(
        max_of_user
            .as_deref()
            .map(|max| ("global", "max-sessions-per-user", max)),
    );
    let ca = WebCa::new("web").unwrap();
    let mut profiles = schedule.profiles(schedule.first_limit, |server| server.to_string());
    if has_people {
        settings.extend(BrowserUsers::SETTINGS);
        profiles += &browser_users::profile(shape);
    }
    let setup = Setup {
        brokers: shape.brokers,
        servers: shape.servers + u8::from(has_people),
        web: has_people.then_some(&ca),
        settings: &settings,
        agent: &|config, server| {
            if server == browser_users::server_of(shape) {
                return config;
            }
            config
                .set("max_sessions", schedule.max_of_server)
                .set("skip_steps", ["cleaner"])
                .set(
                    "session_database",
                    format!("{}/{server}-sessions", Lab::SHARED),
                )
        },
        profiles: &profiles,
        finds_addresses: has_people,
        log: "info",
        ..Setup::default()
    };
    let lab = setup.hosts();
    for host in shape.members() {
        prepare(&lab, host, schedule);
    }
    let mut users = Users::new(&lab, schedule);
    let in_browsers = has_people.then(|| BrowserUsers::new(&lab, shape));
    let operators_host = lab.entrance(BROKER).unwrap();
    let mut site = LabSite::start(lab, setup);
    users.begin();

    thread::scope(|scope| {
        let users = &users;
        let mut operator = Operator::new(&mut site, users);
        for user in 0..shape.users {
            scope.spawn(move || users.act_as(user));
        }
        if let Some(in_browsers) = &in_browsers {
            for (number, name) in (0..).zip(BrowserUsers::NAMES) {
                scope.spawn(move || in_browsers.act_as(users, number, name));
            }
        }
        let end = Duration::from_secs(shape.seconds) + AFTERMATH;
        let watching = has_people.then(|| {
            scope.spawn(move || watcher::watch(users, operators_host, || users.now() < end))
        });
        operator.apply(schedule);
        // The operator keeps the distant server distant.
        watching
            .map(thread::ScopedJoinHandle::join)
            .transpose()
            .unwrap();
    });
    let mut history = users.into_history();
    if let Some(in_browsers) = &in_browsers {
        for status in &mut history.statuses {
            status
                .problems
                .retain(|problem| !in_browsers.explain(shape, problem));
        }
    }
    let summary = check(schedule, &history).unwrap_or_else(|failure| panic!("{failure}"));
    println!("seed {}: {summary}", schedule.seed);
    assert!(summary.reaches(990), "{summary}");
    let last_status = history.statuses.last().map(|status| status.at.as_secs());
    assert!(
        !has_people || last_status > Some(shape.seconds + 60),
        "{last_status:?}"
    );
}

/// Returns the names of the users with such an account.
fn names_with(schedule: &Schedule, account: Account) -> Vec<String> {
    let numbers = (0..schedule.shape.users).filter(|user| schedule.account(*user) == account);
    numbers.map(users::name).collect()
}

/// Gives a host a small disk for its state, and a broker the passwords of the users.
fn prepare(lab: &Lab, host: HostName, schedule: &Schedule) {
    let mut script =
        format!("mount -t tmpfs -o size=1m,mode=700 state {STATE}; chown {SERVICE} {STATE}\n");
    if host.is_broker() {
        let names = (0..schedule.shape.users).map(users::name);
        let lines: Vec<String> = names
            .map(|name| format!("{name}:{}", password(&name)))
            .collect();
        // A cheap hash leaves the CPU to the programs under test.
        script += &format!("echo '{}' | chpasswd -c MD5", lines.join("\n"));
    } else {
        // It polls another database, which takes as much CPU time as the programs under test.
        lab.stop_session_cleaner(host).unwrap();
        for name in names_with(schedule, Account::Denied) {
            script += &format!("\nsed -i '1i DenyUsers {name}' /etc/ssh/sshd_config");
        }
    }
    lab.exec(host, "root", &["sh", "-ec", &script]).unwrap();
}

/// How long the farm is watched after the last fault: a minute, and time to ask each broker.
const AFTERMATH: Duration = Duration::from_secs(70);
