//! The wire format of chitchat messages, as far as [`Filter`](crate::Filter) needs it.
//!
//! A message has a digest, a delta or both. A digest says which version of each member the sender has, a
//! delta has the changes that the recipient lacks.

use std::time::Duration;

use bytes::Bytes;
use chitchat::{ChitchatId, ChitchatMessage, Deserializable, Serializable};
use runtime::LogLimit;

use crate::advert::{ADVERT_KEY, MAX_VALUE_BYTES};

/// chitchat's own limit for its messages.
pub(crate) const MAX_FRAME_BYTES: usize = 65_507;

/// Gossip repeats an ignored advert in each round. Its name is not verified, so all names share one limit.
static LONG_ADVERTS: LogLimit<()> = LogLimit::new(Duration::from_secs(60));

/// Why a message can't be encoded or is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum FrameError {
    #[error("the gossip message has {bytes} bytes; the maximum is {MAX_FRAME_BYTES}")]
    TooLong { bytes: usize },
    #[error("the gossip message is malformed")]
    Malformed,
    #[error("a counter of the gossip message is too high")]
    Counter,
    #[error("the gossip message has more than {MAX_DELTA_BYTES} bytes when decompressed")]
    Bomb,
    #[error("the gossip message deletes values or skips versions, which no member does")]
    Deletion,
    #[error("a value in the gossip message is repeated")]
    Value,
}

pub(crate) fn encode(message: &ChitchatMessage) -> Result<Bytes, FrameError> {
    let bytes = message.serialize_to_vec();
    if bytes.len() > MAX_FRAME_BYTES {
        return Err(FrameError::TooLong { bytes: bytes.len() });
    }
    Ok(bytes.into())
}

/// A member in a digest, with three counters: its heartbeat, the version of the last deleted value that
/// was collected, and its current version.
pub(crate) type DigestEntry = (ChitchatId, [u64; 3]);

/// The change of a member in a delta.
#[derive(Debug, PartialEq)]
pub(crate) struct Change {
    pub(crate) id: ChitchatId,
    /// The version that the recipient has.
    pub(crate) from: u64,
    /// Version and text of the signed advert.
    pub(crate) advert: Option<(u64, String)>,
}

/// Reads the next part of a message.
pub(crate) fn read<T: Deserializable>(rest: &mut &[u8]) -> Result<T, FrameError> {
    T::deserialize(rest).or(Err(FrameError::Malformed))
}

fn read_counter(rest: &mut &[u8]) -> Result<u64, FrameError> {
    let counter: u64 = read(rest)?;
    if counter > MAX_COUNTER {
        return Err(FrameError::Counter);
    }
    Ok(counter)
}

fn read_id(rest: &mut &[u8]) -> Result<ChitchatId, FrameError> {
    let id: ChitchatId = read(rest)?;
    if id.generation_id > MAX_COUNTER {
        return Err(FrameError::Counter);
    }
    Ok(id)
}

pub(crate) fn read_digest(rest: &mut &[u8]) -> Result<Vec<DigestEntry>, FrameError> {
    let n_entries: u16 = read(rest)?;
    (0..n_entries).map(|_| read_entry(rest)).collect()
}

fn read_entry(rest: &mut &[u8]) -> Result<DigestEntry, FrameError> {
    let id = read_id(rest)?;
    let heartbeat = read_counter(rest)?;
    let last_collected = read_counter(rest)?;
    let version = read_counter(rest)?;
    Ok((id, [heartbeat, last_collected, version]))
}

pub(crate) fn write_digest(entries: &[DigestEntry], to: &mut Vec<u8>) {
    // The number always fits, since the entries are from a message that had such a number.
    let n_entries = u16::try_from(entries.len()).unwrap_or(u16::MAX);
    n_entries.serialize(to);
    for (id, counters) in entries {
        id.serialize(to);
        for counter in counters {
            counter.serialize(to);
        }
    }
}

/// Reads and decompresses a delta, which consists of blocks of at most 64 KB.
pub(crate) fn read_delta(rest: &mut &[u8]) -> Result<Vec<u8>, FrameError> {
    let mut delta = Vec::new();
    // Allocated for the first compressed block, since most deltas have none.
    let mut block = Vec::new();
    loop {
        let kind: u8 = read(rest)?;
        if kind == NO_MORE_BLOCKS {
            return Ok(delta);
        }
        let length: u16 = read(rest)?;
        let stored = rest
            .split_off(..usize::from(length))
            .ok_or(FrameError::Malformed)?;
        let bytes = match kind {
            COMPRESSED => {
                block.resize(MAX_BLOCK_BYTES, 0);
                let n_bytes = zstd::bulk::decompress_to_buffer(stored, &mut block[..])
                    .or(Err(FrameError::Malformed))?;
                block.get(..n_bytes).unwrap_or_default()
            }
            PLAIN => stored,
            _ => return Err(FrameError::Malformed),
        };
        if delta.len() + bytes.len() > MAX_DELTA_BYTES {
            return Err(FrameError::Bomb);
        }
        delta.extend_from_slice(bytes);
    }
}

/// Reads the next change of a decompressed delta.
pub(crate) fn read_change(rest: &mut &[u8]) -> Result<Change, FrameError> {
    if read::<u8>(rest)? != NODE {
        return Err(FrameError::Malformed);
    }
    let id = read_id(rest)?;
    let last_collected = read_counter(rest)?;
    let from = read_counter(rest)?;
    if last_collected != 0 {
        return Err(FrameError::Deletion);
    }
    let mut advert = None;
    let mut has_advert = false;
    while rest.first().is_some_and(|kind| *kind != NODE) {
        match read::<u8>(rest)? {
            VALUE => {}
            // Sets only the version, without a value.
            VERSION => return Err(FrameError::Deletion),
            _ => return Err(FrameError::Malformed),
        }
        let key: String = read(rest)?;
        let text: String = read(rest)?;
        let version = read_counter(rest)?;
        if read::<u8>(rest)? != IS_SET {
            return Err(FrameError::Deletion);
        }
        // A later version of the software may have more keys.
        if key == ADVERT_KEY {
            if has_advert {
                return Err(FrameError::Value);
            }
            has_advert = true;
            // One that is too long is only ignored, so that it does not hide the other members.
            if text.len() <= MAX_VALUE_BYTES {
                advert = Some((version, text));
            } else if LONG_ADVERTS.record(()).is_some() {
                tracing::warn!(
                    node = %runtime::log_name(&id.node_id),
                    bytes = text.len(),
                    "ignored an advert that is too long; if that member has a later version, update this host"
                );
            }
        }
    }
    Ok(Change { id, from, advert })
}

pub(crate) fn write_change(change: &Change, to: &mut Vec<u8>) {
    to.push(NODE);
    change.id.serialize(to);
    0u64.serialize(to);
    change.from.serialize(to);
    if let Some((version, text)) = &change.advert {
        to.push(VALUE);
        ADVERT_KEY.serialize(to);
        text.serialize(to);
        version.serialize(to);
        to.push(IS_SET);
    }
}

/// Writes a delta without compression.
pub(crate) fn write_delta(delta: &[u8], to: &mut Vec<u8>) {
    for block in delta.chunks(MAX_BLOCK_BYTES) {
        to.push(PLAIN);
        // A chunk is never longer than `u16::MAX`.
        u16::try_from(block.len()).unwrap_or(u16::MAX).serialize(to);
        to.extend_from_slice(block);
    }
    to.push(NO_MORE_BLOCKS);
}

// The types of messages. SYN starts an exchange, SYN_ACK is the answer, and ACK the answer to that.
pub(crate) const SYN: u8 = 0;
pub(crate) const SYN_ACK: u8 = 1;
pub(crate) const ACK: u8 = 2;

// The blocks of a delta.
const NO_MORE_BLOCKS: u8 = 0;
const COMPRESSED: u8 = 1;
const PLAIN: u8 = 2;
const MAX_BLOCK_BYTES: usize = u16::MAX as usize;

// The parts of a decompressed delta.
const NODE: u8 = 0;
const VALUE: u8 = 1;
const VERSION: u8 = 2;
/// The state of a value that was not deleted.
const IS_SET: u8 = 0;

/// Maximum size of a decompressed delta. The largest valid message, 64 KB, decompresses to about 300 KB:
/// its random keys and signatures prevent a higher ratio.
const MAX_DELTA_BYTES: usize = 1024 * 1024;

/// No valid counter is this high: generations are Unix times in milliseconds. An overflow of
/// `u64` would make chitchat panic.
const MAX_COUNTER: u64 = 1 << 62;

#[cfg(test)]
mod tests {
    use chitchat::{ChitchatId, Serializable as _};

    use super::{
        COMPRESSED, Change, FrameError, MAX_VALUE_BYTES, NO_MORE_BLOCKS, PLAIN, VERSION,
        read_change, read_delta, read_digest, write_change, write_delta, write_digest,
    };

    fn id() -> ChitchatId {
        ChitchatId::new("s1", 1, "10.0.0.1:256".parse().unwrap())
    }

    #[test]
    fn digest_lists_members_with_valid_counters() {
        let mut bytes = Vec::new();
        write_digest(&[(id(), [7, 0, 1])], &mut bytes);
        assert_eq!(
            read_digest(&mut bytes.as_slice()),
            Ok(vec![(id(), [7, 0, 1])])
        );
        for end in 0..bytes.len() {
            let refused = read_digest(&mut &bytes[..end]);
            assert_eq!(refused, Err(FrameError::Malformed), "{end}");
        }
        let mut overflow = Vec::new();
        write_digest(&[(id(), [u64::MAX, 0, 1])], &mut overflow);
        let refused = read_digest(&mut overflow.as_slice());
        assert_eq!(refused, Err(FrameError::Counter));
    }

    #[test]
    fn delta_is_decompressed_up_to_a_megabyte() {
        let zeros = zstd::bulk::compress(&[0; 65_535], 19).unwrap();
        let length = u16::try_from(zeros.len()).unwrap().to_le_bytes();
        let block = [&[COMPRESSED], &length[..], &zeros].concat();
        for (blocks, expected) in [
            (block.repeat(16), Ok(16 * 65_535)),
            (block.repeat(17), Err(FrameError::Bomb)),
            ([PLAIN, 0, 0].repeat(9), Ok(0)),
            // An unknown type, and a byte that is not compressed data.
            (vec![3, 0, 0], Err(FrameError::Malformed)),
            (vec![COMPRESSED, 1, 0, 0], Err(FrameError::Malformed)),
        ] {
            let delta = [&blocks[..], &[NO_MORE_BLOCKS]].concat();
            let found = read_delta(&mut delta.as_slice()).map(|delta| delta.len());
            assert_eq!(found, expected);
        }
        let mut written = Vec::new();
        write_delta(&[7; 100_000], &mut written);
        assert_eq!(read_delta(&mut written.as_slice()), Ok(vec![7; 100_000]));
    }

    #[test]
    fn delta_only_sets_values() {
        let write = |text: &str| {
            let advert = Some((5, text.to_owned()));
            let change = Change {
                id: id(),
                from: 0,
                advert,
            };
            let mut written = Vec::new();
            write_change(&change, &mut written);
            (written, change)
        };
        let (valid, change) = write("v");
        assert_eq!(read_change(&mut valid.as_slice()), Ok(change));

        let (too_long, mut without_advert) = write(&"x".repeat(MAX_VALUE_BYTES + 1));
        without_advert.advert = None;
        assert_eq!(read_change(&mut too_long.as_slice()), Ok(without_advert));

        // The head ends with two counters of 8 bytes, the value with its version and its state.
        let n_head = 1 + id().serialized_len() + 2 * 8;
        let (head, value) = valid.split_at(n_head);
        let mut collected = head.to_vec();
        collected[n_head - 16] = 9;
        let mut overflow = valid.clone();
        overflow[valid.len() - 2] = 0xff;
        let without_state = &value[..value.len() - 1];
        let only_version = [&[VERSION][..], &[5; 8]].concat();
        for (bytes, expected) in [
            ([head, without_state, &[1]].concat(), FrameError::Deletion),
            ([head, &only_version].concat(), FrameError::Deletion),
            (collected, FrameError::Deletion),
            (overflow, FrameError::Counter),
            ([head, value, value].concat(), FrameError::Value),
            (value.to_vec(), FrameError::Malformed),
            ([head, without_state].concat(), FrameError::Malformed),
        ] {
            assert_eq!(read_change(&mut bytes.as_slice()), Err(expected));
        }
    }
}
