//! Tests of users whom the kernel identifies at a Unix socket.

use std::time::Duration;

use proto::Secret;

use super::{Client, DESK, credentials, open, why};
use crate::auth::testing::Farm;
use crate::auth::{Authenticator, Credentials, Granted, LocalPeer, Source, Terms, WhyDenied};
use crate::config::{AuthConfig, Mechanism};
use proto::logins::LoginRules;

/// Sends these credentials from a process of alice.
async fn ask(
    replica: &Authenticator,
    config: &AuthConfig,
    sent: &Credentials,
) -> Result<Granted, WhyDenied> {
    let source = Source {
        client: DESK.into(),
        peer: Some(LocalPeer::new("alice", "", "x2gobroker").unwrap()),
    };
    let logins = LoginRules::default();
    let granted = replica.authenticate(config, &logins, sent, source, Terms::USUAL);
    granted.await
}

fn by_pam() -> AuthConfig {
    AuthConfig {
        mechanism: Mechanism::Pam,
        ..open()
    }
}

#[tokio::test]
async fn local_user_needs_no_password_and_uses_each_authid_once() {
    let farm = Farm::new("lab");
    let (one, two) = (farm.replica("one"), farm.replica("two"));
    let config = by_pam();
    let granted = ask(&one, &config, &credentials("alice", "", ""))
        .await
        .unwrap();
    assert_eq!(granted.who.user().unwrap().as_str(), "alice");
    let authid = granted.authid.unwrap();
    let next = credentials("alice", "", authid.expose());
    assert!(ask(&two, &config, &next).await.is_ok(), "on any broker");
    assert_eq!(
        why(ask(&two, &config, &next).await),
        Some(WhyDenied::AuthIdUsed)
    );
    let foreign = credentials("alice", "", "c11eb164-ef4c-49c2-b1bb-837e3a857b8f");
    let refused = why(ask(&one, &config, &foreign).await);
    assert_eq!(refused, Some(WhyDenied::AuthIdForeign));
}

#[tokio::test]
async fn local_user_gets_a_new_authid_for_an_expired_one() {
    let farm = Farm::new("lab");
    let replica = farm.replica("one");
    let mut config = by_pam();
    config.authid.timeout = Duration::from_secs(3);
    let mut sent = credentials("alice", "", "");
    for _ in 0..2 {
        let granted = ask(&replica, &config, &sent).await.unwrap();
        sent.authid = granted.authid.unwrap();
        farm.hand.advance(Duration::from_secs(4));
    }
    // It shows that the client once sent the preset one.
    config.require_authid = true;
    assert!(ask(&replica, &config, &sent).await.is_ok());
}

#[tokio::test]
async fn local_user_can_not_log_in_as_another() {
    let farm = Farm::new("lab");
    let replica = farm.replica("one");
    let mut config = by_pam();
    for require_password in [true, false] {
        config.require_password = require_password;
        for user in ["bob", "", "alic"] {
            let refused = why(ask(&replica, &config, &credentials(user, "", "")).await);
            assert_eq!(refused, Some(WhyDenied::Peer), "{user:?}");
        }
        let mut for_bob = credentials("alice", "", "");
        "bob".clone_into(&mut for_bob.login);
        let refused = why(ask(&replica, &config, &for_bob).await);
        assert_eq!(refused, Some(WhyDenied::Login));
    }
}

#[tokio::test]
async fn authids_of_ssh_and_http_are_not_interchangeable() {
    let farm = Farm::new("lab");
    let replica = farm.replica("one");
    let config = open();
    let granted = ask(&replica, &config, &credentials("alice", "", "")).await;
    let over_ssh = granted.unwrap().authid.unwrap();
    let mut over_http = Client::new(open());
    over_http.ask(&replica).await.unwrap();
    let crossed = over_http.try_with(&replica, over_ssh.expose()).await;
    assert_eq!(crossed, Some(WhyDenied::AuthIdForeign));
    let sent = |authid: &str| credentials("alice", "", authid);
    let crossed = ask(&replica, &config, &sent(&over_http.authid)).await;
    assert_eq!(why(crossed), Some(WhyDenied::AuthIdForeign));
    assert!(
        ask(&replica, &config, &sent(over_ssh.expose()))
            .await
            .is_ok()
    );
    assert!(over_http.ask(&replica).await.is_ok());
}

#[tokio::test]
async fn local_users_need_the_preset_authid_if_it_is_required() {
    let farm = Farm::new("lab");
    let replica = farm.replica("one");
    let mut config = by_pam();
    config.require_authid = true;
    let refused = why(ask(&replica, &config, &credentials("alice", "", "")).await);
    assert_eq!(refused, Some(WhyDenied::AuthIdMissing));
    config.authid.preset = Some(Secret::new("preset".to_owned()));
    let granted = ask(&replica, &config, &credentials("alice", "", "preset")).await;
    assert!(granted.unwrap().authid.is_some());
    config.require_password = false;
    config.require_authid = false;
    let granted = ask(&replica, &config, &credentials("alice", "", "")).await;
    assert!(granted.unwrap().authid.is_none());
}
