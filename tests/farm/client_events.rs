//! Session events that x2goclient sends.

use tests::lab::ClientRelease;

use crate::mesh::operate;
use crate::requests::USED_BEFORE;
use crate::site::{BROKER, LabSite};

#[test]
#[ignore = "needs root and X2Go software; all"]
fn x2goclient_reports_events_until_its_session_is_terminated() {
    let site = LabSite::open(&[
        ("global", "client-events", "true"),
        ("global", "client-live-event", "2"),
    ]);
    for release in ClientRelease::ALL {
        println!("{release:?}");
        site.lab.use_client(release).unwrap();
        let (_desktop, session) = site.start_session(BROKER, "alice", "Farm");
        let wait_for = |event: &str| {
            let event = format!("event={event}");
            site.wait_until_logged(BROKER, &["client event", &session.id, &event]);
        };
        for event in ["CONNECTING", "CONNECTED", "ALIVE"] {
            wait_for(event);
        }
        operate(&site.lab, session.server, &["terminate", &session.id]);
        wait_for("FINISHED");
    }
    // x2goclient sends events without waiting for the answer to the previous one.
    let refused = site.logged(BROKER, &[USED_BEFORE]);
    assert!(refused.is_empty(), "{refused:#?}");
}
