mod faults;
mod names;
mod session_files;
mod typed;

use std::net::{IpAddr, Ipv4Addr};

use proptest::prelude::{prop_assert, prop_assert_eq, proptest};

use super::{SessionProfile, SessionProfiles};
use crate::access::acl::{Acl, Asker, ClientNames};
use crate::access::names::Matching;
use crate::ini::Problem;

const CLIENT: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 77, 0, 20));

/// Whether a user without groups may use the profile.
fn sees(acl: &Acl, user: &str, client_names: &ClientNames) -> bool {
    acl.allows(&Asker {
        user: Some(&Matching::certain(&[user])),
        groups: Some(&Matching::default()),
        client: Some(CLIENT),
        client_names,
    })
}

fn lets_alice_in(acl: &Acl) -> bool {
    sees(acl, "alice", &ClientNames::default())
}

fn parse(text: &str) -> (SessionProfiles, Vec<String>) {
    let (profiles, problems) = SessionProfiles::parse("profiles", text).expect(text);
    (profiles, texts(&problems))
}

/// Leaves out the notes about rules that are not needed, which have tests of their own.
fn texts(problems: &[Problem]) -> Vec<String> {
    let texts = problems.iter().map(ToString::to_string);
    texts
        .filter(|text| !text.contains("can be left out"))
        .collect()
}

fn ids(profiles: &SessionProfiles) -> Vec<&str> {
    profiles.iter().map(|p| p.id.as_str()).collect()
}

/// Returns the lines of a profile for alice, with all hosts.
fn lines(profile: &SessionProfile) -> Vec<String> {
    let mut text = String::new();
    profile.write_plain(&mut text, "alice", &profile.host_names, None, false);
    text.lines().map(str::to_owned).collect()
}

/// Returns the line of one key, or `None` if the key is omitted.
fn line(keys: &str, key: &str) -> Option<String> {
    let (profiles, _) = parse(&format!("[p]\n{keys}\n"));
    let profile = profiles.get("p").expect(keys);
    let start = format!("{key}=");
    lines(profile).into_iter().find(|l| l.starts_with(&start))
}

#[test]
fn values_are_formatted_by_type() {
    for (keys, key, expected) in [
        ("fullscreen=yes", "fullscreen", Some("fullscreen=1")),
        ("print=off", "print", Some("print=0")),
        ("kdrive=TRUE", "kdrive", Some("kdrive=1")),
        ("width=010", "width", Some("width=10")),
        ("width=+1_000", "width", Some("width=1000")),
        ("width=-1", "width", Some("width=-1")),
        ("width=not-set", "width", None),
        ("sound=not-set", "sound", None),
        ("sshport=not-set", "sshport", None),
        ("name=not-set", "name", None),
        (
            "applications=A , B",
            "applications",
            Some("applications=A,B"),
        ),
        (
            "applications=['A','B']",
            "applications",
            Some("applications=A,B"),
        ),
        ("applications=", "applications", Some("applications=")),
        (
            "usebrokerpass=true",
            "usebrokerpass",
            Some("usebrokerpass=true"),
        ),
        (
            "usebrokerpass=no",
            "usebrokerpass",
            Some("usebrokerpass=false"),
        ),
        ("usesshproxy=Off", "usesshproxy", Some("usesshproxy=false")),
        ("krblogin=0", "krblogin", Some("krblogin=0")),
        ("width=80 ; pixels", "width", Some("width=80")),
        ("host=s1, s2 ; s3 is off", "host", Some("host=s1,s2")),
        ("name=a ; b", "name", Some("name=\"a ; b\"")),
        ("name=a\n  width=5", "width", Some("width=5")),
        ("user=ann ; old", "user", Some("user=ann")),
        ("host=s1\n  's2' # old", "host", Some("host=s1,s2")),
        ("odd=[1, 2]", "odd", Some("odd=\"[1, 2]\"")),
        ("odd=a\n b\n  c", "odd", Some("odd=a b c")),
        ("Width=x", "Width", Some("Width=x")),
        ("user=", "user", Some("user=")),
        ("user=BROKER_USER", "user", Some("user=alice")),
        ("user=xBROKER_USER", "user", Some("user=xBROKER_USER")),
        ("user=broker_user", "user", Some("user=broker_user")),
        ("", "user", Some("user=alice")),
        ("default=x", "default", None),
        ("acl-users-allow=x", "acl-users-allow", None),
        ("broker-x=y", "broker-x", None),
        ("host=s1 (10.0.0.1:22), s2", "host", Some("host=s1,s2")),
        ("", "host", Some("host=localhost")),
        ("command=mate", "command", Some("command=MATE")),
        ("command=lxqt", "command", Some("command=LXQt")),
        ("command=LXQt", "rootless", Some("rootless=0")),
        ("command=mate\nrootless=1", "rootless", Some("rootless=0")),
        ("command=mate", "rootless", Some("rootless=0")),
        ("command=xterm", "command", Some("command=xterm")),
        ("command=xterm", "rootless", Some("rootless=1")),
        ("command=MATE x", "command", Some("command=MATE x")),
    ] {
        assert_eq!(line(keys, key).as_deref(), expected, "{keys}");
    }
}

#[test]
fn options_are_typed_and_ordered() {
    use super::OptionValue::{Flag, Hosts, List, Number, Text, User};
    let text = "[p]\nname=P\nrootless=yes\nhost=s1\ncommand=kde\nwidth=010\nuser=BROKER_USER\n\
                applications=\nusebrokerpass=true\nsshproxyport=not-set\n";
    let (profiles, _) = parse(text);
    let profile = profiles.get("p").unwrap();
    let words = |text: &str| Text(text.to_owned());
    let expected = [
        ("name", words("P")),
        ("rootless", Flag(false)),
        ("host", Hosts),
        ("command", words("KDE")),
        ("width", Number(10)),
        ("user", User),
        ("applications", List(Vec::new())),
        ("usebrokerpass", words("true")),
        ("kdrive", Flag(false)),
    ];
    let options: Vec<_> = profile.options().take(expected.len()).collect();
    let expected: Vec<_> = expected.iter().map(|(key, value)| (*key, value)).collect();
    assert_eq!(options, expected);
    let keys = profile.options().map(|(key, _)| key.to_owned());
    let lines = lines(profile);
    let of_lines = lines
        .iter()
        .skip(1)
        .map(|line| line.split('=').next().unwrap().to_owned());
    assert_eq!(keys.collect::<Vec<_>>(), of_lines.collect::<Vec<_>>());
}

#[test]
fn keys_are_ordered_by_origin() {
    let (profiles, _) = parse("[DEFAULT]\nb=1\nname=x\n[p]\nname=P\na=2\nwidth=5\n");
    let lines = lines(profiles.get("p").unwrap());
    let start = ["[p]", "name=P", "a=2", "width=5", "b=1", "command=TERMINAL"];
    assert_eq!(lines[..6], start);
    assert_eq!(lines.iter().filter(|l| l.starts_with("width=")).count(), 1);
    assert_eq!(lines.last().unwrap(), "directrdp=0");
}

#[test]
fn invalid_profiles_are_skipped() {
    let text = "\
[a]
name=A
[b-number]
width=wide
[c]
[d-word]
width=800px
[e-flag]
sound=maybe
[f-word]
word
[g-twice]
name=1
name=2
[h]
[h]
[i-port]
sshport=70000
[j-acl]
acl-user-deny=alice
[k-client]
acl-clients-alow=desk1
[l]x]
name=bad ID
[z]
";
    let (profiles, problems) = parse(text);
    assert_eq!(ids(&profiles), ["a", "c", "z"]);
    let expected = [
        "profiles:4: [b-number] width: this is not a number; write one, or not-set",
        "profiles:7: [d-word] width: this is not a number; write one, or not-set",
        "profiles:9: [e-flag] sound: this is neither true nor false; write true, false, or not-set",
        "profiles:11: [f-word] expected key = value; to comment the line out, put # in front of it",
        "profiles:14: [g-twice] the key name is already set in line 13; remove one of them",
        "profiles:16: [h] the section [h] already exists in line 15; rename or remove one",
        "profiles:18: [i-port] sshport: this is not a port; write one from 1 to 65535",
        "profiles:20: [j-acl] acl-user-deny: unknown ACL key; the profile is left out; did you mean acl-users-deny?",
        "profiles:22: [k-client] acl-clients-alow: unknown ACL key; the profile is left out; did you mean acl-clients-allow?",
        "profiles:23: [l]x] a profile ID must be 1 to 256 printable characters without [ and ]",
    ];
    assert_eq!(problems, expected);
}

#[test]
fn mistyped_keys_and_booleans_are_reported() {
    let text = "[a]\nhots=s1\ncomand=MATE\nkrblogin=true\nsite=Berlin\nusesshproxy=nein\n\
                user=broker_user\n";
    let (_, problems) = parse(text);
    let expected = [
        "profiles:2: [a] hots: clients may not know this key; did you mean host=s1?",
        "profiles:3: [a] comand: clients may not know this key; did you mean command=MATE?",
        "profiles:6: [a] usesshproxy: X2Go Client reads this as true; write true or false",
        "profiles:7: [a] user: this is an account; write BROKER_USER for the user who logged in",
    ];
    assert_eq!(problems, expected);
}

#[test]
fn keys_in_capitals_are_reported() {
    let text = "[a]\nHost=s1\nMyKey=1\n[b]\nACL-users-deny=ALL\n[c]\nacl_users_deny=ALL\n\
                [d]\n\"acl-users-deny\"=ALL\n[e]\n//acl-users-deny=ALL\n";
    let (profiles, problems) = parse(text);
    assert_eq!(ids(&profiles), ["a", "e"]);
    assert_eq!(
        problems[0],
        "profiles:2: [a] Host: capitals matter in keys; write host=s1"
    );
    assert!(problems[1].contains("[b] ACL-users-deny"), "{problems:?}");
}

#[test]
fn misleading_names_are_reported() {
    let text = "[DEFAULTS]\nwidth=1\n[R&D]\n[a]\nacl-users-allow=*\n[default]\nname=All\n";
    let expected = [
        "profiles:1: [DEFAULTS] this is a profile; write [DEFAULT] for the keys of all profiles",
        "profiles:3: [R&D] X2Go Client can't select a profile with & or + in its ID; rename the section",
        "profiles:5: [a] acl-users-allow: \"*\": write ALL for everybody; it matches nobody",
    ];
    assert_eq!(parse(text).1, expected);
}

#[test]
fn errors_in_default_make_the_file_unusable() {
    for (text, problem) in [
        ("name=x\n[a]\n", "profiles:1: this line is before"),
        (
            "[a]\n[DEFAULT]\nword\n",
            "profiles:3: [DEFAULT] expected key = value",
        ),
    ] {
        let problems = SessionProfiles::parse("profiles", text).unwrap_err();
        assert!(problems[0].to_string().starts_with(problem), "{problems:?}");
    }
}

#[test]
fn size_of_inherited_values_is_limited() {
    let long = "x".repeat(60_000);
    let sections: String = (0..2000).map(|n| format!("[p{n}]\n")).collect();
    let text = format!("[DEFAULT]\ncomment={long}\n{sections}");
    assert!(text.len() < 100_000);
    let problems = SessionProfiles::parse("profiles", &text).unwrap_err();
    let text = &problems.last().unwrap().text;
    assert!(text.contains("exceed 64 MB"), "{problems:?}");
}

#[test]
fn problems_in_default_are_reported_once() {
    let default = "[DEFAULT]\nbroker-session-autologin=maybe\nwidth=wide\n";
    let (profiles, problems) = parse(&format!("{default}[a]\nwidth=1\n[b]\n[c]\n"));
    assert_eq!(ids(&profiles), ["a"]);
    let expected = [
        "profiles:2: [DEFAULT] broker-session-autologin: this is neither true nor false; using false",
        "profiles:3: [DEFAULT] width: this is not a number; write one, or not-set",
    ];
    assert_eq!(problems, expected);
}

#[test]
fn profiles_with_published_applications_are_known() {
    for (line, expected) in [
        ("published=true", true),
        ("published=false", false),
        ("", false),
    ] {
        let (profiles, _) = parse(&format!("[a]\n{line}\n"));
        let profile = profiles.get("a").unwrap();
        assert_eq!(profile.is_published(), expected, "{line}");
    }
}

#[test]
fn lists_of_users_are_read_as_meant() {
    for (rule, visible) in [
        ("acl-users-allow=", false),
        ("acl-users-allow=\"\"", false),
        ("acl-users-allow=[]", false),
        ("acl-users-allow=,", false),
        ("acl-users-allow=\nacl-users-deny=bob", false),
        ("acl-users-allow=\"alice\"", true),
        ("acl-users-allow=\"bob\", \"alice\"", true),
        ("acl-users-deny=\"alice\"\nacl-users-allow=ALL", false),
        ("acl-users-allow=not-set", true),
        ("acl-users-allow=['alice']", true),
        ("acl-users-allow=bob,alice", true),
        ("acl-users-allow=bob\n  alice", true),
        ("acl-users-allow='bob', 'alice'", true),
        ("acl-users-allow=alice ; bob", false),
        ("acl-users-allow=ALL\nacl-users-deny=alice ; bob", false),
        ("acl-users-allow=ALL\nacl-users-deny=alice # gone", false),
        ("acl-users-allow=ALL\nacl-users-deny=alice\t# gone", false),
        ("acl-users-allow=ALL\nacl-users-deny=bob", true),
        ("acl-users-allow=ALL\nacl-users-deny=“bob”, “alice”", false),
        ("acl-users-allow=ALL\nacl-users-deny=bob|alice", false),
        ("acl-users-allow=ALL\nacl-users-deny=*", false),
    ] {
        let (profiles, _) = parse(&format!("[a]\n{rule}\n"));
        let acl = &profiles.get("a").unwrap().acl;
        let allowed = lets_alice_in(acl);
        assert_eq!(allowed, visible, "{rule}");
    }
}

#[test]
fn invalid_hosts_are_skipped_and_reported() {
    let text = "[a]\nhost=s1, s 2, s3 (fd77::3), ,s4\n[b]\nhost=\n[c]\nhost=not-set\n";
    let (profiles, problems) = parse(text);
    assert_eq!(&*profiles.get("a").unwrap().host_names, "s1,s3,s4");
    for id in ["b", "c"] {
        assert!(profiles.get(id).unwrap().hosts.is_empty());
    }
    let expected = [
        "profiles:2: [a] host: \"s 2\" is neither a host name nor an IP address; this host is left out",
        "profiles:2: [a] host: X2Go Client can't connect to the IPv6 address fd77::3; clients get the name s3",
        "profiles:4: [b] host: the profile has no host, so nobody can use it",
    ];
    assert_eq!(problems, expected);
}

#[test]
fn empty_keys_remove_inherited_ones() {
    let keys = "width=1\nfullscreen=1\nexport=/x\nacl-users-deny=ALL\nacl-users-order=allow-deny\n\
                broker-agent-query-mode=SSH\nbroker-agent-hostkey-policy=WarningPolicy\nsshport=1\n";
    let own: String = keys
        .lines()
        .map(|line| line.split('=').next().unwrap().to_owned() + "=\n")
        .collect();
    let (profiles, problems) = parse(&format!("[DEFAULT]\nhost=s1\n{keys}[a]\n{own}"));
    assert_eq!(problems, Vec::<String>::new());
    let profile = profiles.get("a").unwrap();
    assert!(lets_alice_in(&profile.acl));
    assert_eq!((profile.query_mode, profile.host_key_policy), (None, None));
    assert_eq!(profile.sshport, 22);
    let lines = lines(profile);
    for line in ["width=800", "fullscreen=0", "export=", "sshport=22"] {
        assert!(lines.contains(&line.to_owned()), "{line} of {lines:?}");
    }
}

#[test]
fn typed_fields_match_the_file() {
    let text = "[a]\nname=Farm, one\nhost=s1,s2 (10.0.0.2:2022)\nsshport=2222\ncommand=shadow\n";
    let (profiles, _) = parse(text);
    let profile = profiles.get("a").unwrap();
    assert_eq!(
        (profile.name.as_str(), profile.sshport),
        ("Farm, one", 2222)
    );
    assert_eq!(profile.hosts.len(), 2);
    assert!(!profile.is_shadow());
    let (profiles, _) = parse("[a]\ncommand=SHADOW\n");
    assert!(profiles.get("a").unwrap().is_shadow());
    assert_eq!(profiles.get("a").unwrap().sshport, 22);
    assert!(profiles.get("b").is_none());
    assert!(profiles.get("DEFAULT").is_none());
}

proptest! {
    #[test]
    fn parsing_never_panics_and_keeps_line_structure(
        odd in "((\\[[a-c]\\]|host=.{0,12}|width=.{0,4}|acl-users-(allow|deny)=.{0,6}|user=BROKER_USER|\\PC{0,12})\n){0,12}",
    ) {
        if let Ok((profiles, _)) = SessionProfiles::parse("profiles", &odd) {
            for profile in profiles.iter() {
                let header = lines(profile).swap_remove(0);
                let id = profile.id.as_str();
                // Other characters are escaped.
                if id.bytes().all(|byte| byte.is_ascii_alphanumeric()) {
                    prop_assert_eq!(&header, &format!("[{id}]"));
                }
                prop_assert!(header.starts_with('[') && header.ends_with(']'), "{}", header);
                prop_assert!(profile.hosts.iter().all(|h| !h.target().contains(['\n', ' ', '|'])));
            }
        }
    }

    #[test]
    fn invalid_profiles_do_not_affect_others(
        broken in "((\\PC{0,20}|(acl-[a-z]{5,7}-[a-z]{4,5}|host|sshport|name|broker-[a-z]{3})=.{0,9})\n){0,4}",
    ) {
        let good = "[a]\nname=A\nhost=s1\nacl-users-allow=alice\n[b]\nhost=s2,s3\n";
        // A section header in the random text would start another profile.
        let broken = broken.replace('[', "(");
        let with = format!("{good}[x]\n{broken}\nwidth=wide\n");
        let (alone, _) = parse(good);
        let (with, problems) = parse(&with);
        prop_assert!(!problems.is_empty());
        prop_assert_eq!(ids(&with), ids(&alone));
        for id in ["a", "b"] {
            let (with, alone) = (with.get(id).unwrap(), alone.get(id).unwrap());
            prop_assert_eq!(lines(with), lines(alone));
            prop_assert_eq!(&with.acl, &alone.acl);
        }
    }
}

#[test]
fn lan_speed_gets_one_note_for_each_line_that_reaches_x2goagent() {
    for (text, n_notes) in [
        ("[a]\nspeed=4", 1),
        ("speed=4\n[a]\n[b]", 1),
        ("speed=4\n[a]\nspeed=3", 0),
        // The note is about KDrive.
        ("[a]\nspeed=4\nkdrive=true", 1),
        ("[a]", 0),
    ] {
        let (_, problems) =
            SessionProfiles::parse("p", &format!("[DEFAULT]\nhost=s1\n{text}")).unwrap();
        assert_eq!(problems.len(), n_notes, "{text}: {problems:?}");
        assert!(problems.iter().all(Problem::is_note), "{problems:?}");
    }
}

#[test]
fn choice_of_kdrive_and_advice_for_it_get_a_note_about_its_crashes() {
    for (text, n_notes) in [
        ("[a]\ncommand=gnome", 1),
        ("command=CINNAMON\n[a]\n[b]", 1),
        ("command=GNOME\n[b]\nkdrive=true\n[a]", 2),
        ("[a]\ncommand=GNOME\nkdrive=true", 1),
        ("kdrive=true\n[a]\n[b]", 1),
        ("kdrive=true\n[a]\nkdrive=false", 0),
        ("[a]\ncommand=GNOME\npublished=true", 0),
        ("[a]\ncommand=KDE", 0),
    ] {
        let (profiles, problems) =
            SessionProfiles::parse("p", &format!("[DEFAULT]\nhost=s1\n{text}")).unwrap();
        assert_eq!(problems.len(), n_notes, "{text}: {problems:?}");
        assert!(problems.iter().all(Problem::is_note), "{problems:?}");
        let warns = |note: &Problem| note.to_string().contains("can crash KDrive");
        assert!(problems.iter().all(warns), "{problems:?}");
        assert!(profiles.get("a").is_some());
    }
}

#[test]
fn description_takes_prose_but_no_rule_or_setting() {
    let parse = |last: &str| {
        let text = format!(
            "[a]\ndescription = Room #214\n  Host: the lab\n  Closed on Fridays\n  {last}\nhost = s1\n"
        );
        SessionProfiles::parse("profiles", &text).unwrap().0
    };
    for last in [
        "acl-users-deny: bob",
        "acl-users-deny:bob",
        "command: XFCE",
        "other = 1",
    ] {
        let profiles = parse(last);
        let description = profiles.get("a").unwrap().description();
        assert_eq!(description, "Room #214\nHost: the lab\nClosed on Fridays");
    }
    assert!(parse("DenyUsers: bob").get("a").is_none());
}

/// Returns the line and the text of each note about a key, for a profile that ends with these lines.
fn notes_about(key: &str, lines: &str) -> Vec<(Option<u32>, String)> {
    let text = format!("[a]\nhost = s1\n{lines}\n");
    let (profiles, problems) = SessionProfiles::parse("profiles", &text).unwrap();
    assert!(profiles.get("a").is_some(), "{problems:?}");
    problems
        .into_iter()
        .filter(|problem| problem.is_note() && problem.key.as_deref() == Some(key))
        .map(|note| (note.line, note.text))
        .collect()
}

#[test]
fn line_that_is_left_out_of_a_description_gets_a_note() {
    for (line, is_left_out) in [
        ("  Phone = 4711", true),
        ("\tE=mc2", true),
        ("  type: laboratory", true),
        ("  #214 is the room", true),
        ("  ;-) Have fun", true),
        ("  [Beta]", true),
        ("  Phone: 4711", false),
        ("  Our phone = 4711", false),
        ("# A comment", false),
        ("command = MATE\n  # A comment", false),
    ] {
        let notes = notes_about("description", &format!("description = Lab\n{line}"));
        let lines = Vec::from_iter(notes.into_iter().filter_map(|(line, _)| line));
        assert_eq!(lines, Vec::from_iter(is_left_out.then_some(4)), "{line}");
    }
}

#[test]
fn icon_that_the_page_cannot_show_gets_a_note() {
    let large = format!("/9j/{}", format!("\n  {}", "A".repeat(1024)).repeat(64));
    for (icon, expected) in [
        ("/usr/share/red.png", Some("in Base64")),
        (":/img/icons/128x128/x2gosession.png", Some("in Base64")),
        ("https://example.org/red.png", Some("in Base64")),
        ("data:image/png;base64,iVBORw0KGgo=", Some("in Base64")),
        ("R0lGODlh", Some("not a PNG")),
        (&large, Some("48 KB")),
        ("iVBORw0K\n  Ggo=", Some("incomplete")),
        ("iVBORw0K\n  GgoA\ncommand=", None),
        ("iVBORw0KGgo=", None),
        ("\"iVBORw0KGgo=\"", None),
        ("@ByteArray(iVBORw0KGgo=)", None),
        ("not-set", None),
        ("", None),
    ] {
        let notes = notes_about("icon", &format!("icon = {icon}"));
        assert_eq!(notes.len(), usize::from(expected.is_some()), "{icon}");
        for ((_, note), expected) in notes.iter().zip(expected) {
            assert!(note.contains(expected), "{note}");
        }
    }
}

#[test]
fn key_of_the_agent_in_a_profile_is_named() {
    for (key, advice) in [
        ("xpra_starters", "x2gobroker-agentd.toml"),
        ("idle_session_limit", "broker-idle-limit?"),
        ("suspended-session-limit", "broker-suspended-limit?"),
        ("broker-idle-session-limit", "broker-idle-limit?"),
    ] {
        let (_, problems) = parse(&format!("[a]\nhost=s1\n{key}=2h\n"));
        assert!(problems.concat().contains(advice), "{key}: {problems:?}");
    }
}
