//! Tests of passwords that PAM checks.

use std::time::Duration;

use proto::Secret;
use proto::logins::LoginRules;
use tokio::net::UnixListener;

use super::{Client, DESK, OTHER_DESK, credentials, open, why};
use crate::auth::testing::{Farm, serve_passwords};
use crate::auth::{Granted, Terms, WhyDenied};
use crate::config::{AuthConfig, HttpsGetConfig, Mechanism, Refusal};
use crate::requests::request::Task;

#[tokio::test]
async fn right_password_is_delayed_after_too_many_wrong_ones() {
    let farm = Farm::new("office");
    let one = farm.replica("broker1");
    let _service = serve_passwords(UnixListener::bind(farm.socket()).unwrap(), "right");
    let mut config = open();
    config.mechanism = Mechanism::Pam;
    let ask = async |user: &str, password: &str, from| {
        let sent = credentials(user, password, "");
        let rules = LoginRules::default();
        let granted = one.authenticate(&config, &rules, &sent, from, Terms::USUAL);
        granted.await.err()
    };
    assert_eq!(ask("alice", "right", DESK).await, None);
    for _ in 0..4 {
        assert_eq!(ask("alice", "wrong", DESK).await, Some(WhyDenied::Password));
    }
    assert_eq!(ask("alice", "right", DESK).await, Some(WhyDenied::TooSoon));
    assert_eq!(ask("alice", "right", OTHER_DESK).await, None);
    assert_eq!(ask("bob", "right", DESK).await, None);
    farm.hand.advance(Duration::from_millis(1001));
    assert_eq!(ask("alice", "right", DESK).await, None);
}

#[tokio::test]
async fn wrong_password_counts_even_if_the_client_hangs_up() {
    let farm = Farm::new("office");
    let one = farm.replica("broker1");
    let listener = UnixListener::bind(farm.socket()).unwrap();
    let mut config = open();
    config.mechanism = Mechanism::Pam;
    let rules = LoginRules::default();
    let wrong = credentials("alice", "wrong", "");
    // The authservice does not answer yet, and each client hangs up first.
    for _ in 0..4 {
        let asked = one.authenticate(&config, &rules, &wrong, DESK, Terms::USUAL);
        let gone = tokio::time::timeout(Duration::from_millis(50), asked).await;
        assert!(gone.is_err(), "{gone:?}");
    }
    let _service = serve_passwords(listener, "right");
    // At shutdown the replica waits for the running checks.
    one.wait_for_checks(Duration::from_secs(20)).await;
    assert!(one.parts.checks.running.is_empty());
    let right = credentials("alice", "right", "");
    let asked = one.authenticate(&config, &rules, &right, DESK, Terms::USUAL);
    let denied = tokio::time::timeout(Duration::from_secs(20), asked).await;
    assert_eq!(denied.unwrap().unwrap_err(), WhyDenied::TooSoon);
}

#[tokio::test]
async fn unavailable_password_checks_do_not_count_as_failures() {
    let farm = Farm::new("office");
    let one = farm.replica("broker1");
    let mut config = open();
    // Neither the web server nor the authservice is running.
    let web = Mechanism::HttpsGet(HttpsGetConfig {
        url: "https://127.0.0.1:9/".parse().unwrap(),
        ca_file: Some("/nonexistent".into()),
    });
    for mechanism in [web, Mechanism::Pam] {
        config.mechanism = mechanism;
        for _ in 0..2 * config.failures.free {
            let mut client = Client::new(config.clone());
            assert_eq!(why(client.ask(&one).await), Some(WhyDenied::Unavailable));
        }
    }
}

#[tokio::test]
async fn password_decides_if_the_authid_is_refused() {
    let farm = Farm::new("office");
    let one = farm.replica("broker1");
    let _service = serve_passwords(UnixListener::bind(farm.socket()).unwrap(), "right");
    let mut config = open();
    config.mechanism = Mechanism::Pam;
    config.authid.preset = Some(Secret::new("preset".to_owned()));
    let ask = async |config: &AuthConfig, password: &str, authid: &str, terms| {
        let sent = credentials("alice", password, authid);
        let rules = LoginRules::default();
        let granted = one.authenticate(config, &rules, &sent, DESK, terms).await;
        let authid = |granted: Granted| granted.authid.unwrap().expose().to_owned();
        granted.map(authid)
    };
    for require_authid in [false, true] {
        config.require_authid = require_authid;
        let first = ask(&config, "right", "preset", Terms::USUAL).await;
        let used = first.unwrap();
        ask(&config, "", &used, Terms::USUAL).await.unwrap();
        for (password, terms, refused) in [
            ("right", Terms::USUAL, None),
            ("wrong", Terms::USUAL, Some(WhyDenied::Password)),
            ("", Terms::USUAL, Some(WhyDenied::AuthIdUsed)),
            (
                "right",
                Task::ClientEvent.terms(),
                Some(WhyDenied::AuthIdUsed),
            ),
        ] {
            let found = ask(&config, password, &used, terms).await.err();
            assert_eq!(found, refused, "{password} {terms:?}");
        }
        // Only an AUTHID of this farm shows that the client once sent the preset one.
        let refused = require_authid.then_some(WhyDenied::AuthIdForeign);
        let found = ask(&config, "right", "foreign", Terms::USUAL).await.err();
        assert_eq!(found, refused);
    }
    // The answer of x2gobroker 0.0.4.3.
    config.require_authid = false;
    config.refusal = Refusal::Status;
    let found = ask(&config, "right", "foreign", Terms::USUAL).await.err();
    assert_eq!(found, Some(WhyDenied::AuthIdForeign));
}
