//! The real x2goclient, controlled by keyboard and mouse events on a virtual screen.

mod direct;
mod labels;
mod windows;

use std::time::{Duration, Instant};

use anyhow::{Context as _, bail};

use super::screen::Screen;
use super::{ClientRelease, Lab, ListedSession, password};
use crate::process::Process;
use crate::wait::{Progress, TIMEOUT, now, wait_for};
use labels::Bus;
use windows::main_window;

/// The data of a login.
#[derive(Clone, Copy, Debug)]
pub struct Login<'a> {
    /// The broker's URL without the user, for example `http://broker1:8080/plain/`. Empty for none.
    pub broker_url: &'a str,
    /// The user name on the broker and the X2Go server.
    pub user: &'a str,
    /// The displayed name of the session profile to start. Empty to start none.
    pub profile: &'a str,
}

impl<'a> Login<'a> {
    /// A login to the first broker, which starts this profile.
    pub fn new(user: &'a str, profile: &'a str) -> Self {
        Self {
            broker_url: "http://broker1:8080/plain/",
            user,
            profile,
        }
    }
}

/// A running x2goclient with its own virtual screen. Dropping it kills the client, as if the user
/// had switched off the computer. The session on the server does not change.
#[derive(Debug)]
pub struct Desktop<'a> {
    lab: &'a Lab,
    release: ClientRelease,
    pressed: Option<Instant>,
    // Declared before the screen, so that the client ends first.
    client: Process,
    screen: Screen<'a>,
    bus: Option<Bus>,
}

impl<'a> Desktop<'a> {
    /// Starts a screen and x2goclient, types the password, and waits until the client has received
    /// the profile list. The client then starts the profile automatically.
    /// The error contains the client's log and open windows.
    pub fn log_in(lab: &'a Lab, login: Login<'_>) -> anyhow::Result<Self> {
        Self::log_in_with(lab, login, &["--no-menu"])
    }

    /// Like [`Self::log_in`], with these options of x2goclient.
    pub fn log_in_with(lab: &'a Lab, login: Login<'_>, options: &[&str]) -> anyhow::Result<Self> {
        let mut desktop = Self::start(lab, Screen::start(lab)?, None, login, options)?;
        desktop.type_password(&password(login.user))?;
        Ok(desktop)
    }

    /// Like [`Self::log_in`], on a screen that supports [`Self::texts`].
    pub fn log_in_with_texts(lab: &'a Lab, login: Login<'_>) -> anyhow::Result<Self> {
        let mut desktop = Self::open(lab, login, &["--no-menu"])?;
        desktop.type_password(&password(login.user))?;
        Ok(desktop)
    }

    /// Starts a screen that supports [`Self::texts`], and x2goclient with additional `options`.
    /// Types nothing into the login form yet.
    pub fn open(lab: &'a Lab, login: Login<'_>, options: &[&str]) -> anyhow::Result<Self> {
        let screen = Screen::start(lab)?;
        let bus = Bus::start(&screen)?;
        Self::start(lab, screen, Some(bus), login, options)
    }

    fn start(
        lab: &'a Lab,
        screen: Screen<'a>,
        bus: Option<Bus>,
        login: Login<'_>,
        options: &[&str],
    ) -> anyhow::Result<Self> {
        let client = start_client(&screen, bus.as_ref(), login, options)?;
        Ok(Self {
            lab,
            release: lab.client(),
            pressed: None,
            client,
            screen,
            bus,
        })
    }

    /// Runs a program on the client's screen.
    pub fn run(&self, argv: &[&str]) -> anyhow::Result<String> {
        self.screen.run(argv)
    }

    /// Returns all texts on the client's screen, in no particular order.
    pub fn texts(&self) -> anyhow::Result<Vec<String>> {
        let bus = self
            .bus
            .as_ref()
            .context("this screen does not support reading texts")?;
        bus.texts(&self.screen)
    }

    /// Waits until a session of the user runs on one of the servers, and returns it.
    pub fn wait_until_running(&mut self, user: &str) -> anyhow::Result<ListedSession> {
        let mut sessions = Vec::new();
        let running = wait_for(SEEN_TIMEOUT, || {
            match self.press_resume_when_asked() {
                Ok(()) => {}
                Err(error) => return Progress::Failed(format!("{error:#}")),
            }
            sessions.clear();
            for server in self.lab.servers() {
                match self.lab.sessions(server, user) {
                    Ok(listed) => sessions.extend(listed),
                    // The server may be disconnected or down. Try again.
                    Err(error) => return Progress::NotYet(format!("{error:#}")),
                }
            }
            match sessions
                .iter()
                .find(|session| session.started && session.state == "R")
            {
                Some(session) => Progress::Ready(session.clone()),
                None => Progress::NotYet(format!("sessions: {sessions:?}")),
            }
        });
        running.with_context(|| self.diagnostics())
    }

    /// Waits until the screen shows a window with this title or X11 class, which means that the user
    /// sees the session. Presses "Resume" if the client offers a suspended session.
    pub fn wait_until_seen(&mut self, window: &str) -> anyhow::Result<()> {
        let search = ["search", "--onlyvisible", "--name", "--class", window];
        let seen = wait_for(SEEN_TIMEOUT, || {
            if let Err(error) = self.press_resume_when_asked() {
                return Progress::Failed(format!("{error:#}"));
            }
            if self.was_not_connected() {
                return Progress::Failed("nxproxy could not connect to the session".to_owned());
            }
            Progress::retry(self.xdotool(&search))
        });
        seen.with_context(|| self.diagnostics())
    }

    /// Waits until the client shows a message, or its nxproxy has ended.
    pub fn wait_until_failed(&mut self) -> anyhow::Result<()> {
        let failed = wait_for(SEEN_TIMEOUT, || {
            Progress::when(self.has_failed(), String::new)
        });
        failed.with_context(|| self.diagnostics())
    }

    /// Returns whether the client shows a message, or its nxproxy has ended.
    pub fn has_failed(&mut self) -> bool {
        let has_ended = !self.log_lines(&["Session: Session terminated"]).is_empty();
        has_ended || self.refuse_messages().is_err()
    }

    /// Returns whether the session has refused the client's connection.
    pub fn was_not_connected(&self) -> bool {
        !self.client.log_lines(&[NOT_CONNECTED]).is_empty()
    }

    /// Returns the client's open windows and the end of its log, for error messages.
    pub fn diagnostics(&self) -> String {
        let windows = self.windows().unwrap_or_default();
        format!("open windows: {windows:?}\n{}", self.client.diagnostics())
    }

    /// Types the password into the login form until the client receives the profile list.
    pub fn type_password(&mut self, password: &str) -> anyhow::Result<()> {
        self.type_until(password, |desktop| {
            if !desktop.client.log_lines(&LISTED).is_empty() {
                return Ok(true);
            }
            desktop.refuse_messages().map(|()| false)
        })
    }

    /// Types the password of the account on the X2Go server, which the client asks for in the same
    /// form, until the client asks the broker for a server.
    pub fn type_server_password(&mut self, password: &str) -> anyhow::Result<()> {
        self.type_until(password, |desktop| {
            let is_selected = !desktop.client.log_lines(&[SELECTED]).is_empty();
            desktop.refuse_messages().map(|()| is_selected)
        })
    }

    /// Types a password into the login form until the client shows a message. Returns its title.
    pub fn type_password_for_message(&mut self, password: &str) -> anyhow::Result<String> {
        self.type_until(password, |desktop| Ok(desktop.message()?.is_some()))?;
        let (_, title) = self.message()?.context("the message has disappeared")?;
        Ok(title)
    }

    /// Waits until x2goclient exits by itself.
    pub fn wait_until_ended(&mut self) -> anyhow::Result<()> {
        let ended = self.client.wait_exit().map(drop);
        ended.with_context(|| self.diagnostics())
    }

    /// Returns the lines of the client's log that contain all of `words`.
    pub fn log_lines(&self, words: &[&str]) -> Vec<String> {
        self.client.log_lines(words)
    }

    /// Waits for the login form and returns its window ID.
    fn login_form(&mut self) -> anyhow::Result<String> {
        let form = wait_for(TIMEOUT, || {
            if !self.client.is_running() {
                return Progress::Failed("x2goclient exited".to_owned());
            }
            let windows = self.windows().unwrap_or_default();
            let initialised = !self.client.log_lines(&[STARTED]).is_empty();
            match main_window(&windows).filter(|_| initialised) {
                Some(id) => Progress::Ready(id),
                None => Progress::NotYet(format!("no login form; open windows: {windows:?}")),
            }
        });
        form.with_context(|| self.diagnostics())
    }

    fn type_until(
        &mut self,
        password: &str,
        mut done: impl FnMut(&mut Self) -> anyhow::Result<bool>,
    ) -> anyhow::Result<()> {
        let form = self.login_form()?;
        let begun = now();
        // Keys can be lost while the form is being drawn, so type until the client sends a request.
        while begun.elapsed() < TIMEOUT {
            let n_requests = self.client.log_lines(&[REQUEST]).len();
            self.xdotool(&["windowfocus", "--sync", &form])?;
            self.xdotool(&["key", "ctrl+a"])?;
            self.xdotool(&["type", "--delay", "10", password])?;
            self.xdotool(&["key", "Return"])?;
            let typed = now();
            let is_answered = wait_for(TIMEOUT, || match done(self) {
                Ok(true) => Progress::Ready(true),
                Ok(false) => {
                    let is_sent = self.client.log_lines(&[REQUEST]).len() > n_requests;
                    if is_sent || typed.elapsed() < TYPED_TIMEOUT {
                        return Progress::NotYet("no answer".to_owned());
                    }
                    Progress::Ready(false)
                }
                Err(error) => Progress::Failed(format!("{error:#}")),
            });
            if is_answered.with_context(|| self.diagnostics())? {
                return Ok(());
            }
        }
        bail!(
            "no answer after typing the password\n{}",
            self.diagnostics()
        );
    }

    /// Waits until the client lets its user choose between a session to resume and a new one.
    pub fn wait_for_choice(&mut self) -> anyhow::Result<()> {
        self.client.wait_for_log(&[FOUND]).map(drop)
    }

    /// Waits until the client offers a session to resume, and presses "New".
    pub fn start_new_session(&mut self) -> anyhow::Result<()> {
        self.wait_for_choice()?;
        let begun = now();
        // A click can be lost while the box is being drawn.
        while begun.elapsed() < TIMEOUT {
            let id = main_window(&self.windows()?).context("there is no main window")?;
            self.click(&id, NEW_BUTTON)?;
            let starting = wait_for(CLICK_TIMEOUT, || {
                let is_starting = !self.client.log_lines(&[STARTING]).is_empty();
                Progress::when(is_starting, String::new)
            });
            if starting.is_ok() {
                return Ok(());
            }
            self.refuse_messages()?;
        }
        bail!("no new session starts\n{}", self.diagnostics());
    }

    /// Presses "Resume" if the client has found a suspended session.
    pub fn press_resume_when_asked(&mut self) -> anyhow::Result<()> {
        self.refuse_messages()?;
        let asked = !self.client.log_lines(&[FOUND]).is_empty();
        let resuming = !self.client.log_lines(&[RESUMING]).is_empty();
        // A click can be lost while the box is being drawn.
        let waited = self
            .pressed
            .is_none_or(|pressed| pressed.elapsed() > CLICK_TIMEOUT);
        if asked && !resuming && waited {
            let id = main_window(&self.windows()?).context("there is no main window")?;
            self.click(&id, self.release.resume_button())?;
            self.pressed = Some(now());
        }
        Ok(())
    }
}

fn start_client(
    screen: &Screen<'_>,
    bus: Option<&Bus>,
    login: Login<'_>,
    more: &[&str],
) -> anyhow::Result<Process> {
    // x2goclient takes the user name from the URL, so only the password must be typed.
    let with_user = format!("://{}@", crate::http::percent(login.user.as_bytes()));
    let url = format!(
        "--broker-url={}",
        login.broker_url.replacen("://", &with_user, 1)
    );
    let profile = format!("--session={}", login.profile);
    let options = ["--debug", "--no-session-edit", "--add-to-known-hosts"];
    let options: Vec<&str> = options
        .into_iter()
        .chain(more.iter().copied())
        .chain((!login.broker_url.is_empty()).then_some(url.as_str()))
        .chain((!login.profile.is_empty()).then_some(profile.as_str()))
        .collect();
    let mut command = screen.client_command(&options)?;
    command.envs(bus.iter().flat_map(|bus| bus.environment()));
    screen.start_program("x2goclient", command)
}

/// x2goclient logs this after it has created its main window.
const STARTED: &str = "X2Go Client";
/// x2goclient logs "Reading N sessions from config file" after it has received the profile list.
const LISTED: [&str; 2] = ["Reading ", " sessions from config file"];
/// x2goclient logs this when it asks the broker for a server.
const SELECTED: &str = "Called selectUserSession";
/// x2goclient logs this for each session that it can resume.
const FOUND: &str = "Decoding session string";
/// x2goclient logs this when it connects to a server for a session.
const STARTING: &str = "SshMasterConnection, host";
/// The position of the button "New" in the main window.
const NEW_BUTTON: [&str; 2] = ["480", "355"];
/// x2goclient logs this command when it runs it on the server.
const RESUMING: &str = "x2goresume-session";
/// x2goclient logs this if the session does not accept its connection. It does not try again.
const NOT_CONNECTED: &str = "Failure negotiating the session";
/// The client reacts to a click within a second, unless the window was not ready yet.
const CLICK_TIMEOUT: Duration = Duration::from_secs(10);
/// On a busy machine, the client sometimes shows a desktop without its programs. Longer waits do not help then.
const SEEN_TIMEOUT: Duration = Duration::from_secs(150);
/// x2goclient logs this when it sends the password.
const REQUEST: &str = "Starting broker request";
/// After this time without a request, the keys were lost.
const TYPED_TIMEOUT: Duration = Duration::from_secs(8);
