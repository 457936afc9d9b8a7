//! A host with rows of the table, and the comparison of its desktops.

use std::collections::BTreeSet;
use std::fs;

use tests::lab::{Booted, CLIENT_HOST, Desktop, Lab, Login};
use tests::wait::{Progress, wait_until};

use super::table::{Home, Row, When};
use crate::browser_desktop::SERVER;
use crate::browser_desktop::tab::Tab;
use crate::packaged_hosts::{
    ON_SINGLE_HOST, boot_installed, shell, start_x2goserver, wait_until_ready,
};
use crate::site::BROKER;

pub(super) struct Host<'a> {
    lab: &'a Lab,
    system: Booted<'a>,
    rows: &'static [Row],
}

/// What a program in a desktop sees, see `probe.sh`.
type View = BTreeSet<String>;

impl<'a> Host<'a> {
    /// The broker host gets the system of the lab's servers, since it is one, too.
    pub(super) fn set_up(lab: &'a Lab, rows: &'static [Row]) -> Self {
        let system = boot_installed(lab, BROKER, lab.system(SERVER).name(), ON_SINGLE_HOST);
        start_x2goserver(&system);
        fs::write(lab.shared().join("probe"), include_str!("probe.sh")).unwrap();
        let host = Self { lab, system, rows };
        host.apply(rows, When::Before, "");
        host.shell(SET_UP);
        host.shell(tests::lab::PRIORITY_FOR_STARTS);
        host.wait_until_ready();
        host
    }

    /// Two users with such a home start a desktop, one with each client. Then each moves to the other client.
    pub(super) fn compare(&self, home: &Home) {
        let [first, second] = &["1", "2"].map(|number| home.user.replace('#', number));
        let rows = [self.rows, home.rows].concat();
        let pastes = !rows.iter().any(|row| row.shows == NO_PASTE);
        for user in [first, second] {
            self.add_user(user, home.rows);
        }

        let first_tab = self.open(second, "started");
        let first_client = self.connect(first, "started");
        first_tab.wait_for("picture");
        let oracle = self.look(first, pastes.then_some("started"));
        for row in &rows {
            assert!(
                oracle.iter().any(|line| line.contains(row.shows)),
                "{}: {oracle:#?}",
                row.script
            );
        }
        assert_same(
            &oracle,
            &self.look(second, pastes.then_some("started")),
            "started in a browser",
        );

        self.apply(&rows, When::InBrowser, second);
        self.apply(&rows, When::InClient, first);
        assert!(!first_tab.is_closed(), "{}", first_tab.diagnostics());
        let tab = self.open(first, "moved");
        let client = self.connect(second, if pastes { "moved" } else { "" });
        tab.wait_for("picture");
        assert_same(
            &oracle,
            &self.look(first, pastes.then_some("moved")),
            "moved to a browser",
        );
        assert_same(
            &oracle,
            &self.look(second, pastes.then_some("moved")),
            "moved to X2Go Client",
        );

        for user in [first, second] {
            // The farm learns of a picture up to a second after the client.
            self.wait_for(&format!("x2gobrokerctl check-login '{user}'"), " can use ");
            self.shell(&format!("echo exit >/srv/probe/$(id -u '{user}')/ask"));
        }
        self.wait_for(
            "pgrep -af '[x]2gobroker-screen' || echo nothing is left",
            "nothing is left",
        );
        drop((first_client, client));
        // Its helper can keep the port of a tunnel.
        let _none = self
            .lab
            .exec(CLIENT_HOST, "root", &["pkill", "-KILL", "-x", "x2goclient"]);
    }

    pub(super) fn add_user(&self, user: &str, rows: &[Row]) {
        self.shell(&format!("U='{user}'; {ADD_USER}"));
        self.apply(rows, When::Before, user);
    }

    pub(super) fn open(&self, user: &str, paste: &str) -> Tab {
        Tab::open(
            self.lab,
            BROKER,
            user,
            &format!("profile=farm&paste={paste}"),
        )
    }

    pub(super) fn shell(&self, script: &str) -> String {
        shell(&self.system, script)
    }

    #[track_caller]
    pub(super) fn wait_for(&self, script: &str, text: &str) {
        wait_until(|| {
            let output = self.shell(&format!("{{ {script}; }} 2>&1 || :"));
            Progress::when(output.contains(text), || output)
        });
    }

    pub(super) fn wait_until_ready(&self) {
        wait_until_ready(&self.system, "broker1");
    }

    /// The agent needs some seconds to examine the users whose starts have failed.
    #[track_caller]
    pub(super) fn assert_not_blamed(&self) {
        self.wait_for(
            "x2gobrokerctl check-login alice | grep 'last choice' || echo not blamed",
            "not blamed",
        );
        self.wait_until_ready();
    }

    fn apply(&self, rows: &[Row], when: When, user: &str) {
        for row in rows.iter().filter(|row| row.when == when) {
            self.shell(&format!(
                r#"U='{user}'; cd "$(getent passwd $(id -u "${{U:-root}}") | cut -d: -f6)"; {}"#,
                row.script
            ));
        }
    }

    fn connect(&self, user: &str, paste: &str) -> Desktop<'a> {
        let by_id = ["--no-menu", "--sessionid=farm"];
        let mut client = Desktop::log_in_with(self.lab, Login::new(user, ""), &by_id).unwrap();
        client.wait_until_seen("X2GoAgent").unwrap();
        // x2goagent shows its window before it watches the client's clipboard. It serves programs only afterwards.
        self.look(user, None);
        client.copy(paste).unwrap();
        client
    }

    /// Waits for the pasted text, if one must arrive.
    fn look(&self, user: &str, pasted: Option<&str>) -> View {
        let ask =
            format!("cd /srv/probe/$(id -u '{user}'); timeout 60 sh -c 'echo >ask; cat answer'");
        let seen = wait_until(|| {
            let seen = self.shell(&ask);
            match pasted.map(|text| format!("clipboard [{text}]")) {
                Some(line) if seen.contains(&line) => {
                    Progress::Ready(seen.replace(&line, "clipboard [pasted]"))
                }
                Some(_) => Progress::NotYet(format!("{user}: {seen}")),
                None => Progress::Ready(seen),
            }
        });
        seen.lines().map(str::to_owned).collect()
    }
}

#[track_caller]
fn assert_same(oracle: &View, found: &View, step: &str) {
    assert!(
        oracle == found,
        "{step}: lacks {:#?}, and has {:#?}",
        oracle - found,
        found - oracle
    );
}

const NO_PASTE: &str = "clipboard []";

/// Tabs speak no TLS, and the client host has neither a printer nor an sshd for shared folders.
const SET_UP: &str = r"
    install -m 755 /lab/probe /usr/local/bin
    x2gobroker-setup --browser-desktops
    cd /etc/x2go/broker
    sed -i 's,^command=MATE,command=/usr/local/bin/probe\nrootless=false\nprint=false\nfstunnel=false,' x2gobroker-sessionprofiles.conf
    printf '[daemon]\nDAEMON_BIND_ADDRESS=0.0.0.0:8080\n' >defaults.conf
    systemctl restart x2gobroker-daemon";

/// useradd refuses some of the names that directories have.
const ADD_USER: &str = r#"
    id=$((5000 + $(wc -l </etc/passwd)))
    printf '%s\n' "$U:x:$id:100::/home/$id:/bin/bash" >>/etc/passwd
    printf '%s\n' "$U:$(openssl passwd -6 "pw-$U"):20000::::::" >>/etc/shadow
    cp -r /etc/skel /home/$id
    mkdir -p /srv/probe/$id
    mkfifo /srv/probe/$id/ask /srv/probe/$id/answer
    chown -R $id /home/$id /srv/probe/$id"#;
