//! A replica: the product's farm view, comparisons and selection of servers, with a model of gossip.

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use broker::autologin::{KeyPair, KeyPairsOwner};
use broker::config::load::Origin;
use broker::farm::history::History;
use broker::farm::peers::Peers;
use broker::farm::peers::service::PeerService;
use broker::farm::view::feed::Feed;
use broker::farm::view::startup::wait_for_farm;
use broker::legacy_agents::LegacyAgents;
use broker::live_config::Settings;
use broker::placement::{CapacityBounds, PlacementKey};
use broker::profiles::SessionProfile;
use broker::requests::{Applicant, Cause, FarmServices, NewSession, Selected, select_server};
use broker::telemetry::metrics::RequestMetrics;
use gossip::{Member, Members};
use pki::Role;
use proto::{Advert, Generation, HostNames, Username};
use runtime::Clock;
use tests::faults::{Answer, Conditions};
use tests::lab::HostName;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tower::util::BoxCloneSyncService;

use crate::network::{Program, Socket, Wires, address, node};

/// Without a limit for users, and with one.
pub(crate) static SETTINGS: LazyLock<[Settings; 2]> =
    LazyLock::new(|| ["", "max-sessions-per-user = 1"].map(settings));

/// A running replica.
#[derive(Clone, Debug)]
pub(crate) struct Replica {
    services: FarmServices,
    /// Cancelled when it serves clients.
    pub(crate) ready: CancellationToken,
    pub(crate) end: CancellationToken,
}

impl Replica {
    pub(crate) fn start(host: HostName, wires: &Arc<Wires>, clock: &Clock) -> (Program, Self) {
        let (ready, end) = (CancellationToken::new(), CancellationToken::new());
        let (published, members) = watch::channel(Arc::default());
        let socket = Socket {
            host,
            wires: Arc::clone(wires),
        };
        let history = History::new(clock.clone());
        let (feed, handle) = Feed::new(
            members.clone(),
            Arc::new(socket),
            CapacityBounds::default(),
            history,
        );
        let peers = Peers::new(node(host), handle.clone(), members.clone());
        let starting = {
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
        tasks.spawn(feed.run(end.clone()));
        tasks.spawn(peers.clone().run(ROUND, end.clone()));
        tasks.spawn(end.clone().run_until_cancelled_owned(starting));
        let program = Program {
            service: BoxCloneSyncService::new(PeerService::server(peers.clone(), end.clone())),
            end: end.clone(),
        };
        let services = FarmServices {
            feed: handle,
            peers,
            key: PlacementKey::new([7; 16]),
            warm_up: ROUND * 10,
            legacy_agents: LegacyAgents::new("/nonexistent".into()),
            keys: KeyPairsOwner::new(KeyPair::generate).1,
            requests: RequestMetrics::default(),
            clock: clock.clone(),
        };
        (
            program,
            Self {
                services,
                ready,
                end,
            },
        )
    }

    /// Answers `selectsession`.
    pub(crate) async fn select(
        &self,
        user: &Username,
        profile: &SessionProfile,
        has_user_limit: bool,
        wires: &Wires,
    ) -> Answer {
        let backend = SETTINGS[usize::from(has_user_limit)].backend("inifile");
        let applicant = Applicant {
            user,
            profile,
            proof: None,
            has_account: true,
            browser: None,
            can_choose: true,
        };
        let host_at = |address: &str| wires.host_at(address.parse().unwrap());
        match select_server(&self.services, backend.unwrap(), applicant).await {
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

fn settings(global: &str) -> Settings {
    let folder = tempfile::tempdir().unwrap();
    let origin = Origin {
        config_file: folder.path().join("x2gobroker.conf"),
        needs_config_file: true,
        defaults_file: folder.path().join("defaults.conf"),
        environment: BTreeMap::new(),
        bind: None,
        host_name: "broker".to_owned(),
    };
    let text = format!("[global]\n{global}\n[broker_inifile]\nenable = true\n");
    std::fs::write(&origin.config_file, text).unwrap();
    Settings::new(&origin.read().unwrap().0, Arc::default())
}

/// Lists all members, as a replica does that remembers them. Those whose heartbeats have lately arrived are live.
async fn gossip(host: HostName, wires: Arc<Wires>, published: watch::Sender<Arc<Members>>) {
    let mut heard_at = BTreeMap::new();
    let mut last = Vec::new();
    loop {
        let conditions = wires.conditions.borrow().clone();
        for heard in conditions.heard_by(host, &wires.hosts, Conditions::connects) {
            heard_at.insert(heard, Instant::now());
        }
        heard_at.retain(|_, at| at.elapsed() < ROUND * 6);
        let live: Vec<HostName> = heard_at.keys().copied().collect();
        if live != last {
            let members = wires.hosts.iter().map(|it| member(*it, live.contains(it)));
            published.send_replace(Arc::new(members.collect()));
            last = live;
        }
        sleep(ROUND).await;
    }
}

fn member(host: HostName, live: bool) -> Arc<Member> {
    Arc::new(Member {
        node: node(host),
        role: if host.is_server() {
            Role::Agent
        } else {
            Role::Broker
        },
        generation: Generation(1),
        address: address(host),
        live,
        certificate_end: None,
        advert: Advert {
            names: HostNames::from_value(&host.to_string()),
            ..Advert::default()
        },
    })
}

const ROUND: Duration = Duration::from_secs(1);
