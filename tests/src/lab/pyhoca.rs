//! The real pyhoca-cli on the client host, with a virtual screen for its sessions.

use super::accounts::CLIENT_USER;
use super::screen::Screen;
use super::{CLIENT_HOST, Lab, password};
use crate::process::{Process, run};

/// A configured pyhoca-cli with its own virtual screen.
#[derive(Debug)]
pub struct Pyhoca<'a> {
    screen: Screen<'a>,
    script: String,
    options: Vec<String>,
}

impl<'a> Pyhoca<'a> {
    /// Configures pyhoca-cli for a user of a broker. Example of a URL: `http://broker1:8080/json/`.
    pub fn new(lab: &'a Lab, broker_url: &str, user: &str) -> anyhow::Result<Self> {
        let mut pyhoca = Self::with_own_key(lab, broker_url, user)?;
        let options = ["--password", &password(user), "--force-password"];
        pyhoca.options.extend(options.map(str::to_owned));
        Ok(pyhoca)
    }

    /// Like [`Self::new`], but only the broker gets the password. For the X2Go server, pyhoca-cli
    /// creates an SSH key, and the broker installs it there.
    pub fn with_own_key(lab: &'a Lab, broker_url: &str, user: &str) -> anyhow::Result<Self> {
        let screen = Screen::start(lab)?;
        let script = format!("{}/pyhoca_repaired.py", screen.home());
        lab.write(CLIENT_HOST, CLIENT_USER, &script, SCRIPT)?;
        let with_user = format!("://{user}:{}@", password(user));
        let options = [
            "--broker-url",
            &broker_url.replacen("://", &with_user, 1),
            "--username",
            user,
            "--add-to-known-hosts",
            "--sound",
            "none",
        ];
        Ok(Self {
            screen,
            script,
            options: options.map(str::to_owned).to_vec(),
        })
    }

    /// Uses the program as Debian 12 ships it. That can't use its own key, or list a profile with a session.
    #[must_use]
    pub fn unpatched(self) -> Self {
        Self {
            script: "/usr/bin/pyhoca-cli".to_owned(),
            ..self
        }
    }

    /// Runs pyhoca-cli with more options and returns its output, also in errors.
    pub fn run(&self, more: &[&str]) -> anyhow::Result<String> {
        run(&mut self.screen.command(&self.argv(more))?)
    }

    /// Starts pyhoca-cli with more options. It runs as long as its session, and suspends the
    /// session on SIGINT.
    pub fn start(&self, more: &[&str]) -> anyhow::Result<Process> {
        let command = self.screen.command(&self.argv(more))?;
        self.screen.start_program("pyhoca-cli", command)
    }

    fn argv<'b>(&'b self, more: &[&'b str]) -> Vec<&'b str> {
        let options = self.options.iter().map(String::as_str);
        ["/usr/bin/python3", self.script.as_str()]
            .into_iter()
            .chain(options)
            .chain(more.iter().copied())
            .collect()
    }
}

const SCRIPT: &str = include_str!("../../farm/pyhoca_repaired.py");
