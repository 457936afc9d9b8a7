//! A replica: the product's farm view, comparisons and selection of servers, with a model of gossip.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use broker::autologin::{KeyPair, KeyPairsOwner, MissingKeys};
use broker::checks::sessions;
use broker::config::Config;
use broker::config::load::Origin;
use broker::farm::failed_starts;
use broker::farm::peers::Peers;
use broker::farm::peers::service::PeerService;
use broker::farm::view::feed::Feed;
use broker::farm::view::startup::wait_for_farm;
use broker::farm::view::{NodeView, State};
use broker::legacy_agents::{LegacyAgents, Poller};
use broker::live_config::SettingsWatch;
use broker::live_config::labelled_hosts::LabelledHosts;
use broker::net::ClientAddress;
use broker::operator_service::problems_in;
use broker::placement::{CapacityBounds, PlacementKey};
use broker::requests::{
    self, Applicant, Cause, FarmServices, NewSession, Searches, Selected, WantedDesktop,
    select_server,
};
use broker::telemetry::audit::Audit;
use broker::telemetry::history::History;
use broker::telemetry::metrics::RequestMetrics;
use gossip::{Member, Members};
use pki::Role;
use proto::{Advert, Generation, HostNames, Username};
use runtime::Clock;
use tests::faults::{Answer, Client, Conditions, Profile, Schedule, Status};
use tests::lab::HostName;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tower::util::BoxCloneSyncService;

use crate::network::{Program, Socket, Wires, node};

/// A running replica.
#[derive(Clone, Debug)]
pub(crate) struct Replica {
    host: HostName,
    members: watch::Receiver<Arc<Members>>,
    pub(crate) services: FarmServices,
    settings: SettingsWatch,
    wires: Arc<Wires>,
    /// Cancelled when it serves clients.
    pub(crate) ready: CancellationToken,
    pub(crate) end: CancellationToken,
}

impl Replica {
    pub(crate) fn start(
        host: HostName,
        wires: &Arc<Wires>,
        settings: SettingsWatch,
        clock: &Clock,
    ) -> (Program, Self) {
        let (ready, end) = (CancellationToken::new(), CancellationToken::new());
        let (published, members) = watch::channel(Arc::default());
        let socket = Socket {
            host,
            wires: Arc::clone(wires),
        };
        let legacy_agents = LegacyAgents::simulated(Box::new(socket.clone()));
        let history = History::new(clock.clone());
        let (feed, handle) = Feed::new(
            members.clone(),
            Arc::new(socket),
            CapacityBounds::default(),
            history,
            Audit::off(),
        );
        let peers = Peers::new(node(host), handle.clone(), members.clone());
        let starting = {
            let members = members.clone();
            let (views, peers, ready) = (handle.views(), peers.clone(), ready.clone());
            async move {
                let _or_missing = wait_for_farm(members, views, ROUND, true).await;
                peers.compare_with_all().await;
                ready.cancel();
            }
        };
        let gossiping = gossip(host, Arc::clone(wires), published);
        let tasks = &wires.tasks;
        tasks.spawn(end.clone().run_until_cancelled_owned(gossiping));
        let (labelled, settings) = LabelledHosts::new(settings, members.clone(), handle.clone());
        tasks.spawn(labelled.run(end.clone()));
        tasks.spawn(feed.run(end.clone()));
        tasks.spawn(peers.clone().run(ROUND, end.clone()));
        tasks.spawn(end.clone().run_until_cancelled_owned(starting));
        tasks.spawn(failed_starts::explain(handle.clone(), end.clone()));
        let poller = Poller::new(
            vec![settings.clone()],
            legacy_agents.clone(),
            handle.clone(),
            WARM_UP,
        );
        tasks.spawn(poller.run(end.clone()));
        let program = Program {
            service: BoxCloneSyncService::new(PeerService::server(peers.clone(), end.clone())),
            end: end.clone(),
        };
        let services = FarmServices {
            feed: handle,
            peers,
            key: PlacementKey::new([7; 16]),
            warm_up: WARM_UP,
            legacy_agents,
            keys: KeyPairsOwner::new(KeyPair::generate_rsa).1,
            searches: Searches::default(),
            missing_keys: MissingKeys::default(),
            requests: RequestMetrics::default(),
            clock: clock.clone(),
        };
        (
            program,
            Self {
                host,
                members,
                services,
                settings,
                wires: Arc::clone(wires),
                ready,
                end,
            },
        )
    }

    /// Returns what operators see now.
    pub(crate) fn status(&self, at: Duration) -> Status {
        let FarmServices { feed, clock, .. } = &self.services;
        let view = feed.view();
        let servers = |is_selected: fn(&NodeView) -> bool| {
            let selected = view.nodes().filter(|server| is_selected(server));
            selected
                .map(|server| self.wires.host_at(server.address.ip()))
                .collect()
        };
        let mut problems = problems_in(&view, &node(self.host), &self.members.borrow(), clock);
        problems.extend(sessions::unwanted(
            &self.settings.borrow(),
            &view,
            clock.since_epoch(),
        ));
        Status {
            at,
            broker: self.host,
            not_ready: servers(|server| server.why_avoided().is_some()),
            suspect: servers(|server| !server.reachability.is_responsive()),
            relayed: servers(|server| server.reachability.state() == State::Relayed),
            problems,
        }
    }

    pub(crate) async fn select_server(
        &self,
        user: &Username,
        profile: Profile,
        client: Client,
        browser: Option<&WantedDesktop>,
    ) -> Result<Selected, requests::NoServer> {
        let settings = Arc::clone(&self.settings.borrow());
        let backend = settings.backend("inifile").unwrap();
        let applicant = Applicant {
            user,
            profile: backend.profiles.get(profile.id()).unwrap(),
            profiles: &backend.profiles,
            proof: None,
            has_account: true,
            address: ClientAddress::Known([192, 0, 2, 1].into()),
            client: match (browser, client) {
                (Some(wanted), _) => requests::Client::Browser(wanted),
                (None, Client::X2Go) => requests::Client::Choosing,
                (None, _) => requests::Client::Basic,
            },
        };
        select_server(&self.services, backend, applicant).await
    }

    /// Answers `selectsession`.
    pub(crate) async fn select(
        &self,
        user: &Username,
        profile: Profile,
        client: Client,
        browser: Option<&WantedDesktop>,
    ) -> Answer {
        let host_at = |host: &str| {
            let by_name = self.wires.mesh.iter().find(|it| it.to_string() == host);
            by_name.map_or_else(|| self.wires.host_at(host.parse().unwrap()), |it| *it)
        };
        match self.select_server(user, profile, client, browser).await {
            Ok(Selected {
                server,
                resume,
                new_session,
                ..
            }) => match (new_session, resume.is_empty()) {
                (NewSession::Refused, true) => Answer::NoServer,
                (_, true) => Answer::New(host_at(&server.host)),
                (NewSession::On(other, _), false) => {
                    Answer::Resume(host_at(&server.host), Some(host_at(&other.host)))
                }
                (_, false) => Answer::Resume(host_at(&server.host), None),
            },
            Err(none) if matches!(none.cause, Cause::WaitingFor(_)) => Answer::TryAgain,
            Err(_) => Answer::NoServer,
        }
    }
}

pub(crate) fn read_config(schedule: &Schedule) -> Config {
    let folder = tempfile::tempdir().unwrap();
    let origin = Origin {
        config_file: folder.path().join("x2gobroker.conf"),
        needs_config_file: true,
        defaults_file: folder.path().join("defaults.conf"),
        environment: BTreeMap::new(),
        bind: None,
        host_name: "broker".to_owned(),
    };
    let max = schedule.max_of_user.unwrap_or(0);
    let offers_all = schedule.mix.as_ref().is_some_and(|mix| mix.offers_all);
    let patience = schedule.other_server_after;
    let patience = patience.map_or_else(String::new, |it| format!("other-server-after = {it}"));
    let text = format!(
        "[global]\n{patience}\nmax-sessions-per-user = {max}\noffer-all-sessions = {offers_all}\n\
         default-agent-query-mode = SSH\n[broker_inifile]\nenable = true\n"
    );
    std::fs::write(&origin.config_file, text).unwrap();
    origin.read().unwrap().0
}

/// Lists all members at first, since a replica remembers them, and then omits the servers that it has never heard. Those
/// whose heartbeats have lately arrived are live.
async fn gossip(host: HostName, wires: Arc<Wires>, published: watch::Sender<Arc<Members>>) {
    let mut heard_at = BTreeMap::new();
    let mut addresses = BTreeMap::from_iter(wires.mesh.iter().map(|it| (*it, wires.address(*it))));
    let mut ever_heard = BTreeSet::new();
    let mut last = Vec::new();
    loop {
        let conditions = wires.conditions.borrow().clone();
        for heard in conditions.heard_by(host, &wires.mesh, Conditions::connects) {
            heard_at.insert(heard, Instant::now());
            ever_heard.insert(heard);
            addresses.insert(heard, wires.address(heard));
        }
        heard_at.retain(|_, at| at.elapsed() < ROUND * 6);
        let listed: Vec<_> = wires
            .mesh
            .iter()
            .filter(|it| last.is_empty() || !it.is_server() || ever_heard.contains(*it))
            .map(|it| (*it, addresses[it], heard_at.contains_key(it)))
            .collect();
        if listed != last {
            published.send_replace(Arc::new(listed.iter().copied().map(member).collect()));
            last = listed;
        }
        sleep(ROUND).await;
    }
}

fn member((host, address, live): (HostName, SocketAddr, bool)) -> Arc<Member> {
    Arc::new(Member {
        node: node(host),
        role: if host.is_server() {
            Role::Agent
        } else {
            Role::Broker
        },
        generation: Generation(1),
        address,
        live,
        certificate_end: None,
        advert: Advert {
            names: HostNames::from_value(&host.to_string()),
            ..Advert::default()
        },
    })
}

const ROUND: Duration = Duration::from_secs(1);
const WARM_UP: Duration = Duration::from_secs(10);
