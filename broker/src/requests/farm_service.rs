//! gRPC service for agents and xpra gateways: the sessions of a user on all servers, and the logins at gateways.

use std::net::{IpAddr, Ipv4Addr};

use pki::Role;
use proto::v1::farm_server::Farm;
use proto::v1::{
    self, UserSessionsRequest, UserSessionsResponse, XpraSessionsRequest, XpraSessionsResponse,
};
use proto::{BrokerUser, Client, LoginClient, Session, Username};
use tokio::sync::watch;
use tonic::{Request, Response, Status};

use super::Broker;
use crate::farm::xpra_sessions::xpra_sessions;
use crate::farm::{authorise, check_started};
use crate::net::ClientAddress;
use crate::process::Phase;
use crate::telemetry::history::{Access, Attempt};

/// Answers agents and gateways.
#[derive(Debug)]
pub(crate) struct FarmService {
    /// The main one.
    pub(crate) broker: Broker,
    pub(crate) phase: watch::Receiver<Phase>,
}

#[tonic::async_trait]
impl Farm for FarmService {
    async fn user_sessions(
        &self,
        request: Request<UserSessionsRequest>,
    ) -> Result<Response<UserSessionsResponse>, Status> {
        authorise(&request, &[Role::Agent])?;
        check_started(&self.phase)?;
        let user = username(&request.get_ref().user)?;
        let sessions = self
            .broker
            .services
            .feed
            .view()
            .sessions_of(&user)
            .into_iter()
            .take(MAX_SESSIONS)
            .map(|placed| v1::PlacedSession {
                node: placed.node.to_string(),
                // Other servers need not know where the user is.
                session: Some(
                    Session {
                        client: Client::default(),
                        ..placed.session
                    }
                    .into(),
                ),
            })
            .collect();
        Ok(Response::new(UserSessionsResponse { sessions }))
    }

    async fn report_attempt(
        &self,
        request: Request<v1::ReportAttemptRequest>,
    ) -> Result<Response<v1::ReportAttemptResponse>, Status> {
        authorise(&request, &[Role::Gateway])?;
        let v1::ReportAttemptRequest {
            user,
            client,
            refusal,
        } = request.into_inner();
        let client: IpAddr = client
            .parse()
            .map_err(|_syntax| Status::invalid_argument("invalid client address"))?;
        self.broker.services.feed.history().add_attempt(Attempt {
            user: username(&user)?.to_string(),
            client: client.to_canonical(),
            is_behind: false,
            client_kind: Some(LoginClient::Xpra),
            access: refusal.map_or(Access::LoggedIn, |why| {
                Access::Refused(proto::reason_line(&why))
            }),
            n_repeated: 0,
        });
        Ok(Response::new(v1::ReportAttemptResponse {}))
    }

    async fn xpra_sessions(
        &self,
        request: Request<XpraSessionsRequest>,
    ) -> Result<Response<XpraSessionsResponse>, Status> {
        authorise(&request, &[Role::Gateway])?;
        check_started(&self.phase)?;
        let request = request.get_ref();
        let account = username(&request.user)?;
        let user = BrokerUser::parse(&request.login_name)
            .map_err(|error| Status::invalid_argument(error.to_string()))?;
        let client: IpAddr = request
            .client
            .parse()
            .unwrap_or(Ipv4Addr::UNSPECIFIED.into());
        let services = &self.broker.services;
        let mut servers = xpra_sessions(&services.feed.view(), &account, services.key).await;
        let settings = self.broker.settings();
        if let Some(backend) = settings.backend("inifile") {
            let open = self
                .broker
                .open_servers(&settings, backend, &user, ClientAddress::from(client))
                .await;
            servers.retain(|server| open.contains(&server.node));
        }
        Ok(Response::new(XpraSessionsResponse { servers }))
    }
}

fn username(text: &str) -> Result<Username, Status> {
    Username::parse(text).map_err(|error| Status::invalid_argument(error.to_string()))
}

/// Far more than users have. An answer has about 100 KB then.
const MAX_SESSIONS: usize = 1000;
