//! Tests of the order of checks, and of the validity of AUTHIDs.

use std::net::IpAddr;
use std::time::Duration;

use proto::{BrokerUser, Secret};

use super::{MAX_SKEW, Step, check_authid, step};
use crate::auth::WhyDenied::{self, AuthIdAddress, AuthIdMissing, AuthIdOld, AuthIdUser, Probe};
use crate::auth::authid::begin;
use crate::auth::{Credentials, tests::open};
use crate::config::AuthConfig;

const PRESET: &str = "11111111-2222-3333-4444-555555555555";

/// `require-password` and `require-cookie`.
fn config((require_password, require_authid): (bool, bool)) -> AuthConfig {
    AuthConfig {
        require_password,
        require_authid,
        ..open()
    }
}

/// Required credentials, (user, password), AUTHID, expected result.
type Row = (
    (bool, bool),
    (&'static str, &'static str),
    &'static str,
    Result<Step, WhyDenied>,
);

fn sent(user: &str, password: &str, authid: &str) -> Credentials {
    Credentials {
        user: user.to_owned(),
        password: Secret::new(password.to_owned()),
        login: String::new(),
        authid: Secret::new(authid.to_owned()),
        person: None,
    }
}

/// The checks of x2gobroker 0.0.4.3, in its order, as its answers show them.
#[test]
fn checks_run_in_the_order_of_the_original() {
    use Step::{AskForPassword, CheckAuthId, LetIn, LetInByPreset};
    let (yes, no) = (true, false);
    let probe = ("check-credentials", "FALSE");
    let table: &[Row] = &[
        // 1: nothing is required
        ((no, no), ("", ""), "", Ok(LetIn)),
        ((no, no), ("alice", "wrong"), "anything", Ok(LetIn)),
        ((no, no), probe, "", Ok(LetIn)),
        // 2: the probe of greeters
        ((yes, no), probe, "", Err(Probe)),
        ((yes, yes), probe, PRESET, Err(Probe)),
        (
            (yes, no),
            ("check-credentials", "false"),
            "",
            Ok(AskForPassword),
        ),
        // 3: an AUTHID is required
        ((yes, yes), ("alice", "pw"), "", Err(AuthIdMissing)),
        ((no, yes), ("alice", "pw"), "", Err(AuthIdMissing)),
        // 5: only the preset AUTHID is accepted
        ((no, yes), ("", ""), PRESET, Ok(LetInByPreset)),
        ((no, yes), ("alice", ""), PRESET, Ok(LetInByPreset)),
        ((no, yes), ("alice", "pw"), "other", Err(AuthIdMissing)),
        // 6: no AUTHID, or the preset one: the password decides
        ((yes, no), ("alice", "pw"), "", Ok(AskForPassword)),
        ((yes, no), ("alice", "pw"), PRESET, Ok(AskForPassword)),
        ((yes, yes), ("alice", "pw"), PRESET, Ok(AskForPassword)),
        // 7: any other AUTHID is checked
        ((yes, no), ("alice", "pw"), "other", Ok(CheckAuthId)),
        ((yes, yes), ("alice", ""), "other", Ok(CheckAuthId)),
    ];
    let preset = Secret::new(PRESET.to_owned());
    for &(required, (user, typed), authid, expected) in table {
        let found = step(&config(required), &sent(user, typed, authid), Some(&preset));
        assert_eq!(found, expected, "{required:?} {user} {authid}");
    }
}

#[test]
fn no_authid_is_accepted_if_none_is_preset() {
    let only_cookie = config((false, true));
    for authid in ["", PRESET, "x"] {
        let found = step(&only_cookie, &sent("alice", "pw", authid), None);
        assert_eq!(found, Err(AuthIdMissing), "{authid:?}");
    }
}

#[test]
fn authid_is_valid_for_its_user_address_and_lifetime() {
    let alice = BrokerUser::parse("alice").unwrap();
    let bob = BrokerUser::parse("bob").unwrap();
    let desk: IpAddr = "10.77.0.20".parse().unwrap();
    let other: IpAddr = "10.77.0.21".parse().unwrap();
    let first = 1_000_000_000;
    let timeout = Duration::from_secs(3);
    let facts = begin(Some(&alice), desk, first, timeout).unwrap();
    let ends = first + 3000;
    let mut config = open().authid;
    config.timeout = timeout;
    let mapped: IpAddr = "::ffff:10.77.0.20".parse().unwrap();
    for (user, client, now, expected) in [
        (Some(&alice), desk, first, Ok(())),
        (Some(&alice), mapped, first, Ok(())),
        (Some(&alice), desk, ends, Ok(())),
        (Some(&alice), desk, ends + 1, Err(AuthIdOld)),
        (Some(&alice), other, first, Err(AuthIdAddress)),
        (Some(&bob), desk, first, Err(AuthIdUser)),
        (None, desk, first, Err(AuthIdUser)),
        // The answer names only the wrong user, not the wrong address or age.
        (Some(&bob), other, ends + 1, Err(AuthIdUser)),
        // The clock of the issuing replica was ahead, by a minute or by more than MAX_SKEW.
        (Some(&alice), desk, first - 60_000, Ok(())),
        (Some(&alice), desk, first - MAX_SKEW - 1, Err(AuthIdOld)),
    ] {
        let found = check_authid(&config, &facts, user, client, now);
        assert_eq!(found, expected, "{user:?} {client} {now}");
    }
    config.verify_ip = false;
    assert_eq!(
        check_authid(&config, &facts, Some(&alice), other, first),
        Ok(())
    );
    // The shorter of the configured timeout and the AUTHID's lifetime counts.
    config.timeout = Duration::from_secs(1);
    assert_eq!(
        check_authid(&config, &facts, Some(&alice), desk, first + 1001),
        Err(AuthIdOld)
    );
    config.timeout = Duration::from_secs(100);
    assert_eq!(
        check_authid(&config, &facts, Some(&alice), desk, ends + 1),
        Err(AuthIdOld)
    );
}
