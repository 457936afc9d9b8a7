//! Messages between the broker and the authservice, over a Unix socket.

use std::fmt;

use prost::Message as _;
use zeroize::{Zeroize, Zeroizing};

use crate::problem::Problem;
use crate::prompt::Prompt;
use crate::v1;
pub use crate::v1::{AccountCheck, Dialogue, PamFactor, PamPolicy, PamRefusal, PamVerdict};

/// A request to check a password with PAM, or to change it.
#[derive(Clone, Default, PartialEq)]
pub struct PamQuestion {
    /// The user.
    pub user: String,
    /// The typed password; wiped when dropped.
    pub password: Zeroizing<Vec<u8>>,
    /// The address of the client; may be empty.
    pub client: String,
    /// The new password, if it is to be changed; wiped when dropped.
    pub new_password: Option<Zeroizing<Vec<u8>>>,
    /// The proof that the answer is to contain.
    pub proof: Option<v1::ProofRequest>,
    /// A question about xpra sessions on the host of the authservice.
    pub xpra: Option<v1::XpraQuestion>,
    /// Unless unspecified, only the account is checked.
    pub account_check: AccountCheck,
    /// What PAM may ask of a person.
    pub dialogue: Dialogue,
    /// What a browser has brought back from the OpenID provider.
    pub sign_on: Option<Box<v1::SignOnCallback>>,
}

/// The answer to a [`PamQuestion`].
#[derive(Clone, Debug, PartialEq)]
pub struct PamAnswer {
    /// The verdict.
    pub verdict: PamVerdict,
    /// The proof, if one was requested and the authservice has a certificate.
    pub proof: Option<v1::LoginProof>,
    /// The answer to a question about xpra sessions.
    pub xpra: Option<v1::XpraAnswer>,
    /// Why the verdict is a refusal.
    pub refusal: PamRefusal,
    /// In the answer to a test: what keeps users from logging in.
    pub problems: Vec<Problem>,
    /// In the answer to a test: what users are asked for.
    pub policy: Option<Box<PamPolicy>>,
    /// Only from a PAM process, in place of a verdict.
    pub prompt: Option<Prompt>,
    /// The answer to a question about single sign-on.
    pub sign_on: Option<Box<v1::SignOnAnswer>>,
    /// The answer to a question about an SSH connection.
    pub ssh_connection: Option<Box<v1::SshConnection>>,
    /// Whether the name that came with a password is known to be a user's.
    pub is_user: bool,
}

/// Why a message can't be encoded or decoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum MessageError {
    #[error("the message has {length} bytes; the maximum is {MAX_PAM_MESSAGE}")]
    TooLong { length: usize },
    #[error("the message can't be decoded")]
    Form(#[from] prost::DecodeError),
    #[error("unknown answer {0}")]
    Answer(i32),
}

/// Maximum size of a message. Linux-PAM itself accepts passwords of up to 512 bytes;
/// third-party modules may accept longer ones.
pub const MAX_PAM_MESSAGE: usize = 8 * 1024;

impl PamQuestion {
    /// Encodes the message.
    pub fn to_bytes(&self) -> Result<Zeroizing<Vec<u8>>, MessageError> {
        let mut message = v1::PamQuestion {
            user: self.user.clone(),
            password: self.password.to_vec(),
            client: self.client.clone(),
            new_password: self.new_password.as_ref().map(|new| new.to_vec()),
            proof: self.proof.clone(),
            xpra: self.xpra.clone(),
            account_check: self.account_check.into(),
            dialogue: self.dialogue.into(),
            sign_on: self.sign_on.as_deref().cloned(),
        };
        let bytes = Zeroizing::new(message.encode_to_vec());
        message.password.zeroize();
        message.new_password.zeroize();
        let length = bytes.len();
        if length > MAX_PAM_MESSAGE {
            return Err(MessageError::TooLong { length });
        }
        Ok(bytes)
    }

    /// Decodes a message.
    pub fn read(bytes: &[u8]) -> Result<Self, MessageError> {
        let message = v1::PamQuestion::decode(bytes)?;
        Ok(Self {
            account_check: message.account_check(),
            dialogue: message.dialogue(),
            user: message.user,
            password: Zeroizing::new(message.password),
            client: message.client,
            new_password: message.new_password.map(Zeroizing::new),
            proof: message.proof,
            xpra: message.xpra,
            sign_on: message.sign_on.map(Box::new),
        })
    }
}

/// Omits the passwords.
impl fmt::Debug for PamQuestion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PamQuestion")
            .field("user", &self.user)
            .field("client", &self.client)
            .finish_non_exhaustive()
    }
}

impl PamAnswer {
    /// Encodes the message. It is never empty or too long: a proof has at most 2 KB.
    pub fn to_bytes(&self) -> Vec<u8> {
        let message = v1::PamAnswer {
            verdict: Some(self.verdict.into()),
            proof: self.proof.clone(),
            xpra: self.xpra.clone(),
            refusal: self.refusal.into(),
            problems: self.problems.iter().cloned().map(Into::into).collect(),
            policy: self.policy.as_deref().cloned(),
            prompt: self.prompt.clone().map(Into::into),
            is_user: self.is_user,
            ssh_connection: self.ssh_connection.as_deref().cloned(),
            sign_on: self.sign_on.as_deref().cloned(),
        };
        message.encode_to_vec()
    }

    /// Decodes a message.
    pub fn read(bytes: &[u8]) -> Result<Self, MessageError> {
        let message = v1::PamAnswer::decode(bytes)?;
        let verdict = match message.verdict {
            Some(number) => {
                PamVerdict::try_from(number).map_err(|_unknown| MessageError::Answer(number))?
            }
            None => PamVerdict::Unavailable,
        };
        Ok(Self {
            verdict,
            refusal: message.refusal(),
            proof: message.proof,
            xpra: message.xpra,
            problems: message.problems.into_iter().map(Into::into).collect(),
            policy: message.policy.map(Box::new),
            prompt: message.prompt.map(Into::into),
            is_user: message.is_user,
            ssh_connection: message.ssh_connection.map(Box::new),
            sign_on: message.sign_on.map(Box::new),
        })
    }
}

impl PamPolicy {
    /// Returns whether the site has a second factor: in PAM, in SSSD, or at its OpenID provider.
    pub fn has_second_factor(&self) -> bool {
        !self.factors.is_empty() || self.sign_on_replaces_factors
    }
}

impl v1::SignOnAnswer {
    /// Returns an answer that lets nobody in.
    pub fn refusal(result: v1::SignOnResult, reason: impl fmt::Display) -> Self {
        Self {
            result: result.into(),
            reason: format!("{reason:#}")
                .chars()
                .take(MAX_SIGN_ON_REASON_CHARS)
                .collect(),
            ..Self::default()
        }
    }

    pub fn unavailable(reason: impl fmt::Display) -> Self {
        Self::refusal(v1::SignOnResult::Unavailable, reason)
    }

    pub fn is_accepted(&self) -> bool {
        self.result() == v1::SignOnResult::Accepted
    }
}

/// A reason can quote the provider, and must fit into a message.
const MAX_SIGN_ON_REASON_CHARS: usize = 400;

/// An answer with only a verdict.
impl From<PamVerdict> for PamAnswer {
    fn from(verdict: PamVerdict) -> Self {
        Self {
            verdict,
            proof: None,
            xpra: None,
            refusal: PamRefusal::Unspecified,
            problems: Vec::new(),
            policy: None,
            prompt: None,
            ssh_connection: None,
            is_user: false,
            sign_on: None,
        }
    }
}

/// A refusal with its cause.
impl From<PamRefusal> for PamAnswer {
    fn from(refusal: PamRefusal) -> Self {
        Self {
            refusal,
            ..PamVerdict::Refused.into()
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use zeroize::Zeroizing;

    use super::{MAX_PAM_MESSAGE, MessageError, PamAnswer, PamQuestion, PamVerdict};

    fn question(password: &[u8]) -> PamQuestion {
        PamQuestion {
            user: "alice".to_owned(),
            password: Zeroizing::new(password.to_vec()),
            client: "10.77.0.20".to_owned(),
            ..PamQuestion::default()
        }
    }

    #[test]
    fn passwords_with_any_bytes_round_trip() {
        let all: Vec<u8> = (0..=255).collect();
        let mut sent = question(&all);
        for new in [None, Some(Zeroizing::new(all)), Some(Zeroizing::default())] {
            sent.new_password = new;
            let read = PamQuestion::read(&sent.to_bytes().unwrap());
            assert_eq!(read.as_ref(), Ok(&sent));
        }
    }

    #[test]
    fn every_verdict_round_trips() {
        for verdict in (0..=7).filter_map(|number| PamVerdict::try_from(number).ok()) {
            for proof in [None, Some(crate::v1::LoginProof::default())] {
                let answer = PamAnswer {
                    proof,
                    ..verdict.into()
                };
                let bytes = answer.to_bytes();
                // The end of a connection without an answer is not a verdict.
                assert!(!bytes.is_empty());
                assert_eq!(PamAnswer::read(&bytes), Ok(answer));
            }
        }
        // An empty message or an unknown number never means granted.
        assert_eq!(PamAnswer::read(&[]), Ok(PamVerdict::Unavailable.into()));
        assert_eq!(PamAnswer::read(&[8, 99]), Err(MessageError::Answer(99)));
    }

    #[test]
    fn too_long_message_is_not_encoded() {
        let long = question(&[b'x'; MAX_PAM_MESSAGE]).to_bytes();
        assert!(matches!(long, Err(MessageError::TooLong { .. })));
    }

    #[test]
    fn debug_output_has_no_password() {
        let shown = format!("{:?}", question(b"hunter2"));
        assert!(
            !shown.contains("hunter2") && !shown.contains("104"),
            "{shown}"
        );
    }

    proptest! {
        #[test]
        fn decoding_never_panics(bytes in proptest::collection::vec(any::<u8>(), 0..64)) {
            let _ = PamQuestion::read(&bytes);
            let _ = PamAnswer::read(&bytes);
        }
    }
}
