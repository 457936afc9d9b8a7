//! The time from the click to a usable desktop. Needs an idle machine.

use std::collections::BTreeMap;
use std::fs;
use std::time::Duration;

use tests::lab::{CLIENT_HOST, Desktop, Lab, Login};
use tests::wait::{Progress, now, wait_until};

use super::browser_figures::median;
use crate::browser_desktop::class::open_at_once;
use crate::browser_desktop::user::User;
use crate::browser_desktop::{
    FRONT_DOOR, PROFILES, SERVER, in_session, only_session, replace_desk, up_with,
};
use crate::mesh::{operate_farm, program};
use crate::site::{BROKER, LabSite};
use crate::versions::{share_optimised, share_released_optimised};

#[test]
#[ignore = "needs root and X2Go software; bench"]
fn desktop_is_usable_sooner_than_in_x2go_client() {
    let site = up_optimised(share_optimised);
    fs::write(site.lab.shared().join("echo.py"), include_str!("echo.py")).unwrap();
    replace_desk(&site, TERMINAL);
    let user = User::with_chromium(&site.lab);
    user.does(&format!(
        "resize(800, 600), log_in('{FRONT_DOOR}', 'alice')"
    ));
    let mut times = BTreeMap::<_, [Vec<Duration>; 2]>::new();
    for _ in 0..5 {
        for Step {
            name,
            button,
            colours: [before, after],
            end,
        } in STEPS
        {
            user.does(&format!(
                "visit('{FRONT_DOOR}'), devices.see_in_list('{button}')"
            ));
            let begun = now();
            user.does(&format!(
                "click('{button}'), run('python3', '/lab/echo.py', '{before}', '{after}')"
            ));
            times.entry(name).or_default()[0].push(begun.elapsed());
            finish(&site, end);
        }
        for Step {
            name,
            button,
            colours: [before, after],
            end,
        } in STEPS
        {
            // The client chooses the profile as soon as it has the list.
            let by_id = ["--no-menu", "--sessionid=office"];
            let mut client =
                Desktop::log_in_with(&site.lab, Login::new("alice", ""), &by_id).unwrap();
            let begun = now();
            if button == "Resume" {
                client.wait_for_choice().unwrap();
                client.press_resume_when_asked().unwrap();
            }
            client
                .run(&["python3", "/lab/echo.py", before, after])
                .unwrap();
            times.entry(name).or_default()[1].push(begun.elapsed());
            finish(&site, end);
            site.script(CLIENT_HOST, "pkill -KILL -x x2goclient || true");
        }
    }
    for (name, [browser, client]) in &times {
        println!("FIGURE {name}: browser {browser:.1?}, X2Go Client {client:.1?}");
    }
    let ratios = times.into_values().map(|[browser, client]| {
        assert!(browser.iter().max() < client.iter().min());
        median(browser).div_duration_f64(median(client))
    });
    let ratios = Vec::from_iter(ratios);
    println!("FIGURE ratios of the medians: {ratios:.2?}");
}

#[test]
#[ignore = "needs root and X2Go software; bench"]
fn class_has_its_desktops_sooner_than_with_the_last_release() {
    let time = |share| open_at_once(&up_optimised(share), 30).1;
    for _ in 0..2 {
        let [new, released] = [share_optimised as Share, share_released_optimised].map(time);
        println!("FIGURE 30 desktops: {new:.0?}, last release {released:.0?}");
        assert!(new < released);
    }
}

type Share = fn(&Lab, &str) -> String;

/// Starts a farm in which `share` provides the programs that take part in a start.
fn up_optimised(share: Share) -> LabSite {
    up_with(1, PROFILES, |lab| {
        for (host, name) in [
            (BROKER, "x2gobroker-daemon"),
            (SERVER, "x2gobroker-agentd"),
            (SERVER, "x2gobroker-screen"),
        ] {
            let from = share(lab, name);
            lab.exec(host, "root", &["mount", "--bind", &from, &program(name)])
                .unwrap();
        }
    })
}

/// Runs a command of x2goserver on the session, and waits until the server is quiet. If a client ends during a suspension,
/// x2goagent waits ten seconds for it.
fn finish(site: &LabSite, command: &str) {
    in_session(site, &format!("{command} {}", only_session(site, "R")));
    wait_until(|| {
        let left = site.script(
            SERVER,
            "pkill x2gosetkeyboard || true; pgrep -a -u alice 'x2go[^ar]|perl|Xtigervnc' || true
            grep -s SUSPENDING /tmp/.x2go-alice/C-*/state || true",
        );
        Progress::when(left.is_empty(), || left)
    });
    if command == "x2goterminate-session" {
        // A start would wait for the agent to report this process.
        wait_until(|| {
            let left = site.script(SERVER, "pgrep -a x2goagent || true");
            Progress::when(left.is_empty(), || left)
        });
    }
    // Otherwise, the list could still show the session as running.
    wait_until(|| {
        let listed = operate_farm(&site.lab, &["sessions"]);
        Progress::when(!listed.contains("running"), || listed)
    });
}

struct Step {
    name: &'static str,
    button: &'static str,
    colours: [&'static str; 2],
    end: &'static str,
}

const STEPS: [Step; 2] = [
    Step {
        name: "new",
        button: "Office",
        colours: ["1", "2"],
        end: "x2gosuspend-session",
    },
    Step {
        name: "resumed",
        button: "Resume",
        colours: ["2", "5"],
        end: "x2goterminate-session",
    },
];

/// Takes the colour whose number is typed.
const TERMINAL: &str = r#"exec xterm -geometry 100x40 -e bash -c 'key=1; while printf "\e[4${key}m\e[2J"; do read -sn 1 key || exit; done'"#;
