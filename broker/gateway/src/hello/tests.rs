use super::{Changes, Hello, NewSession};
use crate::codec::Encoding;
use crate::recorded::{self, hello};

#[test]
fn requests_of_clients_are_read() {
    for (packet, user, session, request) in [
        (recorded::HELLO_1_3, "foo", None, None),
        (recorded::HELLO_2_3, "foo", None, None),
        (
            recorded::HELLO_DISPLAY_3,
            "xlab1",
            Some(":7102"),
            Some("detach"),
        ),
        (recorded::HELLO_START_3, "xlab1", Some(":7107"), None),
        (recorded::HELLO_1_6, "root", None, None),
        (
            recorded::HELLO_DISPLAY_6,
            "root",
            Some("7199"),
            Some("detach"),
        ),
        (recorded::HELLO_1_HTML5, "test", None, None),
    ] {
        let hello = hello(packet);
        let read = (
            hello.text("username"),
            hello.session(),
            hello.text("request"),
        );
        assert_eq!(read, (Some(user), session, request));
    }
    assert_eq!(hello(recorded::HELLO_2_3).new_session(), None);
    for packet in [recorded::HELLO_START_3, recorded::HELLO_START_6] {
        let expected = NewSession {
            is_seamless: true,
            display: 7107,
            options: proto::v1::NewXpraSession {
                commands: vec!["xterm".to_owned()],
                ..Default::default()
            },
            is_shown: false,
        };
        assert_eq!(hello(packet).new_session(), Some(expected));
    }
    let named = b"l5:hellod4:argvl14:--session-name4:desk20:--exit-with-childrene\
        17:start-new-sessiond11:start-childl5:xtermeeee";
    let named = Hello::parse(Encoding::Bencode, named).unwrap();
    let operands = named.new_session().unwrap().options.operands().join(" ");
    assert_eq!(
        operands,
        "--start-child=xterm --exit-with-children=yes --session-name=desk"
    );
    let desktop = b"l5:hellod17:start-new-sessiond4:mode7:desktopeee";
    let desktop = Hello::parse(Encoding::Bencode, desktop).unwrap();
    assert!(!desktop.new_session().unwrap().is_seamless);
    assert!(hello(recorded::HELLO_1_3).expects_challenge());
    assert!(hello(recorded::HELLO_1_HTML5).expects_challenge());
    assert!(!hello(recorded::HELLO_1_6).expects_challenge());
}

#[test]
fn passwords_are_not_forwarded() {
    for packet in [
        recorded::HELLO_1_3,
        recorded::HELLO_2_3,
        recorded::HELLO_2_HTML5,
    ] {
        let hello = hello(packet);
        assert!(hello.get("argv").is_some());
        let forwarded = hello.forwarded(&Changes::default());
        let has = |text: &[u8]| forwarded.windows(text.len()).any(|part| part == text);
        assert!(!has(b"foo:bar") && !has(b"password=bar") && !has(b"argv"));
        assert!(!has(b"challenge") && !has(b"mmap"));
    }
}

#[test]
fn other_values_are_forwarded_unchanged() {
    for packet in [
        recorded::HELLO_2_3,
        recorded::HELLO_1_6,
        recorded::HELLO_2_HTML5,
    ] {
        let sent = hello(packet);
        let forwarded = hello(&sent.forwarded(&Changes::default()));
        for (key, value) in sent.capabilities().entries() {
            let Some(key) = key.text() else { continue };
            let is_removed = super::REMOVED.iter().any(|prefix| key.starts_with(prefix));
            let same = forwarded.get(key).map(|found| format!("{found:?}"));
            let expected = (!is_removed).then(|| format!("{value:?}"));
            assert_eq!(same, expected, "{key}");
        }
    }
}

#[test]
fn changes_replace_values() {
    let sent = hello(recorded::HELLO_2_3);
    let changed = hello(&sent.forwarded(&Changes {
        request: Some("id"),
        username: Some("nobody"),
        answer: sent.answer(),
        without_compression: true,
        gateway: "gw1",
    }));
    assert_eq!(changed.text("request"), Some("id"));
    assert_eq!(changed.text("username"), Some("nobody"));
    assert_eq!(changed.text("proxy.hostname"), Some("gw1"));
    assert_eq!(changed.text("proxy.version"), Some("3.1.3"));
    assert!(changed.get("challenge_response").is_some());
    assert!(changed.get("challenge_padding").is_none());
    assert!(!changed.get("compression_level").unwrap().is_true());
    assert!(!changed.get("lz4").unwrap().is_true());
    let entries = changed.capabilities().entries();
    let mut keys: Vec<&str> = entries.filter_map(|(key, _)| key.text()).collect();
    keys.sort_unstable();
    let n_keys = keys.len();
    keys.dedup();
    assert_eq!(keys.len(), n_keys, "a key is there twice");
}

#[test]
fn clients_that_encrypt_packets_are_recognised() {
    let wants_encryption = |content: &[u8]| {
        let hello = Hello::parse(Encoding::Bencode, content).unwrap();
        hello.wants_encryption()
    };
    assert!(wants_encryption(b"l5:hellod6:cipher3:AESee"));
    assert!(!wants_encryption(b"l5:hellod7:versioni6eee"));
}
