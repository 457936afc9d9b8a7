//! What a compromised broker could ask of the authservice. This needs neither root nor PAM's files.

use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, Shutdown};
use std::os::unix::net::UnixStream;
use std::process::Stdio;
use std::time::Duration;

use broker::auth::authid::{Draft, begin};
use broker::auth::pam::Pam;
use broker::config::Mechanism;
use nix::unistd::{Group, User, getgid, getuid};
use pki::{FarmName, IssueRequest, NodeName, Role};
use proto::v1::{ProofBasis, ProofRequest, SignOnCallback};
use proto::{BrokerUser, PamAnswer, PamQuestion, PamVerdict};
use runtime::Clock;
use runtime::program::isolated;
use tokio::io::{AsyncBufReadExt as _, BufReader};

#[tokio::test]
async fn broker_gets_no_proof_for_a_user_whom_it_names() {
    let folder = tempfile::tempdir().unwrap();
    let [ca, identity, socket] = ["ca", "auth", "socket"].map(|name| folder.path().join(name));
    pki::init_ca(&ca, &FarmName::parse("test").unwrap(), &Clock::system()).unwrap();
    let request = IssueRequest::new(Role::Auth, NodeName::parse("broker1").unwrap());
    pki::issue(&ca, &request, &identity, &Clock::system()).unwrap();
    let mut service = isolated(env!("CARGO_BIN_EXE_x2gobroker-authservice"))
        .args(["--owner", &User::from_uid(getuid()).unwrap().unwrap().name])
        .args(["--group", &Group::from_gid(getgid()).unwrap().unwrap().name])
        .arg("--socket-file")
        .arg(&socket)
        .arg("--identity")
        .arg(&identity)
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut log = BufReader::new(service.stderr.take().unwrap()).lines();
    while !log.next_line().await.unwrap().unwrap().contains("ready") {}
    Pam::new(&socket).test().await.unwrap();

    let alice = BrokerUser::parse("alice").unwrap();
    let facts = begin(
        Some(&alice),
        Ipv4Addr::LOCALHOST.into(),
        0,
        Duration::from_secs(60),
    )
    .unwrap();
    let claims = Draft::new(facts, "", &Mechanism::Pam)
        .unwrap()
        .proof()
        .to_claims();
    for callback in [None, Some(SignOnCallback::default())] {
        let question = PamQuestion {
            user: alice.to_string(),
            proof: Some(ProofRequest {
                basis: ProofBasis::SignOn.into(),
                claims: claims.clone(),
                previous: None,
            }),
            sign_on: callback.map(Box::new),
            ..PamQuestion::default()
        };
        let mut stream = UnixStream::connect(&socket).unwrap();
        stream.write_all(&question.to_bytes().unwrap()).unwrap();
        stream.shutdown(Shutdown::Write).unwrap();
        let mut answer = Vec::new();
        stream.read_to_end(&mut answer).unwrap();
        let answer = PamAnswer::read(&answer).unwrap();
        assert_eq!(answer.verdict, PamVerdict::Refused);
        assert!(
            answer.proof.is_none() && answer.sign_on.is_some(),
            "{answer:?}"
        );
    }
}
