//! Tests of authentication by the replicas of one farm.

mod passwords;
mod peers;

use std::net::IpAddr;
use std::time::Duration;

use proto::{BrokerUser, Secret};
use tokio::task::JoinSet;

use super::authid::{self, Draft};
use super::testing::Farm;
use super::{Authenticator, Credentials, Granted, Terms, WhyDenied};
use crate::config::{AuthConfig, AuthIdConfig, FailureLimits, Mechanism, Refusal};
use crate::requests::request::Task;
use proto::logins::{LoginRule, LoginRules};

pub(super) fn open() -> AuthConfig {
    AuthConfig {
        require_password: true,
        require_authid: false,
        mechanism: Mechanism::None,
        authid: AuthIdConfig {
            preset: None,
            preset_file: None,
            verify_ip: true,
            timeout: Duration::from_secs(36_000),
            is_static: false,
        },
        failures: FailureLimits {
            free: 3,
            free_shared: 30,
            longest_delay: Duration::from_secs(60),
            halve_after: Duration::from_secs(300),
        },
        allow_password_change: false,
        refusal: Refusal::LoginForm,
    }
}

pub(super) fn credentials(user: &str, password: &str, authid: &str) -> Credentials {
    Credentials {
        user: user.to_owned(),
        password: Secret::new(password.to_owned()),
        login: String::new(),
        authid: Secret::new(authid.to_owned()),
        person: None,
    }
}

const DESK: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 77, 0, 20));
const OTHER_DESK: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 77, 0, 21));

/// A client that sends the AUTHID of the last answer, as X2Go Client does.
pub(super) struct Client {
    config: AuthConfig,
    user: &'static str,
    from: IpAddr,
    pub(super) authid: String,
}

impl Client {
    pub(super) fn new(config: AuthConfig) -> Self {
        Self {
            config,
            user: "alice",
            from: DESK,
            authid: String::new(),
        }
    }

    pub(super) async fn ask(&mut self, replica: &Authenticator) -> Result<Granted, WhyDenied> {
        let granted = self
            .send(replica, self.user, self.from, Terms::USUAL)
            .await?;
        if let Some(next) = &granted.authid {
            next.expose().clone_into(&mut self.authid);
        }
        Ok(granted)
    }

    /// Returns why this AUTHID is refused, if it is. Does not use it up.
    pub(super) async fn try_with(
        &self,
        replica: &Authenticator,
        authid: &str,
    ) -> Option<WhyDenied> {
        let sent = credentials(self.user, "", authid);
        let logins = LoginRules::default();
        let granted = replica.authenticate(
            &self.config,
            &logins,
            &sent,
            self.from,
            Task::TestConnection.terms(),
        );
        granted.await.err()
    }

    /// Sends the current AUTHID and ignores the next one.
    async fn send(
        &self,
        replica: &Authenticator,
        user: &str,
        from: IpAddr,
        terms: Terms,
    ) -> Result<Granted, WhyDenied> {
        let password = if self.authid.is_empty() { "pw" } else { "" };
        let credentials = credentials(user, password, &self.authid);
        let logins = LoginRules::default();
        let granted = replica.authenticate(&self.config, &logins, &credentials, from, terms);
        granted.await
    }
}

fn why(result: Result<Granted, WhyDenied>) -> Option<WhyDenied> {
    result.err()
}

#[tokio::test]
async fn authid_is_valid_once_at_any_replica() {
    let farm = Farm::new("office");
    let (one, two) = (farm.replica("broker1"), farm.replica("broker2"));
    let mut client = Client::new(open());
    let granted = client.ask(&one).await.unwrap();
    assert_eq!(granted.who.user().map(BrokerUser::as_str), Some("alice"));
    let first = client.authid.clone();
    client.ask(&two).await.unwrap();
    assert_ne!(first, client.authid);
    client.ask(&one).await.unwrap();
    client.authid = first;
    assert_eq!(why(client.ask(&two).await), Some(WhyDenied::AuthIdUsed));
}

#[tokio::test]
async fn refused_use_by_another_client_does_not_use_up_an_authid() {
    let farm = Farm::new("office");
    let one = farm.replica("broker1");
    let mut client = Client::new(open());
    client.ask(&one).await.unwrap();
    let elsewhere = client.send(&one, "alice", OTHER_DESK, Terms::USUAL).await;
    assert_eq!(why(elsewhere), Some(WhyDenied::AuthIdAddress));
    let as_bob = client.send(&one, "bob", DESK, Terms::USUAL).await;
    assert_eq!(why(as_bob), Some(WhyDenied::AuthIdUser));
    client.ask(&one).await.unwrap();
}

#[tokio::test]
async fn login_with_another_account_needs_a_rule() {
    let farm = Farm::new("lab");
    let replica = farm.replica("broker1");
    let mut logins = LoginRules::default();
    let asks = |login: &str, logins: LoginRules| {
        let mut credentials = credentials("bob", "pw", "");
        login.clone_into(&mut credentials.login);
        let replica = replica.clone();
        async move {
            let config = open();
            let granted = replica
                .authenticate(&config, &logins, &credentials, DESK, Terms::USUAL)
                .await;
            granted.map(|granted| granted.who.account().unwrap().to_string())
        }
    };
    let denied = asks("alice", logins.clone()).await.unwrap_err();
    assert_eq!(denied, WhyDenied::Login);
    assert_eq!(asks("bob", logins.clone()).await.unwrap(), "bob");
    logins.add(LoginRule::parse("bob", "alice").unwrap());
    assert_eq!(asks("alice", logins.clone()).await.unwrap(), "alice");
    assert_eq!(asks("", logins.clone()).await.unwrap(), "bob");
    let denied = asks("root", logins).await.unwrap_err();
    assert_eq!(denied, WhyDenied::Login);
}

#[tokio::test]
async fn testcon_does_not_use_up_the_authid() {
    let farm = Farm::new("office");
    let one = farm.replica("broker1");
    let mut client = Client::new(open());
    client.ask(&one).await.unwrap();
    for _ in 0..3 {
        let tested = client
            .send(&one, "alice", DESK, Task::TestConnection.terms())
            .await;
        assert!(tested.unwrap().authid.is_none());
    }
    let used = client.authid.clone();
    client.ask(&one).await.unwrap();
    client.authid = used;
    let tested = client
        .send(&one, "alice", DESK, Task::TestConnection.terms())
        .await;
    assert_eq!(why(tested), Some(WhyDenied::AuthIdUsed));
}

#[tokio::test]
async fn concurrent_client_events_may_share_one_authid() {
    let farm = Farm::new("office");
    let (one, two) = (farm.replica("broker1"), farm.replica("broker2"));
    let mut client = Client::new(open());
    // golden/plain-clientevent: the answer to a password contains an AUTHID.
    let begun = client
        .send(&one, "alice", DESK, Task::ClientEvent.terms())
        .await;
    let given = begun.unwrap().authid.unwrap();
    given.expose().clone_into(&mut client.authid);
    for replica in [&one, &two, &one] {
        let event = client
            .send(replica, "alice", DESK, Task::ClientEvent.terms())
            .await;
        // If this answer had an AUTHID, a client could replace a newer one from a session list with
        // it.
        assert!(event.unwrap().authid.is_none());
    }
    let elsewhere = client.send(&one, "alice", OTHER_DESK, Task::ClientEvent.terms());
    assert_eq!(why(elsewhere.await), Some(WhyDenied::AuthIdAddress));
    let used = client.authid.clone();
    client.ask(&one).await.unwrap();
    client.authid = used;
    let late = client
        .send(&one, "alice", DESK, Task::ClientEvent.terms())
        .await;
    assert_eq!(why(late), Some(WhyDenied::AuthIdUsed));
}

#[tokio::test]
async fn static_authid_stays_the_same_and_expires() {
    let farm = Farm::new("office");
    let (one, two) = (farm.replica("broker1"), farm.replica("broker2"));
    let mut config = open();
    config.authid.is_static = true;
    config.authid.timeout = Duration::from_secs(3);
    let mut client = Client::new(config);
    client.ask(&one).await.unwrap();
    let first = client.authid.clone();
    for replica in [&two, &one, &two] {
        client.ask(replica).await.unwrap();
        assert_eq!(client.authid, first);
    }
    farm.hand.advance(Duration::from_secs(4));
    assert_eq!(why(client.ask(&one).await), Some(WhyDenied::AuthIdOld));
}

#[tokio::test]
async fn authid_lifetime_counts_from_the_password() {
    let farm = Farm::new("office");
    let one = farm.replica("broker1");
    let mut config = open();
    config.authid.timeout = Duration::from_secs(3);
    let mut client = Client::new(config);
    client.ask(&one).await.unwrap();
    farm.hand.advance(Duration::from_secs(2));
    client.ask(&one).await.unwrap();
    farm.hand.advance(Duration::from_secs(2));
    assert_eq!(why(client.ask(&one).await), Some(WhyDenied::AuthIdOld));
}

#[tokio::test]
async fn authid_stays_valid_after_a_restart_of_its_replica() {
    let farm = Farm::new("office");
    let mut client = Client::new(open());
    client.ask(&farm.replica("broker1")).await.unwrap();
    // The restarted replica has a new certificate.
    client.ask(&farm.replica("broker1")).await.unwrap();
    client.ask(&farm.replica("broker2")).await.unwrap();
}

#[tokio::test]
async fn preset_authid_is_accepted_with_the_password() {
    let here = tempfile::tempdir().unwrap();
    let file = here.path().join("x2gobroker.authid");
    std::fs::write(
        &file,
        "\u{feff}# comment\r\n\n  of-the-file and more\nsecond\n",
    )
    .unwrap();
    let farm = Farm::new("office");
    let one = farm.replica("broker1");
    let mut config = open();
    config.require_authid = true;
    config.authid.preset = Some(Secret::new("of-the-key".to_owned()));
    // File with the preset AUTHID, AUTHID of the client, expected denial.
    for (preset_file, authid, refused) in [
        (None, "of-the-key", None),
        (None, "", Some(WhyDenied::AuthIdMissing)),
        (None, "of-the-file", Some(WhyDenied::AuthIdForeign)),
        (Some(file.clone()), "of-the-file", None),
        (
            Some(file.clone()),
            "of-the-key",
            Some(WhyDenied::AuthIdForeign),
        ),
        (Some(here.path().join("none")), "of-the-key", None),
        // A directory exists but can't be read as a file.
        (
            Some(here.path().into()),
            "of-the-key",
            Some(WhyDenied::AuthIdForeign),
        ),
    ] {
        config.authid.preset_file = preset_file;
        let mut client = Client::new(config.clone());
        authid.clone_into(&mut client.authid);
        assert_eq!(why(client.ask(&one).await), refused, "{authid}");
        if refused.is_none() {
            assert_ne!(client.authid, authid);
            client.ask(&one).await.unwrap();
        }
    }
    // If no password is required, the preset AUTHID suffices, and the client keeps it.
    config.require_password = false;
    config.authid.preset_file = Some(file);
    let mut client = Client::new(config);
    client.user = "";
    for _ in 0..2 {
        "of-the-file".clone_into(&mut client.authid);
        let granted = client.ask(&one).await.unwrap();
        assert!(granted.who.user().is_none());
        assert_eq!(client.authid, "of-the-file");
    }
}

#[tokio::test]
async fn only_one_of_many_concurrent_uses_of_an_authid_succeeds() {
    let farm = Farm::new("office");
    let one = farm.replica("broker1");
    let mut client = Client::new(open());
    client.ask(&one).await.unwrap();
    let mut racing = JoinSet::new();
    for _ in 0..20 {
        let (one, config) = (one.clone(), client.config.clone());
        let sent = credentials("alice", "", &client.authid);
        racing.spawn(async move {
            let rules = LoginRules::default();
            let granted = one.authenticate(&config, &rules, &sent, DESK, Terms::USUAL);
            granted.await.is_ok()
        });
    }
    let let_in = racing.join_all().await.into_iter().filter(|&ok| ok);
    assert_eq!(let_in.count(), 1);
}

#[tokio::test]
async fn authids_work_briefly_while_the_authservice_is_down() {
    let farm = Farm::new("office");
    let one = farm.replica("broker1");
    let mut config = open();
    config.mechanism = Mechanism::Pam;
    let mut client = Client::new(config.clone());
    assert_eq!(why(client.ask(&one).await), Some(WhyDenied::Unavailable));
    client.user = "";
    assert_eq!(why(client.ask(&one).await), Some(WhyDenied::Password));
    let alice = BrokerUser::parse("alice").unwrap();
    let now = super::testing::START * 1000;
    let facts = authid::begin(Some(&alice), DESK, now, config.authid.timeout).unwrap();
    let draft = Draft::new(facts, "", &config.mechanism).unwrap();
    let authid = one.parts.authids.issue(&draft, None).authid.unwrap();
    client.user = "alice";
    authid.expose().clone_into(&mut client.authid);
    assert_eq!(why(client.ask(&one).await), Some(WhyDenied::Unavailable));
    one.parts.authids.accounts.accept(&alice, DESK.into());
    farm.hand.advance(Duration::from_secs(49));
    client.ask(&one).await.unwrap();
    farm.hand.advance(Duration::from_secs(1));
    assert_eq!(why(client.ask(&one).await), Some(WhyDenied::Unavailable));
}

#[tokio::test]
async fn path_characters_in_user_or_authid_are_refused() {
    let farm = Farm::new("lab");
    let replica = farm.replica("broker1");
    let (config, logins) = (open(), LoginRules::default());
    let cases = [
        ("../../etc/passwd", "", WhyDenied::User),
        ("/etc/passwd", "", WhyDenied::User),
        ("alice/..", "", WhyDenied::User),
        ("alice", "../../../tmp/planted", WhyDenied::AuthIdForeign),
        ("alice", "/tmp/planted", WhyDenied::AuthIdForeign),
        ("alice", "x_../alice", WhyDenied::AuthIdForeign),
    ];
    for (user, authid, why) in cases {
        let credentials = credentials(user, "", authid);
        let denied = replica
            .authenticate(&config, &logins, &credentials, DESK, Terms::USUAL)
            .await;
        assert_eq!(denied.unwrap_err(), why, "{user} {authid}");
    }
}
