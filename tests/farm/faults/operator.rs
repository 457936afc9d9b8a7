//! Applies the steps of a schedule to a lab.

use std::time::Duration;

use tests::faults::{Conditions, Fault, Schedule, Step};
use tests::lab::{HostName, SERVICE};

use super::browser_users::with_server;
use super::links::Links;
use super::users::Users;
use crate::firewall;
use crate::mesh::{OPERATOR, PROFILES_PATH, STATE, program};
use crate::site::{BROKER, LabSite};

pub(super) struct Operator<'a> {
    site: &'a mut LabSite,
    users: &'a Users<'a>,
    /// The faults that have been applied.
    conditions: Conditions,
    links: Links,
    /// The server that should be drained.
    drained: Option<HostName>,
}

impl<'a> Operator<'a> {
    pub(super) fn new(site: &'a mut LabSite, users: &'a Users<'a>) -> Self {
        let mut links = Links::default();
        for server in site.lab.servers() {
            links.set_delay(&site.lab, server, users.schedule.distance_of(server));
        }
        Self {
            site,
            users,
            links,
            conditions: Conditions::default(),
            drained: None,
        }
    }

    /// Applies each step at its time. In the end, repairs everything.
    pub(super) fn apply(&mut self, schedule: &Schedule) {
        for (at, step) in &schedule.steps {
            self.users.pause_until(*at);
            match step {
                Step::Begin(fault) => self.begin(fault),
                Step::End(fault) => self.end(fault),
                Step::Drain(server) => self.drain(*server),
                Step::Limit(limit) => self.set_limit(schedule, *limit),
            }
        }
        self.users
            .pause_until(Duration::from_secs(schedule.shape.seconds));
        for fault in self.conditions.0.clone() {
            self.end(&fault);
        }
    }

    /// The history has a fault from before it is applied until after it is repaired.
    fn begin(&mut self, fault: &Fault) {
        let mut next = self.conditions.clone();
        next.0.push(fault.clone());
        self.users.record().history.begin(self.users.now(), fault);
        self.change(&next);
        // Clients know only the first address of a broker.
        if let Fault::NewAddress(host) = fault
            && host.is_server()
        {
            self.links.move_server(&self.site.lab, *host);
        }
        self.users.end_lost_sessions();
    }

    fn end(&mut self, fault: &Fault) {
        let mut next = self.conditions.clone();
        let idx = next.0.iter().position(|other| other == fault);
        next.0.remove(idx.unwrap());
        self.change(&next);
        self.users.record().history.end(self.users.now(), fault);
    }

    fn change(&mut self, now: &Conditions) {
        let before = std::mem::replace(&mut self.conditions, now.clone());
        let shape = self.users.schedule.shape;
        firewall::change(
            &self.site.lab,
            &with_server(shape, &before),
            &with_server(shape, now),
        );
        let lab = &self.site.lab;
        for host in [lab.brokers(), lab.servers()].concat() {
            let is_full = now.has(&Fault::FullDisk(host));
            if is_full != before.has(&Fault::FullDisk(host)) {
                let fill = format!("cat /dev/zero >{STATE}/filler || true");
                let empty = format!("rm {STATE}/filler");
                self.site.script(host, if is_full { &fill } else { &empty });
            }
            let delay = self.users.schedule.distance_of(host) + now.delay_of(host);
            self.links.set_delay(&self.site.lab, host, delay);
            let has_none = now.has(&Fault::NoAccounts(host));
            if has_none != before.has(&Fault::NoAccounts(host)) {
                self.site.script(
                    host,
                    if has_none {
                        HIDE_ACCOUNTS
                    } else {
                        SHOW_ACCOUNTS
                    },
                );
            }
            self.change_program(host, &before, now);
            if host.is_broker() {
                self.change_authservice(host, &before, now);
            }
        }
    }

    fn change_program(&mut self, host: HostName, before: &Conditions, now: &Conditions) {
        let program = self.site.program(host);
        match (before.runs(host), now.runs(host)) {
            (true, false) if now.has(&Fault::Stop(host)) && before.works(host) => {
                program.terminate().unwrap();
            }
            (true, false) => program.kill().unwrap(),
            (false, true) => {
                // As systemd does if a stop takes too long.
                program.kill().unwrap();
                if host.is_server() {
                    self.site.start_agent(host);
                } else {
                    self.site.start_replica(host);
                }
            }
            _ => {}
        }
        let is_stalled = |it: &Conditions| it.runs(host) && !it.works(host);
        if now.runs(host) && is_stalled(now) != is_stalled(before) {
            let signal = if is_stalled(now) { "STOP" } else { "CONT" };
            self.site.program(host).signal(signal).unwrap();
        }
    }

    fn change_authservice(&mut self, host: HostName, before: &Conditions, now: &Conditions) {
        let runs = |it: &Conditions| !it.has(&Fault::KillAuthservice(host));
        match (runs(before), runs(now)) {
            (true, false) => self.site.authservice(host).kill().unwrap(),
            (false, true) => self.site.start_authservice(host),
            _ => {}
        }
        let is_stalled = |it: &Conditions| runs(it) && it.has(&Fault::StallAuthservice(host));
        if is_stalled(now) != is_stalled(before) {
            let signal = if is_stalled(now) { "STOP" } else { "CONT" };
            self.site.authservice(host).signal(signal).unwrap();
        }
    }

    /// Ends the last drain, and starts another. Leaves out a server that the operator can't reach.
    fn drain(&mut self, wanted: Option<HostName>) {
        if let Some(server) = self.drained {
            if !self.order(server, "undrain") {
                return;
            }
            self.drained = None;
            self.users
                .record()
                .history
                .set_drained(self.users.now(), server, false);
        }
        if let Some(server) = wanted {
            self.drained = wanted;
            self.users
                .record()
                .history
                .set_drained(self.users.now(), server, true);
            self.order(server, "drain");
        }
    }

    /// Returns whether the command has succeeded.
    fn order(&self, server: HostName, command: &str) -> bool {
        let (program, node) = (program("x2gobrokerctl"), server.to_string());
        let argv = [&program, "--identity", OPERATOR, "--node", &node, command];
        self.conditions.can_call(BROKER, server)
            && self.site.lab.exec(BROKER, SERVICE, &argv).is_ok()
    }

    fn set_limit(&self, schedule: &Schedule, limit: u32) {
        self.users
            .record()
            .history
            .set_limit(self.users.now(), limit);
        let text = schedule.profiles(limit, |server| server.to_string());
        for broker in schedule.shape.brokers() {
            self.site
                .lab
                .write(broker, SERVICE, PROFILES_PATH, &text)
                .unwrap();
        }
    }
}

const HIDE_ACCOUNTS: &str = "sed -i 's/^user[0-9]/#&/' /etc/passwd";
const SHOW_ACCOUNTS: &str = "sed -i 's/^#user/user/' /etc/passwd";
