//! The kinds of faults, and what works while they last.

use std::fmt;
use std::time::Duration;

use crate::lab::HostName;

/// A fault. The program of a host is its agent or its daemon.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fault {
    /// Packets between two groups of hosts are dropped. Clients still reach all.
    Cut(Vec<HostName>, Vec<HostName>, Packets),
    /// A fifth of the packets between this host and other members is dropped.
    Loss(HostName),
    /// The program gets SIGKILL, and is started at the end.
    Kill(HostName),
    /// The program gets SIGTERM, and is started at the end.
    Stop(HostName),
    /// The program gets SIGSTOP, and SIGCONT at the end.
    Stall(HostName),
    /// The host is off, and loses its sessions.
    PowerCut(HostName),
    /// The state directory of the program is full.
    FullDisk(HostName),
    /// The authservice of a broker is killed, and started at the end.
    KillAuthservice(HostName),
    /// The authservice of a broker is stalled.
    StallAuthservice(HostName),
    /// The round trip between this host and other members is this much longer.
    Delay(HostName, Duration),
    /// The host gets another address in the mesh, and keeps it. Its connections die silently.
    NewAddress(HostName),
    /// The name service of a server finds no accounts.
    NoAccounts(HostName),
    /// New sessions on a server end within seconds.
    Crashes(HostName),
}

/// The packets that a cut drops.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Packets {
    /// All, in both directions.
    All,
    /// Those from the first group to the second.
    OneWay,
    /// Those for the ports of the mesh. sshd still answers.
    OfMesh,
}

/// The faults at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Conditions(pub Vec<Fault>);

impl Conditions {
    /// Returns whether this fault is active.
    pub fn has(&self, fault: &Fault) -> bool {
        self.0.contains(fault)
    }

    /// Returns whether the program of a host exists.
    pub fn runs(&self, host: HostName) -> bool {
        let ending = [Fault::Kill, Fault::Stop, Fault::PowerCut];
        !ending.iter().any(|fault| self.has(&fault(host)))
    }

    /// Returns whether the program of a host answers.
    pub fn works(&self, host: HostName) -> bool {
        self.runs(host) && !self.has(&Fault::Stall(host))
    }

    /// Returns whether packets for the ports of the mesh pass between two hosts, at least some.
    pub fn connects(&self, a: HostName, b: HostName) -> bool {
        !self.is_cut(a, b, |_| true)
    }

    /// Returns whether packets for sshd pass between two hosts.
    pub fn connects_to_sshd(&self, a: HostName, b: HostName) -> bool {
        !self.is_cut(a, b, |packets| packets != Packets::OfMesh)
    }

    /// Returns whether some packets between two hosts are lost.
    pub fn is_lossy(&self, a: HostName, b: HostName) -> bool {
        self.has(&Fault::Loss(a)) || self.has(&Fault::Loss(b))
    }

    /// Returns whether a host can call the program of another without any loss.
    pub fn can_call(&self, from: HostName, to: HostName) -> bool {
        let has_moved = |host| self.has(&Fault::NewAddress(host));
        self.works(to)
            && self.connects(from, to)
            && !self.is_lossy(from, to)
            && !has_moved(from)
            && !has_moved(to)
    }

    /// Returns the time that faults add to the round trip of a host.
    pub fn delay_of(&self, host: HostName) -> Duration {
        let delays = self.0.iter().filter_map(|fault| match fault {
            Fault::Delay(slow, delay) if *slow == host => Some(*delay),
            _ => None,
        });
        delays.sum()
    }

    /// Returns whether everything works, however slowly.
    pub fn is_only_slow(&self) -> bool {
        self.0.iter().all(|fault| matches!(fault, Fault::Delay(..)))
    }

    /// Returns the members that a host hears through gossip, which others pass on. `links` says which are usable.
    /// Servers gossip only with those in their cell, and most servers of a small farm are alone in theirs.
    pub fn heard_by(
        &self,
        host: HostName,
        members: &[HostName],
        links: fn(&Self, HostName, HostName) -> bool,
    ) -> Vec<HostName> {
        let mut heard = vec![host];
        let mut n_asked = 0;
        while let Some(&asked) = heard.get(n_asked) {
            for &other in members {
                let is_pair = asked.is_broker() || other.is_broker();
                if is_pair
                    && !heard.contains(&other)
                    && self.works(other)
                    && links(self, asked, other)
                {
                    heard.push(other);
                }
            }
            n_asked += 1;
        }
        heard
    }

    fn is_cut(&self, a: HostName, b: HostName, counts: fn(Packets) -> bool) -> bool {
        self.0.iter().any(|fault| match fault {
            Fault::Cut(one, other, packets) => {
                let parts = |a, b| one.contains(&a) && other.contains(&b);
                counts(*packets) && (parts(a, b) || parts(b, a))
            }
            Fault::PowerCut(host) => *host == a || *host == b,
            _ => false,
        })
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let list = |hosts: &[HostName]| {
            let names: Vec<String> = hosts.iter().map(ToString::to_string).collect();
            names.join(",")
        };
        match self {
            Self::Cut(a, b, packets) => write!(f, "cut {} | {} ({packets:?})", list(a), list(b)),
            Self::Loss(host) => write!(f, "packet loss at {host}"),
            Self::Kill(host) => write!(f, "kill -9 on {host}"),
            Self::Stop(host) => write!(f, "stop on {host}"),
            Self::Stall(host) => write!(f, "SIGSTOP on {host}"),
            Self::PowerCut(host) => write!(f, "power cut of {host}"),
            Self::FullDisk(host) => write!(f, "full disk on {host}"),
            Self::KillAuthservice(host) => write!(f, "kill -9 of the authservice on {host}"),
            Self::StallAuthservice(host) => write!(f, "SIGSTOP of the authservice on {host}"),
            Self::Delay(host, delay) => write!(f, "{delay:?} of delay at {host}"),
            Self::NewAddress(host) => write!(f, "new address of {host}"),
            Self::NoAccounts(host) => write!(f, "no accounts on {host}"),
            Self::Crashes(host) => write!(f, "desktops crash on {host}"),
        }
    }
}
