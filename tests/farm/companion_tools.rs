//! Setup of SSH between a broker and an X2Go server with the companion tools, and calls over it.

use tests::lab::{HostName, Lab, SERVICE};

use crate::site::{BROKER, LabSite, Setup};

const SERVER: HostName = HostName::server(1);
const AGENT: &str = "/usr/lib/x2go/x2gobroker-agent";

#[test]
#[ignore = "needs root and X2Go software; all"]
fn companion_tools_create_authorize_and_use_a_key() {
    let site = LabSite::up(Setup {
        servers: 1,
        open: true,
        ..Setup::default()
    });
    let run = |host: HostName, name: &str, args: &[&str]| {
        let program = format!("{}/{name}", Lab::PROGRAMS);
        let argv = [&[program.as_str()], args].concat();
        site.lab.exec(host, "root", &argv)
    };
    let created = run(BROKER, "x2gobroker-keygen", &[]).unwrap();
    assert!(created.starts_with("created "), "{created}");
    let url = ["-t", "http://broker1:8080/pubkeys/"];
    let added = run(SERVER, "x2gobroker-pubkeyauthorizer", &url).unwrap();
    assert!(added.starts_with("added: command="), "{added}");

    let test = |args: &[&str]| {
        let config = ["-C", "/etc/x2go/broker/x2gobroker.conf", "-H", "s1"];
        run(BROKER, "x2gobroker-testagent", &[&config, args].concat())
    };
    // As documented: a server with an unknown host key is not called.
    let unknown = format!("{:#}", test(&["-t", "ping"]).unwrap_err());
    assert!(unknown.contains("--add-to-known-hosts once"), "{unknown}");
    assert_eq!(test(&["-A", "-t", "ping"]).unwrap(), "OK\n");
    assert_eq!(test(&["-t", "ping"]).unwrap(), "OK\n");
    let tasks = test(&["--list-tasks"]).unwrap();
    assert!(tasks.ends_with("terminatesession\n"), "{tasks}");
    let listed = test(&["-t", "listsessions", "-u", "alice"]).unwrap();
    assert_eq!(listed, "OK\n");
    let refused = test(&["-t", "listsessions", "-u", "root"]).unwrap_err();
    let refused = format!("{refused:#}");
    assert!(refused.contains("no ordinary user"), "{refused}");
    check_forced_command(&site.lab);
}

/// The key allows only calls of the agent program, in the form of the original broker.
fn check_forced_command(lab: &Lab) {
    let ask = |command: &str| {
        let options = ["-o", "BatchMode=yes", "-o", "StrictHostKeyChecking=no"];
        let ssh = [&["ssh"][..], &options, &["x2gobroker@s1", command]].concat();
        lab.exec(BROKER, SERVICE, &ssh)
    };
    assert_eq!(ask(&format!("sh -c '{AGENT} foo ping'")).unwrap(), "OK\n");
    let line =
        "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIIIIIIIIIIIIIIIIIIIIIIIIIIIIIIIIIIIIIIIIIIII me@here";
    let add = format!("sh -c '{AGENT} alice addauthkey \"{line}\" \"%h/.x2go/authorized_keys\"'");
    assert_eq!(ask(&add).unwrap(), "OK\n");
    let keys = ["cat", ".x2go/authorized_keys"];
    let keys = lab.exec(SERVER, "alice", &keys).unwrap();
    assert_eq!(keys, format!("{line}\n"));
    let more = format!("sh -c '{AGENT} foo ping; id'");
    for refused in ["id", "sh -c 'id'", &more] {
        assert!(ask(refused).is_err(), "{refused}");
    }
}
