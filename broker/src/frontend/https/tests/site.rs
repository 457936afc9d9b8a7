//! A configured frontend in a farm without servers.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use http_body_util::BodyExt as _;
use tokio::sync::watch;
use tower::ServiceExt as _;

use crate::access::accounts::Accounts;
use crate::access::groups::GroupsHandle;
use crate::auth::Authenticator;
use crate::auth::testing::Farm;
use crate::autologin::{KeyPair, KeyPairsOwner, MissingKeys};
use crate::config::load::Origin;
use crate::farm::peers::Peers;
use crate::farm::view::feed::Feed;
use crate::farm::view::testing::{OnlyProbes, node};
use crate::frontend::https::{BodyReader, Frontend, router};
use crate::legacy_agents::LegacyAgents;
use crate::live_config::Settings;
use crate::live_config::client_names::ClientNamesResolver;
use crate::net::ClientAddress;
use crate::placement::{CapacityBounds, PlacementKey};
use crate::profiles::SessionProfiles;
use crate::requests::access::Directory;
use crate::requests::{Broker, FarmServices};
use crate::telemetry::audit::Audit;
use crate::telemetry::history::History;
use crate::telemetry::metrics::RequestMetrics;

pub(super) struct FrontendSite {
    app: Router,
    _keys: tempfile::TempDir,
    _resolver: ClientNamesResolver,
    _members: watch::Sender<Arc<gossip::Members>>,
    _settings: watch::Sender<Arc<Settings>>,
}

/// A response.
pub(super) struct TestResponse {
    /// The status and the sorted headers.
    pub(super) head: String,
    pub(super) body: String,
}

impl FrontendSite {
    pub(super) fn new(config: &str, profiles: &str) -> Self {
        Self::in_farm(&Farm::new("lab"), config, profiles)
    }

    /// Like [`Self::new`], with the authservice socket of `farm`.
    pub(super) fn in_farm(farm: &Farm, config: &str, profiles: &str) -> Self {
        let origin = Origin {
            host_name: "broker".to_owned(),
            ..Origin::for_test()
        };
        let (mut config, _) = origin.parse(config, "").unwrap();
        let keys = tempfile::tempdir().unwrap();
        std::fs::write(keys.path().join("id_rsa.pub"), "ssh-rsa AAAA").unwrap();
        keys.path()
            .clone_into(&mut config.frontends.public_keys.directory);
        let (profiles, _) =
            SessionProfiles::parse_with(config.inifile.plain_values, "profiles", profiles).unwrap();
        let settings = Settings::new(&config, Arc::new(profiles));
        let (settings_sender, settings) = watch::channel(Arc::new(settings));
        let (members_sender, members) = watch::channel(Arc::default());
        let member = farm.member(pki::Role::Broker, "broker");
        let key = PlacementKey::new(member.derive_key("test"));
        let (_publisher, identity) = pki::IdentityPublisher::new(member);
        let (_feed, feed) = Feed::new(
            members.clone(),
            Arc::new(OnlyProbes),
            CapacityBounds::default(),
            History::new(runtime::Clock::system()),
            Audit::off(),
        );
        let services = FarmServices {
            peers: Peers::new(node("broker"), feed.clone(), members),
            feed,
            key,
            warm_up: Duration::from_secs(10),
            legacy_agents: LegacyAgents::new("/nonexistent/sockets".into()),
            keys: KeyPairsOwner::new(KeyPair::generate_rsa).1,
            searches: crate::requests::Searches::default(),
            missing_keys: MissingKeys::default(),
            requests: RequestMetrics::default(),
            clock: farm.clock.clone(),
        };
        let (resolver, client_names) = ClientNamesResolver::new(settings.clone());
        let directory = Directory {
            accounts: Accounts::from_system(),
            accounts_before_login: Accounts::from_system(),
            groups: GroupsHandle::from_system(),
            client_names,
        };
        let authenticator =
            Authenticator::new(identity, farm.clock.clone(), &farm.socket(), Audit::off());
        let app = router(Frontend {
            broker: Broker::new(settings, authenticator, directory, services),
            request_timeout: Duration::from_secs(10),
            bodies: BodyReader::default(),
            clock: farm.clock.clone(),
        });
        Self {
            app,
            _keys: keys,
            _resolver: resolver,
            _members: members_sender,
            _settings: settings_sender,
        }
    }

    pub(super) async fn ask(
        &self,
        method: &str,
        path: &str,
        authorization: &str,
        body: &str,
    ) -> TestResponse {
        let request = Request::builder().method(method).uri(path);
        let request = request
            .header("authorization", authorization)
            .extension(ClientAddress::Known([10, 77, 0, 20].into()));
        let request = request.body(Body::from(body.to_owned()));
        let response = self.app.clone().oneshot(request.unwrap()).await.unwrap();
        let (parts, body) = response.into_parts();
        let headers = parts.headers.iter();
        let headers = headers.map(|(name, value)| format!("{name}: {}\n", value.to_str().unwrap()));
        let mut headers: Vec<String> = headers.collect();
        headers.sort();
        let body = body.collect().await.unwrap().to_bytes();
        TestResponse {
            head: format!("{}\n{}", parts.status, headers.concat()),
            body: String::from_utf8(body.to_vec()).unwrap(),
        }
    }

    pub(super) async fn post(&self, path: &str, form: &str) -> TestResponse {
        self.ask("POST", path, "", form).await
    }

    pub(super) async fn get(&self, path: &str) -> TestResponse {
        self.ask("GET", path, "", "").await
    }
}
