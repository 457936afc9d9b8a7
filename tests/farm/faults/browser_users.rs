//! People with real desktops, beside those of the schedule: sshd, x2goserver and x2gobroker-screen on a further server.
//!
//! They meet the faults of the brokers and of the network. The schedule's checker does not know them, so they check
//! their own results.

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::time::Duration;

use proto::{Code, Problem, START_SETTLED};
use tests::config::Setting;
use tests::faults::{Conditions, Fault, Habits, Manner, Shape, Visit};
use tests::lab::{Entrance, HostName, Lab};
use tests::process::run;
use tests::wait::{Progress, TIMEOUT, wait_until};

use super::users::Users;
use crate::autologin::take_keys_only;
use crate::browser_desktop::install_desk;
use crate::browser_desktop::tab::{Tab, Tabs};

pub(super) struct BrowserUsers {
    tabs: Tabs,
    server: Entrance,
    /// Those who were admitted, but got no desktop that lasted.
    have_failed: Mutex<BTreeSet<String>>,
}

/// Returns the server with the real desktops.
pub(super) fn server_of(shape: Shape) -> HostName {
    HostName::server(shape.servers + 1)
}

pub(super) fn profile(shape: Shape) -> String {
    let server = server_of(shape);
    format!(
        "[office]\nhost={server}\ncommand=/usr/local/bin/desk\nrootless=false\nbroker-session-autologin=true\n"
    )
}

/// Lets that server be cut off together with the schedule's last one, so that it bridges no partition.
pub(super) fn with_server(shape: Shape, conditions: &Conditions) -> Conditions {
    let mut conditions = conditions.clone();
    for fault in &mut conditions.0 {
        if let Fault::Cut(one, other, _) = fault {
            for side in [one, other] {
                if side.contains(&HostName::server(shape.servers)) {
                    side.push(server_of(shape));
                }
            }
        }
    }
    conditions
}

impl BrowserUsers {
    pub(super) const NAMES: [&str; 3] = ["alice", "bob", BROKEN];
    pub(super) const SETTINGS: [Setting<'static>; 2] = [
        ("http", "https-bind", "0.0.0.0:8443"),
        ("http", "browser-desktops", "yes"),
    ];

    pub(super) fn new(lab: &Lab, shape: Shape) -> Self {
        let server = server_of(shape);
        take_keys_only(lab, server);
        install_desk(lab, server);
        lab.exec(server, BROKEN, &["touch", "broken"]).unwrap();
        Self {
            tabs: Tabs::new(lab),
            server: lab.entrance(server).unwrap(),
            have_failed: Mutex::new([BROKEN.to_owned()].into()),
        }
    }

    /// Returns after the end of the schedule.
    pub(super) fn act_as(&self, users: &Users<'_>, number: u16, name: &str) {
        let schedule = users.schedule;
        let mut habits = Habits::new(schedule, schedule.shape.users + number);
        let mut rng = fastrand::Rng::with_seed(schedule.seed ^ u64::from(number));
        let mut open_tabs = Vec::new();
        let mut n_visits = 0;
        while users.now().as_secs() < schedule.shape.seconds {
            let visit = habits.visit(&users.record().history);
            open_tabs = self.visit(users, name, &visit, open_tabs);
            let desktops = self.desktops(name);
            assert!(desktops.len() <= 1, "{name} has {desktops:#?}");
            n_visits += 1;
            if desktops.is_empty() {
                self.note_failure(name);
            }
            users.pause_until(users.now() + Duration::from_millis(rng.u64(0..8000)));
            match rng.u8(0..8) {
                0 => self.tabs.log_out(visit.requests[0][0], name),
                1 => self.end_desktop(name),
                2..=4 => open_tabs.clear(),
                _ => {}
            }
            // Often longer than a desktop waits for a reload.
            users.pause_until(users.now() + Duration::from_millis(rng.u64(0..30_000)));
        }
        drop(open_tabs);
        if name != BROKEN {
            users.pause_until(Duration::from_secs(schedule.shape.seconds) + RECOVERY);
            self.second_tab_resumes_nothing(name);
        }
        wait_until(|| {
            let left = self.leftovers(name);
            Progress::when(left.is_empty(), || format!("{name} still has {left:#?}"))
        });
        println!("{name} has come {n_visits} times");
    }

    /// Returns whether a problem is a true report of these users' failed starts.
    pub(super) fn explain(&self, shape: Shape, problem: &Problem) -> bool {
        let have_failed = self.have_failed.lock().unwrap();
        let text = problem.to_string();
        let mut named = Self::NAMES.into_iter().filter(|name| text.contains(name));
        let is_ours = match problem.code {
            Code::SessionsDoNotStart => problem.host == server_of(shape).to_string(),
            Code::ProfileFails => problem.section.as_deref() == Some("office"),
            _ => false,
        };
        is_ours && have_failed.len() > 1 && named.all(|name| have_failed.contains(name))
    }

    fn note_failure(&self, name: &str) {
        self.have_failed.lock().unwrap().insert(name.to_owned());
    }

    /// Returns the tabs that stay open.
    fn visit(&self, users: &Users<'_>, name: &str, visit: &Visit, earlier: Vec<Tab>) -> Vec<Tab> {
        let begun = users.now();
        let open = |broker: &HostName| self.tabs.open(*broker, name, "profile=office");
        let first = visit.requests.iter().map(|brokers| open(&brokers[0]));
        let mut tabs = Vec::from_iter(first);
        match visit.manner {
            Manner::Straight => {}
            Manner::WalksAway(after) => {
                users.pause_until(begun + after);
                return Vec::new();
            }
            Manner::Reloads(after) | Manner::OpensTwoTabs(after) => {
                users.pause_until(begun + after);
                if let Manner::Reloads(_) = visit.manner {
                    tabs.clear();
                }
                tabs.extend(visit.requests[0].last().map(open));
            }
        }
        let expected = if name == BROKEN {
            BROKEN_TEXT
        } else {
            "picture"
        };
        // Each tab has to come to a result.
        let results = Vec::from_iter(tabs.iter().map(|tab| tab.wait(expected, TIMEOUT).is_ok()));
        let report = || String::from_iter(tabs.iter().map(Tab::diagnostics));
        for (tab, is_served) in tabs.iter().zip(&results) {
            assert!(
                *is_served || tab.is_closed(),
                "{name} still waits: {}",
                report()
            );
        }
        let history = &users.record().history;
        let since = begun.saturating_sub(RECOVERY);
        if history.always(since, users.now(), |conditions| {
            conditions.0.iter().all(spares_us)
        }) {
            // Of two tabs, the one that has started a broken desktop may have been replaced by the other.
            let is_excused = name == BROKEN && (tabs.len() > 1 || visit.manner != Manner::Straight);
            assert!(
                results.contains(&true) || is_excused,
                "{name} is not served: {}",
                report()
            );
            let has_reason = |tab: &Tab| !tab.is_closed() || tab.has_seen(r#""is":"end""#);
            assert!(
                tabs.iter().all(has_reason),
                "{name} is told nothing: {}",
                report()
            );
        }
        drop(earlier);
        tabs
    }

    /// A schedule may leave no time without faults, so this follows it.
    fn second_tab_resumes_nothing(&self, name: &str) {
        let shown = [(); 2].map(|()| {
            let tab = self.tabs.open(HostName::broker(1), name, "profile=office");
            let is_shown = tab.wait("picture", TIMEOUT).is_ok();
            assert!(is_shown, "{name} is not served: {}", tab.diagnostics());
            (self.processes(name, "nxproxy"), tab)
        });
        assert_eq!(shown[0].0, shown[1].0, "the desktop of {name} was resumed");
    }

    /// As a logout in the desktop does.
    fn end_desktop(&self, name: &str) {
        // The agent learns of a desktop some time after its start.
        let age = (START_SETTLED * 2).as_secs().to_string();
        let has_lasted = ["pgrep", "--older", &age, "-u", name, "-x", "x2goagent"];
        if run(&mut self.server.command("root", &has_lasted).unwrap()).is_err() {
            self.note_failure(name);
        }
        wait_until(|| {
            let end = ["pkill", "-u", name, "-x", "xterm"];
            let _or_none = run(&mut self.server.command("root", &end).unwrap());
            Progress::when(
                self.n_processes(name, "x2goagent|x2goruncommand") == 0,
                String::new,
            )
        });
    }

    /// Returns their command lines. A child that x2goagent has just forked has the same.
    fn desktops(&self, name: &str) -> BTreeSet<String> {
        let found = self.processes(name, "x2goagent");
        let commands = found
            .lines()
            .filter_map(|line| Some(line.split_once(' ')?.1));
        // One that is ending has no command line.
        commands
            .filter(|it| it.contains("-name"))
            .map(str::to_owned)
            .collect()
    }

    /// Returns the processes that should have ended with the user's last tab. A sound server stays as long as its desktop.
    fn leftovers(&self, name: &str) -> Vec<String> {
        let desktops = self.desktops(name);
        let serves_desktop = |line: &str| {
            line.split_once(" --serve-sound ")
                .is_some_and(|(_, session)| desktops.iter().any(|it| it.contains(session)))
        };
        self.processes(name, "Xtigervnc|nxproxy|x2gobroker-scre")
            .lines()
            .filter(|line| !serves_desktop(line))
            .map(str::to_owned)
            .collect()
    }

    fn n_processes(&self, name: &str, pattern: &str) -> usize {
        self.processes(name, pattern).lines().count()
    }

    fn processes(&self, name: &str, pattern: &str) -> String {
        let list = ["pgrep", "--list-full", "-u", name, "-x", pattern];
        let found = run(&mut self.server.command("root", &list).unwrap());
        found.unwrap_or_default()
    }
}

/// Returns whether a fault concerns only the schedule's servers.
fn spares_us(fault: &Fault) -> bool {
    match fault {
        Fault::Cut(..) | Fault::KillAuthservice(_) | Fault::StallAuthservice(_) => false,
        Fault::Delay(..) | Fault::NoAccounts(_) | Fault::Crashes(_) => true,
        Fault::Loss(host)
        | Fault::Kill(host)
        | Fault::Stop(host)
        | Fault::Stall(host)
        | Fault::PowerCut(host)
        | Fault::FullDisk(host)
        | Fault::NewAddress(host) => host.is_server(),
    }
}

/// This user's desktop ends at once.
const BROKEN: &str = "carol";
const BROKEN_TEXT: &str = "Your desktop has ended right after its start.";
/// After this time, no effect of a fault may be left.
const RECOVERY: Duration = Duration::from_secs(30);
