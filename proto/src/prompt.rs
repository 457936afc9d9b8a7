//! What PAM or sshd says to a person who logs in.

use prost::Message as _;

use crate::reason::controls_display;
pub use crate::v1::PromptKind;
use crate::{Text, v1};

/// A question or a message. Its text is short, and has no control characters but line ends.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Prompt {
    kind: PromptKind,
    text: String,
    /// The ID of a text of ours; empty for one of PAM or sshd.
    id: String,
}

impl Prompt {
    pub fn new(kind: PromptKind, text: &str) -> Self {
        let shown = text.chars().filter(|c| *c == '\n' || !controls_display(*c));
        let text: String = shown.take(MAX_CHARS).collect();
        Self {
            kind,
            text: text.trim().to_owned(),
            id: String::new(),
        }
    }

    /// For a sentence of ours without values, which the page shows in its user's language.
    pub fn own(kind: PromptKind, text: &Text) -> Self {
        let id = text.to_string();
        Self {
            id: id.clone(),
            ..Self::new(kind, &id)
        }
    }

    pub fn id(&self) -> &str {
        &self.id
    }

    /// Returns a question. Only its words tell what it is for; they are English, since sshd and the authservice have no
    /// locale.
    pub fn question(text: &str, has_echo: bool) -> Self {
        let mut prompt = Self::new(PromptKind::Visible, text);
        if !has_echo {
            let is_password = prompt.has_word(&["password"]) && !prompt.has_word(ONE_TIME);
            prompt.kind = match (is_password, prompt.has_word(&["new"])) {
                (true, true) => PromptKind::NewPassword,
                (true, false) if !prompt.is_about_code() => PromptKind::Password,
                _ => PromptKind::Hidden,
            };
        }
        prompt
    }

    pub fn kind(&self) -> PromptKind {
        self.kind
    }

    pub fn text(&self) -> &str {
        &self.text
    }

    pub fn needs_answer(&self) -> bool {
        self.kind >= PromptKind::Visible
    }

    /// Returns whether the answer can't contain the password.
    pub fn is_only_for_code(&self) -> bool {
        self.kind == PromptKind::Visible
            || self.has_word(ONE_TIME)
            || (self.is_about_code() && !self.has_word(&["password"]))
    }

    fn is_about_code(&self) -> bool {
        self.has_word(&[
            "code",
            "passcode",
            "token",
            "tokencode",
            "second",
            "yubikey",
        ])
    }

    fn has_word(&self, wanted: &[&str]) -> bool {
        // The name of a user or a realm may follow.
        let text = self.text.split(" for ").next().unwrap_or_default();
        let mut words = text.split(|c: char| !c.is_alphanumeric() && c != '-');
        words.any(|word| wanted.iter().any(|it| it.eq_ignore_ascii_case(word)))
    }

    pub fn to_bytes(&self) -> Vec<u8> {
        v1::PamPrompt::from(self.clone()).encode_to_vec()
    }

    pub fn read(bytes: &[u8]) -> Result<Self, prost::DecodeError> {
        v1::PamPrompt::decode(bytes).map(Self::from)
    }
}

impl From<v1::PamPrompt> for Prompt {
    fn from(wire: v1::PamPrompt) -> Self {
        let plain = Self::new(wire.kind(), &wire.text);
        let id = wire.id.chars().take(MAX_CHARS).collect();
        Self { id, ..plain }
    }
}

impl From<Prompt> for v1::PamPrompt {
    fn from(Prompt { kind, text, id }: Prompt) -> Self {
        Self {
            kind: kind.into(),
            text,
            id,
        }
    }
}

/// The most prompts and messages of one login. Some modules repeat a prompt until they accept the answer.
pub const MAX_PROMPTS: usize = 64;
/// Enough for a menu. It fits into a message to the authservice in any script.
const MAX_CHARS: usize = 1500;
const ONE_TIME: &[&str] = &["one-time", "otp", "oath"];

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::Prompt;
    use super::PromptKind::{Hidden, NewPassword, Password};

    #[test]
    fn questions_of_common_modules_are_told_apart() {
        for (text, kind, is_only_for_code) in [
            ("Password: ", Password, false),
            ("Password for new@CODE.EXAMPLE: ", Password, false),
            ("LDAP Password: ", Password, false),
            ("Retype new password: ", NewPassword, false),
            ("First Factor: ", Hidden, false),
            ("Password & verification code: ", Hidden, false),
            ("Second Factor: ", Hidden, true),
            ("Verification code: ", Hidden, true),
            ("One-time password (OATH) for `ann': ", Hidden, true),
            ("YubiKey for `ann': ", Hidden, true),
        ] {
            let prompt = Prompt::question(text, false);
            let found = (prompt.kind(), prompt.is_only_for_code());
            assert_eq!(found, (kind, is_only_for_code), "{text}");
        }
    }

    proptest! {
        #[test]
        fn any_text_becomes_printable_and_fits_into_a_message(text in "(?s).{0,3000}", has_echo: bool) {
            let prompt = Prompt::question(&text, has_echo);
            prop_assert!(prompt.text().chars().all(|c| c == '\n' || !c.is_control()));
            prop_assert!(prompt.to_bytes().len() < 7000);
            prop_assert_eq!(Prompt::read(&prompt.to_bytes()), Ok(prompt));
        }
    }
}
