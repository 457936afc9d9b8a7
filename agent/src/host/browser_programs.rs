//! The programs that `x2gobroker-screen` needs on this server.

use std::path::Path;

/// Both speak the protocol of PulseAudio.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SoundSystem {
    PulseAudio,
    PipeWire,
}

impl SoundSystem {
    /// PipeWire comes first, since it serves the programs for both.
    pub fn installed() -> impl Iterator<Item = Self> {
        let pipewire = has(&[PIPEWIRE, WIREPLUMBER]).then_some(Self::PipeWire);
        pipewire
            .into_iter()
            .chain(has(&[PULSEAUDIO]).then_some(Self::PulseAudio))
    }
}

/// Returns the first program that browsers need, and that this server lacks.
pub fn missing_program() -> Option<&'static str> {
    let mut needed = OTHERS.into_iter().chain([vnc_server()]);
    needed.find(|path| !Path::new(path).exists())
}

pub(crate) fn has(programs: &[&str]) -> bool {
    programs.iter().all(|path| Path::new(path).exists())
}

/// Debian has its own name for the server of TigerVNC.
pub fn vnc_server() -> &'static str {
    let mut names = ["/usr/bin/Xtigervnc", "/usr/bin/Xvnc"].into_iter();
    let found = names.find(|path| Path::new(path).exists());
    found.unwrap_or("/usr/bin/Xtigervnc")
}

const OTHERS: [&str; 6] = [
    proto::screen::PROGRAM,
    "/usr/bin/nxproxy",
    "/usr/bin/setsid",
    "/usr/bin/setxkbmap",
    "/usr/bin/xkbcomp",
    "/usr/bin/xauth",
];
pub const OPENBOX: &str = "/usr/bin/openbox";
pub(crate) const KDRIVE: &str = "/usr/bin/x2gokdrive";
pub const KDRIVE_CLIENT: &str = "/usr/bin/x2gokdriveclient";
pub const PULSEAUDIO: &str = "/usr/bin/pulseaudio";
pub const PIPEWIRE: &str = "/usr/bin/pipewire";
pub const WIREPLUMBER: &str = "/usr/bin/wireplumber";
