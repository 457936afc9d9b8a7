//! The steps of a week, and their random order.

use fastrand::Rng;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Environment {
    Mate,
    /// No window lies between the screen saver and the root window.
    MateWithoutIcons,
    Xfce,
    MateOnKDrive,
    /// This and the next two have no desktop, and so no screen saver.
    Application,
    Published,
    ApplicationOnKDrive,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ClientKind {
    /// With the size of its window.
    Browser([u16; 2]),
    X2go,
    /// With `speed=4`, and a larger window.
    X2goLan,
}

/// What is on top.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Screen {
    Editor,
    Menu,
    Blank,
    Locked,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// Unlocks the screen or closes the menu, and types into the editor.
    Work,
    Cover(Screen),
    /// Only in a browser.
    Resize([u16; 2]),
    /// Meanwhile, a program has grabbed the X server.
    ResizeDuringGrab([u16; 2]),
    /// Only while suspended. At the next resume, an animation is stopped while it has grabbed the X server.
    StartAnimation,
    Suspend,
    DropConnection,
    RestartAgent,
    RestartBroker,
    /// The test changes the hosts in its own way.
    Maintenance,
    /// Takes the desktop over if another client has it.
    Resume(ClientKind),
}

impl Environment {
    pub(super) fn profile(self) -> &'static str {
        match self {
            Self::Mate | Self::MateWithoutIcons => "MATE",
            Self::Xfce => "XFCE",
            Self::MateOnKDrive => "MATE-kdrive",
            Self::Application => "workbench",
            Self::Published => "published",
            Self::ApplicationOnKDrive => "workbench-kdrive",
        }
    }

    pub(crate) fn is_rootless(self) -> bool {
        matches!(
            self,
            Self::Application | Self::Published | Self::ApplicationOnKDrive
        )
    }

    pub(super) fn x_server(self) -> &'static str {
        match self {
            Self::MateOnKDrive | Self::ApplicationOnKDrive => "x2gokdrive",
            _ => "x2goagent",
        }
    }

    /// Returns the title or the class of the window in which X2Go Client shows the editor.
    pub(super) fn window(self) -> &'static str {
        match self {
            _ if self.is_rootless() => " - Mousepad",
            Self::MateOnKDrive => "x2gokdriveclient",
            _ => "X2GoAgent",
        }
    }
}

pub(crate) fn random_client(rng: &mut Rng) -> ClientKind {
    match rng.u8(..5) {
        0 => ClientKind::X2go,
        1 => ClientKind::X2goLan,
        _ => ClientKind::Browser(random_size(rng)),
    }
}

/// Each day has one resume. On some days, the user only looks, and leaves the screen as it is.
pub(crate) fn random_steps(rng: &mut Rng, n_days: u64) -> Vec<Step> {
    use Screen::{Blank, Locked, Menu};
    let mut steps = Vec::new();
    for day in 1..=n_days {
        let covers = [
            None,
            Some(Menu),
            Some(Blank),
            Some(Locked),
            Some(Locked),
            Some(Locked),
        ];
        let has_worked = matches!(steps.last(), None | Some(Step::Work));
        let cover = rng.choice(covers).flatten().filter(|_| has_worked);
        let leaving = [None, Some(Step::Suspend), Some(Step::DropConnection)];
        let mut night = [
            cover.map(Step::Cover),
            rng.choice(leaving).flatten(),
            (rng.u8(..4) == 0).then_some(Step::RestartAgent),
            (rng.u8(..4) == 0).then_some(Step::RestartBroker),
        ];
        // A screen saver also starts without a client, but a menu does not open.
        rng.shuffle(&mut night[usize::from(cover == Some(Menu))..]);
        steps.extend(night.into_iter().flatten());

        let client = random_client(rng);
        steps.push(Step::Resume(client));
        if matches!(client, ClientKind::Browser(_)) && rng.bool() {
            steps.extend([SMALLEST, random_size(rng)].map(Step::Resize));
        }
        if day == n_days || rng.u8(..4) > 0 {
            steps.push(Step::Work);
        }
    }
    steps
}

fn random_size(rng: &mut Rng) -> [u16; 2] {
    [rng.u16(800..1600), rng.u16(600..1000)]
}

/// Each random size is larger.
const SMALLEST: [u16; 2] = [760, 560];
