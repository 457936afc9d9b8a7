//! Each kind of session in a browser, against each rule for sessions.

use proto::SessionKind;
use tests::lab::{Lab, password};
use tests::wait::{Progress, wait_until};

use crate::applications::wait_for;
use crate::browser_desktop::tab::Tab;
use crate::packaged_hosts::up;
use crate::site::BROKER;
use crate::week::host::Host;

#[test]
#[ignore = "needs root and X2Go software"]
fn clipboard_file_and_idle_rules_bind_in_each_kind_of_session() {
    let lab = up(1, 0);
    let host = set_up(&lab);
    let sessions = start_each_kind(&host, Direction::Inwards);
    for session in &sessions {
        session.assert_only_pastes();
        session.assert_transfers(Direction::Inwards);
    }
    assert_idle_limit_binds(&host, &sessions);
    host.shell("x2golistsessions_root | cut -d '|' -f 2,12 | while IFS='|' read -r id user; do runuser -u $user x2goterminate-session $id; done");
    wait_for(&host, "pgrep -c '^x2goagent|^x2gokdrive$' || :", |n| {
        n == "0"
    });
    for session in start_each_kind(&host, Direction::Outwards) {
        session.assert_only_copies();
        session.assert_transfers(Direction::Outwards);
    }
}

#[test]
#[ignore = "needs root and X2Go software; all"]
fn crashes_and_drains_reach_each_kind_of_session() {
    let lab = up(1, 0);
    let host = set_up(&lab);
    host.shell(LOG_THROUGH_PIPE);
    let sessions = start_each_kind(&host, Direction::Inwards);
    for session in &sessions {
        host.shell(&format!(
            "pkill -SEGV -u {} '^x2goagent|^x2gokdrive$'",
            session.user
        ));
    }
    assert_crashes_are_reported(&host, &sessions, sessions.len());
    let n_earlier = sessions.len();

    let on_kdrive = variants()
        .into_iter()
        .filter(|variant| variant.kind.is_kdrive());
    let sessions = start(&host, on_kdrive, Direction::Inwards);
    for session in &sessions {
        host.shell(&format!("user={}; {FAULT_AND_HANG}", session.user));
    }
    assert_crashes_are_reported(&host, &sessions, n_earlier + sessions.len());

    assert_drain_binds(&host, &start_each_kind(&host, Direction::Inwards));
}

/// One way to configure a kind of session.
struct Variant {
    kind: SessionKind,
    /// Of its user, and part of the names of its profiles.
    name: String,
    keys: &'static str,
}

/// The direction in which a profile allows text and files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Direction {
    Inwards,
    Outwards,
}

struct ShownSession<'a> {
    host: &'a Host<'a>,
    user: String,
    display: String,
    tab: Tab,
}

/// A new kind of session does not compile until it has a row here.
fn variants() -> Vec<Variant> {
    let kinds = ('A'..='Z').filter_map(SessionKind::from_letter);
    let variants = kinds.flat_map(|kind| {
        let rows: &[&str] = match kind {
            SessionKind::Desktop => &["rootless=false"],
            SessionKind::Rootless => &["rootless=true"],
            SessionKind::Published => &["published=true"],
            SessionKind::KDrive => &["kdrive=true rootless=false"],
            SessionKind::KDriveRootless => &["kdrive=true", "kdrive=true published=true"],
            // Browsers can't open it.
            SessionKind::Shadow => &[],
        };
        rows.iter().enumerate().map(move |(row, keys)| Variant {
            kind,
            name: format!("{kind:?}{row}").to_lowercase(),
            keys,
        })
    });
    variants.collect()
}

fn set_up(lab: &Lab) -> Host<'_> {
    let host = Host::set_up(lab, 13);
    host.prepare_for_kdrive();
    for Variant { name, keys, .. } in variants() {
        host.shell(&format!(
            "useradd -m -s /bin/bash {name}; echo {name}:{} | chpasswd
            printf '%s\\n' >>/etc/x2go/broker/x2gobroker-sessionprofiles.conf \\
                [{name}-Inwards] name=in-{name} host=@all command=xterm {keys} clipboard=client broker-browser-files=upload \\
                [{name}-Outwards] name=out-{name} host=@all command=xterm {keys} clipboard=server broker-browser-files=download",
            password(&name)
        ));
    }
    host.restart("x2gobroker-daemon");
    host
}

fn start_each_kind<'a>(host: &'a Host<'a>, direction: Direction) -> Vec<ShownSession<'a>> {
    start(host, variants(), direction)
}

/// Each session shows a terminal.
fn start<'a>(
    host: &'a Host<'a>,
    variants: impl IntoIterator<Item = Variant>,
    direction: Direction,
) -> Vec<ShownSession<'a>> {
    let open = |variant: Variant| {
        let query = format!("profile={}-{direction:?}", variant.name);
        (Tab::open(host.lab, BROKER, &variant.name, &query), variant)
    };
    let opened = Vec::from_iter(variants.into_iter().map(open));
    let furnish = |(tab, variant): (Tab, Variant)| {
        tab.wait_for(r#""is":"shown""#);
        let user = variant.name;
        let listed = host.shell(&format!("runuser -u {user} x2golistsessions | tail -n 1"));
        let fields = Vec::from_iter(listed.split('|'));
        let session = ShownSession {
            host,
            user,
            display: fields[2].to_owned(),
            tab,
        };
        if variant.keys.contains("published") {
            let id = fields[1];
            session.run(&format!(
                "X2GO_SESSION={id} setsid --fork xterm &>/dev/null"
            ));
        }
        session.tab.wait_for("picture");
        session.wait_for("xdotool search --onlyvisible --class xterm", |_| true);
        session
    };
    opened.into_iter().map(furnish).collect()
}

impl ShownSession<'_> {
    /// A forbidden copy would have reached the tab before the paste has reached the session.
    fn assert_only_pastes(&self) {
        self.run("printf secret | xclip -selection clipboard &>/dev/null");
        self.wait_for(READ_CLIPBOARD, |text| text == "secret");
        self.tab.paste("pasted");
        self.wait_for(READ_CLIPBOARD, |text| text == "pasted");
        assert!(!self.tab.has_seen("secret"), "{}", self.tab.diagnostics());
    }

    fn assert_only_copies(&self) {
        self.tab.paste("pasted");
        // This follows the text on the same connection.
        self.tab.ask_about_files(LIST);
        assert_eq!(
            self.run(&format!("{READ_CLIPBOARD} || :")),
            "",
            "{}",
            self.user
        );
        self.run("printf result | xclip -selection clipboard &>/dev/null");
        self.tab.wait_for("copied b'result'");
    }

    fn assert_transfers(&self, allowed: Direction) {
        for (direction, order) in [
            (
                Direction::Inwards,
                r#"{"do":"create","name":"new","replaces":true}"#,
            ),
            (
                Direction::Outwards,
                r#"{"do":"open","path":"/etc/hostname"}"#,
            ),
            (Direction::Outwards, LIST),
        ] {
            let answer = self.tab.ask_about_files(order);
            let is_refused = answer.contains(r#""is":"failed""#);
            assert_eq!(
                is_refused,
                direction != allowed,
                "{}: {order}: {answer}",
                self.user
            );
        }
    }

    fn run(&self, script: &str) -> String {
        self.host.shell(&self.in_session(script)).trim().to_owned()
    }

    #[track_caller]
    fn wait_for(&self, script: &str, is_right: impl Fn(&str) -> bool) {
        wait_for(self.host, &self.in_session(script), is_right);
    }

    fn in_session(&self, script: &str) -> String {
        let Self { user, display, .. } = self;
        format!("runuser -l {user} -c 'export DISPLAY=:{display}; {script}'")
    }
}

/// The first warning must lead to the suspension, wherever the pointer rests.
fn assert_idle_limit_binds(host: &Host<'_>, sessions: &[ShownSession<'_>]) {
    for (session, y) in sessions.iter().zip([100, 280].into_iter().cycle()) {
        session.tab.click([200, y], 1);
    }
    let settings = "/etc/x2go/x2gobroker-agentd.toml";
    host.shell(&format!(
        "sed -i '1i idle_session_limit = \"24s\"' {settings}"
    ));
    host.restart("x2gobroker-agentd");
    for ShownSession { tab, .. } in sessions {
        wait_until(|| match tab.lines_with("will be suspended").len() {
            0 | 1 => Progress::when(tab.is_closed(), || tab.diagnostics()),
            _ => Progress::Failed(format!("a warning was withdrawn: {}", tab.diagnostics())),
        });
        tab.wait_for("will be suspended");
        tab.wait_for("had not used the keyboard");
    }
    host.shell(&format!("sed -i 1d {settings}"));
    host.restart("x2gobroker-agentd");
}

fn assert_crashes_are_reported(host: &Host<'_>, sessions: &[ShownSession<'_>], n_total: usize) {
    for session in sessions {
        session.tab.wait_for("has crashed");
    }
    let count = "curl -s 127.0.0.1:7466/metrics | grep ^x2gobroker_session_crashes_total";
    wait_for(host, count, |line| line.ends_with(&format!(" {n_total}")));
}

fn assert_drain_binds(host: &Host<'_>, sessions: &[ShownSession<'_>]) {
    host.shell("x2gobrokerctl drain broker1 --deadline 10m --then terminate");
    for session in sessions {
        session.tab.wait_for("will be ended");
        session.wait_for(
            "xdotool search --onlyvisible --class \"X2GoMessage|notif\"",
            |_| true,
        );
    }
    host.shell("x2gobrokerctl drain broker1 --deadline 1s --then terminate");
    for session in sessions {
        session.tab.wait_for("taken out of service");
    }
    wait_for(host, "x2golistsessions_root", str::is_empty);
}

const READ_CLIPBOARD: &str = "timeout 9 xclip -o -selection clipboard 2>/dev/null";
const LIST: &str = r#"{"do":"list","filter":"none"}"#;

const LOG_THROUGH_PIPE: &str = r#"
    mv /usr/bin/x2gokdrive /usr/lib/x2go/
    printf '%s\n' '#!/bin/bash' 'exec -a "$0" /usr/lib/x2go/x2gokdrive "$@" 2> >(exec cat >&2)' |
        install /dev/stdin /usr/bin/x2gokdrive
"#;
/// KDrive's signal handler blocks on its full log, as it does on the lock of a damaged heap.
const FAULT_AND_HANG: &str = "
    server=$(pgrep -u $user -x x2gokdrive)
    pkill -STOP -P $server -x cat
    runuser -u $user -- dd if=/dev/zero of=/proc/$server/fd/2 bs=1 oflag=nonblock || :
    kill -SEGV $server";
