//! `clientevent`: logs a client's session event.
//!
//! Events change no state: the agent of the session reads every change from the session database,
//! earlier and more reliably.

use proto::SessionId;
use tracing::{debug, info};

use super::request::Request;
use crate::auth::Authenticated;
use crate::farm::view::FarmView;
use crate::live_config::Backend;

/// Logs an event, if events are enabled.
pub(super) fn log_client_event(
    view: &FarmView,
    backend: &Backend,
    who: &Authenticated,
    request: &Request,
) {
    if backend.clients.events.is_none() {
        return;
    }
    let Some(user) = who.account() else { return };
    let fields = &request.event;
    let Some((session, event)) = read(&request.sid, &fields.event) else {
        debug!(%user, "ignored an invalid client event");
        return;
    };
    let server = safe_to_log(&fields.server);
    let command = safe_to_log(&fields.command);
    let elapsed: Option<u64> = fields.elapsed.parse().ok();
    let sessions = view.sessions_of(user);
    let node = sessions
        .iter()
        .find(|placed| placed.session.id == session)
        .map(|placed| placed.node.as_str());
    match event {
        // Sent periodically by each session.
        "ALIVE" => {
            debug!(%user, %session, %event, node, server, command, elapsed, "client event");
        }
        _ => info!(%user, %session, %event, node, server, command, elapsed, "client event"),
    }
}

/// Returns the session and the type of an event, or `None` if one is invalid. Both are safe to log.
fn read<'a>(sid: &str, event: &'a str) -> Option<(SessionId, &'a str)> {
    let session = SessionId::parse(sid).ok()?;
    EVENTS.contains(&event).then_some((session, event))
}

/// Returns the text, or an empty one if it is long or has control characters, which could forge log lines.
fn safe_to_log(text: &str) -> &str {
    if text.len() > MAX_TEXT || text.chars().any(char::is_control) {
        return "";
    }
    text
}

/// The event types of X2Go Client 4.1.2.
const EVENTS: [&str; 6] = [
    "CONNECTING",
    "CONNECTED",
    "ALIVE",
    "SUSPENDING",
    "TERMINATING",
    "FINISHED",
];

/// Longer than any host name or session command.
const MAX_TEXT: usize = 255;

#[cfg(test)]
mod tests {
    use super::{read, safe_to_log};

    #[test]
    fn only_valid_events_are_read() {
        let session = "alice-50-1795323740_stRTERMINAL_dp24";
        for event in ["ALIVE", "SUSPENDING", "TERMINATING"] {
            let (id, found) = read(session, event).unwrap();
            assert_eq!((id.as_str(), found), (session, event));
        }
        for event in ["", "alive", "ALIVE ", "RESUMED"] {
            assert_eq!(read(session, event), None, "{event:?}");
        }
        for sid in ["", "a|b", "a\nSUSPEND b", "../x", "$(id)"] {
            assert_eq!(read(sid, "ALIVE"), None, "{sid:?}");
        }
    }

    #[test]
    fn unsafe_fields_are_treated_as_empty() {
        for text in ["s2\nuser=root", "\u{1b}[2J", &"x".repeat(256)] {
            assert_eq!(safe_to_log(text), "", "{text:?}");
        }
        assert_eq!(safe_to_log("s2"), "s2");
    }
}
