//! From the name that the provider sends to an account that may log in.

use std::ffi::CString;
use std::time::Duration;

use anyhow::{Context as _, Result};
use logins::sign_on::{SETTINGS_FILE, SignOnSettings};
use nix::unistd::{User, getgrouplist};
use proto::v1::{SignOnAnswer, SignOnResult};
use proto::{PamAnswer, PamVerdict, Username, controls_display, split_domain};
use shim::target::{self, Account};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::admins;

/// What the name service knows about a name.
pub(super) struct Lookup {
    account: Option<Account>,
    first_ordinary_uid: u32,
    /// Whether the account is in one of the wanted groups. Without such groups, whether it is no local administrator's.
    is_admitted: bool,
}

/// Decides about the user in an answer of `x2gobroker-oidc`. A refusal has the last name that was tried.
pub(super) async fn admit<F: Future<Output = Option<PamAnswer>>>(
    settings: &SignOnSettings,
    answer: SignOnAnswer,
    look_up: fn(&str, &[String]) -> Result<Lookup>,
    account_step: impl FnOnce(String) -> F,
) -> SignOnAnswer {
    let refuse = |name: &str, result, reason: &str| SignOnAnswer {
        name: name.replace(controls_display, "?"),
        ..SignOnAnswer::refusal(result, reason)
    };
    let name = local_name(settings, &answer.name);
    if !answer.is_accepted() {
        let name = name.as_ref().map_or(answer.name.as_str(), Username::as_str);
        return SignOnAnswer {
            may_affect_all: answer.may_affect_all,
            ..refuse(name, answer.result(), &answer.reason)
        };
    }
    let name = match name {
        Ok(name) => name,
        Err(error) => return refuse(&answer.name, SignOnResult::NoAccount, &error.to_string()),
    };
    let wanted = name.clone();
    let groups = settings.group.clone();
    let lookup = timeout(
        LOOKUP_TIMEOUT,
        spawn_blocking(move || look_up(wanted.as_str(), &groups)),
    )
    .await;
    let Ok(Ok(Ok(lookup))) = lookup else {
        return refuse(
            name.as_str(),
            SignOnResult::Unavailable,
            "the name service fails",
        );
    };
    // Directories fold some non-ASCII letters, so two users of the provider could get the same account.
    let is_meant = |account: &Account| {
        name.as_str().is_ascii() || account.name.eq_ignore_ascii_case(name.as_str())
    };
    let name = match lookup.account.filter(is_meant) {
        Some(account) if target::is_ordinary(&account, lookup.first_ordinary_uid) => account.name,
        Some(_) => {
            return refuse(
                name.as_str(),
                SignOnResult::NoAccount,
                "this is a system account",
            );
        }
        None => {
            return refuse(
                name.as_str(),
                SignOnResult::NoAccount,
                "the broker finds no such account",
            );
        }
    };
    if !lookup.is_admitted {
        let reason = match settings.group.as_slice() {
            [] => "this local account has sudo and no password; to admit it, repeat x2gobrokerctl sign-on with a --group that it is in".to_owned(),
            groups => format!("the account is not in the group {}", groups.join(" or ")),
        };
        return refuse(&name, SignOnResult::AccountRefused, &reason);
    }
    match account_step(name.clone())
        .await
        .map(|answer| answer.verdict)
    {
        Some(PamVerdict::Granted) => SignOnAnswer {
            result: SignOnResult::Accepted.into(),
            name,
            login_age_seconds: answer.login_age_seconds,
            ..SignOnAnswer::default()
        },
        // Debian's stack ends here, before any rules that the site has added.
        Some(PamVerdict::PasswordExpired) => refuse(
            &name,
            SignOnResult::PasswordExpired,
            "the password has expired",
        ),
        Some(PamVerdict::Refused) => refuse(
            &name,
            SignOnResult::AccountRefused,
            "the account is locked, or PAM's account step refuses it",
        ),
        _ => refuse(
            &name,
            SignOnResult::Unavailable,
            "PAM can't check the account",
        ),
    }
}

/// Fails if a user who has signed on earlier is no longer in any of the admitted groups, or has become a local administrator.
pub(crate) async fn check_group(user: &str) -> Result<(), PamVerdict> {
    let name = user.to_owned();
    let is_admitted = spawn_blocking(move || -> Result<bool> {
        let settings = SignOnSettings::load(SETTINGS_FILE.as_ref())?;
        let groups = settings.map(|it| it.group).unwrap_or_default();
        if groups.is_empty() {
            return Ok(!admins::includes(&name));
        }
        Ok(look_up(&name, &groups)?.is_admitted)
    });
    match timeout(LOOKUP_TIMEOUT, is_admitted).await {
        Ok(Ok(Ok(true))) => Ok(()),
        Ok(Ok(Ok(false))) => {
            let user = runtime::log_name(user);
            tracing::info!(%user, "the account has left the groups of single sign-on, or needs one now");
            Err(PamVerdict::Refused)
        }
        _ => Err(PamVerdict::Unavailable),
    }
}

/// Can block.
pub(super) fn look_up(name: &str, groups: &[String]) -> Result<Lookup> {
    let login_defs = runtime::files::read_optional(target::LOGIN_DEFS.as_ref())?;
    let account = User::from_name(name)?.map(|user| Account {
        name: user.name,
        user: user.uid.as_raw(),
        group: user.gid.as_raw(),
        home: user.dir,
        shell: user.shell,
    });
    let is_admitted = match &account {
        None => false,
        Some(account) if groups.is_empty() => !admins::includes(&account.name),
        Some(account) => {
            let own = getgrouplist(&CString::new(account.name.as_str())?, account.group.into())?;
            // Unlike nix, uzers reads groups of any size.
            let mut wanted = groups.iter().filter_map(uzers::get_group_by_name);
            wanted.any(|group| own.contains(&group.gid().into()))
        }
    };
    Ok(Lookup {
        account,
        is_admitted,
        first_ordinary_uid: target::first_ordinary_uid(&login_defs),
    })
}

fn local_name(settings: &SignOnSettings, claimed: &str) -> Result<Username> {
    let mut name = claimed;
    if let Some(domain) = &settings.domain {
        (name, _) = claimed
            .rsplit_once('@')
            .filter(|(name, found)| {
                found.eq_ignore_ascii_case(domain) && split_domain(name).is_none()
            })
            .with_context(|| format!("the name is not in the domain {domain}"))?;
    }
    // Only ASCII letters: Unicode's rules would turn the Kelvin sign into a k.
    let name = if settings.lowercase {
        name.to_ascii_lowercase()
    } else {
        name.to_owned()
    };
    Ok(Username::parse(&name)?)
}

const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use SignOnResult::{
        Accepted, AccountRefused, NoAccount, PasswordExpired, TooWeak, Unavailable,
    };

    use super::*;

    fn directory(name: &str, groups: &[String]) -> Result<Lookup> {
        let id = match name {
            "offline" => anyhow::bail!("the directory is down"),
            "stranger" => None,
            "root" => Some(0),
            "postgres" => Some(104),
            "nobody" => Some(65534),
            _ => Some(2001),
        };
        let account = id.map(|id| Account {
            name: name.replace("alias", "alice").replace('\u{212a}', "k"),
            user: id,
            group: id,
            home: "/".into(),
            shell: "/bin/sh".into(),
        });
        Ok(Lookup {
            account,
            first_ordinary_uid: 1000,
            is_admitted: if groups.is_empty() {
                name != "admin"
            } else {
                name == "alice"
            },
        })
    }

    async fn decide(settings: &SignOnSettings, result: SignOnResult, name: &str) -> SignOnAnswer {
        let answer = SignOnAnswer {
            result: result.into(),
            name: name.to_owned(),
            ..SignOnAnswer::default()
        };
        let account_step = async |name: String| {
            Some(PamAnswer::from(match name.as_str() {
                "locked" => PamVerdict::Refused,
                "aged" => PamVerdict::PasswordExpired,
                "busy" => PamVerdict::Busy,
                _ => PamVerdict::Granted,
            }))
        };
        admit(settings, answer, directory, account_step).await
    }

    #[tokio::test]
    async fn only_open_accounts_of_ordinary_users_are_admitted() {
        let settings = SignOnSettings::default();
        for (name, expected) in [
            ("alice", Accepted),
            ("Alice", Accepted),
            ("aged", PasswordExpired),
            ("jürgen", Accepted),
            ("\u{212a}arl", NoAccount),
            ("root", NoAccount),
            ("postgres", NoAccount),
            ("nobody", NoAccount),
            ("x2gobroker", NoAccount),
            ("stranger", NoAccount),
            ("", NoAccount),
            ("../alice", NoAccount),
            ("ali\u{202e}ce", NoAccount),
            ("locked", AccountRefused),
            ("admin", AccountRefused),
            ("busy", Unavailable),
            ("offline", Unavailable),
        ] {
            let answer = decide(&settings, Accepted, name).await;
            assert_eq!(answer.result(), expected, "{name}");
            assert_eq!(answer.name, name.replace('\u{202e}', "?"));
        }
        assert_eq!(decide(&settings, Accepted, "alias").await.name, "alice");
        assert_eq!(decide(&settings, TooWeak, "alice").await.result(), TooWeak);
    }

    #[tokio::test]
    async fn only_members_of_the_required_group_are_admitted() {
        let settings = SignOnSettings {
            group: vec!["staff".to_owned()],
            ..SignOnSettings::default()
        };
        for (name, expected) in [("alice", Accepted), ("admin", AccountRefused)] {
            assert_eq!(decide(&settings, Accepted, name).await.result(), expected);
        }
        let groups = ["no-such-group", "root"].map(str::to_owned);
        assert!(look_up("root", &groups).unwrap().is_admitted);
        assert!(!look_up("root", &groups[..1]).unwrap().is_admitted);
    }

    #[tokio::test]
    async fn only_the_required_domain_is_removed() {
        let settings = SignOnSettings {
            domain: Some("example.org".to_owned()),
            lowercase: true,
            ..SignOnSettings::default()
        };
        let answer = decide(&settings, Accepted, "Alice@Example.ORG").await;
        assert!(answer.is_accepted() && answer.name == "alice", "{answer:?}");
        for name in [
            "alice",
            "alice@other.org",
            "alice@sub.example.org",
            "alice@other.org@example.org",
            "OTHER\\alice@example.org",
            "ROOT@example.org",
        ] {
            assert_eq!(
                decide(&settings, Accepted, name).await.result(),
                NoAccount,
                "{name}"
            );
        }
    }
}
