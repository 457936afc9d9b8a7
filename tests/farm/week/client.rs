//! The keyboard and the mouse of either kind of client.

use tests::lab::{Desktop, Lab, Login};

use super::plan::{ClientKind, Environment};
use crate::browser_desktop::tab::Tab;
use crate::site::BROKER;

/// Dropping it ends the connection without a word.
pub(super) enum Client<'a> {
    Browser(Tab),
    X2go(Box<Desktop<'a>>, Environment),
}

impl<'a> Client<'a> {
    pub(super) fn connect(
        lab: &'a Lab,
        user: &str,
        profile: &str,
        kind: ClientKind,
        environment: Environment,
    ) -> Self {
        if let ClientKind::Browser([width, height]) = kind {
            let query = format!("profile={profile}&width={width}&height={height}");
            let tab = Tab::open(lab, BROKER, user, &query);
            tab.wait_for(r#""is":"shown""#);
            return Self::Browser(tab);
        }
        let by_id = format!("--sessionid={profile}");
        let mut client =
            Desktop::log_in_with(lab, Login::new(user, ""), &["--no-menu", &by_id]).unwrap();
        client.wait_until_seen(environment.window()).unwrap();
        if environment.is_rootless() {
            // The client's screen has no window manager.
            xdotool(
                &client,
                environment,
                "windowmove 0 0 windowraise windowfocus --sync",
            );
        }
        Self::X2go(Box::new(client), environment)
    }

    /// Takes ASCII, with `\n` for Return and `\x1b` for Escape.
    pub(super) fn type_text(&self, text: &str) {
        let keysyms = text.chars().map(|character| match character {
            '\n' => 0xff0d,
            '\x1b' => 0xff1b,
            other => u32::from(other),
        });
        match self {
            Self::Browser(tab) => keysyms.for_each(|keysym| tab.press(keysym)),
            Self::X2go(client, environment) => {
                let keys: Vec<_> = keysyms.map(|keysym| format!("{keysym:#x}")).collect();
                xdotool(client, *environment, "windowfocus --sync");
                xdotool(
                    client,
                    *environment,
                    &format!("key --window 0 {}", keys.join(" ")),
                );
            }
        }
    }

    /// What users of X2Go Client must do if KDrive has focused a covered window, see docs/browser.md. Browsers need no help.
    pub(super) fn switch_windows_on_kdrive(&self) {
        if let Self::X2go(client, environment @ Environment::ApplicationOnKDrive) = self {
            let other =
                "xdotool search --maxdepth 1 --onlyvisible --name '^clock$' windowfocus --sync";
            client.run(&["sh", "-c", other]).unwrap();
            xdotool(client, *environment, "windowfocus --sync");
        }
    }

    pub(super) fn click(&self, [x, y]: [u16; 2], button: u8) {
        match self {
            Self::Browser(tab) => tab.click([x, y], button),
            Self::X2go(client, environment) => xdotool(
                client,
                *environment,
                &format!("mousemove --window %1 {x} {y} click --window 0 {button}"),
            ),
        }
    }

    pub(super) fn resize(&self, size: [u16; 2]) {
        let Self::Browser(tab) = self else {
            panic!("only browsers are resized");
        };
        tab.resize(size);
    }
}

/// In `commands`, the window `%1` shows the editor. With the window 0, input comes from the devices.
fn xdotool(client: &Desktop<'_>, environment: Environment, commands: &str) {
    let by = if environment.is_rootless() {
        "name"
    } else {
        "class"
    };
    let line = format!(
        "xdotool search --maxdepth 1 --onlyvisible --{by} -- '{}' {commands}",
        environment.window()
    );
    client.run(&["sh", "-c", &line]).unwrap();
}
