//! Keys as people type them.

use crate::profiles::SessionProfiles;

fn warnings(lines: &str) -> String {
    let (_, problems) = SessionProfiles::parse("p", &format!("[a]\nhost=s1\n{lines}")).unwrap();
    String::from_iter(problems.iter().map(|problem| format!("{problem}\n")))
}

#[test]
fn keys_without_effect_get_the_line_that_would_work() {
    for (lines, expected) in [
        ("browser=no", "write broker-browser=no"),
        ("max-sessions=10", "write broker-max-sessions=10"),
        ("max_sessions=10", "write broker-max-sessions=10"),
        ("session-autologin=true", "broker-session-autologin=true"),
        ("clipbord=none", "did you mean clipboard=none?"),
        ("usebrokerpas=true", "did you mean usebrokerpass=true?"),
        ("sshproxy_user=a", "did you mean sshproxyuser=a?"),
        ("browser-desktops=no", "into [http] of x2gobroker.conf"),
        (
            "other-server-after=never",
            "into [global] of x2gobroker.conf",
        ),
        (
            "broker-other-server-after=never",
            "into [global] of x2gobroker.conf",
        ),
        ("broker-max-sessions=0", "0 admits no new session"),
        (
            "command=startxfce4\nbroker-browser=yes",
            "they need rootless=false",
        ),
        (
            "command=MATE\nuser=kiosk\nbroker-browser=yes",
            "they need user=BROKER_USER",
        ),
    ] {
        let found = warnings(lines);
        assert!(found.contains(expected), "{lines}: {found}");
    }
}

#[test]
fn keys_of_clients_pass() {
    let lines = "clipboard=none\nautologin=true\nkey=a\nicon=PHN2Zy8+\nmaxdim=false\nrdpserver=c\nsshproxytype=SSH\nlater-key=1";
    assert_eq!(warnings(lines), "");
}
