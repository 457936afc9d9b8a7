//! Tests of password changes (`setpass`).

use std::net::{IpAddr, Ipv4Addr};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use proto::Secret;
use tokio::net::UnixListener;
use tokio::task::JoinSet;

use super::WhyKept;
use crate::auth::testing::{Farm, serve_passwords};
use crate::auth::tests::{credentials, open};
use crate::auth::{Authenticator, Credentials, Terms, WhyDenied};
use crate::config::{AuthConfig, Mechanism};
use crate::requests::request::Task;
use proto::logins::LoginRules;

const DESK: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 77, 0, 20));

struct Fixture {
    replica: Authenticator,
    config: AuthConfig,
    password: Arc<Mutex<Vec<u8>>>,
    farm: Farm,
    _service: JoinSet<()>,
}

impl Fixture {
    fn new() -> Self {
        let farm = Farm::new("office");
        let listener = UnixListener::bind(farm.socket()).unwrap();
        let (password, service) = serve_passwords(listener, "first");
        let mut config = open();
        config.mechanism = Mechanism::Pam;
        config.allow_password_change = true;
        Self {
            replica: farm.replica("broker1"),
            config,
            password,
            farm,
            _service: service,
        }
    }

    async fn change(
        &self,
        sent: &Credentials,
        new: &str,
    ) -> Result<(Option<WhyKept>, Option<Secret>), WhyDenied> {
        let (rules, new) = (LoginRules::default(), Secret::new(new.to_owned()));
        let (replica, config) = (&self.replica, &self.config);
        let terms = Task::SetPassword.terms();
        let granted = replica.authenticate(config, &rules, sent, DESK, terms);
        let mut granted = granted.await?;
        let kept = replica.set_password(config, sent, &new, &mut granted);
        let kept = kept.await?;
        if kept.is_none() {
            // The answer has waited for the next second.
            self.farm.hand.advance(Duration::from_secs(1));
        }
        Ok((kept, granted.authid))
    }

    fn password(&self) -> String {
        String::from_utf8(self.password.lock().unwrap().clone()).unwrap()
    }
}

#[tokio::test]
async fn password_change_needs_the_old_password_and_uses_up_the_authid() {
    let fixture = Fixture::new();
    let first = credentials("alice", "first", "");
    let (kept, authid) = fixture.change(&first, "second").await.unwrap();
    assert_eq!(kept, None);
    assert_eq!(fixture.password(), "second");
    let authid = authid.unwrap();
    // An AUTHID does not replace the old password.
    let wrong = credentials("alice", "first", authid.expose());
    let denied = fixture.change(&wrong, "third").await.unwrap_err();
    assert_eq!(denied, WhyDenied::Password);
    let right = credentials("alice", "second", authid.expose());
    let (kept, none) = fixture.change(&right, "x").await.unwrap();
    assert_eq!(kept, Some(WhyKept::Rejected));
    assert!(none.is_none());
    let (kept, next) = fixture.change(&right, "third").await.unwrap();
    assert_eq!((kept, next.is_some()), (None, true));
    let denied = fixture.change(&right, "fourth").await.unwrap_err();
    assert_eq!(denied, WhyDenied::Password);
    assert_eq!(fixture.password(), "third");
}

#[tokio::test]
async fn wrong_old_passwords_count_as_failed_logins() {
    let fixture = Fixture::new();
    let wrong = credentials("alice", "guess", "");
    for _ in 0..4 {
        let denied = fixture.change(&wrong, "second").await.unwrap_err();
        assert_eq!(denied, WhyDenied::Password);
    }
    let right = credentials("alice", "first", "");
    let denied = fixture.change(&right, "second").await.unwrap_err();
    assert_eq!(
        (denied, &*fixture.password()),
        (WhyDenied::TooSoon, "first")
    );
}

#[tokio::test]
async fn expired_password_is_only_good_for_a_change() {
    let mut fixture = Fixture::new();
    let expired = credentials("expired", "first", "");
    let (kept, authid) = fixture.change(&expired, "x").await.unwrap();
    assert_eq!((kept, authid.is_none()), (Some(WhyKept::Rejected), true));
    let changed = fixture.change(&expired, "second").await.unwrap();
    assert_eq!((changed.0, &*fixture.password()), (None, "second"));
    fixture.config.allow_password_change = false;
    let expired = credentials("expired", "second", "");
    let denied = fixture.change(&expired, "third").await.unwrap_err();
    assert_eq!(denied, WhyDenied::Expired);
}

#[tokio::test]
async fn expired_password_at_the_page_for_users_causes_no_delay() {
    let fixture = Fixture::new();
    let (page, config) = (fixture.replica.at_user_page(), &fixture.config);
    let (rules, expired) = (LoginRules::default(), credentials("expired", "first", ""));
    for _ in 0..config.failures.free + 3 {
        let login = page.authenticate(config, &rules, &expired, DESK, Terms::USUAL);
        assert_eq!(login.await.unwrap_err(), WhyDenied::Expired);
    }
}

#[tokio::test]
async fn expired_password_can_be_changed_after_denied_logins() {
    let fixture = Fixture::new();
    let (replica, config) = (&fixture.replica, &fixture.config);
    let (rules, expired) = (LoginRules::default(), credentials("expired", "first", ""));
    for _ in 0..config.failures.free {
        let login = replica.authenticate(config, &rules, &expired, DESK, Terms::USUAL);
        assert_eq!(login.await.unwrap_err(), WhyDenied::Expired);
    }
    let (kept, _) = fixture.change(&expired, "second").await.unwrap();
    assert_eq!((kept, &*fixture.password()), (None, "second"));
}

#[tokio::test]
async fn password_is_kept_where_changes_are_off_or_unsupported() {
    let mut fixture = Fixture::new();
    let right = credentials("alice", "first", "");
    fixture.config.mechanism = Mechanism::None;
    let (kept, _) = fixture.change(&right, "second").await.unwrap();
    assert_eq!(kept, Some(WhyKept::NotByPam));
    let anonymous = credentials("", "", "");
    fixture.config.require_password = false;
    fixture.config.mechanism = Mechanism::Pam;
    let (kept, _) = fixture.change(&anonymous, "second").await.unwrap();
    assert_eq!(kept, Some(WhyKept::Unproven));
    fixture.config.require_password = true;
    fixture.config.allow_password_change = false;
    let (kept, _) = fixture.change(&right, "second").await.unwrap();
    assert_eq!(kept, Some(WhyKept::Off));
    assert_eq!(fixture.password(), "first");
}

#[tokio::test]
async fn new_password_ends_the_other_logins_of_its_user_only() {
    let fixture = Fixture::new();
    let replica = &fixture.replica;
    let config = &fixture.config;
    let rules = LoginRules::default();
    let log_in = async |user, password, authid: &str| {
        let sent = credentials(user, password, authid);
        let granted = replica
            .authenticate(config, &rules, &sent, DESK, Terms::USUAL)
            .await;
        granted.map(|granted| granted.authid.unwrap())
    };
    let elsewhere = log_in("alice", "first", "").await.unwrap();
    let here = log_in("alice", "first", "").await.unwrap();
    let of_bob = log_in("bob", "first", "").await.unwrap();
    let sent = credentials("alice", "first", here.expose());
    let next = fixture.change(&sent, "second").await.unwrap().1.unwrap();
    let refused = log_in("alice", "", elsewhere.expose()).await.err();
    assert_eq!(refused, Some(WhyDenied::Ended));
    log_in("alice", "", next.expose()).await.unwrap();
    log_in("bob", "", of_bob.expose()).await.unwrap();
}

#[tokio::test]
async fn logout_closes_the_desktops_of_one_login_even_after_its_expiry() {
    let fixture = Fixture::new();
    let (page, config, rules) = (
        fixture.replica.at_user_page(),
        &fixture.config,
        LoginRules::default(),
    );
    let log_in = async || {
        let sent = credentials("alice", "first", "");
        let granted = page
            .authenticate(config, &rules, &sent, DESK, Terms::USUAL)
            .await;
        granted.unwrap().authid.unwrap()
    };
    let (at_home, at_work) = (log_in().await, log_in().await);
    fixture.farm.hand.advance(2 * config.authid.timeout);
    assert!(page.log_out(config, &at_home).is_some());
    let ended = &page.shared().ended;
    for (cookie, expected) in [(&at_home, true), (&at_work, false)] {
        let facts = page
            .parts
            .authids
            .facts_of(cookie, &page.audience, &config.mechanism);
        assert_eq!(
            ended.list.has_ended(&ended.login_of(&facts.unwrap()).await),
            expected
        );
    }
    page.withdrawn(config, &at_home, IpAddr::from([10, 0, 0, 1]).into())
        .await;
}
