//! The ways to choose a server, and the count of their failures.

use super::farm::{Agents, Farm};
use super::morning::{Machine, Morning};
use super::session::Session;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Policy {
    /// The product, with this number of brokers.
    Broker(usize, Agents),
    /// Knows what this session and all earlier ones will need, but no later login.
    Oracle,
    /// The fewest sessions for the server's memory.
    Weighted,
    /// The fewest sessions.
    Fewest,
    /// The most free memory now. Only for weeks.
    MostFree,
}

/// What the sessions of a server need when all have grown and are resumed.
#[derive(Clone, Copy, Debug, Default)]
struct Total {
    n_sessions: usize,
    memory: f64,
    cpu: f64,
}

impl Total {
    fn with(self, session: &Session) -> Self {
        Self {
            n_sessions: self.n_sessions + 1,
            memory: self.memory + session.memory,
            cpu: self.cpu + session.cpu,
        }
    }

    /// Returns the shares of the machine's memory and cores.
    fn shares(self, machine: &Machine) -> (f64, f64) {
        let cpu = self.cpu + machine.jobs;
        (
            self.memory / machine.memory_for_users(),
            cpu / machine.capacity(),
        )
    }
}

/// Returns the number of new sessions on servers that then lack memory or cores.
pub(super) fn count_without_room(morning: &Morning, policy: Policy) -> usize {
    let machines = &morning.machines;
    let of_residents = |it: &Machine| it.residents.iter().fold(Total::default(), Total::with);
    let mut totals = Vec::from_iter(machines.iter().map(of_residents));
    let mut farm = match policy {
        Policy::Broker(n_brokers, agents) => {
            Some(Farm::new(machines, morning.interval, n_brokers, agents))
        }
        Policy::Oracle | Policy::Weighted | Policy::Fewest | Policy::MostFree => None,
    };
    let mut chosen = Vec::new();
    for login in &morning.logins {
        let cost = |server: usize| {
            let machine = &machines[server];
            let total = totals[server].with(login);
            let (memory, cpu) = total.shares(machine);
            match policy {
                Policy::Weighted => total.n_sessions as f64 / machine.memory,
                Policy::Fewest => total.n_sessions as f64,
                Policy::MostFree => unreachable!("a morning has no sizes over time"),
                Policy::Oracle | Policy::Broker(..) => {
                    memory.max(cpu) + 1e3 * f64::from(memory > 1.0)
                }
            }
        };
        let allowed = (0..machines.len()).filter(|server| machines[*server].takes(login.profile));
        let server = match &mut farm {
            Some(farm) => farm.place(login, &Vec::from_iter(allowed), &[]),
            None => allowed
                .min_by(|a, b| cost(*a).total_cmp(&cost(*b)))
                .unwrap(),
        };
        totals[server] = totals[server].with(login);
        chosen.push(server);
    }
    let lacks_room = |server: &&usize| {
        let (memory, cpu) = totals[**server].shares(&machines[**server]);
        memory > 1.0 || cpu > 1.0
    };
    chosen.iter().filter(lacks_room).count()
}
