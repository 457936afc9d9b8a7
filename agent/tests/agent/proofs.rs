//! Tests of the proofs that a broker needs to act for a user.

use pki::Role;
use proto::{BrokerUser, LoginFacts, LoginProof, v1};
use runtime::Clock;
use std::collections::BTreeMap;
use tests::config::AgentConfig;
use tests::site::{LoopbackSite, Server};
use tonic::Code;

use crate::{admit, start_with, stop};

/// Returns a proof that this user logged in `age` seconds ago and may act for an hour.
pub(crate) fn proof(
    site: &LoopbackSite,
    signer: Role,
    user: &str,
    age: u64,
) -> Option<v1::LoginProof> {
    proof_for(site, "pam", signer, user, age)
}

/// [`proof`] with another audience.
pub(crate) fn proof_for(
    site: &LoopbackSite,
    audience: &str,
    signer: Role,
    user: &str,
    age: u64,
) -> Option<v1::LoginProof> {
    let identity = site.identity(signer.as_str(), "b1").borrow().clone();
    let now = runtime::milliseconds(Clock::system().since_epoch());
    let first = now - age * 1000;
    let proof = LoginProof {
        login: LoginFacts {
            account: None,
            is_sign_on: false,
            user: BrokerUser::parse(user).ok(),
            client: "10.77.0.20".parse().unwrap(),
            first,
            issued: first,
            expires: first + 3_600_000,
            nonce: [1; 12],
        },
        audience: audience.to_owned(),
        secret: [0; 12],
    };
    identity.sign_login(&proof).ok()
}

/// Starts an agent that needs proofs, with additional settings.
pub(crate) async fn start_strict(configure: fn(AgentConfig) -> AgentConfig) -> Server {
    let site = LoopbackSite::create();
    let config = site.agent("s1", &[]).set("require_login_proof", true);
    start_with(&site, &configure(config)).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn broker_acts_only_for_users_who_have_logged_in() {
    let server =
        start_strict(|config| config.set("logins", BTreeMap::from([("CORP\\*", "%u")]))).await;
    let site = &server.site;
    let mut broker = server.client(Role::Broker);
    let mut forged = proof(site, Role::Auth, "alice", 10);
    forged.as_mut().unwrap().token[80] ^= 1;
    for (proof, expected) in [
        (proof(site, Role::Auth, "alice", 10), None),
        (proof(site, Role::Auth, "corp\\alice", 10), None),
        (None, Some("no proof that alice has logged in")),
        (
            proof(site, Role::Auth, "bob", 10),
            Some("bob may not use the account alice"),
        ),
        (
            proof(site, Role::Auth, "OTHER\\alice", 10),
            Some("may not use the account alice"),
        ),
        (
            proof(site, Role::Auth, "", 10),
            Some("an anonymous user may not"),
        ),
        (proof(site, Role::Auth, "alice", 3_800), Some("has expired")),
        (
            proof(site, Role::Broker, "alice", 10),
            Some("the proof of the login is not valid"),
        ),
        (forged, Some("not valid")),
        (Some(v1::LoginProof::default()), Some("not valid")),
    ] {
        let request = v1::AdmitRequest {
            proof,
            ..admit("alice")
        };
        let answer = broker.admit(request).await;
        match (answer, expected) {
            (Ok(_), None) => {}
            (Err(status), Some(expected)) => {
                assert_eq!(status.code(), Code::PermissionDenied, "{status}");
                assert!(status.message().contains(expected), "{status}");
            }
            (answer, expected) => panic!("{answer:?} instead of {expected:?}"),
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn broker_drains_and_ends_sessions_only_for_operators_who_have_logged_in() {
    // A user and a group of every system.
    let server = start_strict(|config| config.set("operators", "daemon")).await;
    let site = &server.site;
    let mut broker = server.client(Role::Broker);
    for (proof, expected) in [
        (proof(site, Role::Auth, "daemon", 10), None),
        (None, Some("no proof that an operator has logged in")),
        (
            proof(site, Role::Auth, "bin", 10),
            Some("bin is not in the group daemon"),
        ),
        (
            proof(site, Role::Broker, "daemon", 10),
            Some("the proof of the login is not valid"),
        ),
    ] {
        let terminate = v1::TerminateRequest {
            node: "s1".to_owned(),
            user: "alice".to_owned(),
            session_id: "alice-50".to_owned(),
            proof: proof.clone(),
            by_operator: true,
        };
        let code = broker.terminate(terminate).await.unwrap_err().code();
        let allowed = Code::NotFound;
        let denied = Code::PermissionDenied;
        assert_eq!(code, if expected.is_none() { allowed } else { denied });
        let usage = v1::UsageRequest {
            from: 0,
            until: 1,
            proof: proof.clone(),
            saved_until: None,
        };
        assert_eq!(broker.usage(usage).await.is_ok(), expected.is_none());
        let suspend = v1::ActForOperatorRequest {
            node: "s1".to_owned(),
            user: "alice".to_owned(),
            proof: proof.clone(),
            act: Some(v1::act_for_operator_request::Act::Suspend(
                "alice-50".to_owned(),
            )),
        };
        assert_eq!(
            broker.act_for_operator(suspend).await.unwrap_err().code(),
            code
        );
        let request = v1::SetDrainRequest {
            drain: true,
            proof,
            ..v1::SetDrainRequest::default()
        };
        let error = broker.set_drain(request).await.err();
        let found = error.as_ref().map(tonic::Status::message);
        let is_expected = match (found, expected) {
            (Some(found), Some(expected)) => found.contains(expected),
            (found, expected) => found == expected,
        };
        assert!(is_expected, "{found:?} instead of {expected:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_call_for_a_user_needs_a_proof_except_of_operators() {
    let server = start_strict(|config| config).await;
    let (node, user) = ("s1".to_owned(), "alice".to_owned());
    let session_id = "alice-50-1795323740_stRTERMINAL_dp24".to_owned();
    for role in [Role::Broker, Role::Operator] {
        let mut client = server.client(role);
        let key = v1::AddKeyRequest {
            node: node.clone(),
            user: user.clone(),
            ..v1::AddKeyRequest::default()
        };
        let suspend = v1::SuspendRequest {
            on_page: false,
            node: node.clone(),
            user: user.clone(),
            session_id: session_id.clone(),
            proof: None,
        };
        let terminate = v1::TerminateRequest {
            node: node.clone(),
            user: user.clone(),
            session_id: session_id.clone(),
            proof: None,
            by_operator: false,
        };
        let code =
            |answer: Result<(), tonic::Status>| answer.map_or_else(|s| s.code(), |()| Code::Ok);
        let found = [
            code(client.add_key(key).await.map(drop)),
            code(client.suspend(suspend).await.map(drop)),
            code(client.terminate(terminate).await.map(drop)),
        ];
        let expected = match role {
            Role::Operator => [Code::Ok, Code::NotFound, Code::NotFound],
            _ => [Code::PermissionDenied; 3],
        };
        assert_eq!(found, expected, "{role}");
    }
    let mut broker = server.client(Role::Broker);
    let desktops = v1::ListDesktopsRequest {
        node: node.clone(),
        user: user.clone(),
        proof: None,
    };
    let listed = broker.list_desktops(desktops).await;
    assert_eq!(listed.unwrap_err().code(), Code::PermissionDenied);
    let sessions = v1::ListSessionsRequest {
        node,
        user,
        proof: None,
    };
    let listed = broker.list_sessions(sessions).await;
    assert_eq!(listed.unwrap_err().code(), Code::PermissionDenied);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn proofs_of_ended_logins_are_refused_also_after_a_restart() {
    let site = LoopbackSite::create();
    let config = site.agent("s1", &[]).set("require_login_proof", true);
    let mut server = start_with(&site, &config).await;
    let now = runtime::milliseconds(Clock::system().since_epoch());
    let request = v1::EndLoginsRequest {
        until: [("Alice".to_owned(), now - 1_000_000)].into(),
    };
    server
        .client(Role::Broker)
        .end_logins(request)
        .await
        .unwrap();
    for _ in 0..2 {
        for (user, age, is_admitted) in [
            ("alice", 2000, false),
            ("alice", 10, true),
            ("bob", 2000, true),
        ] {
            let request = v1::AdmitRequest {
                proof: proof(&site, Role::Auth, user, age),
                ..admit(user)
            };
            let answer = server.client(Role::Broker).admit(request).await;
            assert_eq!(answer.is_ok(), is_admitted, "{user} {age}: {answer:?}");
        }
        stop(&mut server);
        (server.agent, server.mesh) = site.start_agent("s1", &config);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn account_is_checked_only_for_its_user_or_an_operator() {
    let server = start_strict(|config| config.set("operators", "daemon")).await;
    let site = &server.site;
    let signed_by = |role: Role, age: u64| {
        let identity = site.identity(role.as_str(), "b1").borrow().clone();
        let now = runtime::milliseconds(Clock::system().since_epoch());
        identity.sign_check(now - age * 1000).ok()
    };
    let rows = [
        (proof(site, Role::Auth, "alice", 10), true),
        (proof(site, Role::Auth, "daemon", 10), true),
        (signed_by(Role::Operator, 0), true),
        (signed_by(Role::Operator, 600), false),
        (signed_by(Role::Broker, 0), false),
        (proof(site, Role::Auth, "bin", 10), false),
        (None, false),
    ];
    for (row, (proof, is_checked)) in rows.into_iter().enumerate() {
        let request = v1::CheckLoginRequest {
            user: "alice".to_owned(),
            target: None,
            runs_login: false,
            profiles: Vec::new(),
            proof,
        };
        let answer = server.client(Role::Broker).check_login(request).await;
        let steps = answer.unwrap().into_inner().steps;
        let is_refused = steps
            .iter()
            .any(|step| step.text.contains("refuses the check"));
        assert_eq!(!is_refused, is_checked, "row {row}: {steps:?}");
        let names_clock = steps
            .iter()
            .any(|step| step.text.contains("set both clocks"));
        assert_eq!(names_clock, row == 3, "row {row}: {steps:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_role_gives_only_its_own_orders() {
    use v1::act_for_operator_request::Act;
    // Users of every system, each with a group of its name.
    let server =
        start_strict(|config| config.set("operators", "daemon").set("help_desk", "bin")).await;
    let mut broker = server.client(Role::Broker);
    for (name, expected) in [
        (
            "daemon",
            "check message suspend kdrive unknown terminate usage drain undrain",
        ),
        ("bin", "check message suspend"),
        ("sys", ""),
    ] {
        let proof = || proof(&server.site, Role::Auth, name, 10);
        let mut errors = Vec::new();
        let check = v1::CheckLoginRequest {
            user: "alice".to_owned(),
            target: None,
            runs_login: false,
            profiles: Vec::new(),
            proof: proof(),
        };
        let steps = broker.check_login(check).await.unwrap().into_inner().steps;
        let is_refused = steps
            .iter()
            .any(|step| step.text.contains("refuses the check"));
        errors.push((
            "check",
            is_refused.then(|| tonic::Status::permission_denied("")),
        ));
        for (order, act) in [
            ("message", Act::Message("Hello".to_owned())),
            (
                "suspend",
                Act::Suspend("alice-50-1_stDMATE_dp24".to_owned()),
            ),
            (
                "kdrive",
                Act::Suspend("alice-50-1_stKGNOME_dp24".to_owned()),
            ),
            ("unknown", Act::Suspend("alice-50".to_owned())),
        ] {
            let request = v1::ActForOperatorRequest {
                node: "s1".to_owned(),
                user: "alice".to_owned(),
                proof: proof(),
                act: Some(act),
            };
            errors.push((order, broker.act_for_operator(request).await.err()));
        }
        let terminate = v1::TerminateRequest {
            node: "s1".to_owned(),
            user: "alice".to_owned(),
            session_id: "alice-50-1_stDMATE_dp24".to_owned(),
            proof: proof(),
            by_operator: true,
        };
        errors.push(("terminate", broker.terminate(terminate).await.err()));
        let usage = v1::UsageRequest {
            from: 0,
            until: 1,
            proof: proof(),
            saved_until: None,
        };
        errors.push(("usage", broker.usage(usage).await.err()));
        for (order, drain) in [("drain", true), ("undrain", false)] {
            let request = v1::SetDrainRequest {
                drain,
                proof: proof(),
                ..v1::SetDrainRequest::default()
            };
            errors.push((order, broker.set_drain(request).await.err()));
        }
        // No session exists, so a permitted order can fail, too.
        errors.retain(|(_, error)| error.as_ref().is_none_or(|it| it.code() == Code::NotFound));
        let permitted = Vec::from_iter(errors.iter().map(|(order, _)| *order));
        assert_eq!(permitted.join(" "), expected, "{name}");
    }
}
