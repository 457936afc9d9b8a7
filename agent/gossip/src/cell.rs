//! Cells: the groups in which the members of a farm gossip.
//!
//! Each message of chitchat lists all members, and has at most 64 KB. So agents are divided into cells
//! by a hash of their names. Replicas, which have the role broker, are in the cells of all agents, and in
//! one of their own, which no agent can enter. A hostile agent reaches only its own cell.

use std::fmt;
use std::hash::Hasher as _;

use pki::{Role, Subject};
use siphasher::sip::SipHasher24;

/// A cell of a farm with `n_cells` cells of agents.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Cell {
    /// 0 is the cell of the replicas.
    number: u8,
    n_cells: u8,
}

impl Cell {
    /// Returns the cell to which a member belongs. All members must agree on `n_cells`. With one cell,
    /// replicas and agents share it.
    pub(crate) fn own(role: Role, node: &str, n_cells: u8) -> Self {
        let number = if role == Role::Agent && n_cells > 1 {
            let mut hasher = SipHasher24::new();
            hasher.write(node.as_bytes());
            let number = 1 + hasher.finish() % u64::from(n_cells);
            // It always fits, since it is at most `n_cells`.
            u8::try_from(number).unwrap_or(n_cells)
        } else {
            0
        };
        Self { number, n_cells }
    }

    /// Returns all cells that a member is in, its own one first.
    pub(crate) fn all(role: Role, node: &str, n_cells: u8) -> Vec<Self> {
        let mut cells = vec![Self::own(role, node, n_cells)];
        if role == Role::Broker && n_cells > 1 {
            cells.extend((1..=n_cells).map(|number| Self { number, n_cells }));
        }
        cells
    }

    /// Returns whether a member may be in this cell.
    pub(crate) fn admits(self, member: &Subject) -> bool {
        match member.role {
            Role::Broker => true,
            Role::Agent => self.is_own(member.role, member.node.as_str()),
            Role::Operator | Role::Gateway | Role::Auth | Role::Ca => false,
        }
    }

    /// Returns whether this is the member's own cell. Replicas are also in all others.
    pub(crate) fn is_own(self, role: Role, node: &str) -> bool {
        Self::own(role, node, self.n_cells) == self
    }

    pub(crate) fn number(self) -> u8 {
        self.number
    }
}

impl fmt::Display for Cell {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.number.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use pki::{Role, Subject};

    use super::Cell;
    use crate::Settings;

    #[test]
    fn agents_are_spread_evenly() {
        for name in [
            |n| format!("s{n}"),
            |n| format!("srv{n:04}.farm.example"),
            |n| format!("ts-{n:05}.uni-kiel.de"),
        ] {
            let mut sizes = [0; 17];
            for n in 0..5000 {
                let cell = Cell::own(Role::Agent, &name(n), 16);
                sizes[usize::from(cell.number())] += 1;
            }
            assert_eq!(sizes[0], 0, "the cell of the brokers");
            assert!(
                sizes[1..].iter().all(|n| (240..390).contains(n)),
                "{sizes:?}"
            );
        }
    }

    /// Members of different versions must agree.
    #[test]
    fn cell_of_a_name_never_changes() {
        let cells = ["s1", "s2", "s3", "srv0001.farm.example"];
        let n_cells = Settings::lan().cells;
        let cells = cells.map(|name| Cell::own(Role::Agent, name, n_cells).number());
        assert_eq!(cells, [15, 2, 15, 5]);
    }

    #[test]
    fn agents_enter_their_own_cell_only() {
        let subject = |uri| Subject::from_uri(uri).unwrap();
        let agent = subject("x2gofarm://office/agent/s1");
        let broker = subject("x2gofarm://office/broker/s1");
        let all = Cell::all(Role::Broker, "s1", 16);
        assert_eq!(all.len(), 17);
        assert!(all.iter().all(|cell| cell.admits(&broker)));
        let of_agent: Vec<_> = all.iter().filter(|cell| cell.admits(&agent)).collect();
        assert_eq!(
            of_agent,
            Cell::all(Role::Agent, "s1", 16).iter().collect::<Vec<_>>()
        );
        // If there is only one cell, all members are in it.
        for role in [Role::Agent, Role::Broker] {
            assert_eq!(Cell::all(role, "s1", 1), [Cell::own(Role::Agent, "s2", 1)]);
        }
    }
}
