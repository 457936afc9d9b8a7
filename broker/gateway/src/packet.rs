//! Framing of xpra packets: an 8-byte header, then the encoded and perhaps compressed content.
//!
//! A large item of a packet is sent before it as a *chunk*, a frame with the index of the item. The
//! frame with index 0 completes the packet.

mod boundaries;
mod header;

pub use boundaries::Boundaries;
pub use header::{HEADER_BYTES, Header, MAX_UNPACKED, PacketError};

use crate::codec::{Encoding, Value, Writer};

/// Returns the type of a packet and its other items.
pub fn parts(encoding: Encoding, content: &[u8]) -> Result<Vec<Value<'_>>, PacketError> {
    let (packet, _) = Value::parse(encoding, content).ok_or(PacketError::Malformed)?;
    Ok(packet.items().take(MAX_ITEMS).collect())
}

/// Adds the header to the content of a packet.
pub fn frame(content: Writer) -> Vec<u8> {
    let (encoding, content) = content.finish();
    // Own packets have at most the size of a hello.
    let size = u32::try_from(content.len()).unwrap_or(u32::MAX);
    let mut packet = vec![b'P', encoding as u8, 0, 0];
    packet.extend(size.to_be_bytes());
    packet.extend(content);
    packet
}

/// Returns the packet that ends a connection. Clients show both texts.
pub fn disconnect(encoding: Encoding, reason: &str, detail: &str) -> Vec<u8> {
    let mut packet = Writer::new(encoding);
    packet.list().text("disconnect").text(reason);
    if !detail.is_empty() {
        packet.text(detail);
    }
    packet.end();
    frame(packet)
}

/// Adds an entry to the dictionary in a packet, for example in a `hello`: the key `name`, with a dictionary
/// of `texts`. Returns None if the packet has no dictionary, is incomplete or too large.
pub fn with_dictionary(packet: &[u8], name: &str, texts: &[(&str, &str)]) -> Option<Vec<u8>> {
    let (header, content) = packet.split_first_chunk()?;
    let header = Header::parse(*header).ok()?;
    let encoding = header.encoding().ok()?;
    let content = header.unpack(content).ok()?;
    let (packet, _) = Value::parse(encoding, &content)?;
    let mut items = packet.items();
    let kind = items.next()?;
    let dictionary = items.next()?;
    let mut changed = Writer::new(encoding);
    changed.list().value(kind).dictionary();
    for (key, value) in dictionary.entries() {
        changed.value(key).value(value);
    }
    changed.text(name).dictionary();
    for (key, text) in texts {
        changed.text(key).text(text);
    }
    changed.end().end();
    for item in items {
        changed.value(item);
    }
    changed.end();
    Some(frame(changed))
}

/// Largest content of a packet before the login, in bytes. Real ones have up to 24 kB.
pub const MAX_SIZE: usize = 256 << 10;

/// Packets of a handshake have at most six items.
const MAX_ITEMS: usize = 16;

#[cfg(test)]
mod tests;
