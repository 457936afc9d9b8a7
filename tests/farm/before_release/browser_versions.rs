//! Pages, brokers and servers of the released version and of this one, in every mix.

use proto::screen::PROGRAM;
use tests::lab::{HostName, Lab};
use tests::wait::{Progress, wait_until};

use crate::browser_desktop::files::profiles_with_files;
use crate::browser_desktop::user::User;
use crate::browser_desktop::{
    FRONT_DOOR, SERVER, only_session, open_office, up_with, wait_until_typed,
};
use crate::mesh::{operate_farm, program};
use crate::site::{BROKER, LabSite};
use crate::versions::{RELEASED, share_released_program};

/// The folders with the programs of each version.
const VERSIONS: [&str; 2] = [Lab::SHARED, Lab::TOOLS];
const DAEMON: &str = "x2gobroker-daemon";
const AGENT: &str = "x2gobroker-agentd";

#[test]
#[ignore = "needs root and X2Go software; all"]
fn desktop_is_shown_in_every_mix_of_versions() {
    let site = &up_with_both_versions();
    let user = User::with_chromium(&site.lab);
    let n_shown = || site.logged(BROKER, &["a browser shows a desktop"]).len();
    let mut typed = String::new();
    open_office(&user);
    for page in VERSIONS {
        // The page stays loaded, and reconnects by itself.
        let before = n_shown();
        run(site, BROKER, page);
        wait_until(|| Progress::when(n_shown() > before, String::new));
        user.does("desktop(), reload()");
        let version = site.script(BROKER, "/proc/$(pgrep -of ^/run/version/)/exe --version");
        assert_eq!(version.contains(RELEASED), page == Lab::SHARED, "{version}");
        for server in VERSIONS {
            site.script(
                SERVER,
                &format!("ln -sf {server}/x2gobroker-screen {PROGRAM}"),
            );
            run(site, SERVER, server);
            for broker in VERSIONS {
                let before = n_shown();
                run(site, BROKER, broker);
                wait_until(|| Progress::when(n_shown() > before, || user.does("text()")));
                user.does("desktop(), click_desktop(50, 50), press('Adiaeresis', 'b', 'Return')");
                typed.push_str("Äb\n");
                wait_until_typed(site, &typed);
                println!("shown: page of {page}, broker of {broker}, server of {server}");
            }
        }
    }
}

#[test]
#[ignore = "needs root and X2Go software; all"]
fn errors_of_a_server_are_shown_by_a_broker_of_the_other_version() {
    let site = &up_with_both_versions();
    site.script(
        SERVER,
        "cd /home/alice; install -d -o alice job; install -m 0 /dev/null job/private",
    );
    let user = User::with_chromium(&site.lab);
    let n_shown = || site.logged(BROKER, &["a browser shows a desktop"]).len();
    open_office(&user);
    for (broker, server) in [(Lab::TOOLS, Lab::SHARED), (Lab::SHARED, Lab::TOOLS)] {
        site.script(
            SERVER,
            &format!("ln -sf {server}/x2gobroker-screen {PROGRAM}"),
        );
        let before = n_shown();
        run(site, SERVER, server);
        run(site, BROKER, broker);
        wait_until(|| Progress::when(n_shown() > before, || user.does("text()")));
        user.does("desktop(), reload(), devices.accept_downloads(), click('Files'), click('job/'), click('private')");
        user.does("see('Permission denied.'), click('Download folder'), see('type or name: job/private.')");
        assert!(!user.does("text()").contains(".."));
        site.script(SERVER, "touch /home/alice/broken");
        operate_farm(&site.lab, &["terminate", &only_session(site, "R")]);
        user.does(
            "see('was ended on'), click('Start a new desktop'), see('ended right after its start')",
        );
        site.script(SERVER, "rm /home/alice/broken");
        user.does(&format!(
            "visit('{FRONT_DOOR}sessions/desktop?profile=office'), desktop()"
        ));
    }
}

fn up_with_both_versions() -> LabSite {
    up_with(1, &profiles_with_files(), |lab| {
        for name in [DAEMON, AGENT, "x2gobroker-screen"] {
            share_released_program(lab, name);
        }
        for (host, name) in [(BROKER, DAEMON), (SERVER, AGENT)] {
            let argv = ["sh", "-ec", SUPERVISE, "sh", &program(name), Lab::TOOLS];
            lab.exec(host, "root", &argv).unwrap();
        }
    })
}

/// Restarts the broker or the agent, with the programs in this folder.
fn run(site: &LabSite, host: HostName, folder: &str) {
    let restart = "pkill -KILL -f '^/run/version/x2gobroke[r]'";
    site.script(host, &format!("ln -sfn {folder} /run/version; {restart}"));
}

/// Replaces the program $1 by a script that runs it from /run/version, and again whenever it is killed.
const SUPERVISE: &str = r#"
ln -s "$2" /run/version
printf '#!/bin/sh\nwhile /run/version/%s "$@"; status=$?; [ $status = 137 ]; do :; done\nexit $status\n' "${1##*/}" >/tmp/supervisor
chmod 755 /tmp/supervisor
mount --bind /tmp/supervisor "$1""#;
