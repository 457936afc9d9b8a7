//! What is known before a server is asked: who wants what, the settings, and one snapshot of the profile's servers.

use std::cell::LazyCell;
use std::time::Duration;

use proto::v1::LoginProof;
use proto::{NodeId, NodeState, Session, Username};

use crate::config::Offered;
use crate::farm::agents::AgentLink;
use crate::farm::names::{ServerAddress, address_for_client};
use crate::farm::view::{FarmView, NodeView, ProfileServers};
use crate::legacy_agents::LegacyServer;
use crate::net::ClientAddress;
use crate::placement::{PlacementKey, Preferred};
use crate::profiles::{ProfileHost, SessionProfile, SessionProfiles};
use crate::requests::selected::Selected;
use crate::requests::wanted_desktop::WantedDesktop;

/// A user who has logged in, and wants a session of a profile that they may use.
#[derive(Clone, Copy, Debug)]
pub struct Applicant<'a> {
    pub user: &'a Username,
    pub profile: &'a SessionProfile,
    /// All profiles of its backend, with which the user may have started other sessions.
    pub profiles: &'a SessionProfiles,
    /// Shows agents that the user has logged in.
    pub proof: Option<&'a LoginProof>,
    /// Whether this host has the account. If only the X2Go servers have it, they may spell its name in another case.
    pub has_account: bool,
    pub client: Client<'a>,
    /// The address of the client, as ACLs see it.
    pub address: ClientAddress,
}

/// The kinds of clients that selection tells apart.
#[derive(Clone, Copy, Debug)]
pub enum Client<'a> {
    /// It uses only the server of the answer.
    Basic,
    /// X2Go Client 4.1.2.2 or later. It lets the user choose between resuming a session on the server in its record and
    /// starting a new one on the server of the answer, and does not ask the broker again.
    Choosing,
    /// It shows only desktops, and only on servers with a VNC server and the login of its profile.
    Browser(&'a WantedDesktop),
}

/// The settings of a broker that selection follows.
#[derive(Clone, Copy, Debug)]
pub(super) struct Policy {
    /// `offer-all-sessions`.
    pub(super) offered: Offered,
    /// `other-server-after`.
    pub(super) other_server_after: Duration,
    /// `max-sessions-per-user`.
    pub(super) max_of_user: Option<u32>,
    pub(super) key: PlacementKey,
}

/// What a selection is looking for.
#[derive(Debug)]
pub(super) enum Goal {
    /// A session to resume, or else a slot for a new one.
    Desktop,
    /// A slot in case the user of a [`Client::Choosing`] declines these sessions. Its server must have the same SSH
    /// port, since the client uses one for both.
    Alternative(Box<Selected>),
}

/// The facts of one selection.
#[derive(Debug)]
pub(super) struct Facts<'a> {
    pub(super) applicant: Applicant<'a>,
    pub(super) policy: Policy,
    pub(super) goal: Goal,
    pub(super) view: &'a FarmView,
    /// The profile's servers in the mesh, including those that are down.
    pub(super) mesh: ProfileServers<'a>,
    /// Its legacy servers, which have already been asked for the user's sessions.
    pub(super) legacy: &'a [LegacyServer<'a>],
}

/// A server that a login can ask.
#[derive(Clone, Copy, Debug)]
pub(super) enum Server<'a> {
    Mesh(MeshServer<'a>),
    Legacy(&'a LegacyServer<'a>),
}

/// A live server of the mesh.
#[derive(Clone, Copy, Debug)]
pub(super) struct MeshServer<'a> {
    pub(super) host: &'a ProfileHost,
    pub(super) view: &'a NodeView,
    pub(super) link: &'a AgentLink,
}

impl Applicant<'_> {
    pub(super) fn is_browser(&self) -> bool {
        matches!(self.client, Client::Browser(_))
    }

    /// Returns whether the client can resume this session.
    pub(super) fn can_resume(&self, session: &Session) -> bool {
        match self.client {
            Client::Basic | Client::Choosing => {
                // X2Go Client would offer to end it, without a warning.
                let is_kept_for_other_profile = session.has_dependents()
                    && session
                        .profile
                        .as_ref()
                        .is_some_and(|id| *id != self.profile.id);
                session.is_resumable() && !is_kept_for_other_profile
            }
            Client::Browser(wanted) => {
                session.is_resumable() && wanted.accepts(session, self.profile)
            }
        }
    }

    /// Returns the address at which the client reaches a host.
    pub(super) fn address_of(&self, host: &ProfileHost) -> ServerAddress {
        address_for_client(host, self.profile.sshport)
    }
}

impl<'a> Facts<'a> {
    pub(super) fn new(
        applicant: Applicant<'a>,
        policy: Policy,
        view: &'a FarmView,
        legacy: &'a [LegacyServer<'a>],
    ) -> Self {
        Self {
            applicant,
            policy,
            goal: Goal::Desktop,
            view,
            mesh: view.servers_of(applicant.profile),
            legacy,
        }
    }

    pub(super) fn seeks_alternative(&self) -> bool {
        matches!(self.goal, Goal::Alternative(_))
    }

    /// Returns the number of the profile's hosts with an agent: those of the mesh, and then the legacy ones.
    pub(super) fn n_hosts(&self) -> usize {
        self.mesh.count() + self.legacy.len()
    }

    /// Returns one of these hosts, unless it is down or does not suit the client or the goal.
    pub(super) fn server_at(&self, idx: usize) -> Option<Server<'a>> {
        let is_browser = self.applicant.is_browser();
        let server = match idx.checked_sub(self.mesh.count()) {
            None => {
                let (host, view) = self.mesh.at(idx)?;
                let is_usable = view.reachability.is_live()
                    && (!is_browser || view.serves_browsers(self.applicant.profile));
                let link = view.link.as_deref().filter(|_| is_usable)?;
                Server::Mesh(MeshServer { host, view, link })
            }
            Some(idx) => Server::Legacy(self.legacy.get(idx).filter(|_| !is_browser)?),
        };
        let has_right_port = match &self.goal {
            Goal::Desktop => true,
            Goal::Alternative(selected) => {
                self.applicant.address_of(server.host()).port == selected.server.port
            }
        };
        has_right_port.then_some(server)
    }

    /// Returns the hosts that the profile prefers for this client.
    pub(super) fn preferred(&self) -> Vec<Preferred<'a, '_>> {
        let entries = self.mesh.preferences();
        let applicable =
            entries.filter(|(entry, _)| entry.applies_to(self.applicant.address.known()));
        let with_legacy = applicable.map(|(entry, mut preferred)| {
            for (idx, server) in (self.mesh.count()..).zip(self.legacy) {
                if entry.names(server.host) {
                    preferred.servers.to_mut().push(idx);
                }
            }
            preferred
        });
        with_legacy.collect()
    }

    /// Returns the servers of the profiles with a class now, unless this profile has one itself.
    pub(super) fn reserved_for_others(&self, since_epoch: Duration) -> Vec<ProfileServers<'a>> {
        let moments = LazyCell::new(|| {
            [since_epoch, since_epoch + BEFORE_CLASS].map(|it| times::local_date_time(it.as_secs()))
        });
        let has_class = |profile: &&SessionProfile| {
            profile.reserved.iter().any(|period| match &*moments {
                [Some(now), Some(soon)] => period.overlaps(now, soon),
                _ => false,
            })
        };
        if has_class(&self.applicant.profile) {
            return Vec::new();
        }
        let classes = self.applicant.profiles.iter().filter(has_class);
        classes
            .map(|profile| self.view.servers_of(profile))
            .collect()
    }

    /// Like [`Self::server_at`], by the name of the server.
    pub(super) fn server(&self, node: &NodeId) -> Option<Server<'a>> {
        let among_legacy = || {
            let idx = self.legacy.iter().position(|server| server.node == *node)?;
            Some(self.mesh.count() + idx)
        };
        self.server_at(self.mesh.position(node).or_else(among_legacy)?)
    }

    /// Returns all servers that the login can ask.
    pub(super) fn servers(&self) -> impl Iterator<Item = Server<'a>> {
        (0..self.n_hosts()).filter_map(|idx| self.server_at(idx))
    }

    /// Returns the profile's host for a server of the mesh, even if it is down.
    pub(super) fn host_of(&self, node: &NodeId) -> Option<&'a ProfileHost> {
        Some(self.mesh.at(self.mesh.position(node)?)?.0)
    }

    /// Returns the server with the desktop that a browser wants, if only X2Go Client can resume it there. A new desktop
    /// elsewhere would hide it.
    pub(super) fn find_unfit_server(&self) -> Option<&'a NodeId> {
        let Applicant {
            user,
            profile,
            client,
            ..
        } = self.applicant;
        let Client::Browser(wanted) = client else {
            return None;
        };
        let is_wanted = |session: &Session| wanted.accepts(session, profile);
        let with_desktop = self.view.servers_with(user).filter(|(server, here)| {
            self.host_of(&server.node).is_some()
                && server.reachability.is_streaming()
                && here.sessions.iter().any(is_wanted)
        });
        let (fit, unfit): (Vec<_>, Vec<_>) =
            with_desktop.partition(|(server, _)| server.serves_browsers(self.applicant.profile));
        let of_mesh = unfit
            .first()
            .filter(|_| fit.is_empty())
            .map(|&(server, _)| &server.node);
        let has_desktop = |server: &&LegacyServer<'_>| {
            server
                .sessions
                .iter()
                .flatten()
                .any(|record| is_wanted(&record.summary()))
        };
        of_mesh.or_else(|| {
            self.legacy
                .iter()
                .find(has_desktop)
                .map(|server| &server.node)
        })
    }
}

impl<'a> Server<'a> {
    pub(super) fn node(self) -> &'a NodeId {
        match self {
            Self::Mesh(server) => &server.view.node,
            Self::Legacy(server) => &server.node,
        }
    }

    pub(super) fn host(self) -> &'a ProfileHost {
        match self {
            Self::Mesh(server) => server.host,
            Self::Legacy(server) => server.host,
        }
    }

    pub(super) fn state(self) -> &'a NodeState {
        match self {
            Self::Mesh(server) => &server.view.state,
            Self::Legacy(server) => &server.state,
        }
    }
}

/// For how long before a class its servers are kept free.
const BEFORE_CLASS: Duration = Duration::from_hours(1);
