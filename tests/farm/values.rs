//! Special characters in session profiles, read from the screen of x2goclient.
//!
//! As a control the test also uses the raw format of x2gobroker 0.0.4.3, which garbles them.

use tests::lab::{ClientRelease, Desktop, Login};

use crate::site::{BROKER, LabSite, Setup};

#[test]
#[ignore = "needs root and X2Go software; all"]
fn x2goclient_shows_and_starts_profiles_with_special_characters() {
    let setup = Setup {
        open: true,
        profiles: PROFILES,
        ..Setup::default()
    };
    let site = LabSite::up(setup);
    for release in ClientRelease::ALL {
        site.lab.use_client(release).unwrap();
        let shown = shown_after_login(&site);
        for name in NAMES {
            let is_shown = shown.iter().any(|text| text == name);
            assert!(is_shown, "{release:?}: {name} of {shown:#?}");
        }
    }
    // --session=NAME starts the profile with exactly this name; selectsession then contains its
    // ID, which is not ASCII either.
    let _desktop = Desktop::log_in(&site.lab, Login::new("alice", NAMES[0])).unwrap();
    site.wait_until_logged(BROKER, &["user=alice", "profile=Büro; 1"]);

    site.reconfigure(Setup {
        settings: &[("global", "plain-values", "raw")],
        ..setup
    });
    let shown = shown_after_login(&site);
    for name in NAMES {
        assert!(!shown.iter().any(|text| text == name), "{name}: {shown:#?}");
    }
    // In the raw format a semicolon ends the value, and UTF-8 is read as Latin-1.
    for cut in ["Semi", "GrÃ¼n"] {
        assert!(shown.iter().any(|text| text == cut), "{cut}: {shown:#?}");
    }
}

/// Returns all texts that x2goclient shows after it got the profiles.
fn shown_after_login(site: &LabSite) -> Vec<String> {
    let desktop = Desktop::log_in_with_texts(&site.lab, Login::new("alice", "")).unwrap();
    desktop.wait_for_text(LAST).unwrap()
}

/// The profile names in [`PROFILES`] that need quoting or decoding.
const NAMES: [&str; 5] = [
    r#"Ünïcödé, "quotes"; \ and 'single'"#,
    "Semi;colon",
    "Grün",
    "C:\\new €fé 😀",
    "Two lines",
];

/// The last profile; both formats show it correctly.
const LAST: &str = "Plain";

const PROFILES: &str = r#"
[DEFAULT]
usebrokerpass=true
[Büro; 1]
name=Ünïcödé, "quotes"; \ and 'single'
host=s1
[b]
name=Semi;colon
host=s1
[c]
name=Grün
host=s1
[d]
name=C:\new €fé 😀
host=s1
[e]
name=Two
  lines
host=s1
[z]
name=Plain
host=s1
"#;
