//! Conversion of SSH requests to tasks.

use std::net::{IpAddr, Ipv4Addr};

use proto::Secret;

use super::message::LocalRequest;
use crate::auth::{Credentials, LocalPeer};
use crate::frontend::form::cleaned;
use crate::requests::request::{Request, Task};

/// Converts a request of this user.
pub(super) fn convert(sent: &LocalRequest, peer: &LocalPeer) -> Request {
    let task_word = cleaned(&sent.task);
    let login = cleaned(&sent.login);
    let user = peer.user().as_str();
    Request {
        task: Task::parse(&task_word),
        task_word,
        credentials: Credentials {
            user: user.to_owned(),
            login: if is_name_of_user(&login, user) {
                user.to_owned()
            } else {
                login
            },
            authid: Secret::new(cleaned(sent.authid.expose())),
            ..Credentials::default()
        },
        sid: cleaned(&sent.sid),
        new_password: sent.new_password.clone(),
        event: sent.event.clone(),
        ..Request::default()
    }
}

/// Returns whether a name in a request means this user. X2Go Client does not quote names, so the shell
/// removes the backslash of `DOMAIN\user`. Therefore `DOMAINuser` matches, too.
pub(super) fn is_name_of_user(name: &str, user: &str) -> bool {
    name == user || name == user.replace('\\', "")
}

/// Parses the address that the authservice has found. The unspecified address stands for an unknown one.
pub(super) fn verified_client(text: Option<&str>) -> IpAddr {
    text.and_then(|text| text.parse::<IpAddr>().ok())
        .map_or(Ipv4Addr::UNSPECIFIED.into(), |address| {
            address.to_canonical()
        })
}

/// Parses the address that the broker's own account names. Drops the interface name of a link-local address, as in `fe80::1%eth0`.
pub(super) fn client(text: &str) -> IpAddr {
    let address = text.split('%').next().unwrap_or_default();
    address
        .parse()
        .map_or(THIS_HOST, |address: IpAddr| address.to_canonical())
}

/// The client address if sshd sets none, as in x2gobroker 0.0.4.3.
const THIS_HOST: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

#[cfg(test)]
mod tests {
    use proto::Secret;

    use super::{LocalRequest, client, convert, is_name_of_user};
    use crate::auth::LocalPeer;
    use crate::requests::request::{EventFields, Task};

    #[test]
    fn client_address_defaults_to_this_host() {
        for (text, expected) in [
            ("10.77.0.20", "10.77.0.20"),
            ("::ffff:10.77.0.20", "10.77.0.20"),
            ("fe80::1%eth0", "fe80::1"),
            ("2001:db8::7", "2001:db8::7"),
            ("", "127.0.0.1"),
            ("UNKNOWN", "127.0.0.1"),
        ] {
            assert_eq!(client(text).to_string(), expected, "{text}");
        }
    }

    #[test]
    fn names_match_with_and_without_the_backslash() {
        for (name, user, expected) in [
            ("alice", "alice", true),
            ("CORP\\ann", "CORP\\ann", true),
            ("CORPann", "CORP\\ann", true),
            ("ann", "CORP\\ann", false),
            ("CORP\\ann", "CORPann", false),
            ("", "alice", false),
        ] {
            assert_eq!(is_name_of_user(name, user), expected, "{name} {user}");
        }
    }

    #[test]
    fn fields_are_cleaned_and_the_user_comes_from_the_socket() {
        let sent = LocalRequest {
            task: " setpass ".to_owned(),
            user: "bob".to_owned(),
            login: "kiosk\u{1}".to_owned(),
            authid: Secret::new(" a.b.c\n".to_owned()),
            sid: "farm".to_owned(),
            backend: String::new(),
            client_address: "10.77.0.20".to_owned(),
            new_password: Secret::new(" spaces count ".to_owned()),
            event: EventFields::default(),
        };
        let peer = LocalPeer::new("alice", "bob", "x2gobroker").unwrap();
        let read = convert(&sent, &peer);
        assert_eq!(read.task, Task::SetPassword);
        assert_eq!(read.credentials.user, "alice");
        assert_eq!(read.credentials.login, "kiosk");
        assert_eq!(read.credentials.authid.expose(), "a.b.c");
        assert_eq!(read.credentials.password.expose(), "");
        assert_eq!(read.new_password.expose(), " spaces count ");
    }
}
