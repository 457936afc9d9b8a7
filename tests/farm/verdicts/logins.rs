//! Real logins in each way, and whether they give a desktop.

use std::time::Duration;

use tests::lab::{Desktop, Lab, Login, password};
use tests::wait::{Progress, wait_for};

use crate::browser_desktop::tab::Tab;
use crate::site::BROKER;

/// The first word is the way to the broker, and the second the method at the server.
#[derive(Clone, Copy, Debug)]
pub(super) enum Way {
    HttpsPassword,
    HttpsKey,
    SshPassword,
    SshKey,
    Browser,
}

/// Dropping it ends the client.
pub(super) struct Attempt<'a> {
    pub(super) has_desktop: bool,
    client: Option<Desktop<'a>>,
    _tab: Option<Tab>,
}

impl Attempt<'_> {
    /// Returns whether X2Go Client's nxproxy has had a picture. None for a browser.
    pub(super) fn had_picture(&self) -> Option<bool> {
        let lines = self
            .client
            .as_ref()?
            .log_lines(&["Established X server connection"]);
        Some(!lines.is_empty())
    }
}

impl Way {
    pub(super) const ALL: [Self; 5] = [
        Self::HttpsPassword,
        Self::HttpsKey,
        Self::SshPassword,
        Self::SshKey,
        Self::Browser,
    ];

    pub(super) fn profile(self) -> &'static str {
        match self {
            Self::HttpsPassword | Self::SshPassword | Self::Browser => "password",
            Self::HttpsKey | Self::SshKey => "key",
        }
    }

    pub(super) fn client_kind(self) -> &'static str {
        match self {
            Self::HttpsPassword | Self::HttpsKey => "x2goclient",
            Self::SshPassword | Self::SshKey => "ssh",
            Self::Browser => "browser",
        }
    }
}

/// The user types the password once, and gives up at any message.
pub(super) fn log_in<'a>(lab: &'a Lab, user: &str, way: Way) -> Attempt<'a> {
    let wait_for_desktop = |has_failed: &mut dyn FnMut() -> bool| {
        let mark = lab.shared().join("desks").join(user);
        let waited = wait_for(PATIENCE, || match mark.exists() {
            true => Progress::Ready(()),
            false if has_failed() => Progress::Failed(String::new()),
            false => Progress::NotYet(String::new()),
        });
        waited.is_ok()
    };
    let broker_url = match way {
        Way::HttpsPassword | Way::HttpsKey => "https://broker1:8443/plain/",
        Way::SshPassword | Way::SshKey => crate::ssh_broker::URL,
        Way::Browser => {
            let tab = Tab::open(lab, BROKER, user, &format!("profile={}", way.profile()));
            return Attempt {
                has_desktop: wait_for_desktop(&mut || tab.is_closed()),
                client: None,
                _tab: Some(tab),
            };
        }
    };
    let login = Login {
        broker_url,
        user,
        profile: way.profile(),
    };
    let trust = format!("--broker-cacertfile={TRUSTED}");
    let mut client = Desktop::open(lab, login, &["--no-menu", &trust]).unwrap();
    let has_desktop = client.type_password(&password(user)).is_ok()
        && wait_for_desktop(&mut || client.has_failed());
    Attempt {
        has_desktop,
        client: Some(client),
        _tab: None,
    }
}

pub(super) const TRUSTED: &str = "/home/desk/broker.crt";
/// For a client that hangs without a message. A login takes a few seconds.
const PATIENCE: Duration = Duration::from_secs(75);
