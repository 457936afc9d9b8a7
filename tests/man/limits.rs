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
    let file = "The file is refused.";
    let start = "The agent does not start.";
    let refused = "It is refused.";
    let limit = |input, most, beyond| Limit {
        input,
        most,
        beyond,
    };
    vec![
        limit(
            "x2gobroker.conf, the file of session profiles",
            size(ini::MAX_FILE_BYTES),
            file,
        ),
        limit(
            "a line of these",
            size(ini::MAX_LINE_BYTES),
            "It is an error. Continue it on an indented line.",
        ),
        limit("session profiles", count(ini::MAX_SECTIONS), file),
        limit(
            "keys that all profiles together inherit",
            count(profiles::MAX_INHERITED_KEYS),
            file,
        ),
        limit(
            "all profiles as a client gets them",
            size(profiles::MAX_ANSWER_BYTES),
            file,
        ),
        limit(
            "the ID of a profile",
            size(limits::MAX_PROFILE_ID_BYTES),
            "The profile is left out.",
        ),
        limit(
            "host names in acl-clients-*",
            count(broker::live_config::client_names::MAX_NAMES),
            "The log has a warning. Further names allow nobody, and deny everybody.",
        ),
        limit("lines in [logins]", count(config::MAX_LOGIN_RULES), file),
        limit("lines in [brokers]", count(config::MAX_BROKERS), file),
        limit(
            "x2gobroker-agentd.toml",
            size(runtime::files::MAX_FILE_BYTES),
            start,
        ),
        limit("seeds of an agent", count(agent::config::MAX_SEEDS), start),
        limit("names of an agent", count(agent::config::MAX_NAMES), start),
        limit("labels of an agent", count(limits::MAX_LABELS), start),
        limit(
            "the name or value of a label",
            size(limits::MAX_LABEL_BYTES),
            start,
        ),
        limit("a host name", size(limits::MAX_HOST_NAME_BYTES), refused),
        limit("a user name", size(limits::MAX_USER_NAME_BYTES), refused),
        limit(
            "a password",
            size(proto::MAX_PAM_MESSAGE),
            "It counts as a wrong one.",
        ),
        limit(
            "the body of a request",
            size(broker::frontend::https::MAX_BODY_BYTES),
            refused,
        ),
        limit(
            "x2gobrokerctl message",
            size(proto::notice::MAX_MESSAGE_BYTES),
            refused,
        ),
        limit(
            "the message of a drain",
            size(proto::MAX_DRAIN_MESSAGE_BYTES),
            refused,
        ),
        limit(
            "the reason of a drain",
            format!("{} characters", limits::MAX_REASON_CHARS),
            "It is cut and marked, and x2gobrokerctl says so.",
        ),
        limit(
            "notices of a server",
            count(proto::notice::MAX_NOTICES),
            "Old notices are dropped: messages first, warnings last.",
        ),
        limit(
            "a file with certificates or a key",
            size(runtime::files::MAX_FILE_BYTES),
            file,
        ),
        limit(
            "issued.log of the CA",
            size(pki::MAX_ISSUED_BYTES),
            "The CA issues no certificates, but still revokes them.",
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
