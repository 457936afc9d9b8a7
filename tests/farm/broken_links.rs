//! A replica that can't reach one server, and one that can't reach any.

use tests::faults::{Conditions, Fault, Packets};
use tests::lab::{Call, HostName, SERVICE};
use tests::wait::{Progress, wait_until};

use crate::firewall;
use crate::mesh::{OPERATOR, program};
use crate::site::{BROKER, LabSite, Setup};

const OTHER_BROKER: HostName = HostName::broker(2);

fn cut(a: &[HostName], b: &[HostName]) -> Conditions {
    Conditions(vec![Fault::Cut(a.to_vec(), b.to_vec(), Packets::All)])
}

/// Returns the lines of `doctor` about links, as an operator on the other broker host sees them.
fn broken_links(site: &LabSite) -> Vec<String> {
    let doctor = format!(
        "{} --identity {OPERATOR} --replica broker1 doctor || true",
        program("x2gobrokerctl")
    );
    let output = site
        .lab
        .exec(BROKER, SERVICE, &["sh", "-c", &doctor])
        .unwrap();
    let lines = output.lines().filter(|line| line.contains("link from"));
    lines.map(str::to_owned).collect()
}

#[test]
#[ignore = "needs root and X2Go software; all"]
fn replica_resumes_a_desktop_through_another_one_and_names_the_broken_link() {
    let site = LabSite::up(Setup {
        brokers: 2,
        servers: 2,
        profiles: terminal_profiles!(
            "[farm]\nname=Farm\nhost=s1,s2\n[first]\nname=First\nhost=s1\n"
        ),
        ..Setup::default()
    });
    let broken = cut(&[OTHER_BROKER], &[HostName::server(1)]);
    firewall::change(&site.lab, &Conditions::default(), &broken);
    let (desktop, session) = site.start_session(BROKER, "alice", "First");
    let (taken_over, resumed) = site.start_session(OTHER_BROKER, "alice", "Farm");
    assert_eq!(resumed, session);
    drop((desktop, taken_over));

    let wait_for_lines = |expected: &[&str]| {
        wait_until(|| {
            let lines = broken_links(&site);
            Progress::when(lines == expected, || format!("{lines:?}"))
        });
    };
    wait_for_lines(&[
        "s1: link from broker2: broken, although other brokers reach this server; check the routes and \
         firewalls between them, for port 7464",
    ]);
    firewall::change(&site.lab, &broken, &Conditions::default());
    wait_for_lines(&[]);
    site.wait_until_logged(OTHER_BROKER, &["direct again", "node=s1"]);
}

#[test]
#[ignore = "needs root and X2Go software; all"]
fn replica_without_servers_refuses_clients_unless_the_others_have_none_either() {
    let mut site = LabSite::up(Setup {
        brokers: 2,
        servers: 2,
        open: true,
        ..Setup::default()
    });
    let (brokers, servers) = (site.lab.brokers(), site.lab.servers());
    let is_refused = |call: &Call| call.answer.as_ref().is_err_and(|it| it.contains("refused"));
    let expect = |site: &LabSite, readiness: &str, is_expected: &dyn Fn(&Call) -> bool| {
        wait_until(|| {
            let readyz = site.script(BROKER, "curl -s http://127.0.0.1:7466/readyz || true");
            let call = site.caller.select(BROKER, "alice", "farm");
            Progress::when(readyz.starts_with(readiness) && is_expected(&call), || {
                format!("{readyz}: {call:?}")
            })
        });
    };
    let mut before = Conditions::default();
    let mut change = |site: &LabSite, now: Conditions| {
        firewall::change(&site.lab, &before, &now);
        before = now;
    };

    change(&site, cut(&[BROKER], &servers));
    expect(&site, "cut off", &is_refused);

    change(&site, cut(&brokers, &servers));
    expect(&site, "ok", &|call| {
        call.server().is_ok_and(|it| it.contains("no-X2Go-Server"))
    });

    // It remembers the other replica, which it can't ask after this start.
    wait_until(|| {
        let saved = site.script(
            BROKER,
            &format!("cat {}/servers || true", crate::mesh::STATE),
        );
        Progress::when(saved.contains("peer_seen") && saved.contains("s2"), || {
            saved
        })
    });
    site.replica(BROKER).kill().unwrap();
    change(
        &site,
        cut(&[BROKER], &[&servers[..], &[OTHER_BROKER]].concat()),
    );
    site.start_replica(BROKER);
    expect(&site, "cut off", &is_refused);

    change(&site, Conditions::default());
    expect(&site, "ok", &|call| {
        call.server().is_ok_and(|it| ["s1", "s2"].contains(&it))
    });
}
