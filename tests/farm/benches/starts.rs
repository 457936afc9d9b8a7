//! The time from the click to a usable desktop. Needs an idle machine.

use std::collections::BTreeMap;
use std::fs;
use std::time::Duration;

use tests::lab::{CLIENT_HOST, Desktop, Lab, Login, NO_PRIORITY_FOR_STARTS};
use tests::wait::{Progress, now, wait_until};

use super::browser_figures::median;
use crate::browser_desktop::class::open_at_once;
use crate::browser_desktop::user::User;
use crate::browser_desktop::{
    FRONT_DOOR, PROFILES, SERVER, in_session, only_session, replace_desk, up_on_debian_12, up_with,
};
use crate::mesh::{operate_farm, program};
use crate::site::{BROKER, LabSite};
use crate::versions::share_optimised;
use crate::x2goserver_starts::start_and_resume_at_once;

#[test]
#[ignore = "needs root and X2Go software; bench"]
fn both_clients_have_a_usable_desktop_sooner_than_on_an_untuned_server() {
    let site = up_with(1, PROFILES, replace_programs);
    fs::write(site.lab.shared().join("echo.py"), include_str!("echo.py")).unwrap();
    replace_desk(&site, TERMINAL);
    let user = User::with_chromium(&site.lab);
    user.does(&format!(
        "resize(800, 600), log_in('{FRONT_DOOR}', 'alice')"
    ));
    let mut times = BTreeMap::<_, [Vec<Duration>; 3]>::new();
    let mut measure = |column: usize, open: &dyn Fn(&Step) -> Duration| {
        for step in &STEPS {
            times.entry(step.name).or_default()[column].push(open(step));
        }
    };
    for _ in 0..5 {
        measure(0, &|step| time_in_browser(&site, &user, step));
        measure(1, &|step| time_in_x2go_client(&site, step));
        site.script(
            SERVER,
            "sed -i.tuned /tune-x2goserver/d /etc/x2go/x2goagent.options",
        );
        measure(2, &|step| time_in_x2go_client(&site, step));
        site.script(
            SERVER,
            "cd /etc/x2go; mv x2goagent.options.tuned x2goagent.options",
        );
    }
    for (name, [browser, client, peer]) in &times {
        println!(
            "FIGURE {name}: browser {browser:.2?}, X2Go Client {client:.2?}, untuned {peer:.2?}"
        );
    }
    for (name, [browser, client, peer]) in times {
        assert!(browser.iter().max() < peer.iter().min());
        let peer = median(peer);
        let ratios = [browser, client].map(|times| median(times).div_duration_f64(peer));
        println!("FIGURE {name}: ratios of the medians {ratios:.2?}");
        assert!(ratios[1] < if name == "new" { 0.6 } else { 1.0 });
    }
}

#[test]
#[ignore = "needs root and X2Go software; bench"]
fn application_echoes_a_key_as_soon_as_a_desktop() {
    let profiles = format!(
        "{PROFILES}[single]\nname=Single\nrootless=true\nbroker-browser-kinds=application\n"
    );
    let site = up_with(1, &profiles, replace_programs);
    fs::write(site.lab.shared().join("echo.py"), include_str!("echo.py")).unwrap();
    replace_desk(&site, TERMINAL);
    let user = User::with_chromium(&site.lab);
    user.does(&format!(
        "resize(800, 600), log_in('{FRONT_DOOR}', 'alice')"
    ));
    let mut times = BTreeMap::<_, [Vec<Duration>; 2]>::new();
    for _ in 0..5 {
        for (column, button) in ["Office", "Single"].into_iter().enumerate() {
            let [new, resumed] = STEPS;
            for step in [Step { button, ..new }, resumed] {
                times.entry(step.name).or_default()[column]
                    .push(time_in_browser(&site, &user, &step));
            }
        }
    }
    for (name, [desktop, application]) in times {
        println!("FIGURE {name}: desktop {desktop:.2?}, application {application:.2?}");
        assert!(median(application) < median(desktop).mul_f64(1.2));
    }
}

fn time_in_browser(site: &LabSite, user: &User<'_>, step: &Step) -> Duration {
    let Step {
        button,
        colours: [before, after],
        ..
    } = step;
    user.does(&format!(
        "visit('{FRONT_DOOR}'), devices.see_in_list('{button}')"
    ));
    let begun = now();
    user.does(&format!(
        "click('{button}'), run('python3', '/lab/echo.py', '{before}', '{after}')"
    ));
    let took = begun.elapsed();
    finish(site, step.end);
    if user.does("wait(failure, 'the end')").contains("logged out") {
        user.does(&format!("log_in('{FRONT_DOOR}', 'alice')"));
    }
    took
}

fn time_in_x2go_client(site: &LabSite, step: &Step) -> Duration {
    // The client chooses the profile as soon as it has the list.
    let by_id = ["--no-menu", "--sessionid=office"];
    let mut client = Desktop::log_in_with(&site.lab, Login::new("alice", ""), &by_id).unwrap();
    let begun = now();
    if step.button == "Resume" {
        client.wait_for_choice().unwrap();
        client.press_resume_when_asked().unwrap();
    }
    let [before, after] = step.colours;
    client
        .run(&["python3", "/lab/echo.py", before, after])
        .unwrap();
    let took = begun.elapsed();
    finish(site, step.end);
    site.script(CLIENT_HOST, "pkill -KILL -x x2goclient || true");
    took
}

#[test]
#[ignore = "needs root and X2Go software; bench"]
fn thirty_x2go_clients_start_at_once_and_resume() {
    let site = up_on_debian_12(1, PROFILES, replace_programs);
    println!(
        "FIGURE 30 desktops of X2Go Client: {:.0?}",
        start_and_resume_at_once(&site, 30)
    );
}

#[test]
#[ignore = "needs root and X2Go software; bench"]
fn class_has_its_desktops_sooner_with_the_shortcuts() {
    let time = |setting| {
        let site = up_with(1, PROFILES, replace_programs);
        site.script(SERVER, &format!("echo '{setting}' >>/etc/environment"));
        open_at_once(&site, 30).1
    };
    for _ in 0..2 {
        let [with, without] = ["", "X2GOBROKER_SHORTCUTS=no"].map(time);
        println!("FIGURE 30 desktops: {with:.0?}, without the shortcuts {without:.0?}");
        assert!(with < without);
    }
}

/// Optimises the programs that take part in a start.
pub(super) fn replace_programs(lab: &Lab) {
    lab.exec(SERVER, "root", &["sh", "-ec", NO_PRIORITY_FOR_STARTS])
        .unwrap();
    for (host, name) in [
        (BROKER, "x2gobroker-daemon"),
        (SERVER, "x2gobroker-agentd"),
        (SERVER, "x2gobroker-screen"),
    ] {
        let from = share_optimised(lab, name);
        lab.exec(host, "root", &["mount", "--bind", &from, &program(name)])
            .unwrap();
    }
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
