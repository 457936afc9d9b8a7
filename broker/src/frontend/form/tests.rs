use proptest::prelude::{prop_assert, prop_assert_eq, proptest};

use super::{NotUtf8, Protocol};
use crate::requests::request::{Request, Task};

const FORM: &str = "application/x-www-form-urlencoded";

fn read(query: &str, content_type: &str, body: &[u8]) -> Result<Request, NotUtf8> {
    super::parse(Protocol::Plain, query, content_type, body)
}

/// Parses a form without a query string.
fn parse(body: &str) -> Request {
    read("", FORM, body.as_bytes()).expect(body)
}

/// Returns the fields of a request, to compare them.
fn fields(request: &Request) -> (Task, &str, &str, &str, &str, &str) {
    (
        request.task,
        &request.credentials.user,
        request.credentials.password.expose(),
        &request.credentials.login,
        &request.sid,
        request.credentials.authid.expose(),
    )
}

#[test]
fn requests_of_x2goclient_are_parsed() {
    let list = parse("task=listsessions&user=alice&password=pw-alice&authid=");
    let expected = (Task::ListSessions, "alice", "pw-alice", "", "", "");
    assert_eq!(fields(&list), expected);
    let select =
        parse("task=selectsession&sid=farm&user=alice&password=p%20w%2B&authid=a-1&login=bob");
    let expected = (Task::SelectSession, "alice", "p w+", "bob", "farm", "a-1");
    assert_eq!(fields(&select), expected);
}

#[test]
fn last_value_wins_and_body_follows_query() {
    let body = b"user=body&user=last";
    let request = read("user=query&sid=farm", FORM, body).unwrap();
    assert_eq!(
        (request.credentials.user.as_str(), request.sid.as_str()),
        ("last", "farm")
    );
    let request = read("user=query&user=bob", FORM, b"").unwrap();
    assert_eq!(request.credentials.user, "bob");
}

#[test]
fn other_content_types_are_parsed_as_url_encoded() {
    for content_type in ["", FORM, "text/plain", "application/json", "x"] {
        let request = read("", content_type, b"user=alice").unwrap();
        assert_eq!(request.credentials.user, "alice", "{content_type}");
    }
    for content_type in ["multipart/form-data; boundary=B", " Multipart/Form-Data"] {
        let request = read("user=query", content_type, b"user=alice").unwrap();
        assert_eq!(request.credentials.user, "query", "{content_type}");
    }
}

#[test]
fn multipart_fields_are_cleaned_like_others() {
    let content_type = "multipart/form-data; boundary=B";
    let parse = |value: &[u8]| {
        let part = b"--B\r\nContent-Disposition: form-data; name=\"user\"\r\n\r\n".as_slice();
        let body = [part, b"first\r\n", part, value, b"\r\n--B--\r\n"].concat();
        read("user=query", content_type, &body)
    };
    assert_eq!(parse(b" al\0ice ").unwrap().credentials.user, "al ice");
    assert_eq!(parse(b"%61+").unwrap().credentials.user, "%61+");
    assert_eq!(parse(b"\xff").unwrap_err(), NotUtf8("user"));
}

#[test]
fn json_protocol_has_aliases() {
    let parse = |protocol, body: &str| super::parse(protocol, "", FORM, body.as_bytes()).unwrap();
    let sid = |protocol, body: &str| parse(protocol, body).sid;
    let both = "profile-id=b-many&sid=a-one";
    assert_eq!(sid(Protocol::Json, both), "a-one");
    assert_eq!(sid(Protocol::Json, "profile-id=b-many&sid=+"), "b-many");
    assert_eq!(sid(Protocol::Plain, "profile-id=b-many"), "");
    let task = |protocol| parse(protocol, "task=listprofiles").task;
    assert_eq!(task(Protocol::Json), Task::ListSessions);
    assert_eq!(task(Protocol::Plain), Task::Other);
}

#[test]
fn all_fields_except_passwords_are_cleaned() {
    let request = parse("user=%20+alice%09&password=%20p%00w%0a&sid=a%0ab%1f&login=%0b");
    assert_eq!(request.credentials.user, "alice");
    assert_eq!(request.credentials.password.expose(), " p\0w\n");
    assert_eq!(request.sid, "a\nb");
    assert_eq!(request.credentials.login, "");
}

#[test]
fn invalid_public_keys_are_ignored() {
    // golden/client-json: python-x2go sends its key with options and a comment.
    let data = "AAAAC3NzaC1lZDI1NTE5AAAAIGPKSUTyz1HwHReFVvD5obVsALAgJRNarH4TRpNePnAS";
    let line = format!("no-X11-forwarding,no-pty,no-user-rc ssh-ed25519 {data} desk@127.0.0.1");
    let encoded = line.replace('+', "%2B").replace(' ', "+");
    assert!(parse(&format!("pubkey={encoded}")).pubkey.is_some());
    for key in [
        "",
        "x",
        "command=%22id%22+ssh-ed25519+AAAA",
        &format!("{encoded}%0a{encoded}"),
    ] {
        assert_eq!(parse(&format!("pubkey={key}")).pubkey, None, "{key}");
    }
}

#[test]
fn only_known_fields_must_be_utf_8() {
    let request = parse("x=%ff&user=alice&&=&%ff=1&y");
    assert_eq!(request.credentials.user, "alice");
    let error = read("", FORM, b"user=%ff").unwrap_err();
    assert_eq!(error, NotUtf8("user"));
}

#[test]
fn field_names_are_decoded_and_case_sensitive() {
    assert_eq!(parse("%75ser=alice").credentials.user, "alice");
    assert_eq!(parse("User=alice").credentials.user, "");
}

#[test]
fn debug_output_has_no_secrets() {
    let request = parse("user=alice&password=hidden-1&authid=hidden-2");
    assert!(!format!("{request:?}").contains("hidden"), "{request:?}");
}

proptest! {
    #[test]
    fn arbitrary_forms_do_not_panic(body in proptest::collection::vec(0u8.., 0..200), form in "([&=%+]|user|%[0-9a-f]{2}){0,40}") {
        let _ = read(&form, "", &body);
        if let Ok(request) = read("", "", form.as_bytes()) {
            prop_assert!(!request.credentials.user.contains('\0'));
            prop_assert_eq!(request.credentials.user.trim(), &request.credentials.user);
        }
    }

    #[test]
    fn encoded_passwords_round_trip(password in "\\PC{0,40}") {
        let encoded: String = password.bytes().map(|b| format!("%{b:02X}")).collect();
        let request = parse(&format!("password={encoded}"));
        prop_assert_eq!(request.credentials.password.expose(), password);
    }
}
