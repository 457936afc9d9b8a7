//! Fuzz target: answers of xpra clients to a challenge. None may prove a password that the client does not know.
#![no_main]

use gateway::challenge::Challenge;
use gateway::codec::{Encoding, Writer};
use gateway::hello::Hello;
use libfuzzer_sys::fuzz_target;
use proto::Secret;

fuzz_target!(|input: (&str, &[u8], &[u8])| {
    let (digest, response, salt) = input;
    for encoding in [Encoding::Bencode, Encoding::Rencode, Encoding::RencodePlus] {
        let mut packet = Writer::new(encoding);
        packet.list().text("hello").dictionary();
        packet.text("challenge_client_salt").bytes(salt);
        packet.text("challenge_response").bytes(response);
        for key in ["digest", "salt-digest"] {
            packet.text(key).list().text(digest);
            packet.text("xor").text("hmac+sha256").end();
        }
        packet.end().end();
        let Ok(hello) = Hello::parse(encoding, &packet.finish().1) else {
            continue;
        };
        for wants_password in [false, true] {
            let challenge = Challenge::new(&hello, wants_password, vec![7; 32]);
            assert!(challenge.is_some_and(|challenge| {
                let secret = Secret::new("not in the input, Grüße".to_owned());
                let is_in_clear_text = challenge.password(&hello).is_some();
                !challenge.is_answered(&hello, &secret) && (wants_password || !is_in_clear_text)
            }));
        }
    }
});
