//! xpra sessions on servers whose agent does not answer for a moment.

use std::os::unix::fs::fchown;
use std::os::unix::net::UnixListener;
use std::thread;
use std::time::Duration;

use pki::{ChannelLimits, Expect, Role, mesh_channel};
use proto::v1::XpraSessionsRequest;
use proto::v1::farm_client::FarmClient;
use tests::process::{command, run};
use tests::wait::{Progress, wait_until};

use crate::small_farm::{Plan, SmallFarm, is_placed};

/// Longer than replicas wait for other answers of an agent.
const STALL: Duration = Duration::from_secs(1);
const NOBODY: u32 = 65534;

#[test]
fn session_is_found_while_its_agent_stalls_or_restarts() {
    let mut farm = SmallFarm::up(Plan {
        servers: &[],
        ..Plan::ONE_SERVER
    });
    let site = &farm.site;
    let config = site.agent("s1", &[farm.seed]);
    let mut server = site.start_server("s1", &config);
    let folder = site.path("xpra");
    std::fs::create_dir(&folder).unwrap();
    let session = UnixListener::bind(folder.join("s1-4242")).unwrap();
    // root has no sessions, but may give this one away.
    let user = match fchown(&session, Some(NOBODY), None) {
        Ok(()) => "nobody".to_owned(),
        Err(_not_root) => run(command("id").arg("-un")).unwrap().trim_end().to_owned(),
    };
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let displays = || {
        let identity = site.identity("gateway", "gw1");
        runtime.block_on(async {
            let limits = ChannelLimits::default();
            let expect = Expect::AnyOf(&[Role::Broker]);
            let mut replica = FarmClient::new(mesh_channel(farm.seed, expect, identity, limits));
            let user = user.clone();
            let answer = replica
                .xpra_sessions(XpraSessionsRequest {
                    login_name: user.clone(),
                    user,
                    ..XpraSessionsRequest::default()
                })
                .await;
            let servers = answer.unwrap().into_inner().servers;
            servers
                .into_iter()
                .flat_map(|server| server.displays)
                .collect::<Vec<u32>>()
        })
    };
    wait_until(|| {
        let list = site.ctl(&[farm.seed]).arg("sessions").output().unwrap();
        let list = String::from_utf8(list.stdout).unwrap();
        Progress::when(list.contains("xpra:4242:"), || list.clone())
    });
    assert!(displays().contains(&4242));
    let agent = &server.agent;
    agent.signal("STOP").unwrap();
    thread::scope(|scope| {
        scope.spawn(|| {
            thread::sleep(STALL);
            agent.signal("CONT").unwrap();
        });
        assert!(displays().contains(&4242));
    });
    // After an X2Go login without an answer, the replica avoids this server for some seconds.
    farm.wait_for_server("farm", None);
    agent.signal("STOP").unwrap();
    assert!(!is_placed(&farm.select("bob", "farm")));
    agent.signal("CONT").unwrap();
    assert!(displays().contains(&4242));

    server.agent.terminate().unwrap();
    server.agent.wait_exit().unwrap();
    farm.daemon.wait_for_log(&["member left"]).unwrap();
    let same_port = config.set("listen", server.mesh.to_string());
    thread::scope(|scope| {
        let found = scope.spawn(displays);
        thread::sleep(STALL);
        let _restarted = site.start_agent("s1", &same_port);
        assert!(found.join().unwrap().contains(&4242));
    });
}
