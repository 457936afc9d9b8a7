//! Virtual screens (Xvfb) on the client host.

use std::process::Command;

use anyhow::Context as _;

use super::accounts::CLIENT_USER;
use super::{CLIENT_HOST, Lab};
use crate::process::{Process, run};
use crate::wait::{Progress, TIMEOUT, wait_for};

/// A virtual screen with its own home folder.
#[derive(Debug)]
pub(super) struct Screen<'a> {
    lab: &'a Lab,
    number: u32,
    display: String,
    home: String,
    _server: Process,
}

impl<'a> Screen<'a> {
    /// Starts a screen.
    pub(super) fn start(lab: &'a Lab) -> anyhow::Result<Self> {
        let number = lab.next_screen();
        let display = format!(":{}", 20 + number);
        let home = format!("/home/{CLIENT_USER}/client{number}");
        lab.exec(CLIENT_HOST, CLIENT_USER, &["mkdir", "-p", &home])?;
        // Without -noreset, Xvfb resets after its last client disconnects (such as xdotool below)
        // and refuses new clients at that moment.
        let options = ["-screen", "0", SIZE, "-nolisten", "tcp", "-noreset"];
        let xvfb = [&["Xvfb", display.as_str()], &options[..]].concat();
        let server = lab.start(CLIENT_HOST, CLIENT_USER, &format!("screen{number}"), &xvfb)?;
        let screen = Self {
            lab,
            number,
            display,
            home,
            _server: server,
        };
        wait_for(TIMEOUT, || {
            let size = screen.run(&["xdotool", "getdisplaygeometry"]);
            // Without a screen xdotool prints an error, but exits with 0.
            Progress::when(
                size.as_ref().is_ok_and(|size| size.contains("1024")),
                || format!("no screen yet: {size:?}"),
            )
        })
        .with_context(|| screen._server.diagnostics())?;
        Ok(screen)
    }

    /// Returns the home folder for programs on this screen.
    pub(super) fn home(&self) -> &str {
        &self.home
    }

    /// Creates a command that runs on this screen.
    pub(super) fn command(&self, argv: &[&str]) -> anyhow::Result<Command> {
        Ok(self.shown_here(self.lab.command(CLIENT_HOST, CLIENT_USER, argv)?))
    }

    /// Creates a command that runs x2goclient on this screen.
    pub(super) fn client_command(&self, options: &[&str]) -> anyhow::Result<Command> {
        Ok(self.shown_here(self.lab.client_command(options)?))
    }

    fn shown_here(&self, mut command: Command) -> Command {
        command.envs([
            ("DISPLAY", &self.display),
            ("HOME", &self.home),
            ("XDG_RUNTIME_DIR", &self.home),
        ]);
        command
    }

    /// Runs a program on this screen and returns its standard output.
    pub(super) fn run(&self, argv: &[&str]) -> anyhow::Result<String> {
        run(&mut self.command(argv)?)
    }

    /// Starts a command from [`Self::command`]. It runs until the returned value is dropped.
    pub(super) fn start_program(
        &self,
        name: &str,
        mut command: Command,
    ) -> anyhow::Result<Process> {
        let name = format!("{name}{}", self.number);
        self.lab.start_command(CLIENT_HOST, &name, &mut command)
    }
}

/// Width, height and colour depth. x2goclient's window must fit.
const SIZE: &str = "1024x768x24";
