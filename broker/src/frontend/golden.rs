//! Test helpers that read recordings of x2gobroker 0.0.4.3. Each case has a folder in `tests/golden`.

use crate::profiles::{PlainValues, SessionProfiles};
use crate::requests::list_sessions::{Listed, ListedSession};

/// Returns the text of a file of a case.
pub(crate) fn file(case: &str, name: &str) -> String {
    let data = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/golden");
    let path = format!("{data}/{case}/{name}");
    std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{path}: {error}"))
}

/// Returns the body of a recorded answer.
pub(crate) fn body(case: &str, name: &str) -> String {
    let answer = file(case, name);
    let (_, body) = answer.split_once("\r\n\r\n").expect("a message has a head");
    body.to_owned()
}

/// Parses the profiles of a case, with values as in x2gobroker 0.0.4.3.
pub(crate) fn profiles(case: &str) -> SessionProfiles {
    let text = file(case, "sessionprofiles.conf");
    let parsed = SessionProfiles::parse_with(PlainValues::Raw, "profiles", &text);
    parsed.expect(case).0
}

/// Lists all profiles. `session` returns the session of the profile with this ID.
pub(crate) fn listed<'a>(
    profiles: &'a SessionProfiles,
    session: impl Fn(&str) -> Option<ListedSession>,
) -> Vec<Listed<'a>> {
    let listed = profiles.iter().map(|profile| Listed {
        profile,
        session: session(profile.id.as_str()),
        counts: None,
        remark: None,
        autologin: false,
        has_code: false,
        shows_all_hosts: false,
        revoked_hosts: Vec::new(),
    });
    listed.collect()
}
