use proptest::prelude::*;

use super::{Encoding, Value, Writer};

const ALL: [Encoding; 3] = [Encoding::Bencode, Encoding::Rencode, Encoding::RencodePlus];

/// A value to write and read again.
#[derive(Clone, Debug, PartialEq)]
enum Any {
    Text(String),
    Bytes(Vec<u8>),
    Flag(bool),
    List(Vec<Self>),
    Dictionary(Vec<(String, Self)>),
}

fn any_value() -> impl Strategy<Value = Any> {
    let leaf = prop_oneof![
        "\\PC{0,80}".prop_map(Any::Text),
        proptest::collection::vec(any::<u8>(), 0..80).prop_map(Any::Bytes),
        any::<bool>().prop_map(Any::Flag),
    ];
    leaf.prop_recursive(5, 60, 6, |inner| {
        prop_oneof![
            proptest::collection::vec(inner.clone(), 0..6).prop_map(Any::List),
            proptest::collection::vec(("[a-z.]{0,70}", inner), 0..6).prop_map(Any::Dictionary),
        ]
    })
}

fn write(value: &Any, out: &mut Writer) {
    match value {
        Any::Text(text) => out.text(text),
        Any::Bytes(bytes) => out.bytes(bytes),
        Any::Flag(flag) => out.flag(*flag),
        Any::List(items) => {
            out.list();
            items.iter().for_each(|item| write(item, out));
            out.end()
        }
        Any::Dictionary(entries) => {
            out.dictionary();
            for (key, value) in entries {
                out.text(key);
                write(value, out);
            }
            out.end()
        }
    };
}

fn matches(expected: &Any, found: Value<'_>) -> bool {
    match expected {
        Any::Text(text) => found.text() == Some(text),
        Any::Bytes(bytes) => found.bytes() == Some(bytes),
        Any::Flag(flag) => found.is_true() == *flag,
        Any::List(items) => {
            let all = items.iter().zip(found.items());
            found.items().count() == items.len() && all.into_iter().all(|(a, b)| matches(a, b))
        }
        Any::Dictionary(entries) => {
            let mut all = entries.iter().zip(found.entries());
            found.entries().count() == entries.len()
                && all.all(|((key, a), (own, b))| own.text() == Some(key) && matches(a, b))
        }
    }
}

proptest! {
    #[test]
    fn written_values_are_read_again(value in any_value(), rest in any::<[u8; 3]>()) {
        for encoding in ALL {
            let mut out = Writer::new(encoding);
            write(&value, &mut out);
            let (_, mut bytes) = out.finish();
            let length = bytes.len();
            // No part of a value is a complete value.
            prop_assert!(Value::parse(encoding, &bytes[..length - 1]).is_none());
            bytes.extend(rest);
            let (found, after) = Value::parse(encoding, &bytes).unwrap();
            prop_assert!(matches(&value, found), "{encoding:?}");
            prop_assert_eq!(after, rest);
        }
    }

    #[test]
    fn arbitrary_bytes_are_read_or_refused(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
        for encoding in ALL {
            if let Some((value, rest)) = Value::parse(encoding, &bytes) {
                prop_assert!(rest.len() < bytes.len());
                prop_assert!(value.items().count() < bytes.len());
            }
        }
    }
}

#[test]
fn rencode_has_short_forms() {
    for bytes in [
        &[43][..],
        &[70],
        &[62, 200],
        &[63, 1, 0],
        &[64, 0, 1, 0, 0],
        &[65, 0, 0, 0, 1, 0, 0, 0, 0],
        b"=12345\x7f",
        // The token for shared memory of a client of xpra 6.1.
        b"=340282366920938463463374607431768211455\x7f",
    ] {
        let (value, rest) = Value::parse(Encoding::Rencode, bytes).unwrap();
        assert!(rest.is_empty() && !value.is_true(), "{bytes:?}");
    }
    // A list of two dictionaries with one pair, then an empty one.
    let bytes = [194, 103, 129, b'a', 1, 102];
    let (list, _) = Value::parse(Encoding::Rencode, &bytes).unwrap();
    let first = list.items().next().unwrap();
    assert!(first.get("a").unwrap().is_true());
    assert_eq!(list.items().count(), 2);
}

#[test]
fn malformed_values_are_refused() {
    let (rencode, bencode) = (Encoding::Rencode, Encoding::Bencode);
    let deep = [59; 40];
    for (encoding, bytes) in [
        (rencode, &b""[..]),
        (rencode, &[59, 1]),
        (rencode, &[127]),
        // A list of two values that has an end mark.
        (rencode, &[194, 1, 127]),
        (rencode, &[58]),
        (rencode, b"99999999999:a"),
        (rencode, b"99999999999999999999999999:a"),
        (rencode, b"1;a"),
        (rencode, &deep),
        (bencode, b"i1"),
        (bencode, b"i--1e"),
        (bencode, b"5:abc"),
        (bencode, b"x"),
    ] {
        assert!(
            Value::parse(encoding, bytes).is_none(),
            "{encoding:?} {bytes:?}"
        );
    }
}
