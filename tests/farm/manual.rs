//! The output of commands that the manual shows. With `UPDATE_EXPECT=1`, the test writes it into the pages.

use std::fs;
use std::path::Path;

use tests::lab::HostName;
use tests::wait::{Progress, wait_until};

use crate::operator_commands::{masked, run};
use crate::site::{BROKER, LabSite, Setup};

#[test]
#[ignore = "needs root and X2Go software"]
fn pages_show_what_the_commands_print() {
    let mut site = LabSite::up(Setup {
        brokers: 2,
        servers: 3,
        open: true,
        profiles: PROFILES,
        ..Setup::default()
    });
    site.wait_until_placing(BROKER);
    run(&site.lab, "x2gobrokerctl drain s3 --reason 'new disks'");
    wait_until(|| {
        let status = run(&site.lab, "x2gobrokerctl status");
        Progress::when(status.contains("draining"), || status)
    });
    let answer = site.caller.select(BROKER, "alice", "farm");
    answer.server().unwrap();
    check(&site, "operate.md", "explain alice", "excluded s3");

    site.script(
        HostName::server(2),
        "mount -t tmpfs -o size=64k,mode=1777 full /tmp",
    );
    check(&site, "operate.md", "status", "\ns2: /tmp is full");
    check(&site, "troubleshooting.md", "doctor", "s2: /tmp is full");

    let forbid = "printf 'Match Group team-b\\nAllowTcpForwarding no\\n' >>/etc/ssh/sshd_config";
    site.script(HostName::server(1), forbid);
    check(
        &site,
        "troubleshooting.md",
        "check-login carol --profile team",
        "AllowTcpForwarding",
    );
}

/// Waits until the output of a command contains `awaited`, and is what a page shows below this command.
fn check(site: &LabSite, page: &str, arguments: &str, awaited: &str) {
    let command = format!("x2gobrokerctl {arguments}");
    let path = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../docs")
        .join(page);
    let text = fs::read_to_string(&path).unwrap();
    let start = format!("```console\n# {command}\n");
    let (before, rest) = text.split_once(&start).unwrap();
    let (shown, after) = rest.split_once("```").unwrap();
    let is_updating = std::env::var_os("UPDATE_EXPECT").is_some();
    let printed = wait_until(|| {
        let printed = run(&site.lab, &command);
        let is_shown = printed.lines().map(shape).eq(shown.lines().map(shape));
        if printed.contains(awaited) && (is_shown || is_updating) {
            Progress::Ready(printed)
        } else {
            Progress::NotYet(format!("{page} does not show:\n{printed}"))
        }
    });
    if is_updating {
        fs::write(path, format!("{before}{start}{printed}```{after}")).unwrap();
    }
}

/// Removes what differs between runs, such as the load and the choice between equal servers.
fn shape(line: &str) -> String {
    masked(line).replace(char::is_numeric, "")
}

const PROFILES: &str = "\
[farm]
host=@all
command=TERMINAL

[team]
host=s1
command=TERMINAL
acl-groups-allow=team-b
";
