//! Recorded packets of real clients and sessions. `foo` and `test` log in with the password `bar`.

macro_rules! recorded {
    ($($name:ident $file:literal)*) => {
        $(pub(crate) const $name: &[u8] =
            include_bytes!(concat!("../tests/data/xpra/", $file, ".bin"));)*
        pub(crate) const ALL: &[(&str, &[u8])] = &[$(($file, $name)),*];
    };
}

recorded! {
    HELLO_1_3 "3-hello1-attach"
    CHALLENGE_3 "3-challenge"
    HELLO_2_3 "3-hello2-attach"
    HELLO_DISPLAY_3 "3-hello2-display"
    HELLO_START_3 "3-hello2-start"
    SERVER_HELLO_3 "3-server-hello"
    SCREENSHOT_3 "3-screenshot"
    DRAW_3 "3-draw"
    DISCONNECT_3 "3-disconnect-cannot-stop"
    HELLO_1_6 "6-hello1-attach"
    CHALLENGE_6 "6-challenge"
    HELLO_2_6 "6-hello2"
    HELLO_DISPLAY_6 "6-hello2-display"
    HELLO_START_6 "6-hello2-start"
    SERVER_HELLO_6 "6-server-hello"
    DRAW_6 "6-draw"
    ID_6 "6-id"
    HELLO_1_HTML5 "html5-3-hello1"
    CHALLENGE_HTML5 "html5-3-challenge"
    HELLO_2_HTML5 "html5-3-hello2"
    SERVER_HELLO_HTML5 "html5-3-server-hello"
    HELLO_2_HTML5_22 "html5-22-hello2"
}

pub(crate) fn hello(packet: &[u8]) -> super::hello::Hello {
    let (encoding, content) = content(packet);
    super::hello::Hello::parse(encoding, &content).expect("this is a hello")
}

/// Returns the encoding and the decompressed content of a recording with one frame.
pub(crate) fn content(packet: &[u8]) -> (super::codec::Encoding, Vec<u8>) {
    let (header, content) = packet.split_first_chunk().expect("a packet has a header");
    let header = super::packet::Header::parse(*header).expect("this is a packet");
    assert_eq!(usize::try_from(header.size), Ok(content.len()));
    let encoding = header.encoding().expect("the encoding is known");
    let plain = header.unpack(content).expect("the recording is whole");
    (encoding, plain)
}
