//! A simulated kernel, and the agent's own code that measures it.

use std::time::Duration;

use agent::host::load::{
    CpuTimes, GroupMemory, GroupSample, HostMemory, Meter, Needs, Sample, SampleTime,
};
use agent::inventory::{LiveSession, Measurement};
use proto::{
    Counts, Generation, NodeId, NodeState, Readiness, SessionId, SessionProfileId, Username,
    Version, v1,
};

use super::morning::{Machine, SYSTEM_MEMORY};
use super::session::Session;

pub(super) struct Host<'m> {
    pub(super) node: NodeId,
    machine: &'m Machine,
    /// Including those that are only reserved so far.
    guests: Vec<Guest<'m>>,
    cpu_times: CpuTimes,
    /// Of `user.slice`.
    cpu_seconds: f64,
    measured_at: f64,
    meter: Meter,
    measurement: Measurement,
}

/// A session on this host.
struct Guest<'m> {
    session: &'m Session,
    id: SessionId,
    user: Username,
    profile: SessionProfileId,
    cpu_seconds: f64,
}

impl Session {
    /// None until the client has started it.
    fn age(&self, now: f64) -> Option<Duration> {
        Duration::try_from_secs_f64(now - self.login_at - START_LAG).ok()
    }
}

impl<'m> Guest<'m> {
    fn new(session: &'m Session) -> Self {
        Self {
            session,
            id: SessionId::parse(&format!("session-{}", session.number)).unwrap(),
            user: session.user(),
            profile: session.profile_id(),
            cpu_seconds: 0.0,
        }
    }
}

impl<'m> Host<'m> {
    /// Returns the host at the time of the first login. Its agent was restarted during the night.
    pub(super) fn new(number: usize, machine: &'m Machine) -> Self {
        let mut host = Self {
            node: NodeId::parse(&format!("s{number}")).unwrap(),
            machine,
            guests: Vec::new(),
            cpu_times: CpuTimes::default(),
            cpu_seconds: 0.0,
            measured_at: -4.0 * 3600.0,
            meter: Meter::default(),
            measurement: Measurement::default(),
        };
        // The times of yesterday's sessions are moved forward, since only their order matters.
        for (sessions, from) in [(&machine.yesterday, -7200.0), (&machine.residents, -1200.0)] {
            let (needs, _) = Needs::parse(&host.meter.needs().to_string());
            host.meter = Meter::new(needs);
            host.guests = sessions.iter().map(Guest::new).collect();
            host.measured_at = -4.0 * 3600.0;
            for step in 0..=2 {
                host.measure(from + 600.0 * f64::from(step));
            }
        }
        host
    }

    /// Decides as the real agent does. Returns whether it has made a reservation.
    pub(super) fn admit(&mut self, session: &'m Session, forced: bool) -> bool {
        let counts = self.counts(session.login_at);
        let n_logins = f64::from(counts.reserved + counts.recently_started);
        let is_admitted = forced || n_logins < 2.0 * self.measurement.load.capacity();
        if is_admitted {
            self.guests.push(Guest::new(session));
        }
        is_admitted
    }

    /// Returns whether a session runs, or has ended since the last measurement.
    pub(super) fn is_in_use(&self, now: f64) -> bool {
        let mut sessions = self.guests.iter().map(|guest| guest.session);
        sessions.any(|session| session.is_running(now) || session.end() <= now)
    }

    pub(super) fn measure(&mut self, now: f64) {
        self.guests.retain(|guest| guest.session.end() > now);
        let sample = self.sample(now);
        let live = |guest: &Guest<'_>| {
            let age = guest.session.age(now)?;
            Some(LiveSession {
                id: guest.id.clone(),
                user: guest.user.clone(),
                profile: Some(guest.profile.clone()),
                age,
                active: guest
                    .session
                    .is_running(now)
                    .then(|| Duration::from_secs_f64(guest.session.connected(now)).min(age)),
            })
        };
        let sessions = Vec::from_iter(self.guests.iter().filter_map(live));
        let since_epoch = Duration::from_secs_f64(1.8e9 + now);
        let time = SampleTime {
            monotonic: since_epoch,
            since_epoch,
        };
        self.measurement = self.meter.measure(sample, &sessions, time);
    }

    /// Returns the state as a broker receives it.
    pub(super) fn state(&self, now: f64) -> NodeState {
        let guests = || self.guests.iter();
        let sessions =
            guests().filter_map(|it| Some((&it.id, Some(&it.profile), it.session.age(now)?)));
        let reserved = guests().filter(|guest| guest.session.age(now).is_none());
        let reserved = reserved.map(|guest| Some(&guest.profile));
        let state = NodeState {
            generation: Generation(1),
            version: Version(1),
            counts: self.counts(now),
            load: Some(self.measurement.load),
            demand: Some(self.measurement.demand(sessions, reserved)),
            readiness: Readiness::Ready,
            shutdown_at: None,
            drained_at: None,
            planned: None,
            closes_soon: false,
        };
        v1::NodeState::from(state).try_into().unwrap()
    }

    fn counts(&self, now: f64) -> Counts {
        let mut counts = Counts::default();
        for Guest { session, .. } in &self.guests {
            match session.age(now) {
                None => counts.reserved += 1,
                Some(_) if !session.is_running(now) => counts.suspended += 1,
                Some(age) => {
                    counts.active += 1;
                    counts.recently_started += u32::from(age.as_secs() < 30);
                }
            }
        }
        counts
    }

    /// Lets time pass, and returns the kernel's figures.
    fn sample(&mut self, now: f64) -> Sample {
        let machine = self.machine;
        let seconds = now - std::mem::replace(&mut self.measured_at, now);
        let started = self.guests.iter_mut();
        let started = Vec::from_iter(started.filter(|guest| guest.session.age(now).is_some()));
        let in_ram = |it: &Session| it.need(now).0 * (1.0 - it.suspended.unwrap_or(0.0));
        let wanted_memory: f64 = started.iter().map(|guest| in_ram(guest.session)).sum();
        let wanted_cpu: f64 = started.iter().map(|guest| guest.session.need(now).1).sum();
        let wanted_cpu = wanted_cpu + machine.jobs_at(now);
        // The shares of these wishes that are granted.
        let memory_share = 1.0 / (wanted_memory / machine.memory_for_users()).max(1.0);
        let cpu_share = 1.0 / (wanted_cpu / machine.capacity()).max(1.0);

        let cores = f64::from(machine.cores);
        let busy_cores = wanted_cpu * cpu_share / machine.speed();
        self.cpu_times.total += 100.0 * cores * seconds;
        self.cpu_times.idle += 100.0 * (cores - machine.stolen - busy_cores) * seconds;
        self.cpu_seconds += busy_cores * seconds;
        let group = |cpu_seconds, resident, swapped, limit: Option<f64>| GroupSample {
            cpu_time: Some(Duration::from_secs_f64(cpu_seconds)),
            core_limit: None,
            memory: Some(GroupMemory {
                resident: bytes(resident),
                swapped: Some(bytes(swapped)),
                limit: limit.map(bytes),
            }),
        };
        let mut swapped = 0.0;
        let mut slice = |guest: &mut Guest<'_>| {
            let (memory, cpu) = guest.session.need(now);
            guest.cpu_seconds += seconds * cpu * cpu_share / machine.speed();
            let resident = in_ram(guest.session) * memory_share;
            swapped += memory - resident;
            let slice = group(guest.cpu_seconds, resident, memory - resident, None);
            (guest.user.clone(), slice)
        };
        let users = started.into_iter().map(&mut slice).collect();
        let resident = wanted_memory * memory_share;
        let waiting = (wanted_cpu / machine.capacity() - 1.0).clamp(0.0, 1.0);
        Sample {
            cores: machine.cores,
            mhz: machine.mhz,
            memory: HostMemory {
                total: bytes(machine.memory),
                available: bytes(machine.memory - SYSTEM_MEMORY - resident),
                swapped: bytes(swapped),
                compressed: 0,
            },
            cpu_times: Some(self.cpu_times),
            load1: wanted_cpu / machine.speed(),
            load5: wanted_cpu / machine.speed(),
            pressure_cpu: Some(waiting.max(0.75 * f64::from(machine.has_throttled_user))),
            pressure_memory: Some(if memory_share < 1.0 { 0.4 } else { 0.0 }),
            root: GroupSample::default(),
            all_users: GroupSample {
                core_limit: machine.core_limit,
                ..group(self.cpu_seconds, resident, swapped, machine.memory_limit)
            },
            users,
        }
    }
}

fn bytes(gb: f64) -> u64 {
    (gb * 1e9) as u64
}

/// Seconds from the broker's answer to the start of the session.
const START_LAG: f64 = 4.0;
