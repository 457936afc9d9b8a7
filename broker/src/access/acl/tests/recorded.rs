//! Compares the visible profiles with recorded answers of x2gobroker 0.0.4.3.

use super::client;
use crate::access::acl::{Asker, ClientName, ClientNames};
use crate::access::names::Matching;
use crate::frontend::golden;

/// Returns the IDs of the profiles in an answer.
fn ids(body: &str) -> Vec<&str> {
    let lines = body.lines();
    let ids = lines.filter_map(|line| line.strip_circumfix('[', ']'));
    ids.collect()
}

#[test]
fn visible_profiles_match_the_original_except_for_its_known_bugs() {
    let groups = Matching::certain(&["team-a"]);
    let desk = ClientName::parse("client").unwrap();
    let client_names = ClientNames::from_iter([(desk, vec![client("10.77.0.20")])]);
    // The original ignores acl-any-order and hides profiles with host names or ranges,
    // against its own documentation.
    let any_order = "09-group-allow-team-a-deny-all-AD";
    let (by_name, by_range) = ("15-client-hostname", "20-client-range-glob");
    for (case, user, address, more) in [
        (
            "acl-alice",
            "alice",
            "10.77.0.20",
            &[any_order, by_name, by_range][..],
        ),
        (
            "acl-bob",
            "bob",
            "10.77.0.20",
            &[any_order, by_name, by_range],
        ),
        (
            "acl-alice-other-ip",
            "alice",
            "10.77.0.21",
            &[any_order, by_range],
        ),
    ] {
        let profiles = golden::profiles(case);
        let asker = Asker {
            user: Some(&Matching::certain(&[user])),
            groups: Some(&groups),
            client: Some(client(address)),
            client_names: &client_names,
        };
        let recorded = golden::body(case, "response.http");
        let mut expected = ids(&recorded);
        expected.extend(more);
        expected.sort_unstable();
        let visible = profiles.iter().filter(|profile| profile.acl.allows(&asker));
        let visible: Vec<&str> = visible.map(|profile| profile.id.as_str()).collect();
        assert_eq!(visible, expected, "{case}");
    }
}
