//! gRPC service for agents and xpra gateways: the sessions of a user on all servers.

use pki::Role;
use proto::Username;
use proto::v1::farm_server::Farm;
use proto::v1::{
    self, UserSessionsRequest, UserSessionsResponse, XpraSessionsRequest, XpraSessionsResponse,
};
use tokio::sync::watch;
use tonic::{Request, Response, Status};

use super::view::feed::FeedHandle;
use super::xpra_sessions::xpra_sessions;
use super::{authorise, check_started};
use crate::placement::PlacementKey;
use crate::process::Phase;

/// Answers agents and gateways.
#[derive(Debug)]
pub(crate) struct FarmService {
    pub(crate) feed: FeedHandle,
    pub(crate) phase: watch::Receiver<Phase>,
    /// Selects the servers for new sessions of a user.
    pub(crate) key: PlacementKey,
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
            .feed
            .view()
            .of_user(&user)
            .sessions
            .into_iter()
            .take(MAX_SESSIONS)
            .map(|placed| v1::PlacedSession {
                node: placed.node.to_string(),
                session: Some(placed.session.into()),
            })
            .collect();
        Ok(Response::new(UserSessionsResponse { sessions }))
    }

    async fn xpra_sessions(
        &self,
        request: Request<XpraSessionsRequest>,
    ) -> Result<Response<XpraSessionsResponse>, Status> {
        authorise(&request, &[Role::Gateway])?;
        check_started(&self.phase)?;
        let user = username(&request.get_ref().user)?;
        let servers = xpra_sessions(&self.feed.view(), &user, self.key).await;
        Ok(Response::new(XpraSessionsResponse { servers }))
    }
}

fn username(text: &str) -> Result<Username, Status> {
    Username::parse(text).map_err(|error| Status::invalid_argument(error.to_string()))
}

/// Far more than users have. An answer has about 100 KB then.
const MAX_SESSIONS: usize = 1000;
