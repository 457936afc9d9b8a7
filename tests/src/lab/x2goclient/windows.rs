//! Windows of x2goclient, and keyboard and mouse input.

use std::time::Duration;

use std::path::Path;

use anyhow::{Context as _, bail, ensure};

use super::{CLICK_TIMEOUT, Desktop};
use crate::lab::CLIENT_HOST;
use crate::wait::{Progress, TIMEOUT, now, wait_for};

impl Desktop<'_> {
    /// Waits for a message window and returns its title.
    pub fn wait_for_message(&mut self) -> anyhow::Result<String> {
        self.message_within(TIMEOUT)
    }

    fn message_within(&mut self, limit: Duration) -> anyhow::Result<String> {
        let title = wait_for(limit, || match self.message() {
            Ok(Some((_, title))) => Progress::Ready(title),
            Ok(None) => Progress::NotYet("no message is shown".to_owned()),
            Err(error) => Progress::Failed(format!("{error:#}")),
        });
        title.with_context(|| self.diagnostics())
    }

    /// Saves a picture of a part of the screen as PNG. `area` has the left, upper, right and lower edge.
    pub fn save_picture(&self, file: &Path, area: [u16; 4]) -> anyhow::Result<()> {
        let grab = format!(
            "from PIL import ImageGrab; ImageGrab.grab({area:?}).save('/tmp/screen.png', optimize=True)"
        );
        self.screen.run(&["python3", "-c", &grab])?;
        std::fs::copy(self.lab.outside_path(CLIENT_HOST, "/tmp/screen.png")?, file)?;
        Ok(())
    }

    /// Saves a picture of the whole screen as PNG, once it has stopped changing.
    pub fn save_still_picture(&self, file: &Path) -> anyhow::Result<()> {
        let mut last = (Vec::new(), now());
        wait_for(TIMEOUT, || {
            let saved = self.save_picture(file, [0, 0, 1024, 768]);
            let picture = saved
                .ok()
                .and_then(|()| std::fs::read(file).ok())
                .unwrap_or_default();
            if picture.is_empty() || picture != last.0 {
                last = (picture, now());
            }
            Progress::when(last.1.elapsed() >= STILL, || {
                "the screen changes".to_owned()
            })
        })?;
        Ok(())
    }

    /// Waits until a text that contains `part` is on the screen, and returns all texts. The screen
    /// must support [`Desktop::texts`]. The error contains the texts found.
    pub fn wait_for_text(&self, part: &str) -> anyhow::Result<Vec<String>> {
        let texts = wait_for(TIMEOUT, || match self.texts() {
            Ok(texts) if texts.iter().any(|text| text.contains(part)) => Progress::Ready(texts),
            Ok(texts) => Progress::NotYet(format!("{part:?} is not among {texts:?}")),
            // Reading can fail while a window opens or closes.
            Err(error) => Progress::NotYet(format!("{error:#}")),
        });
        texts.with_context(|| self.diagnostics())
    }

    /// Presses `key` in the current message window until the window closes.
    pub fn answer_message(&mut self, key: &str) -> anyhow::Result<()> {
        let begun = now();
        while begun.elapsed() < TIMEOUT {
            // An error means that the client has exited, possibly because of the key.
            let Ok(Some((shown, _))) = self.message() else {
                return Ok(());
            };
            // The window may close at any time, so errors are ignored.
            let _ = self.xdotool(&["windowfocus", "--sync", &shown, "key", key]);
            let _ = wait_for(CLICK_TIMEOUT, || {
                let gone = self.message().map_or(true, |message| message.is_none());
                Progress::when(gone, String::new)
            });
        }
        bail!("the message window did not close\n{}", self.diagnostics());
    }

    /// Types `text` and Return in the current message window until the window closes.
    pub fn type_into_message(&mut self, text: &str) -> anyhow::Result<()> {
        let begun = now();
        while begun.elapsed() < TIMEOUT {
            let Some((shown, _)) = self.message()? else {
                return Ok(());
            };
            // Keys can be lost while the window is being drawn. It may also close at any time, so
            // errors are ignored.
            let _ = self.xdotool(&["windowfocus", "--sync", &shown, "key", "ctrl+a"]);
            let _ = self.xdotool(&["type", "--delay", "10", text]);
            let _ = self.xdotool(&["key", "Return"]);
            let _ = wait_for(CLICK_TIMEOUT, || {
                let gone = self.message().map_or(true, |message| message.is_none());
                Progress::when(gone, String::new)
            });
        }
        bail!("the message window did not close\n{}", self.diagnostics());
    }

    /// Types `text` and Return in the window of the session with the X11 class `class`.
    pub fn type_into(&self, class: &str, text: &str) -> anyhow::Result<()> {
        let search = ["search", "--onlyvisible", "--class", class];
        self.xdotool(&[&search[..], &["windowfocus", "--sync"]].concat())?;
        self.xdotool(&["type", "--delay", "10", text])?;
        self.xdotool(&["key", "Return"])
    }

    /// Puts a text into the clipboard of the client's screen.
    pub fn copy(&self, text: &str) -> anyhow::Result<()> {
        let copy = r#"printf %s "$0" | xclip -selection clipboard >/dev/null 2>&1"#;
        self.screen.run(&["sh", "-c", copy, text]).map(drop)
    }

    /// Drags over the first line of the window of this X11 class, and returns the text in the clipboard.
    pub fn select_first_line(&self, class: &str) -> anyhow::Result<String> {
        let point = [
            "search",
            "--onlyvisible",
            "--class",
            class,
            "mousemove",
            "--window",
            "%1",
            "2",
            "8",
        ];
        self.xdotool(&point)?;
        self.xdotool(&[
            "mousedown",
            "1",
            "mousemove_relative",
            "300",
            "0",
            "mouseup",
            "1",
        ])?;
        let read = ["timeout", "5", "xclip", "-o", "-selection", "clipboard"];
        self.screen.run(&read)
    }

    /// Clicks at `position` in the main window until a message window opens. Returns its title.
    pub fn click_for_message(&mut self, position: [&str; 2]) -> anyhow::Result<String> {
        let window = self.login_form()?;
        let begun = now();
        while begun.elapsed() < TIMEOUT {
            self.click(&window, position)?;
            if let Ok(title) = self.message_within(CLICK_TIMEOUT) {
                return Ok(title);
            }
        }
        bail!("no message window opened\n{}", self.diagnostics());
    }

    /// Returns an error when the client has exited or shows a message.
    pub(super) fn refuse_messages(&mut self) -> anyhow::Result<()> {
        match self.message()? {
            Some((_, title)) => bail!("x2goclient shows a message: {title}"),
            None => Ok(()),
        }
    }

    /// Returns the ID and the title of the current message window, if there is one. Returns an
    /// error when the client has exited.
    pub(super) fn message(&mut self) -> anyhow::Result<Option<(String, String)>> {
        ensure!(self.client.is_running(), "x2goclient exited");
        let windows = self.windows()?;
        Ok(windows.into_iter().find(|(_, title)| {
            !title.is_empty() && !title.ends_with("X2Go Client") && title != "x2goclient"
        }))
    }

    /// Returns the IDs and titles of the client's windows.
    pub(super) fn windows(&self) -> anyhow::Result<Vec<(String, String)>> {
        let script = "for id in $(xdotool search --onlyvisible --class x2goclient); do \
                      echo \"$id $(xdotool getwindowname $id)\"; done 2>/dev/null";
        let lines = self.screen.run(&["sh", "-c", script])?;
        let split = |line: &str| {
            let (id, title) = line.split_once(' ').unwrap_or((line, ""));
            (id.to_owned(), title.trim().to_owned())
        };
        Ok(lines.lines().map(split).collect())
    }

    pub(super) fn click(&self, window: &str, [x, y]: [&str; 2]) -> anyhow::Result<()> {
        self.xdotool(&["mousemove", "--window", window, x, y, "click", "1"])
    }

    pub(super) fn xdotool(&self, arguments: &[&str]) -> anyhow::Result<()> {
        let argv: Vec<&str> = ["xdotool"].iter().chain(arguments).copied().collect();
        self.screen.run(&argv).map(drop)
    }
}

/// Returns the ID of the main window, which contains the login form and the profile list.
pub(super) fn main_window(windows: &[(String, String)]) -> Option<String> {
    windows
        .iter()
        .find(|(_, title)| title.ends_with("X2Go Client"))
        .map(|(id, _)| id.clone())
}

/// Longer than the animations of desktops.
const STILL: Duration = Duration::from_secs(2);
