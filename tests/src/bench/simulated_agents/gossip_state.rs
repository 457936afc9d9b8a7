//! Gossip messages of the simulated agents, in version 0 of chitchat's protocol.
//!
//! All simulated agents of a cell share one gossip state, so hundreds of them cost no more than one.
//! This matches a stable real farm, where every member knows about all others of its cell.

use std::collections::{BTreeMap, HashMap};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use gossip::{ADVERT_KEY, Settings, signed_advert};
use pki::{Identity, IdentityWatch, SignStatementError};
use proto::Advert;

use super::servers::Server;
use crate::site::LoopbackSite;
use crate::wait::now;

/// The shared gossip state.
#[derive(Debug)]
pub(super) struct GossipState {
    cells: Mutex<BTreeMap<u8, Arc<Vec<Member>>>>,
    began: Instant,
}

/// A member with its signed advert, which never changes.
#[derive(Clone, Debug)]
struct Member {
    id: Vec<u8>,
    name: String,
    advert: String,
}

/// The version of each member that a peer already has.
type KnownVersions = HashMap<String, u64>;

impl GossipState {
    pub(super) fn new(
        servers: &[(Server, IdentityWatch, SocketAddr)],
    ) -> Result<Self, SignStatementError> {
        let mut cells: BTreeMap<u8, Arc<Vec<Member>>> = BTreeMap::new();
        for (server, identity, at) in servers {
            let member = Member::new(server, &identity.borrow(), *at, server.generation)?;
            let cell = cells.entry(Settings::lan().cell_of(&server.node));
            Arc::make_mut(cell.or_default()).push(member);
        }
        Ok(Self {
            cells: Mutex::new(cells),
            began: now(),
        })
    }

    /// Replaces the generation of a server whose agent was restarted.
    pub(super) fn restarted(
        &self,
        server: &Server,
        identity: &IdentityWatch,
        address: SocketAddr,
        generation: u64,
    ) {
        // It could be signed at the start.
        let Ok(new) = Member::new(server, &identity.borrow(), address, generation) else {
            return;
        };
        let mut cells = self.cells();
        let cell = cells.entry(Settings::lan().cell_of(&server.node));
        let members = Arc::make_mut(cell.or_default());
        if let Some(old) = members.iter_mut().find(|old| old.name == new.name) {
            *old = new;
        }
    }

    fn members(&self, cell: u8) -> Arc<Vec<Member>> {
        self.cells().get(&cell).cloned().unwrap_or_default()
    }

    fn cells(&self) -> MutexGuard<'_, BTreeMap<u8, Arc<Vec<Member>>>> {
        self.cells.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the message that starts an exchange in a cell.
    pub(super) fn syn(&self, cell: u8) -> Vec<u8> {
        let mut frame = head(SYN);
        self.write_digest(cell, &mut frame);
        write_text(LoopbackSite::FARM, &mut frame);
        frame
    }

    /// Returns the answer to a message in a cell, if it needs one.
    pub(super) fn answer(&self, cell: u8, message: &[u8]) -> Option<Vec<u8>> {
        let (kind, rest) = (*message.get(3)?, message.get(4..)?);
        match kind {
            SYN => {
                let known = Reader(rest).digest()?;
                let mut frame = head(SYN_ACK);
                self.write_digest(cell, &mut frame);
                let room = MAX_MESSAGE_BYTES.saturating_sub(frame.len() + MARGIN_BYTES);
                self.write_delta(cell, &known, room, &mut frame);
                Some(frame)
            }
            SYN_ACK => {
                let known = Reader(rest).digest()?;
                let mut frame = head(ACK);
                let room = MAX_MESSAGE_BYTES - MARGIN_BYTES;
                self.write_delta(cell, &known, room, &mut frame);
                Some(frame)
            }
            _ => None,
        }
    }

    /// Returns the seconds since the start. They serve as heartbeat.
    pub(super) fn tick(&self) -> u64 {
        1 + self.began.elapsed().as_secs()
    }

    /// Returns the milliseconds since the start. They serve as version of a server's state.
    pub(super) fn milliseconds(&self) -> u64 {
        runtime::milliseconds(self.began.elapsed())
    }

    fn write_digest(&self, cell: u8, to: &mut Vec<u8>) {
        let (tick, members) = (self.tick(), self.members(cell));
        to.extend(length(members.len()).to_le_bytes());
        for member in members.iter() {
            to.extend(&member.id);
            for counter in [tick, 0, VERSION] {
                to.extend(counter.to_le_bytes());
            }
        }
    }

    /// Writes the keys that the peer does not have yet, as long as they fit into `room` bytes.
    /// Starts with a different member each second, so that all members get their turn.
    fn write_delta(&self, cell: u8, known: &KnownVersions, room: usize, to: &mut Vec<u8>) {
        let (tick, members) = (self.tick(), self.members(cell));
        let mut delta = Vec::new();
        let first = usize::try_from(tick * 97).unwrap_or(0) % members.len().max(1);
        for member in members.iter().cycle().skip(first).take(members.len()) {
            let from = known.get(&member.name).copied().unwrap_or(0);
            let before = delta.len();
            member.write_news(from, &mut delta);
            if delta.len() > room {
                delta.truncate(before);
                break;
            }
        }
        if !delta.is_empty() {
            to.push(PLAIN_BLOCK);
            to.extend(length(delta.len()).to_le_bytes());
            to.extend(delta);
        }
        to.push(NO_MORE_BLOCKS);
    }
}

impl Member {
    fn new(
        server: &Server,
        identity: &Identity,
        address: SocketAddr,
        generation: u64,
    ) -> Result<Self, SignStatementError> {
        let name = format!("agent/{}", server.node);
        let mut id = Vec::new();
        write_text(&name, &mut id);
        id.extend(generation.to_le_bytes());
        match address {
            SocketAddr::V4(v4) => {
                id.push(4);
                id.extend(v4.ip().octets());
            }
            SocketAddr::V6(v6) => {
                id.push(6);
                id.extend(v6.ip().octets());
            }
        }
        id.extend(address.port().to_le_bytes());
        let advert = Advert {
            names: server.names.clone(),
            software: env!("CARGO_PKG_VERSION").to_owned(),
            ..Advert::default()
        };
        Ok(Self {
            advert: signed_advert(identity, &id, VERSION, &advert)?,
            id,
            name,
        })
    }

    fn write_news(&self, from: u64, to: &mut Vec<u8>) {
        if from >= VERSION {
            return;
        }
        to.push(NODE);
        to.extend(&self.id);
        for counter in [0, from] {
            to.extend(counter.to_le_bytes());
        }
        to.push(KEY_AND_VALUE);
        write_text(ADVERT_KEY, to);
        write_text(&self.advert, to);
        to.extend(VERSION.to_le_bytes());
        to.push(IS_SET);
    }
}

fn head(kind: u8) -> Vec<u8> {
    vec![0x53, 0xb0, 0, kind]
}

fn write_text(text: &str, to: &mut Vec<u8>) {
    to.extend(length(text.len()).to_le_bytes());
    to.extend(text.as_bytes());
}

/// Converts a length to its wire type. All lengths here are shorter than a message.
fn length(length: usize) -> u16 {
    u16::try_from(length).unwrap_or(u16::MAX)
}

/// The unread part of a message.
struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn take(&mut self, n_bytes: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(n_bytes)?;
        self.0 = rest;
        Some(taken)
    }

    fn length(&mut self) -> Option<usize> {
        let bytes = self.take(2)?.try_into().ok()?;
        Some(usize::from(u16::from_le_bytes(bytes)))
    }

    fn counter(&mut self) -> Option<u64> {
        Some(u64::from_le_bytes(self.take(8)?.try_into().ok()?))
    }

    /// Reads a digest. It has for each member: name, generation, address, heartbeat, last collected
    /// version, version.
    fn digest(&mut self) -> Option<KnownVersions> {
        let n_members = self.length()?;
        let mut known = KnownVersions::with_capacity(n_members);
        for _ in 0..n_members {
            let n_bytes = self.length()?;
            let name = String::from_utf8(self.take(n_bytes)?.to_vec()).ok()?;
            let _generation = self.counter()?;
            let address = if *self.take(1)?.first()? == 4 { 4 } else { 16 };
            let _address_and_port = self.take(address + 2)?;
            let (_heartbeat, _collected) = (self.counter()?, self.counter()?);
            known.insert(name, self.counter()?);
        }
        Some(known)
    }
}

/// The only version of each advert.
const VERSION: u64 = 1;

const SYN: u8 = 0;
const SYN_ACK: u8 = 1;
const ACK: u8 = 2;
const NODE: u8 = 0;
const KEY_AND_VALUE: u8 = 1;
const IS_SET: u8 = 0;
const NO_MORE_BLOCKS: u8 = 0;
const PLAIN_BLOCK: u8 = 2;
/// The message limit of chitchat.
const MAX_MESSAGE_BYTES: usize = 65_507;
/// Room for the headers of messages and blocks.
const MARGIN_BYTES: usize = 16;

#[cfg(test)]
mod tests {
    use super::*;

    const CELL: u8 = 1;

    /// Returns the state of a farm with `n_servers` in [`CELL`].
    fn gossip_state(n_servers: usize) -> GossipState {
        let identity = LoopbackSite::create().identity("agent", "srv");
        let servers = Server::many(n_servers * 40, 0).unwrap();
        let address = "127.0.0.1:4711".parse().unwrap();
        let servers = servers
            .into_iter()
            .filter(|server| Settings::lan().cell_of(&server.node) == CELL)
            .take(n_servers)
            .map(|server| (server, identity.clone(), address));
        GossipState::new(&servers.collect::<Vec<_>>()).unwrap()
    }

    /// Returns the number of complete members in a message.
    fn n_complete(message: &[u8], kind: u8) -> usize {
        assert!(message.len() <= MAX_MESSAGE_BYTES, "{}", message.len());
        assert_eq!(message[3], kind);
        let software = concat!(" ", env!("CARGO_PKG_VERSION"), "\n").as_bytes();
        let windows = message.windows(software.len());
        windows.filter(|bytes| *bytes == software).count()
    }

    #[test]
    fn new_peer_gets_as_many_members_as_fit_into_a_message() {
        let empty_digest = [&head(SYN)[..], &0u16.to_le_bytes(), &[5, 0], b"tests"].concat();
        let answer = gossip_state(10).answer(CELL, &empty_digest).unwrap();
        assert_eq!(Reader(&answer[4..]).digest().unwrap().len(), 10);
        assert_eq!(n_complete(&answer, SYN_ACK), 10);
        let answer = gossip_state(500).answer(CELL, &empty_digest).unwrap();
        assert!(n_complete(&answer, SYN_ACK) > 20);
        let empty_digest = [&head(SYN_ACK)[..], &0u16.to_le_bytes()].concat();
        assert!(n_complete(&gossip_state(500).answer(CELL, &empty_digest).unwrap(), ACK) > 40);
    }

    #[test]
    fn peer_with_current_versions_gets_no_keys() {
        let gossip_state = gossip_state(3);
        let mut same = gossip_state.syn(CELL);
        assert_eq!(Reader(&same[4..]).digest().unwrap().len(), 3);
        same[3] = SYN_ACK;
        assert_eq!(
            gossip_state.answer(CELL, &same).unwrap(),
            [&head(ACK)[..], &[0]].concat()
        );
    }

    #[test]
    fn invalid_messages_get_no_answer() {
        for message in [&b""[..], b"\x53\xb0\x00\x02\x00", b"\x53\xb0\x00\x00\x01"] {
            assert_eq!(gossip_state(1).answer(CELL, message), None);
        }
    }
}
