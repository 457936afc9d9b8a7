use std::io::Read as _;

use proptest::prelude::*;

use super::{Boundaries, HEADER_BYTES, Header, MAX_UNPACKED, PacketError, parts, with_dictionary};
use crate::codec::{Encoding, Value};
use crate::recorded::{self, ALL};

/// Returns the header and content of each frame.
fn frames(mut bytes: &[u8]) -> Vec<(Header, &[u8])> {
    let mut frames = Vec::new();
    while let Some((header, rest)) = bytes.split_first_chunk::<HEADER_BYTES>() {
        let header = Header::parse(*header).unwrap();
        let (content, rest) = rest.split_at(header.size as usize);
        frames.push((header, content));
        bytes = rest;
    }
    frames
}

#[test]
fn recorded_packets_are_decoded() {
    for (name, bytes) in ALL {
        let (main, content) = *frames(bytes).last().unwrap();
        assert!(main.is_main(), "{name}");
        let content = main.unpack(content).unwrap();
        let parts = parts(main.encoding().unwrap(), &content).unwrap();
        assert!(!parts.is_empty(), "{name}");
    }
}

#[test]
fn dictionary_is_added_to_answers_of_sessions() {
    for answer in [
        recorded::SERVER_HELLO_3,
        recorded::ID_6,
        recorded::SERVER_HELLO_HTML5,
    ] {
        let changed = with_dictionary(answer, "gateway", &[("hostname", "gw1")]).unwrap();
        let (encoding, before) = recorded::content(answer);
        let (_, after) = recorded::content(&changed);
        let (before, after) = (parts(encoding, &before), parts(encoding, &after));
        let (before, after) = (before.unwrap(), after.unwrap());
        let added = after[1].get("gateway").unwrap().get("hostname").unwrap();
        assert_eq!(added.text(), Some("gw1"));
        let n_entries = |packet: &[Value<'_>]| packet[1].entries().count();
        assert_eq!(n_entries(&after), n_entries(&before) + 1);
        assert_eq!(after[0].encoded, before[0].encoded);
    }
    // The first frame of a picture, and the header of a long answer.
    for answer in [recorded::SCREENSHOT_3, &recorded::SERVER_HELLO_3[..8]] {
        assert!(with_dictionary(answer, "gateway", &[]).is_none());
    }
}

#[test]
fn unsupported_frames_are_refused_with_advice() {
    let header = |flags, compression| Header::parse([b'P', flags, compression, 0, 0, 0, 0, 1]);
    assert!(matches!(
        Header::parse(*b"GET / HT"),
        Err(PacketError::NoPacket)
    ));
    let encrypted = header(3, 0).unwrap().encoding().unwrap_err();
    assert!(encrypted.to_string().contains("use ssl://"), "{encrypted}");
    assert!(matches!(
        header(4, 0).unwrap().encoding(),
        Err(PacketError::Encoder(4))
    ));
    assert_eq!(
        header(24, 0).unwrap().encoding().unwrap(),
        Encoding::RencodePlus
    );
    for compression in [0x21, 0x41, 0x81, 0xff] {
        let unpacked = header(1, compression).unwrap().unpack(b"x").map(|_| ());
        assert!(
            matches!(unpacked, Err(PacketError::Compression)),
            "{compression}"
        );
    }
}

#[test]
fn decompression_is_bounded() {
    let mut zlib = flate2::write::ZlibEncoder::new(Vec::new(), flate2::Compression::fast());
    std::io::copy(
        &mut std::io::repeat(0).take(MAX_UNPACKED as u64 + 1),
        &mut zlib,
    )
    .unwrap();
    let mut lz4 = u32::MAX.to_le_bytes().to_vec();
    lz4.extend([0; 20]);
    for (compression, bytes) in [(1, zlib.finish().unwrap()), (0x11, lz4)] {
        let header = Header::parse([b'P', 1, compression, 0, 0, 0, 0, 0]).unwrap();
        let unpacked = header.unpack(&bytes).map(|_| ());
        assert!(
            matches!(unpacked, Err(PacketError::TooLarge(_))),
            "{compression}"
        );
    }
}

#[test]
fn boundaries_are_found_after_complete_packets_only() {
    let (draw, hello) = (recorded::DRAW_3, recorded::SERVER_HELLO_3);
    let stream = [draw, hello, draw].concat();
    let ends = [draw.len(), draw.len() + hello.len(), stream.len()];
    let mut boundaries = Boundaries::default();
    assert!(boundaries.is_between_packets());
    for at in 0..stream.len() {
        let found = boundaries.advance(&stream[at..=at]);
        assert_eq!(found, ends.contains(&(at + 1)).then_some(1), "{at}");
        assert_eq!(boundaries.is_between_packets(), found.is_some());
    }
    let mut all = Boundaries::default();
    assert_eq!(all.advance(&stream), Some(stream.len()));
    // After a text instead of a packet, nothing can be inserted.
    all.advance(b"disconnect: invalid");
    assert!(!all.is_between_packets());
    assert_eq!(all.advance(draw), None);
}

proptest! {
    #[test]
    fn arbitrary_frames_do_not_panic(
        flags in any::<u8>(),
        compression in 0u8..40,
        content in proptest::collection::vec(any::<u8>(), 0..200),
    ) {
        let header = Header::parse([b'P', flags, compression, 0, 0, 0, 0, 9]).unwrap();
        if let (Ok(encoding), Ok(plain)) = (header.encoding(), header.unpack(&content)) {
            let _ = parts(encoding, &plain);
        }
        let _ = Boundaries::default().advance(&content);
    }
}
