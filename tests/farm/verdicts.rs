//! Compares the verdicts of `check-login` with real logins, for each fault in a table and each way to log in.

mod choice;
mod faults;
mod login_files;
mod logins;

use std::thread;

use proto::AttemptStage;
use tests::lab::{Booted, CLIENT_HOST, HostName, Lab, password};
use tests::wait::{Progress, wait_until};

use crate::packaged_hosts::{
    ON_BROKER, ON_BROWSER_SERVER, boot_installed, join_command, shell, up, wait_until_ready,
};
use crate::site::BROKER;
use faults::{Expectation, FAULTS, Fault, Place};
use logins::{Attempt, Way};

#[test]
#[ignore = "needs root and X2Go software"]
fn verdict_agrees_with_real_logins_for_common_faults() {
    check_rows(|_, fault| fault.is_in_ci);
}

#[test]
#[ignore = "needs root and X2Go software; all"]
fn verdict_agrees_with_real_logins_for_other_faults_1() {
    check_rows(|row, fault| !fault.is_in_ci && row % 2 == 0);
}

#[test]
#[ignore = "needs root and X2Go software; all"]
fn verdict_agrees_with_real_logins_for_other_faults_2() {
    check_rows(|row, fault| !fault.is_in_ci && row % 2 == 1);
}

/// `X2GOBROKER_FAULT` selects the rows with this text in their names; `|` separates several texts.
fn check_rows(is_selected: impl Fn(usize, &Fault) -> bool) {
    let wanted = std::env::var("X2GOBROKER_FAULT").unwrap_or_default();
    let lab = up(1, 1);
    let farm = Farm::set_up(&lab);
    let rows = FAULTS.iter().enumerate();
    let rows = rows.filter(|(row, fault)| {
        is_selected(*row, fault) && wanted.split('|').any(|text| fault.name.contains(text))
    });
    let wrong = Vec::from_iter(rows.flat_map(|(row, fault)| farm.check(row, fault)));
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

struct Farm<'a> {
    lab: &'a Lab,
    broker: Booted<'a>,
    server: Booted<'a>,
}

/// What `check-login` has printed.
struct Report {
    verdict: String,
    text: String,
}

impl Report {
    fn has_stage(&self, stage: Option<AttemptStage>) -> bool {
        stage.is_none_or(|stage| self.text.contains(stage.remark()))
    }
}

/// One login, with the reports before and after it.
struct Trial {
    way: Way,
    before: Report,
    has_desktop: bool,
    /// See [`Farm::true_stage`].
    stage: Option<AttemptStage>,
    after: Report,
}

impl<'a> Farm<'a> {
    fn set_up(lab: &'a Lab) -> Self {
        let broker = boot_installed(lab, BROKER, "desktops-13", ON_BROKER);
        let server = boot_installed(lab, SERVER, "desktops-13", ON_BROWSER_SERVER);
        shell(&broker, SET_UP_BROKER);
        shell(&server, &join_command(&broker, "--node s1"));
        shell(&server, SET_UP_SERVER);
        for host in [&broker, &server] {
            shell(
                host,
                &format!("tar -C /etc -cf /root/healthy.tar {SETTINGS}"),
            );
        }
        let certificate = shell(&broker, "cat /etc/x2go/broker/ssl/broker.crt");
        lab.write(CLIENT_HOST, "desk", logins::TRUSTED, &certificate)
            .unwrap();
        let farm = Self {
            lab,
            broker,
            server,
        };
        wait_until_ready(&farm.broker, "s1");
        farm.wait_until_healthy();
        farm
    }

    /// Returns the wrong verdicts. Each way has a new user, since the farm remembers attempts.
    fn check(&self, row: usize, fault: &Fault) -> Vec<String> {
        let user_of = |way: Way| format!("{way:?}{row}").to_lowercase();
        let users = Way::ALL.map(user_of);
        self.add_users(&users);
        self.run(
            fault.place,
            &format!("users='{}'; {}", users.join(" "), fault.script),
        );
        if let Expectation::Named(cause) = fault.expectation {
            wait_until(|| {
                let reports = Way::ALL.map(|way| self.ask(&user_of(way), way));
                let is_named =
                    |report: &Report| report.verdict == "fails" && report.text.contains(cause);
                Progress::when(reports.iter().any(is_named), || {
                    format!("{}: {}", fault.name, reports[0].text)
                })
            });
        }
        let trials = thread::scope(|threads| {
            let running = Way::ALL
                .map(|way| threads.spawn(move || self.try_login(&user_of(way), way, fault)));
            running.map(|thread| thread.join().unwrap())
        });
        let summary = trials.iter().map(|trial| {
            let truth = match trial.stage {
                _ if trial.has_desktop => "desktop".to_owned(),
                Some(stage) => format!("{stage:?}"),
                None => "none".to_owned(),
            };
            format!(
                "{:?} {}/{truth}/{}",
                trial.way, trial.before.verdict, trial.after.verdict
            )
        });
        println!("{}: {}", fault.name, Vec::from_iter(summary).join(", "));
        self.repair(fault, &users);
        judge(fault, &trials)
    }

    fn try_login(&self, user: &str, way: Way, fault: &Fault) -> Trial {
        let before = self.ask(user, way);
        let login = logins::log_in(self.lab, user, way);
        let has_desktop = login.has_desktop;
        // The client can learn of the outcome a moment before the farm does.
        let mut after = self.ask(user, way);
        let mut stage = None;
        let _ = tests::wait::wait_for(REPORT_TIMEOUT, || {
            after = self.ask(user, way);
            let is_invisible = matches!(fault.expectation, Expectation::Invisible(_));
            let is_settled =
                has_desktop == (after.verdict == "works") || (is_invisible && !has_desktop);
            stage = self.true_stage(user, &login);
            Progress::when(is_settled && after.has_stage(stage), String::new)
        });
        Trial {
            way,
            before,
            has_desktop,
            stage,
            after,
        }
    }

    /// Returns how far X2Go Client has got without a desktop, according to its own log and those of sshd and x2goserver.
    /// None if it was not sent to the server.
    fn true_stage(&self, user: &str, login: &Attempt<'_>) -> Option<AttemptStage> {
        let had_picture = login.had_picture().filter(|_| !login.has_desktop)?;
        let is_logged = |pattern: String| {
            let search = format!("journalctl -o cat | grep -E '{pattern}' || :");
            !shell(&self.server, &search).is_empty()
        };
        if had_picture {
            Some(AttemptStage::Connected)
        } else if is_logged(format!(
            "successfully started X2Go Agent session with ID {user}-"
        )) {
            Some(AttemptStage::Started)
        } else if is_logged(format!("^Accepted .* for {user} ")) {
            Some(AttemptStage::LoggedIn)
        } else {
            let explained = shell(&self.broker, &format!("x2gobrokerctl explain {user}"));
            explained
                .contains(&format!("{user} on s1,"))
                .then_some(AttemptStage::Sent)
        }
    }

    fn ask(&self, user: &str, way: Way) -> Report {
        let (profile, kind) = (way.profile(), way.client_kind());
        let command = format!(
            "x2gobrokerctl check-login {user} --profile {profile} --client-kind {kind} 2>&1 || :"
        );
        let text = shell(&self.broker, &command);
        let row = text
            .lines()
            .find(|line| line.starts_with(&format!("{profile} ")));
        let verdict = row.and_then(|row| row.split_whitespace().nth(2));
        Report {
            verdict: verdict.unwrap_or_else(|| panic!("{text}")).to_owned(),
            text,
        }
    }

    fn add_users(&self, users: &[String]) {
        let add = |user: &String| {
            format!(
                "useradd -m -s /bin/bash {user}; echo {user}:{} | chpasswd\n",
                password(user)
            )
        };
        let script = String::from_iter(users.iter().map(add));
        shell(&self.server, &script);
        shell(
            &self.broker,
            &format!("{script}gpasswd -M {} x2gobroker-users", users.join(",")),
        );
    }

    fn run(&self, place: Place, script: &str) {
        match place {
            Place::Server => drop(shell(&self.server, script)),
            Place::Broker => drop(shell(&self.broker, script)),
            Place::Namespace(host) => {
                drop(self.lab.exec(host, "root", &["sh", "-ec", script]).unwrap());
            }
        }
    }

    fn repair(&self, fault: &Fault, users: &[String]) {
        self.run(fault.place, fault.repair);
        for host in [&self.broker, &self.server] {
            shell(
                host,
                &format!("cd /etc; rm -r {SETTINGS}; tar -xf /root/healthy.tar; {RESTART_SSHD}"),
            );
        }
        shell(
            &self.server,
            &format!("users='{}'; {END_SESSIONS}", users.join(" ")),
        );
        crate::week::end_lost_clients(self.lab);
        // The server forgets its failed starts.
        shell(&self.broker, "x2gobrokerctl undrain s1");
        self.wait_until_healthy();
    }

    /// alice never logs in.
    fn wait_until_healthy(&self) {
        shell(&self.broker, "gpasswd -M alice x2gobroker-users");
        for way in Way::ALL {
            wait_until(|| {
                let report = self.ask("alice", way);
                Progress::when(report.verdict == "works", || report.text)
            });
        }
    }
}

/// Returns what is wrong with the verdicts.
fn judge(fault: &Fault, trials: &[Trial]) -> Vec<String> {
    let mut wrong = Vec::new();
    for Trial {
        way,
        before,
        has_desktop,
        stage,
        after,
    } in trials
    {
        let mistake = match (has_desktop, fault.expectation) {
            (true, _) if before.verdict == "fails" => {
                Some(("it fails, but the login works", before))
            }
            (true, _) if after.verdict != "works" => Some(("a login has worked", after)),
            (true, _) => None,
            (false, Expectation::Harmless) => Some(("the login should work", after)),
            (false, Expectation::Invisible(words)) if after.text.contains(words) => None,
            (false, _) if after.verdict == "works" => {
                Some(("it works, but the login has failed", after))
            }
            (false, _) if after.text.contains(" hangs") => Some(("no session hangs", after)),
            (false, _) if !after.has_stage(*stage) => Some(("the stage is wrong", after)),
            (false, Expectation::Listed(words))
                if after.verdict != "fails" && !after.text.contains(words) =>
            {
                Some(("the cause is not listed as unchecked", after))
            }
            (false, _) => None,
        };
        wrong.extend(
            mistake
                .map(|(what, report)| format!("{}, {way:?}: {what}\n{}", fault.name, report.text)),
        );
    }
    if fault.expectation != Expectation::Harmless && trials.iter().all(|trial| trial.has_desktop) {
        wrong.push(format!("{}: it stops no login", fault.name));
    }
    wrong
}

const SERVER: HostName = HostName::server(1);
/// Agents look at their sessions every second. This also covers a reservation that has to expire.
const REPORT_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(90);

/// What each repair restores, below `/etc`.
const SETTINGS: &str = "ssh pam.d security profile.d";
/// This also makes sshd forget its penalties.
const RESTART_SSHD: &str = "systemctl reset-failed; systemctl restart ssh";
const END_SESSIONS: &str = "
    for user in $users; do pkill -KILL -u $user 2>/dev/null || :; done
    rm -f /tmp/.X*-lock /tmp/.X11-unix/X*";

/// Tabs speak no TLS, and the client host has neither a printer nor an sshd for shared folders.
const SET_UP_BROKER: &str = r#"
    x2gobroker-setup --browser-desktops
    cd /etc/x2go/broker
    printf '[daemon]\nDAEMON_BIND_ADDRESS=0.0.0.0:8080\n' >defaults.conf
    printf 'X2GOBROKER_SSL_%s\n' CERTFILE=$PWD/ssl/broker.crt KEYFILE=$PWD/ssl/broker.key >>defaults.conf
    printf '[http]\nhttps-bind = 0.0.0.0:8443\n' >>../x2gobroker.conf
    sed -i 's/^command=MATE/command=desk/' x2gobroker-sessionprofiles.conf
    common='host=s1 command=desk rootless=false print=false fstunnel=false sound=false'
    printf '%s\n' [password] name=password $common [key] name=key $common broker-session-autologin=true \
        >>x2gobroker-sessionprofiles.conf
    systemctl restart x2gobroker-daemon"#;

/// The program of both profiles leaves a mark as soon as it has a window.
const SET_UP_SERVER: &str = r#"
    install -d -m 1777 /lab/desks
    printf '%s\n' '#!/bin/sh' "exec xterm -e sh -c 'touch /lab/desks/\$USER; exec sleep infinity'" |
        install /dev/stdin /usr/local/bin/desk"#;
