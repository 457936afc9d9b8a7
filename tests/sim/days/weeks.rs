//! Whole weeks on random farms: for how much of their connected time do users lack memory or cores?

use std::ops::Range;

use super::farm::{Agents, Farm};
use super::morning::Machine;
use super::policy::Policy;
use super::session::Session;
use super::week::{Kind, N_STEPS, Week, steps_of, time_of};

/// A server, with the whole future of the sessions that it has got so far.
struct Booked<'w> {
    machine: &'w Machine,
    sessions: Vec<&'w Session>,
    /// For each step.
    memory: Vec<f64>,
    cpu: Vec<f64>,
    n_running: Vec<f64>,
}

/// What a policy has achieved. Each is a mean over weeks.
#[derive(Clone, Copy, Debug, Default)]
struct Figures {
    /// In percent of the connected time.
    without_memory: f64,
    without_cores: f64,
    /// The percentage of sessions on the servers of their first preference.
    preferred: f64,
    /// The hourly readings of `ROOM FOR` with a truth of at least 20, and those between 75 and 110 % of it.
    n_readings: f64,
    n_good_readings: f64,
    n_high_readings: f64,
}

impl<'w> Booked<'w> {
    fn new(machine: &'w Machine) -> Self {
        Self {
            machine,
            sessions: Vec::new(),
            memory: vec![0.0; N_STEPS],
            cpu: Vec::from_iter((0..N_STEPS).map(|step| machine.jobs_at(time_of(step)))),
            n_running: vec![0.0; N_STEPS],
        }
    }

    fn add(&mut self, session: &'w Session) {
        self.sessions.push(session);
        for step in steps_of(session) {
            let (memory, cpu) = session.need(time_of(step));
            self.memory[step] += memory;
            self.cpu[step] += cpu;
            self.n_running[step] += f64::from(session.is_running(time_of(step)));
        }
    }

    fn present(&self, now: f64) -> impl Iterator<Item = &&'w Session> {
        self.sessions
            .iter()
            .filter(move |session| session.end() > now)
    }

    /// Returns the highest shares of memory and of cores that a session would meet here.
    fn peak_with(&self, session: &Session) -> (f64, f64) {
        let (mut most_memory, mut most_cpu) = (0.0_f64, 0.0_f64);
        for step in steps_of(session) {
            let (memory, cpu) = session.need(time_of(step));
            most_memory = most_memory.max(self.memory[step] + memory);
            if cpu > 0.0 {
                most_cpu = most_cpu.max(self.cpu[step] + cpu);
            }
        }
        (
            most_memory / self.machine.memory_for_users(),
            most_cpu / self.machine.capacity(),
        )
    }

    /// Returns how many sessions of this size fit beside the present ones, at the sizes that those will reach.
    fn true_room(&self, now: f64, (memory, cpu): (f64, f64)) -> f64 {
        let used_memory: f64 = self.present(now).map(|session| session.size()).sum();
        let running = self.present(now).filter(|session| session.is_running(now));
        let used_cpu = running.map(|session| session.cpu).sum::<f64>() + self.machine.jobs_at(now);
        let by_memory = (0.95 * self.machine.memory_for_users() - used_memory) / memory;
        let by_cpu = (0.95 * self.machine.capacity() - used_cpu) / cpu;
        by_memory.min(by_cpu).max(0.0).floor()
    }
}

/// Knows the future of this session, of all earlier ones and of the jobs, but no later login. It follows preferences up to 80 %.
fn oracle(servers: &[Booked<'_>], session: &Session, preferred: &[Vec<usize>]) -> usize {
    let peaks = Vec::from_iter(servers.iter().map(|server| server.peak_with(session)));
    let cost = |server: usize| match peaks[server] {
        (memory, _) if memory > 0.8 => 1e6 + memory,
        (memory, cpu) => memory.max(cpu),
    };
    let with_room =
        |pool: &Vec<usize>| cheapest(pool.iter().copied().filter(|it| cost(*it) <= 0.8), cost);
    let chosen = preferred.iter().find_map(with_room);
    chosen.or_else(|| cheapest(0..servers.len(), cost)).unwrap()
}

fn cheapest(servers: impl Iterator<Item = usize>, cost: impl Fn(usize) -> f64) -> Option<usize> {
    servers.min_by(|a, b| cost(*a).total_cmp(&cost(*b)))
}

fn play(week: &Week, policy: Policy) -> Figures {
    let mut servers = Vec::from_iter(week.machines.iter().map(Booked::new));
    let all = Vec::from_iter(0..servers.len());
    let mut farm = match policy {
        Policy::Broker(n_brokers, agents) => {
            Some(Farm::new(&week.machines, week.interval, n_brokers, agents))
        }
        _ => None,
    };
    let mean = |amount: fn(&Session) -> f64| {
        week.sessions.iter().map(amount).sum::<f64>() / week.sessions.len() as f64
    };
    let mean_need = (mean(Session::size), mean(|session| session.cpu));
    let mut figures = Figures::default();
    let (mut n_judged, mut last_hour) = (0.0, 0.0);
    for session in &week.sessions {
        let (now, preferred) = (session.login_at, week.preferred(session));
        let is_judged = now >= time_of(week.judged.start);
        let hour = (now / 3600.0).floor();
        if let Some(farm) = &mut farm
            && std::mem::replace(&mut last_hour, hour) < hour
            && now > 24.0 * 3600.0
        {
            farm.advance(now);
            let truth: f64 = servers.iter().map(|it| it.true_room(now, mean_need)).sum();
            let ratio = f64::from(farm.room_for(&session.profile_id())) / truth;
            if truth >= 20.0 {
                figures.n_readings += 1.0;
                figures.n_good_readings += f64::from((0.75..=1.1).contains(&ratio));
                figures.n_high_readings += f64::from(ratio > 1.1);
            }
        }
        let cost = |server: usize| {
            let (machine, present) = (&week.machines[server], servers[server].present(now));
            match policy {
                Policy::Weighted => (present.count() + 1) as f64 / machine.memory,
                Policy::MostFree => present.map(|it| it.need(now).0).sum::<f64>() - machine.memory,
                _ => present.count() as f64,
            }
        };
        let server = match &mut farm {
            Some(farm) => farm.place(session, &all, &preferred),
            None if policy == Policy::Oracle => oracle(&servers, session, &preferred),
            None => cheapest(0..servers.len(), cost).unwrap(),
        };
        servers[server].add(session);
        n_judged += f64::from(is_judged);
        let is_preferred = preferred
            .first()
            .is_some_and(|first| first.contains(&server));
        figures.preferred += 100.0 * f64::from(is_judged && is_preferred);
    }
    let time = |lacks: fn(&Booked<'_>, usize) -> bool| -> f64 {
        let on = |server: &Booked<'_>| -> f64 {
            let steps = week.judged.clone().filter(|step| lacks(server, *step));
            steps.map(|step| server.n_running[step]).sum()
        };
        servers.iter().map(on).fold(0.0, |sum, time| sum + time)
    };
    let percent = 100.0 / time(|_, _| true);
    Figures {
        without_memory: percent * time(|it, step| it.memory[step] > it.machine.memory_for_users()),
        without_cores: percent * time(|it, step| it.cpu[step] > it.machine.capacity()),
        preferred: figures.preferred / n_judged,
        ..figures
    }
}

/// A farm of each size for each seed, filled to 75 %.
#[derive(Clone, Debug)]
struct Farms {
    sizes: &'static [usize],
    /// The design was tried with seeds below 3000.
    seeds: Range<u64>,
    agents: Agents,
    /// By how many percentage points the product may lack more memory than the oracle, or than a rival.
    tolerance: f64,
}

impl Farms {
    fn figures<const N: usize>(&self, kind: Kind, policies: [Policy; N]) -> [Figures; N] {
        let n_weeks = (self.sizes.len() * self.seeds.clone().count()) as f64;
        let mut means = [Figures::default(); N];
        for seed in self.seeds.clone() {
            for &n_servers in self.sizes {
                let week = Week::draw(kind, n_servers, 0.75, seed);
                for (mean, policy) in means.iter_mut().zip(policies) {
                    let figures = play(&week, policy);
                    mean.without_memory += figures.without_memory / n_weeks;
                    mean.without_cores += figures.without_cores / n_weeks;
                    mean.preferred += figures.preferred / n_weeks;
                    mean.n_readings += figures.n_readings / n_weeks;
                    mean.n_good_readings += figures.n_good_readings / n_weeks;
                    mean.n_high_readings += figures.n_high_readings / n_weeks;
                }
            }
        }
        means
    }

    /// Prints a row of the table. Returns whether the product is within the tolerance, and honours the preferences.
    fn judge(&self, kind: Kind) -> bool {
        let product = Policy::Broker(1, self.agents);
        let all = self.figures(
            kind,
            [
                product,
                Policy::Oracle,
                Policy::MostFree,
                Policy::Weighted,
                Policy::Fewest,
            ],
        );
        let cells = all.map(|it| format!("{:.1} % ({:.0} %)", it.without_memory, it.without_cores));
        let [ours, oracle, ..] = all;
        let [good, high] =
            [ours.n_good_readings, ours.n_high_readings].map(|n| 100.0 * n / ours.n_readings);
        println!(
            "| {kind:?} | {} | {:.0} % of {:.0} % | {good:.0} % right, {high:.0} % too high |",
            cells.join(" | "),
            ours.preferred,
            oracle.preferred
        );
        all.iter()
            .all(|other| ours.without_memory <= other.without_memory + self.tolerance)
            && ours.preferred >= 0.8 * oracle.preferred
    }

    #[track_caller]
    fn check(&self, kinds: &[Kind]) {
        println!("{self:?}: without memory (without cores)");
        println!(
            "| week | product | oracle | most free | weighted | fewest | preferred | ROOM FOR |"
        );
        let missed = Vec::from_iter(kinds.iter().filter(|kind| !self.judge(**kind)));
        assert!(missed.is_empty(), "worse than the oracle: {missed:?}");
    }
}

/// Among so few farms, a single overfilled server can be two percentage points.
const FEW: Farms = Farms {
    sizes: &[4],
    seeds: 3000..3003,
    agents: Agents::Current,
    tolerance: 2.0,
};

#[test]
fn preferred_servers_yield_before_their_sessions_outgrow_them() {
    FEW.check(&[Kind::OwnedFirst, Kind::OneByOne, Kind::Sites]);
}

#[test]
fn preferred_servers_hold_classes_that_grow_late() {
    FEW.check(&[Kind::Lessons, Kind::FirstLessons]);
}

#[test]
fn servers_with_free_cores_keep_memory_to_spare() {
    FEW.check(&[Kind::Jobs]);
}

#[test]
fn room_for_is_close_to_the_truth() {
    let [ours] = FEW.figures(Kind::Office, [Policy::Broker(1, Agents::Current)]);
    assert!(ours.n_good_readings > 0.9 * ours.n_readings, "{ours:?}");
}

mod before_release {
    use super::{Agents, Farms, Kind};

    #[test]
    #[ignore = "takes minutes, also with a release build; bench"]
    fn sessions_have_memory_all_week() {
        let farms = Farms {
            sizes: &[4, 6],
            seeds: 3000..3010,
            agents: Agents::Current,
            tolerance: 1.0,
        };
        farms.check(&Kind::ALL);
        // Only for comparison. Nobody knows at a login that this user needs twenty times as much.
        farms.judge(Kind::HeavyUsersOwnedFirst);
        let mixed = Farms {
            agents: Agents::HalfPrevious,
            ..farms
        };
        println!("{mixed:?}");
        for kind in Kind::ALL {
            mixed.judge(kind);
        }
    }
}
