//! Answers to the prompts of PAM modules.
//!
//! A client sends one password, and with `setpass` a new one as well. A prompt that these don't answer goes to the
//! person at a page, or is refused.

use std::cell::Cell;

use logins::pam_stack::split_code;
use proto::{Dialogue, PamFactor, PamQuestion, Prompt, PromptKind};
use zeroize::Zeroizing;

/// The credentials that a client sent.
#[derive(Clone)]
pub(crate) struct Answers {
    password: Zeroizing<Vec<u8>>,
    /// The part of the password field after the separator.
    code: Option<Zeroizing<Vec<u8>>>,
    new: Option<Zeroizing<Vec<u8>>>,
    has_person: bool,
    n_prompts: Cell<usize>,
    stage: Cell<Stage>,
}

/// What PAM has got so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    Nothing,
    Password,
    Code,
    /// Further prompts are part of a password change.
    Change,
    NewPassword,
}

impl Answers {
    /// Takes the credentials of a request. With a `separator`, the text after its last
    /// occurrence in the password is a separate code.
    pub(crate) fn new(question: &PamQuestion, separator: Option<char>) -> Self {
        let (password, code) = match separator.and_then(|at| split_code(&question.password, at)) {
            Some((password, code)) => (password.to_vec().into(), Some(code.to_vec().into())),
            None => (question.password.clone(), None),
        };
        Self {
            password,
            code,
            new: question.new_password.clone(),
            has_person: question.dialogue != Dialogue::Unspecified,
            n_prompts: Cell::default(),
            stage: Cell::new(Stage::Nothing),
        }
    }

    /// Treats all further prompts as part of a password change.
    pub(crate) fn begin_change(&self) {
        self.stage.set(Stage::Change);
    }

    /// Returns the text after the separator. It may be the end of the password.
    pub(crate) fn code(&self) -> Option<&[u8]> {
        self.code.as_ref().map(|code| code.as_slice())
    }

    pub(crate) fn has_given_code(&self) -> bool {
        self.stage.get() >= Stage::Code
    }

    /// Returns the answer to a prompt, or `None` if the request has no answer for it.
    pub(crate) fn answer(&self, prompt: &Prompt) -> Option<&[u8]> {
        let n_prompts = self.n_prompts.get() + 1;
        self.n_prompts.set(n_prompts);
        if n_prompts > MAX_PROMPTS {
            return None;
        }
        // pam_sss would append the password to itself. With no second factor, it passes on the first as it is, and
        // the directory decides whether that contains a code or needs none.
        let has_no_code = !self.has_person && self.code.is_none();
        if has_no_code && n_prompts > 1 && prompt.text().starts_with("Second Factor") {
            return Some(b"");
        }
        let (stage, answer) = match self.stage.get() {
            Stage::Change | Stage::NewPassword => self.at_change(prompt)?,
            stage if self.has_person => self.beside_person(stage, prompt)?,
            _ => self.at_login(prompt, n_prompts == 1)?,
        };
        self.stage.set(self.stage.get().max(stage));
        answer.map(|answer| answer.as_slice())
    }

    /// Answers the first prompt with the password and later ones with the code. Without a code,
    /// each hidden prompt gets the password: several modules may ask for it.
    fn at_login(&self, prompt: &Prompt, is_first: bool) -> Option<Given<'_>> {
        if self.code.is_some() && !is_first {
            return Some((Stage::Code, self.code.as_ref()));
        }
        (prompt.kind() != PromptKind::Visible).then_some((Stage::Password, Some(&self.password)))
    }

    /// Leaves to the person what is not certainly for the typed password or code.
    fn beside_person(&self, stage: Stage, prompt: &Prompt) -> Option<Given<'_>> {
        match stage {
            Stage::Nothing | Stage::Password if self.code.is_some() => {
                self.at_login(prompt, stage == Stage::Nothing)
            }
            Stage::Nothing if !prompt.is_only_for_code() => self.at_login(prompt, true),
            _ => (prompt.kind() == PromptKind::Password).then_some((stage, Some(&self.password))),
        }
    }

    /// Modules ask for the old password and then, more than once, for the new one. Only the
    /// text of the prompt tells which. It is English, since the process has no locale.
    fn at_change(&self, prompt: &Prompt) -> Option<Given<'_>> {
        if prompt.kind() == PromptKind::Visible || (self.has_person && prompt.is_only_for_code()) {
            return None;
        }
        let text = prompt.text().to_ascii_lowercase();
        let has_one_of = |words: &[&str]| words.iter().any(|word| text.contains(word));
        // Once the new password was given, a prompt such as "Re-enter: " also asks for it.
        let was_given = self.stage.get() == Stage::NewPassword;
        Some(if has_one_of(NEW) || (was_given && !has_one_of(OLD)) {
            (Stage::NewPassword, self.new.as_ref())
        } else {
            (Stage::Change, Some(&self.password))
        })
    }
}

/// What a prompt is for, and its answer if the request has one.
type Given<'a> = (Stage, Option<&'a Zeroizing<Vec<u8>>>);

/// Returns whether a text is more likely an answer for a second factor than the end of a password.
pub(crate) fn looks_like_code(text: &[u8], factors: &[PamFactor]) -> bool {
    let text = str::from_utf8(text).unwrap_or_default().trim();
    let n_digits = text.bytes().filter(u8::is_ascii_digit).count();
    let is_number = text.chars().all(|c| matches!(c, '0'..='9' | ' ' | '-'));
    let is_from_key = text.len() >= MIN_KEY_CODE && text.chars().all(char::is_alphanumeric);
    let is_choice = match text.trim_end_matches(|c: char| c.is_ascii_digit()) {
        "push" | "phone" | "sms" => true,
        "" => n_digits == 1 && factors.iter().any(|it| it.module.starts_with("pam_duo")),
        _ => false,
    };
    (is_number && n_digits >= MIN_DIGITS) || is_from_key || is_choice
}

/// The shortest code of RFC 4226. Passwords often end with a year.
const MIN_DIGITS: usize = 6;
/// The shortest one-time password that a hardware key types.
const MIN_KEY_CODE: usize = 32;

/// Words in prompts for the new password, of Linux-PAM, sssd, winbind and Kerberos.
const NEW: &[&str] = &["new", "retype", "re-type", "again", "confirm", "repeat"];

/// Words in prompts for the old password.
const OLD: &[&str] = &["current", "old", "login"];

/// Maximum number of prompts: some modules repeat a prompt until they accept the answer.
const MAX_PROMPTS: usize = 16;

#[cfg(test)]
mod tests {
    use proto::{Dialogue, PamFactor, PamQuestion, Prompt};
    use zeroize::Zeroizing;

    use super::{Answers, MAX_PROMPTS, looks_like_code};

    fn hidden(text: &str) -> Prompt {
        Prompt::question(text, false)
    }

    fn visible() -> Prompt {
        Prompt::question("Option: ", true)
    }

    fn answers(password: &str, separator: Option<char>) -> Answers {
        let question = PamQuestion {
            user: "alice".to_owned(),
            password: Zeroizing::new(password.as_bytes().to_vec()),
            new_password: Some(Zeroizing::new(b"next".to_vec())),
            ..PamQuestion::default()
        };
        Answers::new(&question, separator)
    }

    fn answer_to(answers: &Answers, prompt: &Prompt) -> Option<String> {
        let answer = answers.answer(prompt);
        answer.map(|bytes| String::from_utf8(bytes.to_vec()).unwrap())
    }

    #[test]
    fn login_prompts_get_password_and_code() {
        let password_prompt = hidden("Password: ");
        let table = [
            ("secret", None, [Some("secret"), Some("secret"), None]),
            ("a,123", None, [Some("a,123"), Some("a,123"), None]),
            ("a,123", Some(','), [Some("a"), Some("123"), Some("123")]),
            (
                "a,b,123",
                Some(','),
                [Some("a,b"), Some("123"), Some("123")],
            ),
            ("secret", Some(','), [Some("secret"), Some("secret"), None]),
            (",123", Some(','), [Some(",123"), Some(",123"), None]),
            ("a,", Some(','), [Some("a,"), Some("a,"), None]),
            ("a§1", Some('§'), [Some("a"), Some("1"), Some("1")]),
        ];
        for (password, separator, expected) in table {
            let answers = answers(password, separator);
            let found = [&password_prompt, &password_prompt, &visible()]
                .map(|prompt| answer_to(&answers, prompt));
            assert_eq!(
                found,
                expected.map(|text| text.map(str::to_owned)),
                "{password}"
            );
        }
        // A visible first prompt does not ask for a password.
        assert_eq!(answer_to(&answers("a,1", Some(',')), &visible()), None);
    }

    /// Prompts of pam_unix(8), pam_sss(8), pam_winbind(8), pam_krb5(5) and pam_ldap(5).
    #[test]
    fn change_prompts_get_old_and_new_password() {
        let modules: [&[(&str, &str)]; 5] = [
            &[
                ("Current password: ", "old"),
                ("New password: ", "next"),
                ("Retype new password: ", "next"),
            ],
            &[
                ("Current Password: ", "old"),
                ("New Password: ", "next"),
                ("Reenter new Password: ", "next"),
            ],
            &[
                ("(current) NT password: ", "old"),
                ("Enter new NT password: ", "next"),
                ("Retype new NT password: ", "next"),
            ],
            &[
                ("Current Kerberos password: ", "old"),
                ("Enter new Kerberos password: ", "next"),
                ("Retype new Kerberos password: ", "next"),
            ],
            &[
                ("Enter login(LDAP) password: ", "old"),
                ("New password: ", "next"),
                ("Re-enter: ", "next"),
            ],
        ];
        for prompts in modules {
            let answers = answers("old", None);
            answers.begin_change();
            for (prompt, expected) in prompts {
                let found = answer_to(&answers, &hidden(prompt));
                assert_eq!(found.as_deref(), Some(*expected), "{prompt}");
            }
            assert_eq!(answer_to(&answers, &visible()), None);
        }
    }

    #[test]
    fn person_gets_all_prompts_that_are_not_for_the_typed_text() {
        let password = "Password: ";
        let code = "Verification code: ";
        type Prompts<'a> = &'a [(&'a str, Option<&'a str>)];
        let table: [(&str, Prompts<'_>); 5] = [
            (
                "pw",
                &[
                    (password, Some("pw")),
                    ("LDAP Password: ", Some("pw")),
                    (code, None),
                ],
            ),
            ("pw", &[(code, None), (password, Some("pw"))]),
            (
                "pw",
                &[
                    ("First Factor: ", Some("pw")),
                    ("Second Factor: ", None),
                    ("PIN: ", None),
                ],
            ),
            (
                "pw",
                &[(password, Some("pw")), ("Enter new password: ", None)],
            ),
            (
                "pw,1",
                &[(password, Some("pw")), (code, Some("1")), (code, None)],
            ),
        ];
        for (typed, prompts) in table {
            let question = PamQuestion {
                password: Zeroizing::new(typed.into()),
                dialogue: Dialogue::Login,
                ..PamQuestion::default()
            };
            let answers = Answers::new(&question, Some(','));
            for (text, expected) in prompts {
                assert_eq!(
                    answer_to(&answers, &hidden(text)).as_deref(),
                    *expected,
                    "{prompts:?}"
                );
            }
        }
    }

    #[test]
    fn second_factor_of_sssd_never_gets_the_password() {
        for prompt in ["Second Factor: ", "Second Factor (optional): "] {
            for (typed, expected) in [
                ("pw123456", ["pw123456", ""]),
                ("pw+123456", ["pw", "123456"]),
            ] {
                let answers = answers(typed, Some('+'));
                let found = ["First Factor: ", prompt]
                    .map(|text| answer_to(&answers, &hidden(text)).unwrap());
                assert_eq!(found, expected);
            }
        }
    }

    #[test]
    fn codes_differ_from_the_ends_of_passwords() {
        for code in [
            "123456",
            "123 456",
            "1234-5678",
            "push",
            "sms2",
            &"cbde".repeat(11),
        ] {
            assert!(looks_like_code(code.as_bytes(), &[]), "{code}");
        }
        for end in ["pepper", "2026", "1", "x", "123456!", "pushkin", "------"] {
            assert!(!looks_like_code(end.as_bytes(), &[]), "{end}");
        }
        let duo = PamFactor {
            module: "pam_duo".to_owned(),
            ..PamFactor::default()
        };
        assert!(looks_like_code(b"1", &[duo]));
    }

    #[test]
    fn number_of_prompts_is_limited() {
        let answers = answers("secret", None);
        for _ in 0..MAX_PROMPTS {
            assert!(answers.answer(&hidden("?")).is_some());
        }
        assert!(answers.answer(&hidden("?")).is_none());
    }
}
