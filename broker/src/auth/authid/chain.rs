//! Chains of AUTHIDs: all those that follow from one password login.
//!
//! The nonce of an AUTHID consists of a chain ID and a number. A password starts a chain, and
//! each answer contains the next number. Once a number was used, all lower ones count as used.
//! So a replica remembers one number per login, however many requests follow.
//!
//! The chain ID starts with a short digest of its owner, so that replicas can limit the memory
//! per user.

use std::net::IpAddr;
use std::ops::RangeInclusive;

use proto::BrokerUser;

/// Unique to each AUTHID: the ID of its chain and its number in it.
pub type Nonce = [u8; 12];

/// The first bytes of a digest of the user. Few users share the same.
pub type Owner = [u8; 3];

/// The ID of a chain, which stands for one login.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Chain {
    /// The user or address that began it.
    pub owner: Owner,
    random: [u8; 5],
}

impl Chain {
    pub fn id(self) -> u64 {
        let [id @ .., _, _, _, _] = joined(self, 0);
        u64::from_be_bytes(id)
    }
}

/// Returns the owner of a chain: the user, or the client address if there is none.
pub fn owner(user: Option<&BrokerUser>, client: IpAddr) -> Owner {
    match user {
        Some(user) => runtime::sha256(user.canonical().as_bytes()),
        // No user name starts with a space.
        None => runtime::sha256(format!(" {client}").as_bytes()),
    }
}

/// Returns the IDs that the chains of an owner can have.
pub fn ids_of(owner: Owner) -> RangeInclusive<u64> {
    let id = |random| Chain { owner, random }.id();
    id([0; 5])..=id([u8::MAX; 5])
}

/// Returns the first nonce of a new chain of this owner.
pub fn begin(owner: Owner, random: Nonce) -> Nonce {
    let (mut chain, _) = split(&random);
    chain.owner = owner;
    joined(chain, 0)
}

/// Moves a nonce into an `earlier` chain, unless that has another owner.
pub fn continued(nonce: Nonce, earlier: Option<Chain>) -> Nonce {
    let (own, number) = split(&nonce);
    let earlier = earlier.filter(|earlier| earlier.owner == own.owner);
    joined(earlier.unwrap_or(own), number)
}

/// Splits a nonce into its chain and its number.
pub fn split(nonce: &Nonce) -> (Chain, u32) {
    let [a, b, c, random @ .., n1, n2, n3, n4] = *nonce;
    let chain = Chain {
        owner: [a, b, c],
        random,
    };
    (chain, u32::from_be_bytes([n1, n2, n3, n4]))
}

/// The opposite of [`split`].
pub fn joined(chain: Chain, number: u32) -> Nonce {
    let [a, b, c] = chain.owner;
    let [d, e, f, g, h] = chain.random;
    let [n1, n2, n3, n4] = number.to_be_bytes();
    [a, b, c, d, e, f, g, h, n1, n2, n3, n4]
}

#[cfg(test)]
mod tests {
    use super::{begin, joined, owner, split};

    #[test]
    fn nonce_has_an_owner_and_a_number() {
        let desk = "10.77.0.20".parse().unwrap();
        let users = ["alice", "bob"].map(|name| proto::BrokerUser::parse(name).unwrap());
        let [alice, bob] = users.each_ref().map(|user| owner(Some(user), desk));
        assert_ne!(alice, bob);
        assert_ne!(
            owner(None, desk),
            owner(None, "10.77.0.21".parse().unwrap())
        );
        let (chain, number) = split(&begin(alice, [7; 12]));
        assert_eq!((chain.owner, number), (alice, 0));
        assert_eq!(split(&joined(chain, 1)), (chain, 1));
    }
}
