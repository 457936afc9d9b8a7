//! Translates the prompts of PAM that most sites have. They arrive in English, since the authservice has no locale.

use proto::{Prompt, Text, text};

use super::language::Language;

/// Returns the prompt as it is, unless the catalogue has it.
pub(super) fn translated(prompt: &Prompt, language: &Language) -> String {
    let known = recognise(prompt.text()).map(|text| text.to_string());
    let id = known.as_deref().unwrap_or(prompt.id());
    language
        .lookup(id, None)
        .unwrap_or(prompt.text())
        .to_owned()
}

/// Knows the words of Linux-PAM, SSSD, pam_google_authenticator and pam_oath.
fn recognise(prompt: &str) -> Option<Text> {
    let prompt = prompt.to_ascii_lowercase();
    // The name of the user may follow.
    let words = prompt.split(" for ").next()?.trim_end_matches([':', '.']);
    Some(match words {
        "password" => text!("Password"),
        "current password" => text!("Current password"),
        "new password" => text!("New password"),
        "retype new password" | "reenter new password" => text!("New password again"),
        "verification code" | "second factor" | "one-time password (oath)" => text!("Code"),
        "you are required to change your password immediately (administrator enforced)"
        | "you are required to change your password immediately (password expired)"
        | "password expired. change your password now" => {
            text!("You must change your password now.")
        }
        "changing password" => text!("Choose a new password."),
        "sorry, passwords do not match" => text!("Type the same new password twice."),
        "you must choose a longer password" => text!("The new password is too short."),
        "the password has not been changed" => {
            text!("The new password is the same as the old one.")
        }
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use http::{HeaderMap, header};
    use languages::Languages;
    use proto::Prompt;

    use super::{Language, translated};
    use crate::config::Branding;

    #[test]
    fn known_prompts_are_in_the_language_of_the_user() {
        for (language, prompt, expected) in [
            ("de", "New password: ", "Neues Passwort"),
            ("de", "One-time password (OATH) for `ann': ", "Code"),
            (
                "de",
                "Passcode or option (1-3): ",
                "Passcode or option (1-3):",
            ),
            ("en", "Verification code: ", "Verification code:"),
        ] {
            let headers =
                HeaderMap::from_iter([(header::ACCEPT_LANGUAGE, language.parse().unwrap())]);
            let language =
                Language::of_request(Languages::shipped(), &Branding::default(), &headers);
            assert_eq!(
                translated(&Prompt::question(prompt, false), &language),
                expected
            );
        }
    }
}
