//! Passwords of xpra clients: challenges and their answers.
//!
//! Both sides send a salt. With HMAC, the answer proves that the client knows the password. With
//! `xor` it contains the password, which PAM needs; clients send it only through TLS.

use proto::Secret;
use ring::hmac;
use zeroize::Zeroizing;

use crate::codec::{Encoding, Value, Writer};
use crate::hello::{Answer, Hello};
use crate::packet::frame;
use crate::text::{decode, to_latin_1};

/// A challenge that was sent to a client.
#[derive(Clone, Debug)]
pub struct Challenge {
    salt: Vec<u8>,
    digest: Digest,
    salt_digest: Digest,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Digest {
    Sha512,
    Sha256,
    Xor,
}

impl Challenge {
    /// Creates a challenge that the client of this hello supports. With `wants_password`, the answer
    /// contains the password itself. Returns None if the client supports only weak digests, or does not
    /// send passwords.
    pub fn new(hello: &Hello, wants_password: bool, salt: Vec<u8>) -> Option<Self> {
        let digests: &[Digest] = if wants_password {
            &[Digest::Xor]
        } else {
            &STRONG
        };
        Some(Self {
            salt,
            digest: first_supported(digests, hello.get("digest")?)?,
            salt_digest: first_supported(&STRONG, hello.get("salt-digest")?)?,
        })
    }

    /// Returns the packet with the challenge. The client shows `prompt` if it has no password yet.
    pub fn packet(&self, encoding: Encoding, prompt: &str) -> Vec<u8> {
        let mut packet = Writer::new(encoding);
        packet.list().text("challenge").bytes(&self.salt);
        // Options of a cipher: none.
        match encoding {
            Encoding::RencodePlus => packet.dictionary().end(),
            Encoding::Bencode | Encoding::Rencode => packet.text(""),
        };
        packet
            .text(self.digest.name())
            .text(self.salt_digest.name());
        packet.text(prompt).end();
        frame(packet)
    }

    /// Returns whether the answer in this hello proves the password.
    #[must_use]
    pub fn is_answered(&self, hello: &Hello, password: &Secret) -> bool {
        // Clients encode typed passwords in Latin-1 if possible, and send those of files as they are.
        let password = password.expose();
        self.is_answered_with(hello, password.as_bytes())
            || to_latin_1(password).is_some_and(|latin_1| self.is_answered_with(hello, &latin_1))
    }

    /// Compares the answer with that for an encoded password, in constant time.
    fn is_answered_with(&self, hello: &Hello, password: &[u8]) -> bool {
        let Some((response, salt)) = self.response(hello) else {
            return false;
        };
        let (Some(algorithm), Some(response)) = (self.digest.algorithm(), unhex(&response)) else {
            return false;
        };
        let key = hmac::Key::new(algorithm, password);
        hmac::verify(&key, salt.as_bytes(), &response).is_ok()
    }

    /// Returns the password in an answer, if the challenge asked for it.
    pub fn password(&self, hello: &Hello) -> Option<Secret> {
        let (response, salt) = self.response(hello)?;
        if self.digest != Digest::Xor || response.len() > salt.len() {
            return None;
        }
        let pairs = response.iter().zip(salt.as_bytes());
        let password: Zeroizing<Vec<u8>> = Zeroizing::new(pairs.map(|(a, b)| a ^ b).collect());
        // Some clients append zero bytes to the password.
        let text = decode(&password).trim_end_matches('\0').to_owned();
        Some(Secret::new(text))
    }

    /// Returns the response in a hello, and the combined salt.
    fn response(&self, hello: &Hello) -> Option<(Vec<u8>, String)> {
        let answer = hello.answer()?;
        if answer.client_salt.len() < MIN_SALT_BYTES {
            return None;
        }
        let salt = combined(self.salt_digest, &answer.client_salt, &self.salt)?;
        Some((answer.response, salt))
    }
}

/// Answers a `challenge` packet of a session, for which the gateway is the client. Returns None if it wants
/// something else than a password, or a weak digest.
pub fn answer(packet: &[Value<'_>], password: &Secret, client_salt: &[u8]) -> Option<Answer> {
    let [_, salt, _, digest, salt_digest, ..] = packet else {
        return None;
    };
    let digest = Digest::named(digest.text()?)?.algorithm()?;
    let salt_digest = Digest::named(salt_digest.text()?)?;
    let salt = combined(salt_digest, client_salt, salt.bytes()?)?;
    let response = hmac_hex(digest, password.expose().as_bytes(), salt.as_bytes());
    Some(Answer {
        response: response.into_bytes(),
        client_salt: client_salt.to_vec(),
    })
}

impl Digest {
    fn name(self) -> &'static str {
        match self {
            Self::Sha512 => "hmac+sha512",
            Self::Sha256 => "hmac+sha256",
            Self::Xor => "xor",
        }
    }

    /// Returns the strong digest with this name.
    fn named(name: &str) -> Option<Self> {
        STRONG.into_iter().find(|digest| digest.name() == name)
    }

    fn algorithm(self) -> Option<hmac::Algorithm> {
        match self {
            Self::Sha512 => Some(hmac::HMAC_SHA512),
            Self::Sha256 => Some(hmac::HMAC_SHA256),
            Self::Xor => None,
        }
    }
}

/// Returns the first of these digests whose name is in the list that a client has sent.
fn first_supported(digests: &[Digest], list: Value<'_>) -> Option<Digest> {
    let supports = |digest: &Digest| list.items().any(|name| name.text() == Some(digest.name()));
    digests.iter().copied().find(supports)
}

/// Combines the salts of both sides.
fn combined(digest: Digest, client_salt: &[u8], server_salt: &[u8]) -> Option<String> {
    Some(hmac_hex(digest.algorithm()?, client_salt, server_salt))
}

fn hmac_hex(algorithm: hmac::Algorithm, key: &[u8], message: &[u8]) -> String {
    runtime::hex(hmac::sign(&hmac::Key::new(algorithm, key), message).as_ref())
}

fn unhex(text: &[u8]) -> Option<Vec<u8>> {
    let text = std::str::from_utf8(text).ok()?;
    (0..text.len())
        .step_by(2)
        .map(|at| u8::from_str_radix(text.get(at..at + 2)?, 16).ok())
        .collect()
}

/// The digests that prove a password, the best first.
const STRONG: [Digest; 2] = [Digest::Sha512, Digest::Sha256];

/// Clients send 32 bytes. A short salt would make answers predictable.
const MIN_SALT_BYTES: usize = 16;

#[cfg(test)]
mod tests {
    use proto::Secret;

    use super::{Challenge, Digest, answer, combined, hmac_hex};
    use crate::codec::Encoding;
    use crate::hello::{Answer, Changes, Hello};
    use crate::packet::parts;
    use crate::recorded::{self, content, hello};

    /// As long as real ones.
    const SALT: &[u8] = &[b'7'; 64];

    /// The challenge of a recording.
    fn challenge(packet: &[u8]) -> Challenge {
        let (encoding, content) = content(packet);
        let parts = parts(encoding, &content).unwrap();
        Challenge {
            salt: parts[1].bytes().unwrap().to_vec(),
            digest: Digest::named(parts[3].text().unwrap()).unwrap(),
            salt_digest: Digest::named(parts[4].text().unwrap()).unwrap(),
        }
    }

    #[test]
    fn recorded_answers_prove_only_their_password() {
        for (sent, answered) in [
            (recorded::CHALLENGE_3, recorded::HELLO_2_3),
            (recorded::CHALLENGE_6, recorded::HELLO_2_6),
            (recorded::CHALLENGE_HTML5, recorded::HELLO_2_HTML5),
        ] {
            let challenge = challenge(sent);
            let hello = hello(answered);
            let is_answered =
                |password: &str| challenge.is_answered(&hello, &Secret::new(password.to_owned()));
            assert!(is_answered("bar"), "{hello:?}");
            assert!(!is_answered("baz") && !is_answered(""), "{hello:?}");
            assert!(challenge.password(&hello).is_none());
        }
    }

    #[test]
    fn passwords_of_clients_are_utf_8_or_latin_1() {
        let first = hello(recorded::HELLO_1_3);
        let secret = Secret::new("bär".to_owned());
        for password in [&b"b\xc3\xa4r"[..], b"b\xe4r"] {
            let answered = |is_clear: bool| {
                let challenge = Challenge::new(&first, is_clear, SALT.to_vec()).unwrap();
                let salt = combined(challenge.salt_digest, SALT, SALT).unwrap();
                let response = match challenge.digest.algorithm() {
                    Some(digest) => hmac_hex(digest, password, salt.as_bytes()).into_bytes(),
                    None => password
                        .iter()
                        .zip(salt.bytes())
                        .map(|(a, b)| a ^ b)
                        .collect(),
                };
                let answer = Some(Answer {
                    response,
                    client_salt: SALT.to_vec(),
                });
                let changes = Changes {
                    answer,
                    ..Changes::default()
                };
                (challenge, hello(&first.forwarded(&changes)))
            };
            let (challenge, hello) = answered(false);
            assert!(challenge.is_answered(&hello, &secret));
            let (challenge, hello) = answered(true);
            assert_eq!(challenge.password(&hello), Some(secret.clone()));
        }
    }

    #[test]
    fn each_client_gets_a_strong_digest() {
        for packet in [
            recorded::HELLO_1_3,
            recorded::HELLO_2_6,
            recorded::HELLO_1_HTML5,
        ] {
            let hello = hello(packet);
            let new = |password| Challenge::new(&hello, password, SALT.to_vec()).unwrap();
            assert_eq!(new(false).digest, Digest::Sha512);
            assert_eq!(new(true).digest, Digest::Xor);
            assert_eq!(new(true).salt_digest, Digest::Sha512);
        }
        let hello = Hello::parse(Encoding::Bencode, b"l5:hellodee").unwrap();
        assert!(Challenge::new(&hello, false, SALT.to_vec()).is_none());
    }

    #[test]
    fn own_challenges_are_answered_by_own_answers() {
        let first = hello(recorded::HELLO_1_3);
        let challenge = Challenge::new(&first, false, SALT.to_vec()).unwrap();
        let (encoding, packet) = content(&challenge.packet(first.encoding(), "password"));
        let parts = parts(encoding, &packet).unwrap();
        let secret = Secret::new("pw".to_owned());
        let answer = answer(&parts, &secret, SALT).unwrap();
        let changes = Changes {
            answer: Some(answer),
            ..Changes::default()
        };
        let second = hello(&first.forwarded(&changes));
        assert!(challenge.is_answered(&second, &secret));
    }
}
