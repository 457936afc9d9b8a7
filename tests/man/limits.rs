//! The table of size limits in x2gobroker.conf(5), from the constants.

use broker::{config, ini, profiles};
use proto::limits;

/// An input with a limit.
pub(crate) struct Limit {
    pub(crate) input: &'static str,
    pub(crate) most: String,
    /// What happens beyond it.
    pub(crate) beyond: &'static str,
}

pub(crate) fn all() -> Vec<Limit> {
    let file = "The file is rejected.";
    let start = "The agent does not start.";
    let refused = "The input is rejected.";
    let limit = |input, most, beyond| Limit {
        input,
        most,
        beyond,
    };
    vec![
        limit(
            "Size of x2gobroker.conf or the session profile file",
            size(ini::MAX_FILE_BYTES),
            file,
        ),
        limit(
            "Line length in these files",
            size(ini::MAX_LINE_BYTES),
            "The line is an error. Continue long values on an indented line.",
        ),
        limit("Session profiles", count(ini::MAX_SECTIONS), file),
        limit(
            "Inherited keys in all profiles combined",
            count(profiles::MAX_INHERITED_KEYS),
            file,
        ),
        limit(
            "Total size of the profiles as sent to a client",
            size(profiles::MAX_ANSWER_BYTES),
            file,
        ),
        limit(
            "Profile ID",
            size(limits::MAX_PROFILE_ID_BYTES),
            "The profile is ignored.",
        ),
        limit(
            "Host names in acl-clients-*",
            count(broker::live_config::client_names::MAX_NAMES),
            "A warning is logged. Excess names match no client in an allow list and every client in a deny list.",
        ),
        limit("Lines in [logins]", count(config::MAX_LOGIN_RULES), file),
        limit("Lines in [brokers]", count(config::MAX_BROKERS), file),
        limit(
            "Size of x2gobroker-agentd.toml",
            size(runtime::files::MAX_FILE_BYTES),
            start,
        ),
        limit("Seeds per agent", count(agent::config::MAX_SEEDS), start),
        limit("Names per agent", count(agent::config::MAX_NAMES), start),
        limit("Labels per agent", count(limits::MAX_LABELS), start),
        limit("Label name or value", size(limits::MAX_LABEL_BYTES), start),
        limit("Host name", size(limits::MAX_HOST_NAME_BYTES), refused),
        limit("User name", size(limits::MAX_USER_NAME_BYTES), refused),
        limit(
            "Password",
            size(proto::MAX_PAM_MESSAGE),
            "The password is treated as wrong.",
        ),
        limit(
            "Request body",
            size(broker::frontend::https::MAX_BODY_BYTES),
            refused,
        ),
        limit(
            "Text of x2gobrokerctl message",
            size(proto::notice::MAX_MESSAGE_BYTES),
            refused,
        ),
        limit(
            "Drain message",
            size(proto::MAX_DRAIN_MESSAGE_BYTES),
            refused,
        ),
        limit(
            "Drain reason",
            format!("{} characters", limits::MAX_REASON_CHARS),
            "The reason is truncated and marked as such, and x2gobrokerctl reports this.",
        ),
        limit(
            "Notices per server",
            count(proto::notice::MAX_NOTICES),
            "Old notices are dropped: messages first, warnings last.",
        ),
        limit(
            "Certificate or key file",
            size(runtime::files::MAX_FILE_BYTES),
            file,
        ),
        limit(
            "Size of the CA's issued.log",
            size(pki::MAX_ISSUED_BYTES),
            "The CA stops issuing certificates but can still revoke them.",
        ),
    ]
}

/// Returns a number with commas between the thousands.
fn count(number: usize) -> String {
    match number {
        ..1000 => number.to_string(),
        _ => format!("{},{:03}", count(number / 1000), number % 1000),
    }
}

fn size(n_bytes: usize) -> String {
    match n_bytes.trailing_zeros() {
        20.. => format!("{} MB", n_bytes >> 20),
        10.. => format!("{} KB", n_bytes >> 10),
        _ => format!("{n_bytes} bytes"),
    }
}
