//! The settings of a farm, and what happens to it, from a seed.

use std::time::Duration;

use fastrand::Rng;

use super::conditions::{Fault, Packets};
use super::people::{Account, People};
use crate::lab::HostName;

/// The size of a run.
#[derive(Clone, Copy, Debug)]
pub struct Shape {
    /// The number of brokers.
    pub brokers: u8,
    /// The number of X2Go servers.
    pub servers: u8,
    /// The number of users.
    pub users: u16,
    /// How long users log in.
    pub seconds: u64,
    /// The longest fault, in seconds.
    pub longest_fault: u64,
}

/// A run.
#[derive(Clone, Debug)]
pub struct Schedule {
    /// The seed that it was made from.
    pub seed: u64,
    /// Its size.
    pub shape: Shape,
    /// `max-sessions-per-user`.
    pub max_of_user: Option<u32>,
    /// `other-server-after`, in seconds. The checker knows only the default, which is None.
    pub other_server_after: Option<u32>,
    /// `max_sessions` of each server.
    pub max_of_server: u32,
    /// `broker-max-sessions` of [`Profile::Limited`] at the start.
    pub first_limit: u32,
    /// Whether simulated agents sometimes answer too late, as on a busy host.
    pub has_slow_agents: bool,
    /// Whether profiles select servers by label, as the packaged one does. Only for farms without further hosts.
    pub has_labels: bool,
    /// Whether other programs can slow the farm down, as they do with real processes.
    pub shares_the_machine: bool,
    /// None if all clients are X2Go Client, and all servers have our agent.
    pub mix: Option<Mix>,
    /// None if users log in every few seconds, and always use the answer at once.
    pub people: Option<People>,
    /// Sorted by their times.
    pub steps: Vec<(Duration, Step)>,
}

/// A farm with all kinds of clients and servers. Its sessions run until another login takes them over.
#[derive(Clone, Debug, Default)]
pub struct Mix {
    /// Servers with the agent of x2gobroker 0.0.4.3.
    pub legacy_servers: Vec<HostName>,
    /// A server with our agent that can't show desktops in browsers.
    pub without_browsers: Option<HostName>,
    /// A server on which a login check fails, so that it is the last choice.
    pub failing_check: Option<HostName>,
    /// `offer-all-sessions`.
    pub offers_all: bool,
}

/// A change of the farm.
#[derive(Clone, Debug)]
pub enum Step {
    /// A fault begins.
    Begin(Fault),
    /// A fault ends.
    End(Fault),
    /// This server is to be drained from now on, and no other one.
    Drain(Option<HostName>),
    /// [`Profile::Limited`] gets this limit.
    Limit(u32),
}

/// The session profiles.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Profile {
    /// All servers.
    Farm,
    /// All servers, with `broker-max-sessions`.
    Limited,
    /// Only the first server.
    First,
}

impl Profile {
    /// Returns its section name.
    pub fn id(self) -> &'static str {
        match self {
            Self::Farm => "farm",
            Self::Limited => "limited",
            Self::First => "first",
        }
    }

    /// Returns whether it lists this server.
    pub fn has(self, server: HostName) -> bool {
        self != Self::First || server == HostName::server(1)
    }
}

impl Shape {
    /// Returns the broker hosts.
    pub fn brokers(self) -> Vec<HostName> {
        (1..=self.brokers).map(HostName::broker).collect()
    }

    /// Returns the X2Go servers.
    pub fn servers(self) -> Vec<HostName> {
        (1..=self.servers).map(HostName::server).collect()
    }

    /// Returns the brokers and the servers.
    pub fn members(self) -> Vec<HostName> {
        [self.brokers(), self.servers()].concat()
    }
}

impl Schedule {
    /// Returns the file with the session profiles. `host` returns the entry of a server.
    pub fn profiles(&self, limit: u32, host: fn(HostName) -> String) -> String {
        let all = if self.has_labels {
            "@all".to_owned()
        } else {
            Vec::from_iter(self.shape.servers().into_iter().map(host)).join(",")
        };
        let first = host(HostName::server(1));
        format!(
            "[DEFAULT]\ncommand=TERMINAL\nuser=BROKER_USER\n[farm]\nhost={all}\n\
             [limited]\nhost={all}\nbroker-max-sessions={limit}\n[first]\nhost={first}\n"
        )
    }

    /// Plans a run. It begins without faults; then they come alone or in pairs.
    pub fn new(seed: u64, shape: Shape) -> Self {
        let rng = &mut Rng::with_seed(seed);
        let users = u32::from(shape.users);
        let limit = |rng: &mut Rng| rng.u32(1..=users / 3);
        let end = Duration::from_secs(shape.seconds);
        let mut steps = Vec::new();
        let mut at = CALM_START;
        while at < end {
            let pick = |rng: &mut Rng, hosts: Vec<HostName>| rng.choice(hosts).unwrap_or(FIRST);
            let victims = [shape.brokers(), shape.servers()].map(|hosts| pick(rng, hosts));
            let mut last_end = at;
            // Both faults of a pair concern the same broker and server, or they would rarely meet.
            for _ in 0..rng.u8(1..=2) {
                let fault = random_fault(rng, shape, victims);
                let longest = if rng.bool() { 4 } else { shape.longest_fault };
                let begin = at + Duration::from_millis(rng.u64(0..3000));
                let end = begin + Duration::from_millis(rng.u64(1000..longest * 1000));
                steps.extend([(begin, Step::Begin(fault.clone())), (end, Step::End(fault))]);
                last_end = last_end.max(end);
            }
            match rng.u8(0..6) {
                0 => steps.push((at, Step::Drain(Some(pick(rng, shape.servers()))))),
                1 | 2 => steps.push((at, Step::Drain(None))),
                3 => steps.push((at, Step::Limit(limit(rng)))),
                _ => {}
            }
            at = last_end + Duration::from_millis(rng.u64(500..8000));
        }
        steps.retain(|(at, _)| *at < end);
        steps.sort_by_key(|(at, _)| *at);
        let share = users.div_ceil(shape.servers.into());
        Self {
            seed,
            shape,
            max_of_user: (rng.u8(0..3) == 0).then_some(1),
            max_of_server: rng.u32(share * 2 / 3..=share * 2),
            first_limit: limit(rng),
            has_labels: false,
            other_server_after: None,
            has_slow_agents: false,
            shares_the_machine: false,
            mix: None,
            people: None,
            steps,
        }
    }

    /// Plans a run with browsers, old clients and legacy agents.
    pub fn mixed(seed: u64, shape: Shape) -> Self {
        let rng = &mut Rng::with_seed(!seed);
        let mut legacy_servers = shape.servers();
        rng.shuffle(&mut legacy_servers);
        legacy_servers.truncate(match rng.u8(0..8) {
            0..=2 => 0,
            3..=5 => 1,
            6 => 2,
            _ => usize::MAX,
        });
        let mut sometimes_a_server = || rng.choice(shape.servers()).filter(|_| rng.u8(0..3) == 0);
        let mix = Mix {
            legacy_servers,
            without_browsers: sometimes_a_server(),
            failing_check: sometimes_a_server(),
            offers_all: rng.u8(0..3) == 0,
        };
        let plain = Self::new(seed, shape);
        Self {
            max_of_user: plain.max_of_user.or((rng.u8(0..4) == 0).then_some(2)),
            has_slow_agents: rng.u8(0..4) == 0,
            mix: Some(mix),
            ..plain
        }
    }

    /// Lets people use this farm, whose servers all get our agent. A third of the runs has no faults. In the others, faults
    /// are of more kinds and further apart, and all of them end.
    #[must_use]
    pub fn with_people(self) -> Self {
        let rng = &mut Rng::with_seed(self.seed.rotate_left(32) ^ 1);
        let shape = self.shape;
        let end = Duration::from_secs(shape.seconds);
        let mut steps = Vec::new();
        let mut at = if self.seed.is_multiple_of(3) {
            end
        } else {
            CALM_START
        };
        while at < end {
            let victims =
                [shape.brokers(), shape.servers()].map(|hosts| rng.choice(hosts).unwrap_or(FIRST));
            let mut last_end = at;
            for _ in 0..rng.u8(1..=2) {
                let fault = if rng.bool() {
                    random_fault(rng, shape, victims)
                } else {
                    quiet_fault(rng, victims)
                };
                let longest = match fault {
                    Fault::NewAddress(_) => 4,
                    _ => shape.longest_fault,
                };
                let begin = at + Duration::from_millis(rng.u64(0..3000));
                let over = end.min(begin + Duration::from_millis(rng.u64(1000..longest * 1000)));
                if begin < over {
                    steps.extend([
                        (begin, Step::Begin(fault.clone())),
                        (over, Step::End(fault)),
                    ]);
                }
                last_end = last_end.max(over);
            }
            at = last_end + Duration::from_millis(rng.u64(500..shape.longest_fault * 1000));
        }
        steps.sort_by_key(|(at, _)| *at);
        Self {
            other_server_after: None,
            has_slow_agents: false,
            mix: self.mix.map(|mix| Mix {
                legacy_servers: Vec::new(),
                failing_check: None,
                ..mix
            }),
            people: Some(People::new(rng, shape)),
            steps,
            ..self
        }
    }

    /// Returns the state of a user's account.
    pub fn account(&self, user: u16) -> Account {
        let people = self.people.as_ref();
        let broken = people.and_then(|people| people.accounts.get(usize::from(user)));
        broken.copied().unwrap_or(Account::Sound)
    }

    /// Returns whether the program of a profile ends at once.
    pub fn is_broken(&self, profile: Profile) -> bool {
        self.people
            .as_ref()
            .is_some_and(|people| people.broken_profile == Some(profile))
    }

    /// Returns the time that the distance of a host adds to its round trip.
    pub fn distance_of(&self, host: HostName) -> Duration {
        let far = self.people.as_ref().and_then(|people| people.far_server);
        far.filter(|(server, _)| *server == host)
            .map_or(Duration::ZERO, |(_, time)| time)
    }

    /// Returns whether a server has the agent of x2gobroker 0.0.4.3.
    pub fn is_legacy(&self, server: HostName) -> bool {
        let mix = self.mix.as_ref();
        mix.is_some_and(|mix| mix.legacy_servers.contains(&server))
    }

    /// Returns whether a server can show desktops in browsers.
    pub fn serves_browsers(&self, server: HostName) -> bool {
        let mix = self.mix.as_ref();
        !self.is_legacy(server) && mix.is_some_and(|mix| mix.without_browsers != Some(server))
    }

    /// Returns the brokers, and the servers with our agent.
    pub fn mesh(&self) -> Vec<HostName> {
        let mut members = self.shape.members();
        members.retain(|host| !self.is_legacy(*host));
        members
    }
}

fn random_fault(rng: &mut Rng, shape: Shape, [broker, server]: [HostName; 2]) -> Fault {
    let host = if rng.u8(0..3) == 0 { broker } else { server };
    let cut = |host: HostName, mut others: Vec<HostName>, packets| {
        others.retain(|other| *other != host);
        Fault::Cut(vec![host], others, packets)
    };
    match rng.u8(0..24) {
        0 | 1 => cut(server, vec![broker], Packets::All),
        2 => cut(server, vec![broker], Packets::OneWay),
        3 => cut(broker, vec![server], Packets::OneWay),
        4 => cut(server, vec![broker], Packets::OfMesh),
        5 => cut(server, shape.members(), Packets::OfMesh),
        6 | 7 => cut(host, shape.brokers(), Packets::All),
        8 | 9 => cut(host, shape.servers(), Packets::All),
        10 => cut(host, shape.members(), Packets::All),
        11 => {
            let is_first_half = |host: &HostName| host.number() % 2 == 1;
            let (one, other) = shape.members().into_iter().partition(is_first_half);
            Fault::Cut(one, other, Packets::All)
        }
        12 => Fault::Loss(host),
        13..=15 => Fault::Kill(host),
        16 | 17 => Fault::Stop(host),
        18 | 19 => Fault::Stall(host),
        20 => Fault::PowerCut(host),
        21 => Fault::FullDisk(host),
        22 => Fault::KillAuthservice(broker),
        _ => Fault::StallAuthservice(broker),
    }
}

/// Returns a fault after which all programs still run, and all links work.
fn quiet_fault(rng: &mut Rng, [broker, server]: [HostName; 2]) -> Fault {
    let host = if rng.u8(0..3) == 0 { broker } else { server };
    match rng.u8(0..6) {
        0 | 1 => Fault::Delay(host, Duration::from_millis(rng.u64(100..500))),
        2 | 3 => Fault::NewAddress(host),
        4 => Fault::NoAccounts(server),
        _ => Fault::Crashes(server),
    }
}

const FIRST: HostName = HostName::server(1);

/// The time before the first fault, in which the limits must be exact.
const CALM_START: Duration = Duration::from_secs(8);
