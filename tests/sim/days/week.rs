//! The servers and sessions of five working days. They are the same for every policy.
//!
//! Memory is in 10^9 bytes, CPU in reference cores, and time in seconds from the first midnight. Nobody has published how sessions
//! grow, so each week draws its own curve.

use std::ops::Range;

use super::morning::{Machine, SIZES};
use super::session::{Curve, Profile, Session};
use crate::rng::Rng;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// Users log out every evening.
    Office,
    /// Most sessions are kept overnight, and some grow for days.
    Kept,
    /// One user in twenty needs twenty times as much.
    HeavyUsers,
    /// Long jobs take all cores of half of the servers, and begin at any hour.
    Jobs,
    /// `broker-prefer = @owned=yes`.
    OwnedFirst,
    /// `broker-prefer = s1, s2, s3`.
    OneByOne,
    /// Each of two sites prefers its own servers. The users are divided differently.
    Sites,
    /// Like [`Self::OneByOne`], with classes that load their data after 20 to 60 minutes.
    Lessons,
    /// The first day of that, on which the farm does not know the profile.
    FirstLessons,
    /// [`Self::OwnedFirst`] with [`Self::HeavyUsers`].
    HeavyUsersOwnedFirst,
}

#[derive(Debug)]
pub(super) struct Week {
    pub(super) machines: Vec<Machine>,
    /// Sorted by their logins.
    pub(super) sessions: Vec<Session>,
    /// The steps that count. On the first day, the farm usually only learns.
    pub(super) judged: Range<usize>,
    /// The time between two measurements of the agents.
    pub(super) interval: f64,
    kind: Kind,
}

/// What the users of a week have in common.
struct Habits {
    kind: Kind,
    n_days: usize,
    memory: f64,
    cores_per_gb: f64,
    curve: Curve,
    /// The chance that a session is kept for the next day.
    keeps: f64,
    /// The hours over which users arrive.
    arrivals: f64,
}

impl Kind {
    /// Without [`Self::HeavyUsersOwnedFirst`].
    pub(super) const ALL: [Self; 9] = [
        Self::Office,
        Self::Kept,
        Self::HeavyUsers,
        Self::Jobs,
        Self::OwnedFirst,
        Self::OneByOne,
        Self::Sites,
        Self::Lessons,
        Self::FirstLessons,
    ];
}

impl Week {
    /// Adds users until their sessions, at their highest, take the share `fill` of the farm's memory.
    pub(super) fn draw(kind: Kind, n_servers: usize, fill: f64, seed: u64) -> Self {
        let rng = &mut Rng::new(seed, 10_000 + 100 * n_servers as u64 + kind as u64);
        let machines = Vec::from_iter((0..n_servers).map(|number| machine(rng, kind, number)));
        let memory: f64 = machines.iter().map(Machine::memory_for_users).sum();
        let cores: f64 = machines.iter().map(Machine::capacity).sum();
        let habits = Habits::draw(rng, kind, cores / memory);
        let (mut sessions, mut totals) = (Vec::new(), vec![0.0; N_STEPS]);
        let mut user = 0;
        while totals.iter().all(|total| *total < fill * memory) {
            user += 1;
            for session in habits.sessions(rng, user) {
                for step in steps_of(&session) {
                    totals[step] += session.need(time_of(step)).0;
                }
                let number = sessions.len();
                sessions.push(Session { number, ..session });
            }
        }
        sessions.sort_by(|a, b| a.login_at.total_cmp(&b.login_at));
        let first = if habits.n_days == 1 { 0 } else { STEPS_A_DAY };
        Self {
            machines,
            sessions,
            judged: first..N_STEPS,
            // Real agents measure every three seconds. That matters for a class, and most for the first one.
            interval: match kind {
                Kind::FirstLessons => 10.0,
                Kind::Lessons => 120.0,
                _ => STEP,
            },
            kind,
        }
    }

    /// Returns the entries of `broker-prefer` that apply to a session.
    pub(super) fn preferred(&self, session: &Session) -> Vec<Vec<usize>> {
        let n_servers = self.machines.len();
        let first_half = 0..n_servers / 2;
        let second_half = n_servers / 2..n_servers;
        match self.kind {
            Kind::Office | Kind::Kept | Kind::HeavyUsers | Kind::Jobs => Vec::new(),
            Kind::Sites if session.user.is_multiple_of(3) => vec![second_half.collect()],
            Kind::Sites | Kind::OwnedFirst | Kind::HeavyUsersOwnedFirst => {
                vec![first_half.collect()]
            }
            Kind::OneByOne | Kind::Lessons | Kind::FirstLessons => {
                Vec::from_iter((0..n_servers - 1).map(|server| vec![server]))
            }
        }
    }
}

fn machine(rng: &mut Rng, kind: Kind, number: usize) -> Machine {
    let size = SIZES[SIZES.len() - 1 - rng.below(7)];
    let mut machine = Machine::new(size, 2000 + 100 * rng.below(12) as u32);
    if kind == Kind::Jobs && number.is_multiple_of(2) {
        machine.jobs = machine.capacity();
        machine.job_times.clear();
        let mut time = 0.0;
        while time < time_of(N_STEPS) {
            let start = time + rng.exp(8.0 * HOUR);
            time = start + rng.exp(30.0 * HOUR);
            machine.job_times.push(start..time);
        }
    }
    machine
}

impl Habits {
    fn draw(rng: &mut Rng, kind: Kind, cores_per_gb: f64) -> Self {
        let has_lessons = matches!(kind, Kind::Lessons | Kind::FirstLessons);
        let is_kept =
            kind == Kind::Kept || (kind != Kind::Office && !has_lessons && rng.unit() < 0.5);
        // Between ten minutes, and a day or three of work.
        let longest: f64 = if is_kept { 24.0 * HOUR } else { 8.0 * HOUR };
        let time = 600.0 * (longest / 600.0).powf(rng.unit().sqrt());
        let curve = match rng.below(8) {
            _ if has_lessons => Curve::Step(between(rng, 1200.0, 3000.0)),
            0 => Curve::Step(0.0),
            1 => Curve::Step(time / 3.0),
            2 | 3 => Curve::Steady(time),
            _ => Curve::Slowing {
                early: between(rng, 0.1, 0.8),
                half_life: time / 2.0,
            },
        };
        Self {
            kind,
            n_days: if kind == Kind::FirstLessons {
                1
            } else {
                N_DAYS
            },
            memory: if has_lessons {
                between(rng, 2.0, 8.0)
            } else {
                between(rng, 1.5, 4.0)
            },
            cores_per_gb: cores_per_gb * between(rng, 0.25, 0.5),
            curve,
            keeps: if is_kept { between(rng, 0.5, 0.9) } else { 0.0 },
            arrivals: between(rng, 2.0, 6.0),
        }
    }

    /// Returns the sessions of one user. Their numbers are zero.
    fn sessions(&self, rng: &mut Rng, user: usize) -> Vec<Session> {
        let has_lessons = matches!(self.kind, Kind::Lessons | Kind::FirstLessons);
        let factor = match self.kind {
            Kind::Lessons | Kind::FirstLessons => 1.0,
            Kind::HeavyUsers | Kind::HeavyUsersOwnedFirst if rng.unit() < 0.05 => 10.0,
            Kind::HeavyUsers | Kind::HeavyUsersOwnedFirst => 0.5 * around_one(rng, 0.5),
            _ => around_one(rng, 0.5),
        };
        let mut sessions = Vec::<Session>::new();
        let mut is_kept = false;
        for day in 0..self.n_days {
            let (hour, hours) = if has_lessons {
                (
                    [9.0, 9.4, 13.0, 13.4][user % 4] + between(rng, 0.0, 0.05),
                    1.5,
                )
            } else {
                (
                    7.0 + self.arrivals * (rng.unit() + rng.unit()) / 2.0,
                    between(rng, 5.0, 9.0),
                )
            };
            let login_at = (24.0 * day as f64 + hour) * HOUR;
            let visit = login_at..login_at + hours * HOUR;
            if rng.unit() < 0.1 {
                continue;
            }
            match sessions.last_mut() {
                Some(kept) if is_kept => kept.visits.push(visit),
                _ => sessions.push(Session {
                    number: 0,
                    user,
                    profile: Profile::Desktop,
                    login_at,
                    visits: Vec::from([visit]),
                    curve: match self.curve {
                        Curve::Step(after) => Curve::Step(after * between(rng, 0.8, 1.2)),
                        curve => curve,
                    },
                    memory: self.memory
                        * factor
                        * around_one(rng, if has_lessons { 0.1 } else { 0.25 }),
                    cpu: self.memory * self.cores_per_gb * around_one(rng, 0.6),
                    suspended: None,
                }),
            }
            is_kept = rng.unit() < self.keeps;
        }
        sessions
    }
}

fn between(rng: &mut Rng, least: f64, most: f64) -> f64 {
    least + (most - least) * rng.unit()
}

/// Returns a log-normally distributed factor with the mean 1.
fn around_one(rng: &mut Rng, spread: f64) -> f64 {
    rng.logn((-spread * spread / 2.0).exp(), spread)
}

/// Returns the steps at which a session exists.
pub(super) fn steps_of(session: &Session) -> Range<usize> {
    (session.login_at / STEP).ceil() as usize..(session.end() / STEP).ceil() as usize
}

pub(super) fn time_of(step: usize) -> f64 {
    step as f64 * STEP
}

/// The time between two measurements of the judge.
pub(super) const STEP: f64 = 600.0;
pub(super) const N_STEPS: usize = N_DAYS * STEPS_A_DAY;
const STEPS_A_DAY: usize = 144;
const N_DAYS: usize = 5;
const HOUR: f64 = 3600.0;
