//! The CA is lost, and a spare or a backup is promoted.

use std::fs;
use std::net::TcpStream;
use std::os::unix::fs::MetadataExt as _;

use pki::{Role, SpareCa, certificate_problem};
use proto::Code;
use runtime::Clock;
use tests::binaries::binary;
use tests::process::{command, run, run_with_input};
use tests::site::BROKER;
use tests::wait::{Progress, wait_until};

use super::{Ca, JoinedFarm, MEMBERS, SHORT_LIFE};

#[test]
fn expired_farm_says_why_and_comes_back_with_its_spare() {
    let mut joined = JoinedFarm::with_certificates(SHORT_LIFE);
    let JoinedFarm { ca, farm, .. } = &mut joined;
    farm.wait_for_server("first", None);
    let host = farm.site.path(BROKER);
    let folder = farm.site.path("");
    let member = |role: &str, node: &str| folder.join(node).join("etc/x2go/pki").join(role);
    let spare = SpareCa::below(&host);
    let store_spare = |ca: &Ca| {
        let mut store = command(binary("x2gobroker-ca").unwrap());
        store.args(["store-spare", "--root"]).arg(&host);
        let stored = run_with_input(&mut store, &ca.run("export", &[])).unwrap();
        assert!(stored.status.success(), "{stored:?}");
    };
    store_spare(ca);
    let copy = fs::metadata(spare.directory().join("ca.pem")).unwrap();
    assert_eq!(copy.mode() & 0o077, 0, "others can read the CA's key");
    let program = |name: &str, dir: &str| {
        let mut program = command(binary("x2gobroker-ca").unwrap());
        program.args([name, "--dir"]).arg(folder.join(dir));
        program
    };
    let promote = |dir| run(program("promote", dir).arg("--root").arg(&host));
    let refused = format!("{:#}", promote("second").unwrap_err());
    assert!(refused.contains("still answers"), "{refused}");
    ca.run("revoke", &["s2"]);
    let list = || fs::read_to_string(member("auth", BROKER).join("revoked")).unwrap_or_default();
    wait_until(|| Progress::when(list().contains("excluded * s2"), list));

    ca.process.kill().unwrap();
    fs::rename(folder.join("ca"), folder.join("lost")).unwrap();
    let problem = || {
        certificate_problem(
            &member("broker", BROKER),
            Role::Broker,
            None,
            &Clock::system(),
        )
    };
    wait_until(|| {
        let is_outage = problem().is_some_and(|it| it.code == Code::CaUnreachable && it.is_error());
        Progress::when(is_outage, || format!("{:?}", problem()))
    });
    assert!(
        problem()
            .unwrap()
            .text
            .contains(&ca.address.port().to_string())
    );
    let http = farm.http;
    wait_until(|| {
        Progress::when(TcpStream::connect(http).is_err(), || {
            "the broker takes clients".to_owned()
        })
    });

    // All hosts share 127.0.0.1, so the broker's host gets another address by hand.
    for (role, node) in MEMBERS.into_iter().chain([("auth", BROKER)]) {
        fs::write(member(role, node).join("brokers"), "127.0.0.9 127.0.0.9\n").unwrap();
    }
    let said = promote("ca").unwrap();
    assert!(
        said.contains("min ago") && said.contains("copy: agent s2"),
        "{said}"
    );
    assert!(!spare.exists() && promote("ca").is_err());
    let port = ca.address.port();
    *ca = Ca::start(&farm.site, &format!("127.0.0.9:{port}"), &[]);
    wait_until(|| Progress::retry(TcpStream::connect(http).map_err(anyhow::Error::from)));
    farm.wait_for_server("first", None);
    let end = pki::certificate_end(&member("agent", "s1")).unwrap();
    assert!(
        end.as_secs() <= Clock::system().now().as_secs() + 10,
        "the lifetime has changed"
    );

    let log = folder.join("lost/issued.log");
    fs::write(
        &log,
        fs::read_to_string(&log)
            .unwrap()
            .replace("127.0.0.1", "127.0.0.9"),
    )
    .unwrap();
    let mut old = farm.site.start(
        "old",
        program("serve", "lost").arg(format!("--listen=127.0.0.8:{port}")),
    );
    wait_until(|| Progress::when(!old.is_running(), || "the old CA runs".to_owned()));
    assert_eq!(
        program("members", "lost").output().unwrap().status.code(),
        Some(78)
    );

    store_spare(ca);
    let outdated = || spare.problem(&member("broker", BROKER));
    assert_eq!(outdated(), None);
    ca.run("rotate", &[]);
    wait_until(|| {
        Progress::when(outdated().is_some(), || {
            "the spare counts as current".to_owned()
        })
    });
}

#[test]
fn backup_from_before_a_promotion_keeps_later_revocations_and_renews_the_farm() {
    let mut joined = JoinedFarm::with_certificates(SHORT_LIFE);
    let JoinedFarm { ca, farm, .. } = &mut joined;
    farm.wait_for_server("first", None);
    let folder = farm.site.path("");
    let member = |role: &str, node: &str| folder.join(node).join("etc/x2go/pki").join(role);
    let (dir, backup) = (folder.join("ca"), folder.join("backup"));
    let copy = |from, to| run(command("cp").arg("-a").arg(from).arg(to)).unwrap();
    let promote = || {
        let mut promote = command(binary("x2gobroker-ca").unwrap());
        promote.args(["promote", "--restored", "--dir"]).arg(&dir);
        run(promote.arg("--root").arg(folder.join(BROKER)))
    };
    let address = ca.address.to_string();
    let wait_for_renewal = || {
        let end = || pki::certificate_end(&member("agent", "s1")).unwrap();
        let before = end();
        wait_until(|| Progress::when(end() > before, || "s1 has not renewed".to_owned()));
    };

    ca.process.kill().unwrap();
    copy(&dir, &backup);
    promote().unwrap();
    *ca = Ca::start(&farm.site, &address, &[]);
    wait_for_renewal();
    ca.run("revoke", &["s2"]);
    let list = || fs::read_to_string(member("auth", BROKER).join("revoked")).unwrap_or_default();
    wait_until(|| Progress::when(list().contains("excluded * s2"), list));

    ca.process.kill().unwrap();
    fs::remove_dir_all(&dir).unwrap();
    copy(&backup, &dir);
    assert!(ca.run("members", &[]).contains("s2"));
    let said = promote().unwrap();
    assert!(
        said.contains("copy: agent s2") && said.contains("The earlier files are in"),
        "{said}"
    );
    *ca = Ca::start(&farm.site, &address, &[]);
    wait_for_renewal();
    let members = ca.run("members", &[]);
    assert!(
        members.contains("s1") && !members.contains("s2"),
        "{members}"
    );
    farm.wait_for_server("first", None);
}
