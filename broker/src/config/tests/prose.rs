//! The texts of the user page.

use super::{OPEN, Origin, parse};

fn with_notice(notice: &str) -> String {
    format!(
        "{OPEN}[http]\nlogin-notice = {}\n",
        notice.replace('\n', "\n    ")
    )
}

#[test]
fn ordinary_text_is_shown_as_it_is() {
    for notice in [
        "For members only.\nPhone: 4711\nWe are closed on Fridays.",
        "Welcome\n\nWARNING: All is logged.\nWARNING: Really.\nE-mail: help@example.org\nNode: 5",
        "Ask in room #214, or in #helpdesk ;-) We know C# and F#; do you?",
        "Help:\nhttps://help.example.org/?topic=x2go#login\nTéléphone : 4711",
        "Press \" # \" to go on",
    ] {
        let (config, problems) = parse(&with_notice(notice));
        assert_eq!(config.frontends.branding.notice, notice);
        assert!(problems.is_empty(), "{problems:?}");
    }
    let (config, _) = parse(&format!("{OPEN}[http]\npage-title = Lab #2"));
    assert_eq!(config.frontends.branding.title.as_deref(), Some("Lab #2"));
}

#[test]
fn hash_of_a_colour_begins_no_comment() {
    // The rest of the line, the colour, and whether it gets a note or a warning.
    for (written, expected, is_reported) in [
        (" = #8c1515", Some("8c1515"), false),
        ("=#8C1515", Some("8c1515"), false),
        (": #036", Some("003366"), false),
        (" = #8c1515 # red", Some("8c1515"), false),
        (" = #8c1515\t;red", Some("8c1515"), false),
        (" = \"#8c1515\"", Some("8c1515"), false),
        (" = '#8c1515'", Some("8c1515"), false),
        (" = 8c1515", Some("8c1515"), false),
        (" = 8c1515 # red", Some("8c1515"), true),
        (" = #8c151", None, true),
        (" = # 8c1515", None, true),
        (" = #add one later", None, true),
    ] {
        let text = format!("{OPEN}[http]\npage-color{written}\n");
        let (config, problems) = Origin::for_test().parse(&text, "").unwrap();
        let color = config
            .frontends
            .branding
            .color
            .map(|color| color.to_string());
        assert_eq!(color.as_deref(), expected, "{written}");
        assert_eq!(!problems.is_empty(), is_reported, "{written}: {problems:?}");
    }
}

#[test]
fn comment_stays_private_and_gets_a_note() {
    for (notice, shown) in [
        ("Hello # secret", "Hello"),
        ("Room #214\t;\tsecret\nBye", "Room #214\nBye"),
        ("Hello\n#secret\nPhone: 1", "Hello\nPhone: 1"),
        ("Hello\nPhone: 1 ## secret", "Hello\nPhone: 1"),
        ("New 24\" screens # \"secret\"", "New 24\" screens"),
        ("\"Oui ; non\" ; \"secret\"", "Oui ; non"),
        ("#secret\nHello", "Hello"),
    ] {
        let (config, problems) = Origin::for_test().parse(&with_notice(notice), "").unwrap();
        assert_eq!(config.frontends.branding.notice, shown);
        let [note] = &problems[..] else {
            panic!("{notice}: {problems:?}");
        };
        let text = note.to_string();
        assert!(
            note.is_note() && text.contains("login-notice") && !text.contains("secret"),
            "{text}"
        );
    }
}

#[test]
fn indented_setting_never_becomes_prose() {
    for line in [
        "help-url: https://secret",
        "help-url:https://secret",
        "help-url : https://secret?a=b",
        "my-cookie: secret",
        "My_Cokie: secret",
        "node: secret",
        "password = secret",
        "cookie-directory: secret",
        "[mesh]",
    ] {
        let (config, _) = parse(&with_notice(&format!("Hello\n{line}")));
        let branding = config.frontends.branding;
        assert_eq!(branding.notice, "Hello", "{line}");
        assert_eq!(
            branding.help_url.is_some(),
            line.starts_with("help"),
            "{line}"
        );
    }
}
