//! The sessions and notices of one user on all servers.

use std::cmp::Reverse;

use proto::notice::Notice;
use proto::{NodeId, Session, Username, v1};

use crate::auth::tabs::TabLogin;
use crate::farm::view::FarmView;
use crate::requests::OpenServers;

/// A user who has logged in.
pub(super) struct User {
    /// The account on the X2Go servers.
    pub(super) account: Username,
    /// Proves the login to agents; none if the authservice did not issue one.
    pub(super) proof: Option<v1::LoginProof>,
    pub(super) servers: OpenServers,
    /// The login, if a screen lock restricts it.
    pub(super) restricted: Option<TabLogin>,
}

/// A session of the user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct OwnSession {
    pub(super) node: NodeId,
    pub(super) session: Session,
    pub(super) server_down: bool,
}

/// Returns the sessions of a user on the servers that are open to them, also the last known ones on servers that are
/// down.
pub(super) fn own_sessions(view: &FarmView, user: &User) -> Vec<OwnSession> {
    let mut own = Vec::new();
    for server in view
        .nodes()
        .filter(|it| user.servers.contains(it.node.as_str()))
    {
        for session in server.occupancy.get(&user.account).sessions {
            own.push(OwnSession {
                node: server.node.clone(),
                session: session.clone(),
                server_down: !server.reachability.is_live(),
            });
        }
    }
    own
}

/// Returns the notices for a user from the servers that are open to them, the latest first.
pub(super) fn own_notices<'a>(view: &'a FarmView, user: &User) -> Vec<(&'a NodeId, &'a Notice)> {
    let mut own = Vec::new();
    for server in view
        .nodes()
        .filter(|it| user.servers.contains(it.node.as_str()))
    {
        let of_user = server.notices.values().filter(|it| it.user == user.account);
        own.extend(of_user.map(|notice| (&server.node, notice)));
    }
    own.sort_by_key(|(_, notice)| Reverse(notice.id));
    own
}
