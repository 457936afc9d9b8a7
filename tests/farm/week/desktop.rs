//! The desktop of a week, and what it must still have. `inside.sh` knows its programs.

use tests::lab::password;
use tests::wait::{Progress, wait_until};

use super::client::Client;
use super::host::Host;
use super::plan::{Environment, Screen};

pub(super) struct Desktop<'a> {
    host: &'a Host<'a>,
    user: &'a str,
    environment: Environment,
    pub(super) session: String,
    /// The editor's process ID and unsaved text.
    editor: String,
    screen: Screen,
}

impl<'a> Desktop<'a> {
    /// Waits for a new desktop, and opens the editor and the terminal.
    pub(super) fn furnish(host: &'a Host<'a>, user: &'a str, environment: Environment) -> Self {
        let mut desktop = Self {
            host,
            user,
            environment,
            session: String::new(),
            editor: String::new(),
            screen: Screen::Editor,
        };
        if environment == Environment::Published {
            host.shell(&format!(
                "runuser -l {user} -c 'bash /lab/inside.sh {user} publish'"
            ));
        }
        desktop.session = desktop.wait_for("session", |_| true);
        if environment.x_server() == "x2goagent" {
            host.shell(&format!(
                "grep -z MALLOC_PERTURB_ /proc/$(pgrep -o -u {user} x2goagent)/environ"
            ));
        }
        desktop.run("open-terminal").unwrap();
        desktop.wait_for("terminal", |_| true);
        desktop.run("open-editor").unwrap();
        if !environment.is_rootless() {
            desktop.wait_for("arrange", |geometry| geometry.contains("500x400"));
        }
        desktop.editor = desktop.wait_for("editor", |_| true);
        desktop
    }

    pub(super) fn work(&mut self, client: &Client<'_>) {
        match self.screen {
            Screen::Editor => {}
            Screen::Menu => client.type_text("\x1b"),
            Screen::Blank | Screen::Locked => self.unlock(client),
        }
        self.wait_for_screen(Screen::Editor);
        self.wait_for("focus", |title| {
            let is_editor = title.ends_with("Mousepad");
            if !is_editor {
                client.switch_windows_on_kdrive();
            }
            is_editor
        });
        // KDrive has one frame buffer, so each window of its client shows the session's topmost one.
        if self.environment == Environment::ApplicationOnKDrive
            && matches!(client, Client::Browser(_))
        {
            self.wait_for("top", |title| title.ends_with("Mousepad"));
        }
        let word = format!("word{}.", self.editor.len());
        client.type_text(&word);
        self.editor += &word;
    }

    fn unlock(&self, client: &Client<'_>) {
        // Screen savers ignore input while they start.
        let shown = self.wait_for("screen", |shown| {
            if shown == "saver" {
                client.click(EDITOR, 1);
            }
            shown != "saver"
        });
        if shown == "prompt" {
            client.type_text(&format!("{}\n", password(self.user)));
        } else {
            assert_eq!(self.screen, Screen::Blank, "the lock has gone");
        }
    }

    pub(super) fn start_saver(&mut self, screen: Screen) {
        self.run(if screen == Screen::Locked {
            "lock"
        } else {
            "activate"
        })
        .unwrap();
        self.wait_for_screen(screen);
    }

    /// Returns while the grab lasts.
    pub(super) fn grab_server(&self) {
        assert_eq!(self.run("grab").unwrap(), "grabbed");
    }

    pub(super) fn start_animation(&self) {
        assert_eq!(self.run("animation").unwrap(), "started");
    }

    pub(super) fn suspend(&self) {
        self.run("suspend").unwrap();
        self.wait_for_state("SUSPENDED");
    }

    pub(super) fn wait_for_screen(&mut self, screen: Screen) {
        match screen {
            Screen::Editor => self.wait_for("screen", |shown| shown == "windows"),
            Screen::Menu => self.wait_for("screen", |shown| shown == "menu"),
            // A suspended display would need minutes to list its windows.
            Screen::Blank | Screen::Locked => {
                self.wait_for("saver", |answer| answer.contains("is active"))
            }
        };
        self.screen = screen;
    }

    pub(super) fn wait_for_state(&self, expected: &str) {
        self.wait_for("state", |state| state == expected);
    }

    pub(super) fn wait_for_size(&self, [width, height]: [u16; 2]) {
        self.wait_for("size", |size| size == format!("{width}x{height}"));
    }

    /// The same editor has its text, the terminal prints, and the farm lists this session alone.
    pub(super) fn assert_intact(&self) {
        let n_lines = self.wait_for("lines", |_| true);
        self.wait_for("editor", |editor| editor == self.editor);
        self.wait_for("lines", |now| now != n_lines);
        wait_until(|| {
            let listed = self.host.shell("x2gobrokerctl sessions");
            let own: Vec<_> = listed
                .lines()
                .filter(|line| line.contains(self.user))
                .collect();
            Progress::when(
                matches!(own[..], [only] if only.contains(&self.session)),
                || listed.clone(),
            )
        });
    }

    pub(super) fn end(self) {
        self.host.shell(&format!(
            "runuser -u {} x2goterminate-session {}",
            self.user, self.session
        ));
        wait_until(|| Progress::when(!self.has_x_server(), || "the X server runs".to_owned()));
    }

    /// Repeats a query of `inside.sh` until its answer is right, and returns that.
    #[track_caller]
    fn wait_for(&self, query: &str, is_right: impl Fn(&str) -> bool) -> String {
        wait_until(|| match self.run(query) {
            Ok(answer) if is_right(&answer) => Progress::Ready(answer),
            _ if !self.has_x_server() => Progress::Failed("the X server has died".to_owned()),
            other => Progress::NotYet(format!("{query}: {other:?}")),
        })
    }

    fn has_x_server(&self) -> bool {
        self.host
            .system
            .exec(&["pgrep", "-u", self.user, "-x", self.environment.x_server()])
            .is_ok()
    }

    fn run(&self, action: &str) -> anyhow::Result<String> {
        let output = self
            .host
            .system
            .exec(&["bash", "/lab/inside.sh", self.user, action])?;
        Ok(output.trim().to_owned())
    }
}

/// A point in the editor below its text, and beside the prompts of screen savers.
pub(super) const EDITOR: [u16; 2] = [100, 380];
