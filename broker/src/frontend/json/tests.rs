use proptest::prelude::{prop_assert_eq, proptest};
use proto::SessionState;
use serde_json::json;

use super::{answer, to_text};
use crate::auth::Authenticated;
use crate::frontend::form::{self, Protocol};
use crate::frontend::golden;
use crate::requests::list_sessions::{Listed, ListedSession};
use crate::requests::request::Request;
use crate::requests::{Answer, Reply};

fn request(body: &str) -> Request {
    form::parse(Protocol::Json, "", "", body.as_bytes()).unwrap()
}

fn reply(answer: Answer<'_>) -> Reply<'_> {
    Reply {
        proof: None,
        who: Authenticated::for_test(""),
        authid: None,
        answer,
    }
}

fn listing(profiles: Vec<Listed<'_>>) -> Answer<'_> {
    Answer::Profiles {
        profiles,
        events: None,
    }
}

#[test]
fn listed_session_has_server_and_state() {
    let profiles = golden::profiles("json-listprofiles");
    let answer_of = |shows_all_hosts| {
        let session = ListedSession {
            state: SessionState::Suspended,
            server: proto::NodeId::parse("s2").unwrap(),
        };
        let mut listed = golden::listed(&profiles, |_| Some(session.clone()));
        for profile in &mut listed {
            profile.shows_all_hosts = shows_all_hosts;
        }
        let reply = reply(listing(listed));
        answer(&reply, &request("task=listprofiles"))
    };
    let ours = answer_of(false);
    let status = "            \"status\": \"S\",\n";
    assert_eq!(ours.matches(status).count(), profiles.len());
    assert!(ours.contains("\"host\": [\n                \"s2\"\n            ],"));
    assert!(answer_of(true).contains("\"s1\",\n                \"s2\","));
}

#[test]
fn other_answers_have_the_expected_members() {
    let no_server = Answer::NoServer {
        sshport: 2222,
        is_limit: false,
    };
    for (body, result, expected) in [
        // golden/client-json: the first request of pyhoca has no task.
        ("user=alice&password=x", Answer::Granted, r#""task":"""#),
        (
            "task=listsessions",
            listing(Vec::new()),
            r#""profiles":{},"task":"listprofiles""#,
        ),
        (
            "task=selectsession",
            Answer::NoSuchProfile,
            r#""selected_session":{},"task":"selectsession""#,
        ),
        (
            "task=selectsession&sid=x",
            Answer::NoSuchProfile,
            r#""selected_session":{"port":"22","server":"no-server-available"},"task":"selectsession""#,
        ),
        (
            "task=selectsession&sid=x",
            no_server,
            r#""selected_session":{"port":"2222","server":"no-X2Go-Server-available"},"task":"selectsession""#,
        ),
    ] {
        let ours = answer(&reply(result), &request(body));
        let ours: serde_json::Value = serde_json::from_str(&ours).unwrap();
        let expected = format!("{{\"auth-status\":\"Access granted\",{expected}}}");
        assert_eq!(ours.to_string(), expected, "{body}");
    }
}

#[test]
fn text_is_escaped_like_in_python() {
    // python3 -c 'import json; print(json.dumps(…, indent=2))'
    let text = to_text(&json!(["\"\\/\u{7f}\u{1}\n\r\t\u{8}\u{c}€😀"]), "  ");
    let expected = r#""\"\\/\u007f\u0001\n\r\t\b\f\u20ac\ud83d\ude00""#;
    assert_eq!(text, format!("[\n  {expected}\n]"));
}

proptest! {
    #[test]
    fn task_name_can_not_inject_lines(task in "\\PC{0,20}[\"\\\\\n\r\u{0}]{0,10}") {
        let mut request = request("task=x");
        request.task_word = task;
        let ours = answer(&reply(Answer::Granted), &request);
        prop_assert_eq!(ours.lines().count(), 4);
    }
}
