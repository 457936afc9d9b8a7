//! The step [`Step::Account`].

use std::path::Path;

use logins::Outage;
use nix::unistd::User;
use proto::{Code, Step, StepResult, Username};
use runtime::Clock;
use time::Date;
use time::macros::format_description;

use crate::host;

/// Returns the account if sshd would start its shell.
pub(super) async fn look_up(user: &Username) -> (Option<User>, StepResult) {
    let user = user.clone();
    let found = host::ask(move || match User::from_name(user.as_str()) {
        Ok(Some(account)) if logins::runs_commands(&account.shell) => {
            let found = Step::Account.passed(format!("{}, user ID {}", account.name, account.uid));
            (Some(account), found)
        }
        Ok(Some(account)) => {
            let fault = if account.shell.exists() {
                "runs no commands"
            } else {
                "is not installed"
            };
            let text = format!("the shell {} {fault}", account.shell.display());
            (None, Step::Account.failed(Code::AccountMissing, text))
        }
        Ok(None) => (
            None,
            Step::Account.failed(Code::AccountMissing, "there is no such account"),
        ),
        Err(error) => (
            None,
            Step::Account.unknown(format!("the name service fails: {error}")),
        ),
    });
    let failed = || (None, Step::Account.unknown("the name service fails"));
    found.await.unwrap_or_else(failed)
}

/// Returns whether x2goserver accepts this name with its SQLite backend.
pub(crate) fn suits_sqlite(name: &str) -> bool {
    // It drops other characters from the session's ID, and then finds that the ID is not the user's.
    let is_kept = |letter: char| letter.is_ascii_alphanumeric() || "._-@".contains(letter);
    name.replacen('\\', "", 1).chars().all(is_kept)
}

/// Returns a failure if x2goserver starts no session for such an account.
pub(super) fn unsupported(name: &str, home: &Path, uses_sqlite: bool) -> Option<StepResult> {
    let text = if uses_sqlite && !suits_sqlite(name) {
        "x2goserver accepts only names with ASCII letters, digits and ._-@"
    } else if !home.as_os_str().is_ascii() {
        "x2goserver accepts only ASCII characters in the path of the home"
    } else {
        return None;
    };
    Some(Step::Account.failed(Code::AccountUnsupported, text))
}

pub(super) fn of_outage(outage: &Outage) -> StepResult {
    match outage {
        Outage::Offline => Step::Account.warning(Code::DirectoryDown, outage.to_string()),
        Outage::Stopped(_) | Outage::AccountsLost(_) => {
            Step::Account.failed(Code::DirectoryDown, outage.to_string())
        }
    }
}

/// Returns a failure if the account has expired, according to the output of `chage --list`.
pub(super) fn expiry(ages: &str) -> Option<StepResult> {
    expiry_at(ages, Clock::system().since_epoch().as_secs())
}

fn expiry_at(ages: &str, now: u64) -> Option<StepResult> {
    let line = ages
        .lines()
        .find(|line| line.starts_with("Account expires"))?;
    let (_, date) = line.split_once(':')?;
    let date = Date::parse(
        date.trim(),
        format_description!("[month repr:short] [day], [year]"),
    )
    .ok()?;
    let end = u64::try_from(date.midnight().assume_utc().unix_timestamp()).ok()?;
    (now >= end).then(|| {
        Step::Account.failed(
            Code::AccountExpired,
            format!("the account expired on {date}"),
        )
    })
}

#[cfg(test)]
mod tests {
    use proto::Username;

    use super::{expiry_at, look_up};

    #[tokio::test]
    async fn missing_account_stops_a_login() {
        for (user, has_failed) in [("no-such-user", true), ("root", false)] {
            let (_, result) = look_up(&Username::parse(user).unwrap()).await;
            assert_eq!(result.has_failed(), has_failed, "{result:?}");
        }
    }

    #[test]
    fn account_has_expired_from_the_start_of_its_last_day() {
        let ages =
            |date| format!("Password expires\t\t: Jan 01, 1970\nAccount expires\t\t: {date}\n");
        let day = 24 * 3600;
        assert_eq!(expiry_at(&ages("never"), day), None);
        assert_eq!(expiry_at(&ages("Jan 02, 1970"), day - 1), None);
        let expired = expiry_at(&ages("Jan 02, 1970"), day).unwrap();
        assert_eq!(expired.text, "the account expired on 1970-01-02");
    }
}
