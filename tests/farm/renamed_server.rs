//! A server that gets another name, as for a directory service, while session profiles have the old one.

mod with_sessions;

use tests::lab::{ClientRelease, HostName};
use tests::wait::{Progress, wait_until};

use crate::mesh::{enrol, operate_farm};
use crate::site::{BROKER, LabSite, Setup};

const RENAMED: HostName = HostName::server(1);

#[test]
#[ignore = "needs root and X2Go software; all"]
fn users_of_a_renamed_server_resume_their_sessions() {
    let mut site = LabSite::up(Setup {
        servers: 2,
        open: true,
        ..Setup::default()
    });
    site.wait_until_placing(BROKER);
    site.kill_agent(RENAMED);
    site.script(RENAMED, "hostname ts-berlin");
    enrol(&site.lab, RENAMED, "agent", "ts-berlin");
    site.start_agent(RENAMED);
    operate_farm(&site.lab, &["drain", "s2"]);
    wait_until(|| {
        let call = site.caller.select(BROKER, "alice", "farm");
        Progress::when(call.server().is_ok_and(|server| server == "s1"), || {
            format!("{call:?}")
        })
    });
    let (_desktop, session) = site.start_session(BROKER, "alice", "Farm");
    operate_farm(&site.lab, &["undrain", "s2"]);
    let _desktops = ClientRelease::ALL.map(|release| {
        site.lab.use_client(release).unwrap();
        let (desktop, resumed) = site.start_session(BROKER, "alice", "Farm");
        assert_eq!(resumed, session);
        desktop
    });
}
