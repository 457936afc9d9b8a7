//! The servers, sessions and logins of one morning. They are the same for every policy.
//!
//! Memory is in 10^9 bytes, CPU in reference cores, and time in seconds from the first login.

use std::ops::Range;

use super::session::{Curve, Profile, Session};
use crate::rng::Rng;

/// A kind of morning. Its logins fill the farm to a share of what it can hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Day {
    /// Users of very different sizes arrive during three hours.
    Slow,
    /// A class logs in within two minutes, and starts its program some minutes later. The farm has never seen its profile.
    NewClass,
    /// The same class was there yesterday.
    KnownClass,
    /// The class uses the profile of everybody else, and needs much more than they do.
    ClassInCommonProfile,
    /// A new class on a farm that has one server of several times the size of the others.
    OneLargeServer,
    /// The same farm with a class in the common profile.
    OneLargeServerInCommonProfile,
    /// Light users may use all servers. Heavy users need 16 GB, and may use only some.
    LightAndHeavy,
    /// Users have left jobs running, in suspended sessions and over SSH. Cores are the scarce resource.
    Jobs,
    /// Some servers are full of suspended sessions, which are partly in swap. Their users come back after the new ones.
    Suspended,
    /// A quota on `user.slice`, or the hypervisor, takes most cores of some servers. A known class needs mostly cores.
    FewCores,
    /// The same with a class that the farm has never seen.
    FewCoresNewClass,
}

#[derive(Clone, Debug)]
pub(super) struct Machine {
    pub(super) cores: u32,
    pub(super) mhz: u32,
    pub(super) memory: f64,
    /// `MemoryMax` of `user.slice`.
    pub(super) memory_limit: Option<f64>,
    /// Whether one user's threads wait at a `CPUQuota`, which the kernel counts as pressure.
    pub(super) has_throttled_user: bool,
    /// `CPUQuota` of `user.slice`, in cores.
    pub(super) core_limit: Option<f64>,
    /// The cores that the hypervisor withholds.
    pub(super) stolen: f64,
    /// The CPU demand of jobs outside all sessions, and when they run.
    pub(super) jobs: f64,
    pub(super) job_times: Vec<Range<f64>>,
    pub(super) takes_heavy: bool,
    /// The sessions that are there before the first login.
    pub(super) residents: Vec<Session>,
    /// The sessions of the day before.
    pub(super) yesterday: Vec<Session>,
}

#[derive(Debug)]
pub(super) struct Morning {
    pub(super) machines: Vec<Machine>,
    /// Sorted by time.
    pub(super) logins: Vec<Session>,
    /// The time between two measurements of the agents. It is longer than in reality, to save time.
    pub(super) interval: f64,
}

/// What the sessions of a group of users need. Their sizes are log-normally distributed.
#[derive(Clone, Copy, Debug)]
struct Group {
    profile: Profile,
    memory: f64,
    cpu: f64,
    spread: f64,
}

/// Draws the parts of a morning.
struct Generator {
    rng: Rng,
    fill: f64,
    n_users: usize,
    machines: Vec<Machine>,
}

impl Day {
    /// Without those that have few cores.
    pub(super) const ALL: [Self; 9] = [
        Self::Slow,
        Self::NewClass,
        Self::KnownClass,
        Self::ClassInCommonProfile,
        Self::OneLargeServer,
        Self::OneLargeServerInCommonProfile,
        Self::LightAndHeavy,
        Self::Jobs,
        Self::Suspended,
    ];
}

impl Machine {
    pub(super) fn new((cores, memory): (u32, f64), mhz: u32) -> Self {
        Self {
            cores,
            mhz,
            memory,
            memory_limit: None,
            has_throttled_user: false,
            core_limit: None,
            stolen: 0.0,
            jobs: 0.0,
            job_times: Vec::from([f64::MIN..f64::MAX]),
            takes_heavy: true,
            residents: Vec::new(),
            yesterday: Vec::new(),
        }
    }

    pub(super) fn jobs_at(&self, now: f64) -> f64 {
        self.jobs * f64::from(self.job_times.iter().any(|time| time.contains(&now)))
    }

    /// Returns the memory that sessions can have.
    pub(super) fn memory_for_users(&self) -> f64 {
        self.memory_limit.unwrap_or(self.memory - SYSTEM_MEMORY)
    }

    pub(super) fn capacity(&self) -> f64 {
        let cores = f64::from(self.cores) - self.stolen;
        self.core_limit.map_or(cores, |limit| limit.min(cores)) * self.speed()
    }

    pub(super) fn speed(&self) -> f64 {
        f64::from(self.mhz) / 2400.0
    }

    pub(super) fn takes(&self, profile: Profile) -> bool {
        profile != Profile::Heavy || self.takes_heavy
    }
}

impl Morning {
    pub(super) fn draw(day: Day, n_servers: usize, fill: f64, seed: u64) -> Self {
        let mut farm = Generator {
            rng: Rng::new(seed, 100 * n_servers as u64 + day as u64),
            fill,
            n_users: 0,
            machines: Vec::new(),
        };
        farm.add_machines(day, n_servers);
        let desktop = farm.desktop();
        farm.add_residents(day, desktop);
        let mut logins = farm.logins(day, desktop);
        logins.sort_by(|a, b| a.login_at.total_cmp(&b.login_at));
        let end = logins.last().map_or(0.0, |last| last.login_at);
        Self {
            machines: farm.machines,
            logins,
            interval: (end / 100.0).max(10.0),
        }
    }
}

impl Generator {
    fn between(&mut self, least: f64, most: f64) -> f64 {
        least + (most - least) * self.rng.unit()
    }

    fn add_machines(&mut self, day: Day, n_servers: usize) {
        for number in 0..n_servers {
            let (cores, memory) = match (day, number) {
                (Day::OneLargeServer | Day::OneLargeServerInCommonProfile, 0) => (96, 768.0),
                (Day::OneLargeServer | Day::OneLargeServerInCommonProfile, _) => {
                    SIZES[self.rng.below(4)]
                }
                // Every farm has a server for heavy users.
                (Day::LightAndHeavy, 0) => SIZES[SIZES.len() - 1 - self.rng.below(4)],
                _ => SIZES[self.rng.below(SIZES.len())],
            };
            let is_limited = number > 0 && self.rng.unit() < 0.1;
            let mut machine = Machine::new((cores, memory), 2000 + 100 * self.rng.below(12) as u32);
            machine.memory_limit = is_limited.then_some(memory / 2.0);
            machine.has_throttled_user = self.rng.unit() < 0.1;
            machine.takes_heavy = number == 0 || self.rng.unit() < 0.7;
            if matches!(day, Day::FewCores | Day::FewCoresNewClass) && number % 2 == 1 {
                let cores = f64::from(cores);
                machine.core_limit =
                    (self.rng.unit() < 0.7).then(|| self.between(0.15, 0.6) * cores);
                if machine.core_limit.is_none() || self.rng.unit() < 0.5 {
                    machine.stolen = self.between(0.5, 0.85) * cores;
                }
            }
            self.machines.push(machine);
        }
    }

    fn total(&self, amount: impl Fn(&Machine) -> f64) -> f64 {
        self.machines.iter().map(amount).sum()
    }

    /// Returns users of this size. If they filled all memory, they would take between a quarter and two thirds of the cores.
    fn group(&mut self, profile: Profile, memory: f64, spread: f64) -> Group {
        let cores_per_gb = self.total(Machine::capacity) / self.total(Machine::memory_for_users);
        Group {
            profile,
            memory,
            cpu: memory * cores_per_gb * self.between(0.25, 0.67),
            spread,
        }
    }

    fn desktop(&mut self) -> Group {
        let memory = self.between(1.0, 3.0);
        self.group(Profile::Desktop, memory, 0.6)
    }

    fn session(&mut self, group: Group, login_at: f64, grows_after: f64) -> Session {
        let median = (-group.spread * group.spread / 2.0).exp();
        self.n_users += 1;
        Session {
            number: self.n_users,
            user: self.n_users,
            profile: group.profile,
            login_at,
            visits: Vec::from([login_at..f64::MAX]),
            curve: Curve::Step(grows_after),
            memory: group.memory * self.rng.logn(median, group.spread),
            cpu: group.cpu * self.rng.logn(median, group.spread),
            suspended: None,
        }
    }

    /// Returns grown sessions that take up to a share of a machine's memory, and of its cores.
    fn old_sessions(&mut self, server: usize, group: Group, share: f64) -> Vec<Session> {
        let machine = &self.machines[server];
        let (mut memory, mut cpu) = (machine.memory_for_users(), machine.capacity());
        let (least_memory, least_cpu) = ((1.0 - share) * memory, (1.0 - share) * cpu);
        let mut sessions = Vec::new();
        loop {
            let session = self.session(group, -4.0 * 3600.0, 0.0);
            (memory, cpu) = (memory - session.memory, cpu - session.cpu);
            if memory < least_memory || cpu < least_cpu {
                return sessions;
            }
            sessions.push(session);
        }
    }

    fn add_residents(&mut self, day: Day, desktop: Group) {
        for server in 0..self.machines.len() {
            let is_special = self.rng.unit() < 0.35;
            let share = match day {
                Day::Suspended if is_special => self.between(0.6, 0.9),
                Day::Jobs => self.between(0.05, 0.2),
                // It was rebooted.
                _ if self.rng.unit() < 0.15 => 0.0,
                _ => self.between(0.15, 0.5),
            };
            let mut residents = self.old_sessions(server, desktop, share);
            if day == Day::Suspended && is_special {
                let swapped = self.between(0.3, 0.9);
                for session in &mut residents {
                    session.suspended = Some(swapped);
                }
            }
            if day == Day::Jobs && is_special {
                let cpu = self.between(0.4, 0.8) * self.machines[server].capacity();
                match residents.first_mut().filter(|_| self.rng.unit() < 0.7) {
                    Some(session) => (session.cpu, session.suspended) = (cpu, Some(0.0)),
                    None => self.machines[server].jobs = cpu,
                }
            }
            self.machines[server].residents = residents;
        }
    }

    fn add_yesterday(&mut self, group: Group) {
        for server in 0..self.machines.len() {
            if self.machines[server].takes(group.profile) {
                let sessions = self.old_sessions(server, group, 0.5);
                self.machines[server].yesterday.extend(sessions);
            }
        }
    }

    /// Returns how many more users of a group fill the farm. Each machine holds as many as its scarcer resource allows.
    fn n_to_fill(&self, group: Group) -> f64 {
        self.total(|machine| {
            let residents = machine.residents.iter();
            let memory: f64 = residents.clone().map(|session| session.memory).sum();
            let cpu: f64 = residents.map(|session| session.cpu).sum();
            let by_memory = (self.fill * machine.memory_for_users() - memory) / group.memory;
            by_memory.min((self.fill * machine.capacity() - cpu - machine.jobs) / group.cpu)
        })
    }

    fn logins(&mut self, day: Day, desktop: Group) -> Vec<Session> {
        match day {
            Day::Slow => self.wave(desktop, 1.0, 3.0 * 3600.0),
            Day::Suspended => self.wave(desktop, 1.0, 1200.0),
            Day::NewClass | Day::KnownClass | Day::OneLargeServer => {
                let size = self.between(2.0, 8.0);
                let class = self.group(Profile::Class, size, 0.1);
                if day == Day::KnownClass {
                    self.add_yesterday(class);
                }
                self.wave(class, 1.0, 120.0)
            }
            Day::ClassInCommonProfile | Day::OneLargeServerInCommonProfile => {
                let size = self.between(4.0, 8.0);
                let class = self.group(Profile::Desktop, size, 0.1);
                self.wave(class, 1.0, 120.0)
            }
            Day::LightAndHeavy => {
                let heavy = self.group(Profile::Heavy, 16.0, 0.2);
                self.add_yesterday(heavy);
                let for_heavy = self.total(|it| f64::from(it.takes_heavy) * it.memory_for_users());
                let part = 0.6 * for_heavy / self.total(Machine::memory_for_users);
                let mut logins = self.wave(heavy, part, 900.0);
                logins.extend(self.wave(desktop, 1.0 - part, 900.0));
                logins
            }
            Day::Jobs | Day::FewCores | Day::FewCoresNewClass => {
                let computing = Group {
                    profile: Profile::Class,
                    cpu: 4.0 * desktop.cpu,
                    ..desktop
                };
                if day == Day::FewCores {
                    self.add_yesterday(computing);
                }
                let seconds = if day == Day::Jobs { 1800.0 } else { 120.0 };
                self.wave(computing, 1.0, seconds)
            }
        }
    }

    /// Returns at least one login, within so many seconds. Together they take a `part` of the room that is to be filled.
    fn wave(&mut self, group: Group, part: f64, seconds: f64) -> Vec<Session> {
        let n_logins = (part * self.n_to_fill(group)).round().max(1.0) as usize;
        let login = |_| {
            let (login_at, grows_after) = (self.between(0.0, seconds), self.between(180.0, 600.0));
            self.session(group, login_at, grows_after)
        };
        (0..n_logins).map(login).collect()
    }
}

/// Cores and memory of the desktop servers that several universities have published, the small ones first.
pub(super) const SIZES: [(u32, f64); 10] = [
    (4, 16.0),
    (8, 32.0),
    (8, 48.0),
    (16, 64.0),
    (8, 132.0),
    (24, 94.0),
    (32, 125.0),
    (40, 188.0),
    (48, 251.0),
    (64, 376.0),
];

pub(super) const SYSTEM_MEMORY: f64 = 1.5;
