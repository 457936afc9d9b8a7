//! The life of a simulated session.

use proto::Username;

use super::{Event, World};
use crate::rng::Rng;
use crate::server::Account;
use crate::workload::{Draft, Resident};

/// A simulated session.
#[derive(Debug)]
pub(super) struct Session {
    draft: Draft,
    server: usize,
    user: Option<Username>,
    rng: Rng,
    memory: f64,
    account: Account,
    alive: bool,
    /// The slot of its account on the server while it is active.
    slot: Option<usize>,
    /// Incremented at each suspension, so that outdated [`Event::Switch`] events are ignored.
    n_suspensions: u32,
    high: bool,
    login: Option<Login>,
}

#[derive(Clone, Copy, Debug)]
struct Login {
    began: f64,
    work: f64,
    left: f64,
}

impl World {
    pub(super) fn add_session(
        &mut self,
        draft: Draft,
        server: usize,
        user: Option<Username>,
    ) -> usize {
        let rng = Rng::new(draft.seed, 0);
        self.sessions.push(Session {
            draft,
            server,
            user,
            rng,
            memory: 0.0,
            account: Account::new(0.0, 0.0, self.now),
            alive: true,
            slot: None,
            n_suspensions: 0,
            high: false,
            login: None,
        });
        self.sessions.len() - 1
    }

    /// Adds a session that exists at the start.
    pub(super) fn add_resident(&mut self, resident: Resident) {
        let Resident {
            draft,
            suspended,
            server,
        } = resident;
        let (life, cpu, memory) = (draft.life, draft.cpu, draft.memory);
        let suspendable = draft.suspendable;
        let session = self.add_session(draft, server, None);
        self.sessions[session].account = Account::new(1800.0 * cpu, 1800.0, 0.0);
        self.grow(session, 1.0);
        self.servers[server].grown_memory += memory;
        if suspended {
            self.servers[server].n_suspended += 1;
            let seconds = self.sessions[session].rng.exp(SUSPENDED_SECONDS);
            self.after(seconds, Event::Cycle(session));
        } else {
            self.wake(session);
            if suspendable {
                let seconds = self.sessions[session].rng.exp(ACTIVE_SECONDS);
                self.after(seconds, Event::Cycle(session));
            }
        }
        self.after(life, Event::End(session));
    }

    pub(super) fn start(&mut self, session: usize) {
        let now = self.now;
        self.end_pending(session);
        let work = self.sessions[session].rng.logn(15.0, 0.4);
        let Session {
            draft,
            server,
            user,
            login,
            ..
        } = &mut self.sessions[session];
        *login = Some(Login {
            began: now,
            work,
            left: work,
        });
        let (server, life) = (*server, draft.life);
        let (suspendable, lag, memory) = (draft.suspendable, draft.lag, draft.memory);
        if let Some(user) = user {
            self.servers[server].end_reservation(user);
        }
        self.servers[server].change_demand(LOGIN_CORES, now);
        // The ideal policy takes logins in progress into account.
        self.pending[server].2 += 1;
        self.servers[server].grown_memory += memory;
        self.servers[server].young.0 += 1;
        self.grow(session, 0.4);
        for seconds in [200.0, 400.0, 600.0] {
            self.after(seconds, Event::Grow(session));
        }
        self.wake(session);
        self.servers[server].add_recent_start(now);
        self.after(LOGIN_TICK, Event::LoginTick(session));
        if suspendable {
            let seconds = self.sessions[session].rng.exp(ACTIVE_SECONDS);
            self.after(seconds, Event::Cycle(session));
        }
        self.after((life - lag).max(30.0), Event::End(session));
    }

    pub(super) fn end_pending(&mut self, session: usize) {
        let Session { draft, server, .. } = &self.sessions[session];
        let (cpu, memory, n) = &mut self.pending[*server];
        *cpu -= draft.cpu;
        *memory -= draft.memory;
        *n -= 1;
    }

    pub(super) fn login_tick(&mut self, session: usize) {
        let now = self.now;
        let Session { server, login, .. } = &mut self.sessions[session];
        let Some(running) = login else { return };
        let host = &mut self.servers[*server];
        running.left -= LOGIN_TICK * LOGIN_CORES * host.share();
        if running.left > 0.0 {
            self.after(LOGIN_TICK, Event::LoginTick(session));
            return;
        }
        let ideal = running.work / LOGIN_CORES;
        self.meter
            .logged_in((now - running.began) / ideal, running.began);
        host.change_demand(-LOGIN_CORES, now);
        self.pending[*server].2 -= 1;
        *login = None;
    }

    fn wake(&mut self, session: usize) {
        let now = self.now;
        let Session {
            draft,
            server,
            account,
            slot,
            high,
            rng,
            ..
        } = &mut self.sessions[session];
        *high = rng.unit() >= 0.2; // inverted by the following switch
        *slot = Some(self.servers[*server].activate(*account, draft.cpu, now));
        let n_suspensions = self.sessions[session].n_suspensions;
        self.switch(session, n_suspensions);
    }

    /// Switches a session between high and low CPU demand.
    pub(super) fn switch(&mut self, session: usize, n_suspensions: u32) {
        let now = self.now;
        let of = &mut self.sessions[session];
        let Some(slot) = of.slot.filter(|_| of.n_suspensions == n_suspensions) else {
            return;
        };
        of.high = !of.high;
        let (factor, mean) = if of.high { (3.8, 20.0) } else { (0.3, 80.0) };
        let seconds = of.rng.exp(mean);
        self.servers[of.server].set_level(slot, factor * of.draft.cpu, now);
        self.after(
            seconds,
            Event::Switch {
                session,
                n_suspensions,
            },
        );
    }

    pub(super) fn grow(&mut self, session: usize, share: f64) {
        let of = &mut self.sessions[session];
        if of.alive {
            of.memory += share * of.draft.memory;
            let server = &mut self.servers[of.server];
            server.memory += share * of.draft.memory;
            // The simulation ends before a new session has grown.
            if of.user.is_some() {
                server.young.1 += share * of.draft.memory;
            }
        }
    }

    /// Suspends an active session or resumes a suspended one.
    pub(super) fn cycle(&mut self, session: usize) {
        if !self.sessions[session].alive {
            return;
        }
        let server = self.sessions[session].server;
        let mean = if self.sessions[session].slot.is_some() {
            self.suspend(session);
            self.servers[server].n_suspended += 1;
            SUSPENDED_SECONDS
        } else {
            self.servers[server].n_suspended -= 1;
            self.servers[server].add_recent_start(self.now);
            self.wake(session);
            ACTIVE_SECONDS
        };
        let seconds = self.sessions[session].rng.exp(mean);
        self.after(seconds, Event::Cycle(session));
    }

    fn suspend(&mut self, session: usize) {
        let now = self.now;
        let of = &mut self.sessions[session];
        of.n_suspensions += 1;
        let Some(slot) = of.slot.take() else { return };
        if let Some(account) = self.servers[of.server].deactivate(slot, of.draft.cpu, now) {
            of.account = account;
        }
    }

    pub(super) fn end(&mut self, session: usize) {
        if self.sessions[session].slot.is_some() {
            self.suspend(session);
        } else {
            self.servers[self.sessions[session].server].n_suspended -= 1;
        }
        let of = &mut self.sessions[session];
        of.alive = false;
        if of.user.is_some() {
            let (n_young, memory) = &mut self.servers[of.server].young;
            (*n_young, *memory) = (*n_young - 1, *memory - of.memory);
        }
        self.servers[of.server].memory -= of.memory;
        self.servers[of.server].grown_memory -= of.draft.memory;
    }
}

const ACTIVE_SECONDS: f64 = 3600.0;
const SUSPENDED_SECONDS: f64 = 5400.0;
const LOGIN_CORES: f64 = 1.5;
const LOGIN_TICK: f64 = 0.25;
