//! Tests of the proofs that an xpra gateway needs to reach the session of a user.

use pki::{Expect, Role, mesh_connect};
use proto::{MAX_TUNNEL_MESSAGE, gateway_audience, v1};
use tests::site::Server;
use tests::wait::TIMEOUT;

use crate::proofs::{proof, proof_for, start_strict};

/// Asks as the gateway on b1 for a session, and returns why it is refused.
async fn refusal(
    server: &Server,
    user: &str,
    proof: Option<v1::LoginProof>,
    new_session: Option<v1::NewXpraSession>,
) -> String {
    let identity = server.site.identity("gateway", "b1");
    let expect = Expect::AnyOf(&[Role::Agent]);
    let connected = mesh_connect(server.mesh, &expect, &identity, TIMEOUT).await;
    let mut stream = connected.unwrap();
    let request = v1::TunnelRequest {
        user: user.to_owned(),
        proof,
        display: 50,
        new_session,
    };
    stream.send_message(&request.to_bytes()).await.unwrap();
    let answer = stream.receive_message(MAX_TUNNEL_MESSAGE).await.unwrap();
    v1::TunnelAnswer::from_bytes(&answer).unwrap().refusal
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn gateway_reaches_only_sessions_of_users_who_log_in_through_it() {
    let server = start_strict(|config| config.set("agent_program", "/nowhere")).await;
    let site = &server.site;
    let at = |gateway: &str, user, age| {
        proof_for(site, &gateway_audience(gateway), Role::Auth, user, age)
    };
    for (user, proof, expected) in [
        // Accepted: only the setuid program is missing here.
        (
            "alice",
            at("b1", "alice", 10),
            "can't be opened: can't start",
        ),
        (
            "alice",
            at("b1", "bob", 10),
            "bob may not use the account alice",
        ),
        ("alice", at("b1", "", 10), "an anonymous user may not"),
        ("alice", at("b2", "alice", 10), "not for this gateway"),
        // The proof itself is valid for an hour.
        ("alice", at("b1", "alice", 200), "has expired"),
        // That of a login to a broker.
        (
            "alice",
            proof(site, Role::Auth, "alice", 10),
            "not for this gateway",
        ),
        ("alice", None, "no proof that alice has logged in"),
        ("../alice", at("b1", "alice", 10), "malformed"),
    ] {
        let refusal = refusal(&server, user, proof, None).await;
        assert!(refusal.contains(expected), "{refusal:?}, not {expected:?}");
    }
    let proof = at("b1", "alice", 10);
    let new_session = Some(v1::NewXpraSession::default());
    let refusal = refusal(&server, "alice", proof, new_session).await;
    assert!(refusal.contains("alice may not start"), "{refusal}");
}
