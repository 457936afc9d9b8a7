//! The kind, display and start time of a session, parsed from its ID.

use super::id::SessionId;
use crate::Username;

/// The kind of a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum SessionKind {
    /// `D`: a new desktop.
    Desktop,
    /// `R`: only the windows of an application.
    Rootless,
    /// `P`: like `R`, for the applications that the user picks from the server's menu.
    Published,
    /// `K`: like `D`, with the X server KDrive instead of x2goagent.
    KDrive,
    /// `A`: like `R` or `P`, with KDrive.
    KDriveRootless,
    /// `S`: an existing desktop, to view or control it.
    Shadow,
}

impl SessionKind {
    /// The program of a session with published applications.
    pub const PUBLISHED: &str = "PUBLISHED";

    /// Returns its type for x2gostartagent. The session's ID has it too, but `R` in place of `P`.
    pub fn letter(self) -> char {
        match self {
            Self::Desktop => 'D',
            Self::Rootless => 'R',
            Self::Published => 'P',
            Self::KDrive => 'K',
            Self::KDriveRootless => 'A',
            Self::Shadow => 'S',
        }
    }

    pub fn from_letter(letter: char) -> Option<Self> {
        let all = [
            Self::Desktop,
            Self::Rootless,
            Self::Published,
            Self::KDrive,
            Self::KDriveRootless,
            Self::Shadow,
        ];
        all.into_iter().find(|kind| kind.letter() == letter)
    }

    /// Returns whether the session has separate windows, which its client manages.
    pub fn is_rootless(self) -> bool {
        matches!(
            self,
            Self::Rootless | Self::Published | Self::KDriveRootless
        )
    }

    pub fn is_kdrive(self) -> bool {
        matches!(self, Self::KDrive | Self::KDriveRootless)
    }

    /// Returns what users call such a session.
    pub fn noun(self) -> &'static str {
        if self.is_rootless() {
            "application"
        } else {
            "desktop"
        }
    }
}

/// Data from a session ID.
pub(super) struct Parts<'a> {
    pub(super) display: u32,
    pub(super) started: u64,
    pub(super) kind: Option<SessionKind>,
    /// The program of the session, or the desktop that it shows. x2goserver leaves out some characters.
    pub(super) program: &'a str,
}

/// Returns the name of a command's program, which becomes part of the session ID.
pub fn program_name(command: &str) -> &str {
    let program = command.split(' ').next().unwrap_or_default();
    program.rsplit('/').next().unwrap_or_default()
}

impl SessionId {
    /// Returns the number of the X display, if this is a session of `user`.
    pub fn display(&self, user: &Username) -> Option<u32> {
        Parts::of(self, user).map(|parts| parts.display)
    }

    /// Returns the kind, if it is known and this is a session of `user`.
    pub fn kind(&self, user: &Username) -> Option<SessionKind> {
        Parts::of(self, user)?.kind
    }
}

impl<'a> Parts<'a> {
    /// Parses the ID of a session of `user`. None if it does not have the form of x2goserver:
    /// USER-DISPLAY-TIME_stTYPEPROGRAM_dpDEPTH, where TYPE is a [`SessionKind::letter`].
    pub(super) fn of(id: &'a SessionId, user: &Username) -> Option<Self> {
        // The user name and the text after the type can themselves look like a type.
        let rest = id
            .as_str()
            .strip_prefix(&user.stored())?
            .strip_prefix('-')?;
        let (numbers, type_and_program) = rest.split_once("_st")?;
        let is_number = |text: &str| !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit());
        let (display, time) = numbers.split_once('-')?;
        if !(is_number(display) && is_number(time)) {
            return None;
        }
        let program = type_and_program
            .get(1..)
            .and_then(|rest| rest.rsplit_once("_dp"));
        let program = program.map_or("", |(program, _depth)| program);
        Some(Self {
            display: display.parse().ok()?,
            started: time.parse().ok()?,
            kind: match type_and_program
                .chars()
                .next()
                .and_then(SessionKind::from_letter)
            {
                Some(SessionKind::Rootless) if program == SessionKind::PUBLISHED => {
                    Some(SessionKind::Published)
                }
                other => other,
            },
            program,
        })
    }

    /// For a session that shows a desktop, returns the name of the desktop's user, as [`Username::stored`].
    pub(super) fn watched_user(&self) -> Option<&'a str> {
        let (_mode, user_and_display) = self.program.split_once("XSHAD")?;
        let (user, _display) = user_and_display.rsplit_once("XSHADPP")?;
        (self.kind == Some(SessionKind::Shadow)).then_some(user)
    }
}

#[cfg(test)]
mod tests {
    use super::{Parts, SessionKind};
    use crate::{SessionId, Username};

    #[test]
    fn kind_is_the_letter_after_the_numbers() {
        use SessionKind::{Desktop, KDrive, KDriveRootless, Published, Rootless, Shadow};
        let cases = [
            ("alice", "alice-50-1795886231_stRxterm_dp24", Some(Rootless)),
            ("alice", "alice-51-1795886231_stDxterm_dp24", Some(Desktop)),
            ("alice", "alice-50-1_stRPUBLISHED_dp24", Some(Published)),
            ("alice", "alice-50-1_stKGNOME_dp24", Some(KDrive)),
            ("alice", "alice-50-1_stAxterm_dp24", Some(KDriveRootless)),
            // Recorded in a lab: alice controls her own display 51.
            (
                "alice",
                "alice-52-1795886378_stS1XSHADaliceXSHADPP51_dp24",
                Some(Shadow),
            ),
            // Recorded while the user CORP\ann viewed a desktop.
            (
                "CORP\\ann",
                "CORPann-52-1795886378_stS1XSHADCORPannXSHADPP51_dp24",
                Some(Shadow),
            ),
            // Names and commands that look like a kind.
            ("a_stSb", "a_stSb-50-1_stDMATE_dp24", Some(Desktop)),
            ("a-1-2_stS", "a-1-2_stS-50-1_stDMATE_dp24", Some(Desktop)),
            ("alice", "alice-50-1_stR-1-2_stS", Some(Rootless)),
            ("alice", "bob-51-1_stSx_dp24", None),
            ("alice", "alice-51-1_stX", None),
            ("alice", "alice-51-1_st", None),
            ("alice", "alice-51-_stS", None),
            ("alice", "alice-x-1_stS", None),
            ("alice", "alice-51-1_xxS", None),
            ("alice", "alice", None),
        ];
        for (user, id, expected) in cases {
            let user = Username::parse(user).unwrap();
            let id = SessionId::parse(id).unwrap();
            let parts = Parts::of(&id, &user);
            assert_eq!(parts.and_then(|parts| parts.kind), expected, "{id}");
        }
    }

    #[test]
    fn session_is_named_after_its_program() {
        assert_eq!(super::program_name("MATE"), "MATE");
        assert_eq!(super::program_name("/usr/bin/i3 -c /etc/i3/farm"), "i3");
    }

    #[test]
    fn program_and_watched_user_are_found() {
        let cases = [
            ("alice-50-1_stDMATE_dp24", ("MATE", None)),
            ("alice-50-1_stRa_dpb_dp24", ("a_dpb", None)),
            (
                "alice-55-1_stS1XSHADCORPannXSHADPP51_dp24",
                ("1XSHADCORPannXSHADPP51", Some("CORPann")),
            ),
            (
                "alice-50-1_stRxXSHADbobXSHADPP5_dp24",
                ("xXSHADbobXSHADPP5", None),
            ),
            ("alice-50-1_stDMATE", ("", None)),
            ("alice-50-1_st", ("", None)),
        ];
        for (id, expected) in cases {
            let user = Username::parse("alice").unwrap();
            let id = SessionId::parse(id).unwrap();
            let parts = Parts::of(&id, &user).unwrap();
            assert_eq!((parts.program, parts.watched_user()), expected, "{id}");
        }
    }

    #[test]
    fn display_and_start_time_are_the_numbers() {
        let cases = [
            (
                "alice-52-1795886378_stS1XSHADaliceXSHADPP51_dp24",
                Some((52, 1_795_886_378)),
            ),
            ("alice-51-1_stX", Some((51, 1))),
            ("alice-4294967296-1_stD", None),
            ("alice-51-1", None),
        ];
        for (id, expected) in cases {
            let user = Username::parse("alice").unwrap();
            let id = SessionId::parse(id).unwrap();
            let parts = Parts::of(&id, &user);
            let numbers = parts.map(|parts| (parts.display, parts.started));
            assert_eq!(numbers, expected, "{id}");
        }
    }
}
