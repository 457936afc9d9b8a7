//! Calls PAM to check or change a password.
//!
//! Runs in its own process, for one request. The module `answers` answers the prompts, or else a person.

use std::cell::Cell;
use std::ffi::{OsStr, OsString};
use std::io;
use std::os::unix::ffi::OsStrExt;

use logins::pam_stack::{CODE_SEPARATOR_FILE, SERVICES, factors, lacks_enrolment};
use nix::unistd::{Uid, User, setresuid};
use nonstick::items::{Items, ItemsMut};
use nonstick::{
    AuthnFlags, AuthtokFlags, ConversationAdapter, ErrorCode, PamShared, Transaction,
    TransactionBuilder,
};
use proto::{
    AccountCheck, BrokerUser, Dialogue, PamAnswer, PamPolicy, PamQuestion, PamRefusal, PamVerdict,
    Prompt, PromptKind,
};
use tracing::{error, info, warn};
use zeroize::Zeroizing;

use crate::answers::{Answers, looks_like_code};
use crate::{failure_counters, shadow, system_accounts};

/// The PAM service and its options.
#[derive(Clone, Debug)]
pub struct PamOptions {
    /// Name of a file in `/etc/pam.d`.
    pub service: String,
    /// Separates the password from a code for further prompts.
    pub code_separator: Option<char>,
}

impl PamOptions {
    /// Returns the separator of the option, or else the one in its file.
    pub(crate) fn separator(&self) -> anyhow::Result<Option<char>> {
        if self.code_separator.is_some() {
            return Ok(self.code_separator);
        }
        let text = runtime::files::read_optional(CODE_SEPARATOR_FILE.as_ref())?;
        let mut characters = text.trim_matches(['\u{feff}', '\r', '\n']).chars();
        let separator = characters.next();
        anyhow::ensure!(
            characters.all(char::is_whitespace),
            "it has more than one character"
        );
        Ok(separator)
    }

    /// Returns what the next login will be asked for.
    pub(crate) fn policy(&self) -> PamPolicy {
        PamPolicy {
            service: self.service.clone(),
            factors: factors(&SERVICES.map(Into::into), &self.service),
            code_separator: String::from_iter(self.separator().unwrap_or_default()),
            ..PamPolicy::default()
        }
    }
}

/// Shows a prompt to the person who logs in, and returns the answer.
pub type Prompter<'a> = &'a dyn Fn(Prompt) -> Option<Zeroizing<Vec<u8>>>;

/// Checks the password and the account, and changes the password if the request says so.
pub fn ask(options: &PamOptions, question: &PamQuestion, prompter: Prompter<'_>) -> PamAnswer {
    // PAM uses C strings, so no user or password contains a zero byte.
    let texts = [
        question.user.as_bytes(),
        &question.password,
        question.client.as_bytes(),
    ];
    if texts.iter().any(|text| text.contains(&0)) {
        return PamVerdict::Refused.into();
    }
    if BrokerUser::parse(&question.user).is_err() {
        return PamVerdict::Refused.into();
    }
    let has_no_password = question.password.is_empty();
    match question.account_check {
        AccountCheck::Unspecified if has_no_password => PamVerdict::Refused.into(),
        // Like a wrong password, as at sshd.
        AccountCheck::Unspecified if system_accounts::is_barred(question) => {
            let user = &question.user;
            info!(%user, "root and local system accounts can't log in; if this is a person, lower UID_MIN in /etc/login.defs");
            PamVerdict::Refused.into()
        }
        AccountCheck::Broker | AccountCheck::Sshd | AccountCheck::SignOn
            if shadow::is_closed(&question.user) =>
        {
            let user = &question.user;
            info!(%user, "the account has expired, or its password is locked; if that is only unused, run: usermod -p '*' USER");
            PamRefusal::AccountClosed.into()
        }
        AccountCheck::Broker | AccountCheck::Sshd | AccountCheck::SignOn => attempt(
            options,
            question,
            &Answers::new(question, None),
            prompter,
            false,
        ),
        AccountCheck::Unspecified => log_in(options, question, prompter),
    }
}

/// PAM checks the password first, and may then wait for minutes. It would miss a lock or a reset during that time.
fn log_in(options: &PamOptions, question: &PamQuestion, prompter: Prompter<'_>) -> PamAnswer {
    let user = &question.user;
    let at_start = shadow::Entry::read(user);
    let refusal = || refusal_after_change(user, &at_start, &shadow::Entry::read(user));
    let answer = check_password(options, question, &|prompt| {
        // Some modules repeat a prompt that got no answer.
        let answer = refusal().is_none().then(|| prompter(prompt))?;
        answer.filter(|_| refusal().is_none())
    });
    let was_right =
        answer.verdict == PamVerdict::Granted || answer.refusal == PamRefusal::Unanswered;
    if was_right && let Some(refusal) = refusal() {
        return refusal;
    }
    let is_unexplained = answer == PamVerdict::Refused.into();
    if is_unexplained && lacks_enrolment(&SERVICES.map(Into::into), &options.service, user) {
        return PamRefusal::NotEnrolled.into();
    }
    answer
}

/// Returns the refusal of a login, unless its account is known to be unchanged or `/etc/shadow` was never readable.
fn refusal_after_change<T: PartialEq>(
    user: &str,
    before: &io::Result<T>,
    now: &io::Result<T>,
) -> Option<PamAnswer> {
    match (before, now) {
        (Ok(before), Ok(now)) if before != now => {
            info!(%user, "the account was closed, or its password was replaced, during the login");
            Some(PamRefusal::AccountClosed.into())
        }
        (Ok(_), Err(error)) | (Err(error), Ok(_)) => {
            error!(%error, "/etc/shadow can't be read, so a lock during the login would go unnoticed");
            Some(PamVerdict::Unavailable.into())
        }
        (Ok(_), Ok(_)) | (Err(_), Err(_)) => None,
    }
}

/// A separator can also be a part of the password. Each refusal counts towards a lock, so the likelier reading comes
/// first: the right text after a typing error then needs only one attempt.
fn check_password(
    options: &PamOptions,
    question: &PamQuestion,
    prompter: Prompter<'_>,
) -> PamAnswer {
    // The answer to a test reports a separator that can't be used.
    let split = Answers::new(question, options.separator().unwrap_or_default());
    let has_person = question.dialogue != Dialogue::Unspecified;
    let Some(code) = split.code().filter(|_| has_person) else {
        return attempt(options, question, &split, prompter, false);
    };
    let whole = Answers::new(question, None);
    let [first, second] = if looks_like_code(code, &options.policy().factors) {
        [&split, &whole]
    } else {
        [&whole, &split]
    };
    let was_asked = Cell::new(false);
    let ask_person = |prompt: Prompt| {
        was_asked.set(was_asked.get() || prompt.needs_answer());
        prompter(prompt)
    };
    let answer = attempt(options, question, first, &ask_person, true);
    if answer != PamVerdict::Refused.into() || first.has_given_code() || was_asked.get() {
        return answer;
    }
    attempt(options, question, second, prompter, true)
}

/// Two attempts take so long that the person would get their messages, so they can be `quiet`.
fn attempt(
    options: &PamOptions,
    question: &PamQuestion,
    answers: &Answers,
    prompter: Prompter<'_>,
    quiet: bool,
) -> PamAnswer {
    let state = Cell::new(if quiet {
        ConversationState::Quiet
    } else {
        ConversationState::Plain
    });
    let prompts = PromptAnswers {
        answers,
        dialogue: question.dialogue,
        prompter,
        state: &state,
    };
    let answer = converse(options, question, prompts).unwrap_or_else(|error| verdict(error).into());
    match (state.get(), answer.verdict) {
        (ConversationState::NewPassword, PamVerdict::Granted) => PamVerdict::Changed.into(),
        (_, PamVerdict::Changed) => answer,
        (ConversationState::Unanswered, PamVerdict::NewPasswordRefused)
            if question.new_password.is_some() =>
        {
            answer
        }
        (ConversationState::Unanswered, _) => PamRefusal::Unanswered.into(),
        _ => answer,
    }
}

fn converse(
    options: &PamOptions,
    question: &PamQuestion,
    prompts: PromptAnswers<'_>,
) -> nonstick::Result<PamAnswer> {
    let PromptAnswers { answers, state, .. } = prompts;
    let conversation = prompts.into_conversation();
    let service = match question.account_check {
        AccountCheck::Sshd => "sshd",
        AccountCheck::Unspecified | AccountCheck::Broker | AccountCheck::SignOn => &options.service,
    };
    let mut transaction = TransactionBuilder::new_with_service(service)
        .username(&question.user)
        .build(conversation)?;
    if !question.client.is_empty() {
        let client = Some(OsStr::new(&question.client));
        transaction.items_mut().set_remote_host(client)?;
    }
    let flags = match question.dialogue {
        Dialogue::Unspecified => AuthnFlags::SILENT | AuthnFlags::DISALLOW_NULL_AUTHTOK,
        Dialogue::Login | Dialogue::LoginAndChange => AuthnFlags::DISALLOW_NULL_AUTHTOK,
    };
    if question.account_check != AccountCheck::Unspecified {
        if let Err(error) = failure_counters::protect() {
            warn!("this check of an account may reset the counter of pam_faillock: {error:#}");
        }
        // An account without a password is not closed.
        return match transaction.account_management(AuthnFlags::SILENT) {
            Err(ErrorCode::AccountExpired) => Ok(PamRefusal::AccountClosed.into()),
            Ok(()) if lacks_enrolment(&SERVICES.map(Into::into), service, &question.user) => {
                Ok(PamAnswer {
                    refusal: PamRefusal::NotEnrolled,
                    ..PamVerdict::Granted.into()
                })
            }
            checked => checked.map(|()| PamVerdict::Granted.into()),
        };
    }
    transaction.authenticate(flags)?;
    // Some modules let the user in if their prompt fails.
    if state.get() == ConversationState::Unanswered {
        return Ok(PamRefusal::Unanswered.into());
    }
    let account = transaction.account_management(flags);
    match (account, &question.new_password) {
        (Ok(()), None) => Ok(PamVerdict::Granted.into()),
        // An expired password can still be changed.
        (Ok(()) | Err(ErrorCode::NewAuthTokRequired), Some(new)) => {
            if !(1..=MAX_ANSWER).contains(&new.len()) || new.contains(&0) {
                return Ok(PamVerdict::NewPasswordRefused.into());
            }
            answers.begin_change();
            Ok(change(&mut transaction, &question.user).into())
        }
        (Err(ErrorCode::NewAuthTokRequired), None)
            if question.dialogue == Dialogue::LoginAndChange =>
        {
            answers.begin_change();
            Ok(change(&mut transaction, &question.user).into())
        }
        (Err(error), _) if verdict(error) == PamVerdict::Refused => {
            // A locked password would not have been right.
            if error == ErrorCode::AccountExpired || shadow::is_closed(&question.user) {
                return Ok(PamRefusal::AccountExpired.into());
            }
            Ok(PamRefusal::AccountStep.into())
        }
        (Err(error), _) => Err(error),
    }
}

/// Changes the password of a user whose old password was right.
fn change(transaction: &mut impl Transaction, user: &str) -> PamVerdict {
    let user_of_pam = transaction.items().user().ok().flatten();
    if user_of_pam.as_deref() != Some(OsStr::new(user)) {
        warn!(%user, "a PAM module replaced the user name; the password is not changed");
        return PamVerdict::NewPasswordRefused;
    }
    let is_caller = become_caller(user);
    if !is_caller {
        return PamVerdict::NewPasswordRefused;
    }
    match transaction.change_authtok(AuthtokFlags::empty()) {
        Ok(()) => PamVerdict::Changed,
        Err(error) => {
            info!(%user, %error, "PAM did not change the password");
            PamVerdict::NewPasswordRefused
        }
    }
}

/// Sets the real user ID of this process to the user's, as in passwd(1). For root, PAM modules
/// skip checks: the old password, the minimum password age, and weak passwords. Returns false after logging
/// why it is not possible.
fn become_caller(user: &str) -> bool {
    let found = match User::from_name(user) {
        Ok(Some(found)) if !found.uid.is_root() => found,
        Ok(Some(_)) => {
            warn!(%user, "the broker can't change the password of root");
            return false;
        }
        Ok(None) => {
            warn!(%user, "the user does not exist on this host; the password is not changed");
            return false;
        }
        Err(error) => {
            error!(%user, %error, "the user lookup failed");
            return false;
        }
    };
    let root = Uid::from_raw(0);
    match setresuid(found.uid, root, root) {
        Ok(()) => true,
        Err(error) => {
            error!(%user, %error, "setting the real user ID failed");
            false
        }
    }
}

/// Maps an error of PAM to a verdict. Unknown errors count as refused.
fn verdict(error: ErrorCode) -> PamVerdict {
    match error {
        ErrorCode::NewAuthTokRequired | ErrorCode::AuthTokExpired => PamVerdict::PasswordExpired,
        ErrorCode::OpenError
        | ErrorCode::SymbolError
        | ErrorCode::ServiceError
        | ErrorCode::SystemError
        | ErrorCode::BufferError
        | ErrorCode::AuthInfoUnavailable
        | ErrorCode::Abort => PamVerdict::Unavailable,
        _ => PamVerdict::Refused,
    }
}

/// Passes answers to PAM modules.
struct PromptAnswers<'a> {
    answers: &'a Answers,
    dialogue: Dialogue,
    prompter: Prompter<'a>,
    state: &'a Cell<ConversationState>,
}

/// What has happened in a conversation. A later state replaces an earlier one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum ConversationState {
    /// Messages are dropped until PAM asks for more than the password.
    Quiet,
    Plain,
    /// The person has typed one. pam_krb5 changes an expired password in the auth step.
    NewPassword,
    Unanswered,
}

impl PromptAnswers<'_> {
    fn answer(&self, text: &OsStr, has_echo: bool) -> nonstick::Result<OsString> {
        let prompt = Prompt::question(&text.to_string_lossy(), has_echo);
        let advance = |state| self.state.set(self.state.get().max(state));
        if let Some(answer) = self.answers.answer(&prompt) {
            if self.answers.has_given_code() {
                advance(ConversationState::Plain);
            }
            return Ok(OsStr::from_bytes(answer).to_owned());
        }
        let is_new = prompt.kind() == PromptKind::NewPassword;
        let answer = match self.dialogue {
            Dialogue::Unspecified => None,
            Dialogue::Login if is_new => return Err(ErrorCode::ConversationError),
            Dialogue::Login | Dialogue::LoginAndChange => (self.prompter)(prompt),
        };
        let Some(answer) =
            answer.filter(|answer| answer.len() <= MAX_ANSWER && !answer.contains(&0))
        else {
            advance(ConversationState::Unanswered);
            return Err(ErrorCode::ConversationError);
        };
        advance(if is_new {
            ConversationState::NewPassword
        } else {
            ConversationState::Plain
        });
        Ok(OsStr::from_bytes(&answer).to_owned())
    }

    fn show(&self, kind: PromptKind, text: &OsStr) {
        if self.dialogue != Dialogue::Unspecified && self.state.get() != ConversationState::Quiet {
            (self.prompter)(Prompt::new(kind, &text.to_string_lossy()));
        }
    }
}

impl ConversationAdapter for PromptAnswers<'_> {
    fn prompt(&self, text: impl AsRef<OsStr>) -> nonstick::Result<OsString> {
        self.answer(text.as_ref(), true)
    }

    fn masked_prompt(&self, text: impl AsRef<OsStr>) -> nonstick::Result<OsString> {
        self.answer(text.as_ref(), false)
    }

    fn error_msg(&self, text: impl AsRef<OsStr>) {
        self.show(PromptKind::Error, text.as_ref());
    }

    fn info_msg(&self, text: impl AsRef<OsStr>) {
        self.show(PromptKind::Info, text.as_ref());
    }
}

/// Linux-PAM accepts answers of up to 512 bytes, including the terminating zero byte.
const MAX_ANSWER: usize = 511;

#[cfg(test)]
mod tests {
    use nonstick::ErrorCode;
    use proto::{PamQuestion, PamRefusal, PamVerdict};
    use zeroize::Zeroizing;

    use super::{PamOptions, ask, refusal_after_change, verdict};

    #[test]
    fn invalid_users_and_passwords_are_refused() {
        for (user, password) in [
            ("alice", &b"a\0b"[..]),
            ("alice", b""),
            ("", b"pw"),
            ("../alice", b"pw"),
            ("a\0b", b"pw"),
        ] {
            let question = PamQuestion {
                user: user.to_owned(),
                password: Zeroizing::new(password.to_vec()),
                new_password: Some(Zeroizing::new(b"next".to_vec())),
                ..PamQuestion::default()
            };
            let options = PamOptions {
                service: "x2gobroker".to_owned(),
                code_separator: None,
            };
            assert_eq!(
                ask(&options, &question, &|_| None).verdict,
                PamVerdict::Refused,
                "{user:?}"
            );
        }
    }

    #[test]
    fn unreadable_account_does_not_count_as_changed() {
        let read =
            |entry: Option<&'static str>| entry.ok_or_else(|| std::io::Error::other("unreadable"));
        for (before, now, expected) in [
            (Some("hash"), Some("hash"), None),
            (
                Some("hash"),
                Some("!hash"),
                Some(PamRefusal::AccountClosed.into()),
            ),
            (Some("hash"), None, Some(PamVerdict::Unavailable.into())),
            (None, Some("hash"), Some(PamVerdict::Unavailable.into())),
            (None, None, None),
        ] {
            let refusal = refusal_after_change("alice", &read(before), &read(now));
            assert_eq!(refusal, expected, "{before:?} {now:?}");
        }
    }

    #[test]
    fn pam_errors_are_never_granted() {
        for (error, expected) in [
            (ErrorCode::AuthenticationError, PamVerdict::Refused),
            (ErrorCode::UserUnknown, PamVerdict::Refused),
            (ErrorCode::AccountExpired, PamVerdict::Refused),
            (ErrorCode::MaxTries, PamVerdict::Refused),
            (ErrorCode::ConversationError, PamVerdict::Refused),
            (ErrorCode::NewAuthTokRequired, PamVerdict::PasswordExpired),
            (ErrorCode::AuthInfoUnavailable, PamVerdict::Unavailable),
            (ErrorCode::SystemError, PamVerdict::Unavailable),
        ] {
            assert_eq!(verdict(error), expected, "{error:?}");
        }
    }
}
