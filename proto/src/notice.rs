//! Notices: what users are told about their sessions. Agents issue them, and desktops, pages and mail show them.

use std::collections::BTreeMap;
use std::sync::Arc;

pub use crate::v1::notice::{Cause, Kind};
use crate::{
    Session, SessionId, SessionProfileId, Text, Username, controls_display, reason_line, text, v1,
};

/// Something that the user of a session is told.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Notice {
    /// When it was issued, in milliseconds since 1970. Higher than all earlier IDs of its server.
    pub id: u64,
    pub user: Username,
    pub session: SessionId,
    pub profile: Option<SessionProfileId>,
    pub kind: Kind,
    pub cause: Cause,
    /// When it happens or has happened, in seconds since 1970.
    pub time: u64,
    /// The words of an operator; may be empty.
    pub message: String,
    /// The operator who has caused it; may be empty.
    pub by: String,
    /// Whether a desktop of the user has shown it.
    pub is_shown: bool,
}

/// The notices of one server, by ID.
pub type Notices = Arc<BTreeMap<u64, Notice>>;

/// Far more than the sessions of a server. Beyond that, agents drop old ones, messages first.
pub const MAX_NOTICES: usize = 2000;
/// The limit of the setuid program.
pub const MAX_MESSAGE_BYTES: usize = 500;

impl Notice {
    /// Creates a notice that is not issued yet.
    pub fn new(session: &Session, kind: Kind, cause: Cause, time: u64) -> Self {
        Self {
            id: 0,
            user: session.user.clone(),
            session: session.id.clone(),
            profile: session.profile.clone(),
            kind,
            cause,
            time,
            message: String::new(),
            by: String::new(),
            is_shown: false,
        }
    }

    /// Returns whether it reports that a session was suspended or ended.
    pub fn is_outcome(&self) -> bool {
        matches!(self.kind, Kind::Suspended | Kind::Ended)
    }

    /// Returns whether it announces that a session will be suspended or ended.
    pub fn is_warning(&self) -> bool {
        matches!(self.kind, Kind::WillSuspend | Kind::WillEnd)
    }

    /// Returns whether it is about a limit for suspended sessions.
    pub fn is_of_limit(&self) -> bool {
        matches!(self.cause, Cause::Limit | Cause::FullServer)
    }

    /// Returns the text for the user. `time` is [`Self::time`] as a date.
    pub fn text(&self, server: &str, time: Text) -> Text {
        let text = match (self.kind, self.cause) {
            (Kind::Message | Kind::Unspecified, _) => Text::default(),
            (Kind::WillEnd, Cause::Limit) => text!(
                "Your suspended session on {server} will be ended on {time}, because you have not used it for a \
                 long time. Resume it before then to keep it.",
                server,
                time
            ),
            (Kind::WillEnd, Cause::FullServer) => text!(
                "Your suspended session on {server} may be ended after {time} if that server is full. Resume it \
                 before then to keep it.",
                server,
                time
            ),
            (Kind::WillEnd, _) => text!(
                "Your sessions on {server} will be ended on {time}. Save your work and log out before then.",
                server,
                time
            ),
            (Kind::WillSuspend, Cause::Idle) => text!(
                "This session will be suspended on {time}, unless you use the keyboard or the mouse. Your programs \
                 keep running.",
                time
            ),
            (Kind::WillSuspend, _) => text!(
                "Your sessions on {server} will be suspended on {time}, until the server is back in service. \
                 Save your work before then.",
                server,
                time
            ),
            (Kind::Cancelled, _) => text!(
                "The maintenance of {server} that was announced for {time} has been cancelled. Your sessions continue.",
                server,
                time
            ),
            (Kind::Suspended, cause) => text!(
                "Your session on {server} was suspended on {time}.",
                server,
                time
            )
            .then(cause.text()),
            (Kind::Ended, cause) => text!(
                "Your session on {server} was ended on {time}.",
                server,
                time
            )
            .then(cause.text()),
        };
        let message = self.message.trim();
        if !text.is_empty() && message.ends_with(char::is_alphanumeric) {
            return Text::from(format!("{message}.")).then(text);
        }
        Text::from(message).then(text)
    }

    /// Returns the cause, for operators.
    pub fn reason(&self) -> String {
        match self.cause {
            Cause::Operator => return format!("ordered by the operator {}", self.by),
            Cause::Drain => "the deadline of a drain has passed",
            Cause::Limit => "it was suspended for too long",
            Cause::FullServer => "it was suspended for too long, and the server was full",
            Cause::Idle => "it was idle for too long",
            Cause::User => "ordered by the user",
            Cause::TakeOver => "another client of the user has taken it over",
            Cause::Crash => "x2goagent or KDrive has crashed or was killed",
            Cause::Unspecified => "unknown",
        }
        .to_owned()
    }

    /// Parses a notice. None if it is invalid, or of a kind that only later versions know.
    pub fn from_wire(wire: &v1::Notice) -> Option<Self> {
        if wire.kind() == Kind::Unspecified || wire.message.len() > MAX_MESSAGE_BYTES {
            return None;
        }
        Some(Self {
            id: wire.id,
            user: Username::parse(&wire.user).ok()?,
            session: SessionId::parse(&wire.session_id).ok()?,
            profile: SessionProfileId::parse(&wire.profile).ok(),
            kind: wire.kind(),
            cause: wire.cause(),
            time: wire.time,
            message: wire.message.replace(controls_display, " "),
            by: reason_line(&wire.by),
            is_shown: wire.is_shown,
        })
    }
}

impl From<&Notice> for v1::Notice {
    fn from(notice: &Notice) -> Self {
        let profile = notice.profile.as_ref();
        Self {
            id: notice.id,
            user: notice.user.to_string(),
            session_id: notice.session.to_string(),
            profile: profile.map(ToString::to_string).unwrap_or_default(),
            kind: notice.kind.into(),
            cause: notice.cause.into(),
            time: notice.time,
            message: notice.message.clone(),
            by: notice.by.clone(),
            is_shown: notice.is_shown,
        }
    }
}

impl Kind {
    /// Returns its name in the audit log and for scripts, such as `will-end`.
    pub fn name(self) -> String {
        self.as_str_name().to_lowercase().replace('_', "-")
    }
}

impl Cause {
    /// Returns the sentence that follows the news of a suspension or an end.
    fn text(self) -> Option<Text> {
        Some(match self {
            Self::Operator => text!("An administrator ordered that."),
            Self::Drain => text!("The server was taken out of service."),
            Self::Limit => text!("You had not used it for a long time."),
            Self::FullServer => {
                text!("The server was full, and you had not used the session for a long time.")
            }
            Self::Idle => text!("You had not used the keyboard or the mouse for a while."),
            Self::User => text!("You had asked for that."),
            Self::TakeOver => text!("You had logged in with another client."),
            Self::Crash => text!("Its X server crashed or was killed."),
            Self::Unspecified => return None,
        })
    }

    /// Returns its name in the audit log and for scripts, such as `take-over`.
    pub fn name(self) -> String {
        self.as_str_name().to_lowercase().replace('_', "-")
    }
}

#[cfg(test)]
mod tests {
    use super::{Cause, Kind, MAX_MESSAGE_BYTES, Notice};
    use crate::{MAX_DRAIN_MESSAGE_BYTES, v1};

    fn wire(kind: i32, message: &str) -> v1::Notice {
        v1::Notice {
            user: "alice".to_owned(),
            session_id: "alice-50".to_owned(),
            kind,
            cause: Cause::Drain.into(),
            message: message.to_owned(),
            ..v1::Notice::default()
        }
    }

    #[test]
    fn longest_warning_of_a_drain_can_be_shown() {
        for kind in [Kind::WillEnd, Kind::WillSuspend] {
            let sent = wire(kind.into(), &"x".repeat(MAX_DRAIN_MESSAGE_BYTES));
            let notice = Notice::from_wire(&sent).unwrap();
            assert_eq!(v1::Notice::from(&notice), sent);
            let text = notice
                .text(&"s".repeat(63), "2026-12-28 18:00 UTC+05:45".into())
                .to_string();
            assert!(text.len() <= MAX_MESSAGE_BYTES, "{text}");
        }
    }

    #[test]
    fn unknown_kinds_and_long_messages_are_skipped_and_marks_removed() {
        assert_eq!(Notice::from_wire(&wire(99, "")), None);
        assert_eq!(Notice::from_wire(&wire(1, &"x".repeat(501))), None);
        let notice = Notice::from_wire(&wire(1, "a\u{202e}b\nc")).unwrap();
        assert_eq!(notice.text("s1", "now".into()).to_string(), "a b c");
    }
}
