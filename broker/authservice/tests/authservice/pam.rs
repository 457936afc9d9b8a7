//! Tests of the authservice with real PAM. The accounts of `pam_unix` exist only in a private
//! mount namespace.

#![expect(
    clippy::disallowed_methods,
    reason = "the tests start the program under test"
)]

mod site;

use std::time::{Duration, Instant};

use broker::auth::authid::{Draft, begin};
use broker::auth::pam::{Pam, PamError};
use broker::config::Mechanism;
use logins::ended_logins::{EndedLogins, Login, changed_passwords_file};
use pki::{FarmName, IssueRequest, NodeName, Role};
use proto::{
    AccountCheck, BrokerUser, Dialogue, LoginProof, PamAnswer, PamQuestion, PamRefusal, PamVerdict,
    Secret, v1,
};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use runtime::Clock;
use site::{ALL_BYTES, PamSite, change, raw};

async fn ask(pam: &Pam, user: &str, password: &str) -> PamVerdict {
    let user = BrokerUser::parse(user).unwrap();
    let password = Secret::new(password.to_owned());
    let asked = pam.ask(&user, &password, "10.77.0.20", None);
    asked.await.unwrap().verdict
}

#[tokio::test]
#[ignore = "needs root"]
async fn only_valid_accounts_with_the_right_password_are_granted() {
    let site = PamSite::start(&[]);
    let pam = site.pam();
    use PamVerdict::{Granted, PasswordExpired, Refused};
    let table = [
        ("alice", "pw-alice", Granted),
        ("alice", "pw-bob", Refused),
        ("alice", "pw-alice ", Refused),
        ("alice", "", Refused),
        ("locked", "pw-locked", Refused),
        ("closed", "pw-closed", Refused),
        ("ranout", "pw-ranout", PasswordExpired),
        ("ranout", "wrong", Refused),
        ("fresh", "pw-fresh", PasswordExpired),
        ("empty", "x", Refused),
        ("nobody-here", "pw-alice", Refused),
        ("root", "", Refused),
    ];
    // Concurrently, since pam_unix delays its answer after a wrong password.
    let mut asked = JoinSet::new();
    for (user, password, expected) in table {
        let pam = pam.clone();
        asked.spawn(async move { (user, password, expected, ask(&pam, user, password).await) });
    }
    for (user, password, expected, found) in asked.join_all().await {
        assert_eq!(found, expected, "{user} {password:?}");
    }
    let log = site.log();
    assert!(
        log.contains("PAM request finished") && !log.contains("pw-"),
        "{log}"
    );
}

#[tokio::test]
#[ignore = "needs root"]
async fn passwords_of_root_and_system_accounts_count_only_at_the_operator_page() {
    use PamVerdict::{Granted, Refused};

    let site = PamSite::start(&[]);
    let now = runtime::milliseconds(Clock::system().since_epoch());
    let request = |page| {
        let facts = begin(None, [10, 77, 0, 20].into(), now, Duration::from_secs(60));
        let draft = Draft::new(facts.unwrap(), page, &Mechanism::Pam).unwrap();
        v1::ProofRequest {
            basis: v1::ProofBasis::Password.into(),
            claims: draft.proof().to_claims(),
            previous: None,
        }
    };
    let mut asked = JoinSet::new();
    for (name, page, expected) in [
        ("toor", None, Refused),
        ("toor", Some(""), Refused),
        ("toor", Some("user page "), Refused),
        ("service", Some(""), Refused),
        ("alice", Some(""), Granted),
        ("toor", Some(LoginProof::OPERATOR_PAGE), Granted),
    ] {
        let (pam, proof) = (site.pam(), page.map(request));
        asked.spawn(async move {
            let user = BrokerUser::parse(name).unwrap();
            let password = Secret::new(format!("pw-{name}"));
            let answer = pam.ask(&user, &password, "", proof).await.unwrap();
            assert_eq!(answer.verdict, expected, "{name} at {page:?}");
        });
    }
    asked.join_all().await;
    let user = BrokerUser::parse("toor").unwrap();
    let [old, new] = ["pw-toor", "Another-pass-4711"].map(|text| Secret::new(text.to_owned()));
    let changed = site.pam().change(&user, &old, &new, "", None).await;
    assert_eq!(changed.unwrap().verdict, Refused);
    site.wait_for_log("lower UID_MIN");
}

#[tokio::test]
#[ignore = "needs root"]
async fn refusals_do_not_tell_whether_the_account_exists() {
    let site = PamSite::start(&[]);
    let mut asked = JoinSet::new();
    // The last name is refused without PAM.
    for user in ["alice", "locked", "nobody-here", "root", "-alice"] {
        let socket = site.socket();
        asked.spawn_blocking(move || {
            let began = Instant::now();
            let verdict = raw(&socket, user, b"wrong");
            (user, verdict, began.elapsed())
        });
    }
    for (user, verdict, took) in asked.join_all().await {
        println!("{user}: {took:.1?}");
        assert_eq!(verdict, Some(PamVerdict::Refused), "{user}");
        assert!(took >= Duration::from_secs(3), "{user}: {took:?}");
    }
    let began = Instant::now();
    assert_eq!(
        ask(&site.pam(), "alice", "pw-alice").await,
        PamVerdict::Granted
    );
    println!("the right password: {:.1?}", began.elapsed());
}

#[tokio::test]
#[ignore = "needs root"]
async fn passwords_can_contain_any_byte_except_zero() {
    let site = PamSite::start(&[]);
    let all: Vec<u8> = ALL_BYTES.collect();
    let cut = [&all[..], b"\0"].concat();
    let too_long = [b'x'; site::LONGEST + 1];
    let table: [(&str, &[u8], PamVerdict); 10] = [
        ("long", &too_long[1..], PamVerdict::Granted),
        ("long", &too_long, PamVerdict::Refused),
        ("odd", &all, PamVerdict::Granted),
        // The password is not cut off at a zero byte.
        ("odd", &cut, PamVerdict::Refused),
        ("alice", b"pw-alice\0more", PamVerdict::Refused),
        // Line ends can't inject a second request or another PAM service.
        (
            "alice",
            b"x\rsshd\nalice\rpw-alice\rx2gobroker\n",
            PamVerdict::Refused,
        ),
        // Invalid user names reach no PAM module.
        ("../alice", b"pw-alice", PamVerdict::Refused),
        ("alice\n", b"pw-alice", PamVerdict::Refused),
        ("-alice", b"pw-alice", PamVerdict::Refused),
        ("al ice", b"pw-alice", PamVerdict::Refused),
    ];
    site::check_all(&site, &table);
}

#[tokio::test]
#[ignore = "needs root"]
async fn hanging_or_crashing_module_affects_one_login_only() {
    let site = PamSite::start(&["--pam-service", "slow", "--deadline", "2"]);
    let pam = site.pam();
    let began = Instant::now();
    let (sleeping, crashed, other) = tokio::join!(
        ask(&pam, "sleepy", "pw-sleepy"),
        ask(&pam, "crashy", "pw-crashy"),
        async {
            let verdict = ask(&pam, "alice", "pw-alice").await;
            (verdict, began.elapsed())
        }
    );
    assert_eq!(sleeping, PamVerdict::Unavailable);
    assert_eq!(crashed, PamVerdict::Unavailable);
    assert_eq!(other.0, PamVerdict::Granted);
    assert!(other.1 < Duration::from_secs(2), "waited {:?}", other.1);
    assert!(
        began.elapsed() < Duration::from_secs(8),
        "{:?}",
        began.elapsed()
    );
    site.wait_for_no_sleepers();
}

#[tokio::test]
#[ignore = "needs root"]
async fn only_a_right_password_gets_a_proof() {
    let here = tempfile::tempdir().unwrap();
    let (ca, own, clock) = (
        here.path().join("ca"),
        here.path().join("auth"),
        Clock::system(),
    );
    pki::init_ca(&ca, &FarmName::parse("office").unwrap(), &clock).unwrap();
    let request = IssueRequest::new(Role::Auth, NodeName::parse("broker1").unwrap());
    pki::issue(&ca, &request, &own, &clock).unwrap();
    let site = PamSite::start(&["--identity", own.to_str().unwrap()]);
    let now = runtime::milliseconds(clock.since_epoch());
    let alice = BrokerUser::parse("alice").unwrap();
    let draft = begin(None, [10, 77, 0, 20].into(), now, Duration::from_secs(60));
    let draft = Draft::new(draft.unwrap(), "", &Mechanism::Pam).unwrap();
    let proof = v1::ProofRequest {
        basis: v1::ProofBasis::Password.into(),
        claims: draft.proof().to_claims(),
        previous: None,
    };
    for (password, expected) in [("wrong", None), ("pw-alice", Some(&alice))] {
        let password = Secret::new(password.to_owned());
        let pam = site.pam();
        let asked = pam.ask(&alice, &password, "", Some(proof.clone()));
        let proof = asked.await.unwrap().proof;
        let user = proof.map(|proof| {
            let claims = LoginProof::read(&proof.token, |_, _| true);
            claims.unwrap().login.user.unwrap()
        });
        assert_eq!(user.as_ref(), expected, "{}", site.log());
    }
}

#[tokio::test]
#[ignore = "needs root"]
async fn client_reconnects_after_the_service_restarts() {
    let mut site = PamSite::start(&["--pam-service", "slow"]);
    let pam = site.pam();
    assert_eq!(ask(&pam, "alice", "pw-alice").await, PamVerdict::Granted);
    // A request that is still running gets no verdict.
    let socket = site.socket();
    let running = std::thread::spawn(move || raw(&socket, "sleepy", b"pw-sleepy"));
    site.wait_for_sleeper();
    site.kill();
    assert_eq!(running.join().unwrap(), None);
    let alice = BrokerUser::parse("alice").unwrap();
    let unreachable = pam
        .ask(&alice, &Secret::new("pw-alice".to_owned()), "", None)
        .await;
    assert!(
        matches!(unreachable, Err(PamError::Unreachable { .. })),
        "{unreachable:?}"
    );
    // The socket file of the killed process still exists.
    site.restart();
    assert_eq!(ask(&pam, "alice", "pw-alice").await, PamVerdict::Granted);
}

#[test]
#[ignore = "needs root"]
fn only_the_socket_group_gets_answers() {
    let site = PamSite::start(&[]);
    assert_eq!(site.socket_mode(), "660 root x2gobroker-by-number");
    // Primary group, supplementary groups, expected to be answered.
    for (group, more, answered) in [
        (site::GROUP, "", true),
        (65534, "990", false),
        (65534, "", false),
    ] {
        assert_eq!(site.is_answered_as(group, more), answered, "{group} {more}");
    }
}

#[test]
#[ignore = "needs root"]
fn second_instance_does_not_take_over_the_socket() {
    let site = PamSite::start(&[]);
    let log = site.start_second();
    assert!(log.contains("another process already listens at"), "{log}");
    assert_eq!(
        raw(&site.socket(), "alice", b"pw-alice"),
        Some(PamVerdict::Granted)
    );
}

#[test]
#[ignore = "needs root"]
fn invalid_message_closes_only_its_connection() {
    let site = PamSite::start(&[]);
    for bytes in [
        &[0xff; 64][..],
        // A user name of five bytes, of which one is missing.
        b"\x0a\x05alic",
        b"alice\rpw-alice\rx2gobroker\n",
    ] {
        assert_eq!(site::exchange(&site.socket(), bytes), None, "{bytes:?}");
    }
    assert_eq!(
        raw(&site.socket(), "alice", b"pw-alice"),
        Some(PamVerdict::Granted)
    );
}

#[test]
#[ignore = "needs root"]
fn password_change_requires_the_old_password() {
    let site = PamSite::start(&[]);
    let socket = site.socket();
    let next = &b"n3xt-Pa\xffss \x01word"[..];
    use PamVerdict::{Changed, Granted, NewPasswordRefused, Refused};
    let long = vec![b'x'; 600];
    let table: [(&str, &str, &[u8], PamVerdict); 10] = [
        ("changes", "wrong", next, Refused),
        ("changes", "pw-changes", b"", NewPasswordRefused),
        ("changes", "pw-changes", b"n3xt\0Pass", NewPasswordRefused),
        ("changes", "pw-changes", &long, NewPasswordRefused),
        // Too simple for pam_unix, which would accept it from root.
        ("changes", "pw-changes", b"aaa", NewPasswordRefused),
        // The minimum password age (shadow(5), field 4) is not reached.
        ("toosoon", "pw-toosoon", next, NewPasswordRefused),
        ("locked", "pw-locked", next, Refused),
        ("closed", "pw-closed", next, Refused),
        // An expired password can be changed.
        ("ranout", "pw-ranout", next, Changed),
        ("changes", "pw-changes", next, Changed),
    ];
    for (user, old, new, expected) in table {
        let found = change(&socket, user, old, new);
        assert_eq!(found, Some(expected), "{user} {old}\n{}", site.log());
    }
    assert_eq!(raw(&socket, "changes", b"pw-changes"), Some(Refused));
    assert_eq!(raw(&socket, "changes", next), Some(Granted));
    assert_eq!(raw(&socket, "ranout", next), Some(Granted));
    assert_eq!(raw(&socket, "toosoon", b"pw-toosoon"), Some(Granted));
    let log = site.log();
    assert!(!log.contains("pw-") && !log.contains("n3xt"), "{log}");
}

#[test]
#[ignore = "needs root"]
fn code_after_the_separator_answers_the_second_prompt() {
    use PamVerdict::{Granted, Refused};
    let with = PamSite::start(&["--pam-service", "twice", "--code-separator", ","]);
    let without = PamSite::start(&["--pam-service", "twice"]);
    let with_separator: [(&str, &[u8], PamVerdict); 4] = [
        ("alice", b"pw-alice,123456", Granted),
        ("alice", b"pw-alice,654321", Refused),
        ("alice", b"wrong,123456", Refused),
        ("alice", b"pw-alice", Refused),
    ];
    site::check_all(&with, &with_separator);
    let without_separator: [(&str, &[u8], PamVerdict); 2] = [
        ("alice", b"pw-alice,123456", Refused),
        ("alice", b"pw-alice", Refused),
    ];
    site::check_all(&without, &without_separator);
    let without_codes = PamSite::start(&["--code-separator=-"]);
    for (password, dialogue, expected) in [
        ("pw-alice", Dialogue::Login, Granted),
        ("pw-bob", Dialogue::Login, Refused),
        ("pw-alice", Dialogue::Unspecified, Refused),
    ] {
        let question = PamQuestion {
            user: "alice".to_owned(),
            password: password.as_bytes().to_vec().into(),
            dialogue,
            ..PamQuestion::default()
        };
        let found = site::exchange(&without_codes.socket(), &question.to_bytes().unwrap());
        assert_eq!(found, Some(expected), "{password} {dialogue:?}");
    }
}

#[test]
#[ignore = "needs root"]
fn one_typing_error_at_a_page_locks_no_account() {
    let site = PamSite::start(&["--pam-service", "counting", "--code-separator=-"]);
    for (password, expected) in [
        ("pw-alise", PamVerdict::Refused),
        ("pw-alice", PamVerdict::Granted),
        // As this user must type it in X2Go Client.
        ("pw-alice-x", PamVerdict::Granted),
        ("pw-alise-123456", PamVerdict::Refused),
        ("pw-alice-123456", PamVerdict::Granted),
    ] {
        let question = PamQuestion {
            user: "alice".to_owned(),
            password: password.as_bytes().to_vec().into(),
            dialogue: Dialogue::Login,
            ..PamQuestion::default()
        };
        let found = site::exchange(&site.socket(), &question.to_bytes().unwrap());
        assert_eq!(found, Some(expected), "{password}");
    }
}

#[test]
#[ignore = "needs root"]
fn required_second_factor_is_not_satisfied_by_an_empty_answer() {
    let site = PamSite::start(&["--code-separator=+"]);
    // With one emergency code.
    let secret = "AAAAAAAAAAAAAAAA\n\" TOTP_AUTH\n12345678\n";
    runtime::files::write_file(&site.etc("secret"), secret, runtime::files::PRIVATE).unwrap();
    let service = "@include common-auth\n\
        auth required pam_google_authenticator.so secret=/etc/secret user=root [authtok_prompt=Second Factor: ]\n\
        @include common-account\n";
    std::fs::write(site.etc("pam.d/x2gobroker"), service).unwrap();
    let verdict = |password| raw(&site.socket(), "alice", password).unwrap();
    assert_eq!(verdict(b"pw-alice"), PamVerdict::Refused);
    assert_eq!(verdict(b"pw-alice+12345678"), PamVerdict::Granted);
}

#[test]
#[ignore = "needs root"]
fn lock_or_reset_after_the_password_refuses_the_login() {
    let site = PamSite::start(&[]);
    let shadow = std::fs::read(site.etc("shadow")).unwrap();
    for (edit, expected) in [
        ("s/^alice:/&!/", PamVerdict::Refused),
        ("s/^alice:/&other/", PamVerdict::Refused),
        ("s/^sleepy:/&!/", PamVerdict::Granted),
    ] {
        // The edit takes the place of a module that waits for a push.
        let service = format!(
            "@include common-auth\nauth required pam_exec.so /bin/sed -i {edit} /etc/shadow\n@include common-account\n"
        );
        std::fs::write(site.etc("pam.d/x2gobroker"), service).unwrap();
        std::fs::write(site.etc("shadow"), &shadow).unwrap();
        assert_eq!(
            raw(&site.socket(), "alice", b"pw-alice"),
            Some(expected),
            "{edit}"
        );
    }
}

#[tokio::test]
#[ignore = "needs root"]
async fn new_password_in_the_file_ends_only_earlier_logins() {
    let mut site = PamSite::start(&[]);
    // Proofs have whole seconds.
    let second = || Clock::system().since_epoch().as_secs() * 1000;
    assert_eq!(
        ask(&site.pam(), "alice", "pw-alice").await,
        PamVerdict::Granted
    );
    let before = second();
    site.set_password("alice", "other");
    assert_eq!(
        ask(&site.pam(), "alice", "other").await,
        PamVerdict::Granted
    );
    let after = second();
    site.kill();
    site.set_password("napping", "other");
    site.restart();

    let ended = EndedLogins::default();
    let list = changed_passwords_file(&site.socket());
    let _following = tokio::spawn(ended.clone().follow(list, CancellationToken::new()));
    let while_stopped = Login::of_user("napping", before);
    let waiting = tokio::time::timeout(Duration::from_secs(20), ended.wait_for_end(&while_stopped));
    waiting.await.unwrap();
    let logins = [("alice", before), ("alice", after), ("sleepy", before)];
    let found = logins.map(|(user, first)| ended.has_ended(&Login::of_user(user, first)));
    assert_eq!(found, [true, false, false]);
}

#[tokio::test]
#[ignore = "needs root"]
async fn separator_in_its_file_needs_no_restart() {
    let site = PamSite::start(&["--pam-service", "twice"]);
    std::fs::create_dir_all(site.etc("x2go/broker")).unwrap();
    for (text, expected) in [
        ("", ""),
        ("\n", ""),
        ("plus\n", ""),
        (" \n", " "),
        ("§", "§"),
        ("\u{feff}+ \r\n", "+"),
    ] {
        std::fs::write(site.etc("x2go/broker/code-separator"), text).unwrap();
        assert_eq!(
            site.pam().policy().await.unwrap().code_separator,
            expected,
            "{text:?}"
        );
    }
    assert_eq!(
        ask(&site.pam(), "alice", "pw-alice+123456").await,
        PamVerdict::Granted
    );
}

#[test]
#[ignore = "needs root"]
fn sigterm_waits_for_running_requests() {
    let options = ["--pam-service", "slow", "--conversations", "1"];
    let mut site = PamSite::start(&options);
    let socket = site.socket();
    let asked = |user: &'static str| {
        let socket = socket.clone();
        std::thread::spawn(move || raw(&socket, user, format!("pw-{user}").as_bytes()))
    };
    let running = asked("napping");
    site.wait_for_sleeper();
    let waiting = asked("alice");
    let began = Instant::now();
    // Let the service accept the request before it gets the signal.
    std::thread::sleep(Duration::from_millis(300));
    site.terminate();
    assert_eq!(waiting.join().unwrap(), Some(PamVerdict::Unavailable));
    assert!(began.elapsed() < Duration::from_secs(2));
    assert_eq!(running.join().unwrap(), Some(PamVerdict::Granted));
    assert!(site.wait_for_end());
    assert!(!socket.exists());
}

#[test]
#[ignore = "needs root"]
fn request_of_a_disconnected_client_is_dropped() {
    let site = PamSite::start(&["--pam-service", "slow", "--conversations", "1"]);
    let socket = site.socket();
    let running = std::thread::spawn({
        let socket = socket.clone();
        move || raw(&socket, "napping", b"pw-napping")
    });
    site.wait_for_sleeper();
    site::send_and_disconnect(&socket, "crashy");
    assert_eq!(
        raw(&socket, "alice", b"pw-alice"),
        Some(PamVerdict::Granted)
    );
    assert_eq!(running.join().unwrap(), Some(PamVerdict::Granted));
    site.wait_for_log("the broker has disconnected");
    let log = site.log();
    assert!(!log.contains("gave no valid verdict"), "{log}");
}

async fn recheck(pam: Pam, user: &str, client: &str) -> PamAnswer {
    let user = BrokerUser::parse(user).unwrap();
    let checked = pam.check_account(&user, client.parse().ok(), AccountCheck::Broker);
    checked.await.unwrap()
}

#[tokio::test]
#[ignore = "needs root"]
async fn recheck_tells_how_certain_a_refusal_is_and_keeps_the_failure_counter() {
    let site = PamSite::start(&["--pam-service", "counting"]);
    assert_eq!(
        ask(&site.pam(), "alice", "wrong").await,
        PamVerdict::Refused
    );
    assert!(site.has_failures("alice"));
    for (user, client, expected) in [
        ("alice", "10.77.0.20", PamVerdict::Granted.into()),
        ("alice", "192.0.2.1", PamRefusal::AccountStep.into()),
        ("locked", "10.77.0.20", PamRefusal::AccountClosed.into()),
        ("closed", "10.77.0.20", PamRefusal::AccountClosed.into()),
        // As during an outage of the directory.
        ("unknown", "10.77.0.20", PamVerdict::Refused.into()),
    ] {
        assert_eq!(
            recheck(site.pam(), user, client).await,
            expected,
            "{user} at {client}"
        );
    }
    assert!(site.has_failures("alice"));
    assert_eq!(
        ask(&site.pam(), "alice", "pw-alice").await,
        PamVerdict::Granted
    );
    assert!(!site.has_failures("alice"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root"]
async fn rechecks_that_hang_leave_room_for_passwords() {
    let site = PamSite::start(&[
        "--pam-service",
        "counting",
        "--conversations",
        "1",
        "--deadline",
        "15",
    ]);
    let mut hanging = JoinSet::new();
    hanging.spawn(recheck(site.pam(), "sleepy", "10.77.0.20"));
    site.wait_for_sleeper();
    assert_eq!(
        ask(&site.pam(), "alice", "pw-alice").await,
        PamVerdict::Granted
    );
    assert!(hanging.try_join_next().is_none());
    site.terminate();
    site.wait_for_no_sleepers();
}
