use proptest::prelude::{any, prop, prop_assert, prop_assert_eq, proptest};

use super::*;

const ID: &str = "alice-50-1795327217_stRTERMINAL_dp24";
const KEY: &str =
    "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA a@b";
const FILE: &str = "%h/.x2go/authorized_keys";
const PROGRAM: &str = "/usr/lib/x2go/x2gobroker-agent";
const USAGE: &str = "usage: x2gobroker-agent USER TASK [ARGS]";
const USER_NAME: &str = "invalid user name";

fn parse(words: &[&str]) -> Result<Request, Refusal> {
    let words: Vec<&[u8]> = words.iter().map(|word| word.as_bytes()).collect();
    Request::parse(&words)
}

fn parse_ssh_command(command: &str) -> Result<Request, Refusal> {
    Request::read(&[], Some(OsStr::new(command)))
}

fn as_alice(task: Task) -> Request {
    Request::AsUser(UserName::parse(b"alice").unwrap(), task)
}

fn session() -> SessionId {
    SessionId::parse(&UserName::parse(b"alice").unwrap(), ID.as_bytes()).unwrap()
}

fn key() -> (KeyLine, KeyFile) {
    let line = KeyLine::parse(KEY.as_bytes()).unwrap();
    (line, KeyFile::parse(FILE.as_bytes()).unwrap())
}

#[test]
fn command_line_matches_x2gobroker_with_additions() {
    let (line, file) = key();
    let cases: &[(&[&str], Request)] = &[
        (&["foo", "ping"], Request::Ping),
        (&["foo", "availabletasks"], Request::AvailableTasks),
        (&["foo", "checksound"], Request::CheckSound),
        (&["foo", "checkload"], Request::CheckLoad),
        (&["alice", "listsessions"], as_alice(Task::ListSessions)),
        (
            &["alice", "findbusyservers"],
            as_alice(Task::FindBusyServers),
        ),
        (
            &["alice", "findbusyservers_by_sessionstats"],
            as_alice(Task::FindBusyServers),
        ),
        (&["alice", "listdesktops"], as_alice(Task::ListDesktops)),
        (&["alice", "getservers"], as_alice(Task::GetServers)),
        (
            &["alice", "suspendsession", ID],
            as_alice(Task::SuspendSession(session())),
        ),
        (
            &["alice", "terminatesession", ID],
            as_alice(Task::TerminateSession(session())),
        ),
        (
            &["alice", "recordsuspension", ID],
            as_alice(Task::RecordSuspension(session())),
        ),
        (
            &["alice", "checkcrash", ID],
            as_alice(Task::CheckCrash(session())),
        ),
        (
            &["alice", "killsession", ID],
            as_alice(Task::KillSession(session())),
        ),
        (
            &["alice", "terminatesession", "xpra:50:2001"],
            as_alice(Task::TerminateXpra(Display::parse(b"50").unwrap())),
        ),
        (
            &["alice", "showmessage", ID, "Update at 20:00"],
            as_alice(Task::ShowMessage(
                session(),
                Message::parse(b"Update at 20:00").unwrap(),
            )),
        ),
        (
            &["alice", "addauthkey", KEY, FILE],
            as_alice(Task::AddKey(line.clone(), file.clone())),
        ),
        (
            &["alice", "delauthkey", KEY, FILE],
            as_alice(Task::RemoveKey(line, file)),
        ),
        (
            &["alice", "startxpra", "1000", "xterm -e top"],
            as_alice(Task::StartXpra(
                Display::parse(b"1000").unwrap(),
                vec![Message::parse(b"xterm -e top").unwrap()],
            )),
        ),
        (&["alice", "dance"], as_alice(Task::Unknown)),
        (&["alice", "listDesktops"], as_alice(Task::Unknown)),
        (&["alice", "listdesktops "], as_alice(Task::Unknown)),
        (&["alice", ""], as_alice(Task::Unknown)),
    ];
    for (words, expected) in cases {
        assert_eq!(parse(words).as_ref(), Ok(expected), "{words:?}");
    }
}

#[test]
fn wrong_number_of_operands_is_refused() {
    const MISSING: &str = "too few operands for this task";
    const TOO_MANY: &str = "too many operands for this task";
    let cases: &[(&[&str], &str)] = &[
        (&[], USAGE),
        (&["alice"], USAGE),
        (&["alice", "ping", "x"], TOO_MANY),
        (&["alice", "listsessions", "--all-servers"], TOO_MANY),
        (&["alice", "listdesktops", "s2"], TOO_MANY),
        (&["alice", "listdesktops", ""], TOO_MANY),
        (&["alice", "suspendsession"], MISSING),
        (&["alice", "suspendsession", ID, ID], TOO_MANY),
        (&["alice", "terminatesession"], MISSING),
        (&["alice", "addauthkey"], MISSING),
        (&["alice", "addauthkey", KEY], MISSING),
        (&["alice", "delauthkey", KEY, FILE, "x"], TOO_MANY),
    ];
    for (words, expected) in cases {
        assert_eq!(parse(words), Err(Refusal::invalid(expected)), "{words:?}");
    }
}

// The lists of valid and invalid values are those of `proto::Username` and `proto::SessionId`.
#[test]
fn user_name_rule_matches_proto() {
    for name in [
        "alice",
        "a",
        "_apt",
        "j.doe",
        "doe@example.org",
        "x-1",
        "A+b",
        "7up",
        "jürgen",
        "ann o'brien",
        "CORP\\alice",
    ] {
        assert_eq!(parse(&[name, "ping"]), Ok(Request::Ping), "{name}");
    }
    let long = "x".repeat(129);
    for name in [
        "", "-rf", "--help", ".ssh", " a", "a ", "a|b", "../x", "a/b", "a\nb", "a\0b", "\\a",
        "$(id)", "a;id", "`id`", "'a", "a\"b", "a\\b\\c", "a%b", "~alice", &long,
    ] {
        assert_eq!(
            parse(&[name, "ping"]),
            Err(Refusal::invalid(USER_NAME)),
            "{name:?}"
        );
    }
    assert_eq!(
        Request::parse(&[b"ali\xffce", b"ping"]),
        Err(Refusal::invalid(USER_NAME))
    );
}

#[test]
fn session_id_must_belong_to_user() {
    for id in [
        ID,
        "alice-53-1795327256_stDXFCE_dp24",
        "alice-100-1795327256_stS0XSHADbob_dp32",
        "alice-1-1_stR%2Fusr:a,b=c@d+e-f.g",
    ] {
        let request = parse(&["alice", "suspendsession", id]);
        assert!(
            matches!(request, Ok(Request::AsUser(_, Task::SuspendSession(_)))),
            "{id}"
        );
    }
    let long = format!("{ID}{}", "x".repeat(500));
    for id in [
        "",
        "nosuch-session",
        "bob-50-1795327217_stRTERMINAL_dp24",
        "alice2-50-1795327217_stRTERMINAL_dp24",
        "alice-x-1795327217_stRTERMINAL_dp24",
        "alice-50-_stRTERMINAL_dp24",
        "alice-50-1795327217",
        "alice-50-1795327217_xxR",
        "alice-50-1795327217_stR TERMINAL",
        "alice-50-1795327217_stR;id",
        "alice-50-1795327217_stR/../x",
        "alice-50-1795327217_stR|x",
        "alice-50-1795327217_stR'x",
        "alice-50-1795327217_stR\"x",
        "alice-50-1795327217_stR\n",
        "-alice-50-1795327217_stR",
        "--all-servers",
        "xpra:all:2001",
        "xpra:50:",
        &long,
    ] {
        let request = parse(&["alice", "terminatesession", id]);
        let expected = Refusal::invalid("invalid session ID for this user");
        assert_eq!(request, Err(expected), "{id:?}");
    }
}

#[test]
fn key_lines_of_brokers_and_clients_are_accepted() {
    for line in [
        KEY,
        "no-X11-forwarding,no-pty,no-user-rc ssh-rsa AAAAB3NzaC1yc2E= alice@10.77.0.20",
        "ssh-rsa AAAAB3NzaC1yc2E",
        "ssh-rsa AAAAB3NzaC1yc2E== alice from next door",
        "no-X11-forwarding,no-pty,no-user-rc ssh-rsa AAAAB3NzaC1yc2E= desk@127.0.0.1",
        "ssh-ed25519 AAAA alice@fe80::1%eth0",
        "ssh-ed25519 AAAA doe@example.org@10.77.0.20",
        "restrict,pty,from=\"10.77.0.20,192.168.0.0/16,!fe80::1\" ecdsa-sha2-nistp256 AAAA x",
        "expiry-time=\"20261122103900Z\",no-user-rc sk-ssh-ed25519@openssh.com AAAA",
        "NO-PTY ssh-ed25519 AAAA",
    ] {
        assert!(KeyLine::parse(line.as_bytes()).is_ok(), "{line}");
    }
}

#[test]
fn invalid_key_lines_are_refused() {
    let long = format!("ssh-rsa {} x", "A".repeat(9000));
    for line in [
        "",
        " ",
        "ssh-rsa",
        "ssh-rsa ",
        "ssh-rsa  AAAA",
        " ssh-rsa AAAA",
        "# ssh-rsa AAAA",
        "AAAA",
        "AAAA ssh-rsa",
        "ssh-rsa .*",
        "ssh-rsa AA=AA",
        "ssh-rsa AAAA===",
        "ssh-rsa AAAA\nssh-rsa BBBB",
        "ssh-rsa AAAA x\n",
        "ssh-rsa AAAA x\r",
        "ssh-rsa AAAA a\tb",
        "ssh-rsa AAAA a\u{85}b",
        "command=\"id\" ssh-rsa AAAA",
        "no-pty,command=\"id\" ssh-rsa AAAA",
        "environment=\"A=b\" ssh-rsa AAAA",
        "cert-authority ssh-rsa AAAA",
        "permitopen=\"*:*\" ssh-rsa AAAA",
        "no-pty, ssh-rsa AAAA",
        ",no-pty ssh-rsa AAAA",
        "from= ssh-rsa AAAA",
        "from=\"\" ssh-rsa AAAA",
        "from=\"a ssh-rsa AAAA",
        "from=\"a b\" ssh-rsa AAAA",
        "from=\"a\"b ssh-rsa AAAA",
        "no-pty=\"x\" ssh-rsa AAAA",
        "expiry-time=\"tomorrow\" ssh-rsa AAAA",
        &long,
    ] {
        assert!(KeyLine::parse(line.as_bytes()).is_err(), "{line:?}");
    }
    assert!(KeyLine::parse(b"ssh-rsa AAAA \xff").is_err());
    for special in "\"'`\\$();&|<>*?[]{}#~!^ü".chars() {
        let line = format!("ssh-rsa AAAA a{special}b");
        assert!(KeyLine::parse(line.as_bytes()).is_err(), "{line:?}");
    }
}

#[test]
fn key_file_names_are_validated() {
    for name in [
        FILE,
        "/var/lib/x2gobroker/ssh/%u/authorized_keys",
        ".x2go/rel",
        "/keys/%G/%U%%",
        "/a b/ü",
        "/..a/b..",
    ] {
        assert!(KeyFile::parse(name.as_bytes()).is_ok(), "{name}");
    }
    let long = "x".repeat(1025);
    for name in [
        "", "/", "%h/", "../x", "%h/../x", "/a/./b", "/a/..", ".", "-x", "~/x", "/a\nb", "/a\0b",
        "/%", "/%x", "%h%", &long,
    ] {
        assert!(KeyFile::parse(name.as_bytes()).is_err(), "{name:?}");
    }
}

#[test]
fn forced_command_is_parsed_without_shell() {
    let (line, file) = key();
    // As x2gobroker 0.0.4.3 sends them, and without `sh -c`.
    let cases = [
        (format!("sh -c '{PROGRAM} foo ping'"), Request::Ping),
        (format!("{PROGRAM} foo ping"), Request::Ping),
        (
            "x2gobroker-agent  foo availabletasks ".to_owned(),
            Request::AvailableTasks,
        ),
        (format!("/bin/sh -c \"{PROGRAM} foo ping\""), Request::Ping),
        (
            format!("sh -c '{PROGRAM} alice suspendsession \"{ID}\"'"),
            as_alice(Task::SuspendSession(session())),
        ),
        (
            format!("sh -c '{PROGRAM} alice addauthkey \"{KEY}\" \"{FILE}\"'"),
            as_alice(Task::AddKey(line.clone(), file.clone())),
        ),
        (
            format!("{PROGRAM} alice delauthkey '{KEY}' {FILE}"),
            as_alice(Task::RemoveKey(line, file)),
        ),
        (
            format!("{PROGRAM} 'ali'\"c\"e listsessions"),
            as_alice(Task::ListSessions),
        ),
        (
            format!("sh -c '{PROGRAM} alice listdesktops'"),
            as_alice(Task::ListDesktops),
        ),
    ];
    for (command, expected) in cases {
        assert_eq!(parse_ssh_command(&command), Ok(expected), "{command}");
    }
}

#[test]
fn forced_command_other_than_plain_call_is_refused() {
    const CHARACTER: &str = "contains shell special characters";
    const OTHER: &str = "does not call x2gobroker-agent";
    let cases = [
        (String::new(), OTHER),
        ("sh".to_owned(), OTHER),
        ("sh -c".to_owned(), OTHER),
        ("id".to_owned(), OTHER),
        ("bash -c 'x2gobroker-agent a ping'".to_owned(), OTHER),
        ("sh -x -c 'x2gobroker-agent a ping'".to_owned(), OTHER),
        (format!("sh -c '{PROGRAM} a ping' x"), OTHER),
        (format!("sh -c 'sh -c \"{PROGRAM} a ping\"'"), OTHER),
        ("/tmp/x2gobroker-agent a ping".to_owned(), OTHER),
        ("./x2gobroker-agent a ping".to_owned(), OTHER),
        (format!("A=b {PROGRAM} a ping"), OTHER),
        (format!("sh -c '{PROGRAM} a ping; id'"), CHARACTER),
        (format!("{PROGRAM} \"$HOME\" ping"), CHARACTER),
        (format!("{PROGRAM} \"`id`\" ping"), CHARACTER),
        (format!("{PROGRAM} 'a ping"), "has an unclosed quote"),
        (
            format!("sh -c '{PROGRAM} \"a ping'"),
            "has an unclosed quote",
        ),
        (
            format!("{PROGRAM} {} ping", "a".repeat(17_000)),
            "is too long",
        ),
    ];
    for (command, expected) in cases {
        let expected = Refusal::invalid(&format!("the SSH command {expected}"));
        assert_eq!(parse_ssh_command(&command), Err(expected), "{command:?}");
    }
    for special in "\n\t\\$();&|<>*?[]{}#~!^`".chars() {
        let expected = Refusal::invalid(&format!("the SSH command {CHARACTER}"));
        let command = format!("{PROGRAM} a ping {special}");
        assert_eq!(parse_ssh_command(&command), Err(expected), "{command:?}");
    }
    assert_eq!(
        parse_ssh_command(&format!("{PROGRAM} '' ping")),
        Err(Refusal::invalid(USER_NAME))
    );
}

#[test]
fn operands_take_precedence_over_ssh_command() {
    // With command="x2gobroker-agent alice listsessions", the client's command is ignored.
    let words = [OsStr::new("alice"), OsStr::new("listsessions")];
    let ssh_command = OsStr::new("x2gobroker-agent bob listsessions");
    assert_eq!(
        Request::read(&words, Some(ssh_command)),
        Ok(as_alice(Task::ListSessions))
    );
}

proptest! {
    #[test]
    fn parser_never_panics(
        words in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..40), 0..6),
        command in prop::collection::vec(any::<u8>(), 0..200),
    ) {
        let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
        let _ignored = Request::parse(&words);
        let _ignored = Request::read(&[], Some(OsStr::from_bytes(&command)));
    }

    #[test]
    fn accepted_key_line_is_one_line(text in "[ -~]{0,20}(ssh-rsa|,|=\"|\n| )[ -~\n\"]{0,40}") {
        if let Ok(line) = KeyLine::parse(text.as_bytes()) {
            prop_assert_eq!(line.as_str(), text.as_str());
            prop_assert!(!text.contains(char::is_control), "{:?}", text);
            prop_assert!(text.contains(" "), "{:?}", text);
        }
    }

    #[test]
    fn quoted_call_parses_like_plain_call(
        user in "[a-z]{1,8}",
        key in "[A-Za-z0-9+/]{1,20}",
        comment in "[a-z @.]{0,10}",
    ) {
        let line = format!("ssh-rsa {key} {comment}");
        let bare = parse(&[&user, "addauthkey", &line, FILE]);
        let inner = format!("{PROGRAM} {user} addauthkey \"{line}\" \"{FILE}\"");
        prop_assert_eq!(&parse_ssh_command(&inner), &bare);
        prop_assert_eq!(&parse_ssh_command(&format!("sh -c '{inner}'")), &bare);
        prop_assert!(bare.is_ok());
    }
}
