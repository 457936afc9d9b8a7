//! Handlers of the RPCs about the steps of a login.

use std::collections::HashMap;

use pki::Subject;
use proto::policy::MAX_CHECKED_PROFILES;
use proto::{Permission, SessionProfileId, Step, Username, v1};
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tonic::Request;

use super::AgentService;
use super::status::ServiceError;
use crate::access::authorise::{Rpc, authorise};
use crate::host::{LOOK_UP_TIMEOUT, programs};
use crate::rules::Limited;
use crate::steps::{Methods, Needs, port_of};

impl AgentService {
    pub(super) async fn try_missing_programs(
        &self,
        request: Request<v1::MissingProgramsRequest>,
    ) -> Result<v1::MissingProgramsResponse, ServiceError> {
        let caller = authorise(request.extensions(), Rpc::MissingPrograms)?;
        let v1::MissingProgramsRequest {
            mut commands,
            ports,
            name,
            name_resolves,
            factors,
            browsers_have_only_keys,
            exposed_ports,
            methods,
        } = request.into_inner();
        commands.truncate(MAX_COMMANDS);
        let parse_ports = |ports: Vec<u32>| {
            ports
                .into_iter()
                .filter_map(port_of)
                .take(MAX_PORTS)
                .collect()
        };
        let needs = Needs {
            ports: parse_ports(ports),
            exposed_ports: parse_ports(exposed_ports),
            commands: commands.iter().cloned().collect(),
            name: name_resolves.map(|resolves| (proto::reason_line(&name), resolves)),
            factors: factors.map(|factors| factors.modules.into_iter().take(MAX_MODULES).collect()),
            browsers_have_only_keys,
            methods: methods
                .iter()
                .take(MAX_METHODS)
                .filter_map(Methods::from_wire)
                .collect(),
        };
        self.steps.set_needs(caller.node, needs);
        // Looks for files, on disks that may hang. Then further requests wait here, and block no thread.
        let permit = LOOKING.acquire().await;
        let looking = tokio::task::spawn_blocking(move || {
            let _held_until_the_answer = permit;
            commands.retain(|command| programs::is_missing(command));
            commands
        });
        let rules = self.rules.rules();
        Ok(v1::MissingProgramsResponse {
            missing: looking.await.unwrap_or_default(),
            limited_profiles: rules.suspended.profiles(),
            idle_limited_profiles: rules.idle.profiles(),
            runs_steps: self.steps.are_needed(),
            staff_groups: Some(rules.staff.clone()),
        })
    }

    pub(super) async fn try_check_login(
        &self,
        request: Request<v1::CheckLoginRequest>,
    ) -> Result<v1::CheckLoginResponse, ServiceError> {
        let caller = authorise(request.extensions(), Rpc::CheckLogin)?;
        let v1::CheckLoginRequest {
            user,
            target,
            proof,
            runs_login,
            profiles,
        } = request.into_inner();
        let user = Username::parse(&user)?;
        tracing::info!(%user, by = %caller.node, "checking the steps of a login");
        let mut limits = HashMap::new();
        let steps = match self.permit_check(&caller, &user, proof.as_ref()).await {
            Ok(()) => {
                let mut steps;
                (steps, limits) = tokio::join!(
                    self.steps.of_login(&user, target.into()),
                    self.limits_of(&user, profiles)
                );
                self.inventory.set_obstacles(self.steps.obstacles());
                if runs_login {
                    self.steps.run_login(&user, &mut steps).await;
                }
                steps
            }
            Err(why) => {
                let mut steps =
                    vec![Step::Account.unknown(format!("this server refuses the check: {why}"))];
                steps.extend(self.steps.of_target(target.into()).await);
                steps
            }
        };
        Ok(v1::CheckLoginResponse {
            steps: steps.into_iter().map(Into::into).collect(),
            limits,
        })
    }

    /// Returns the limits of a new session, for those profiles that have any.
    async fn limits_of(
        &self,
        user: &Username,
        mut profiles: Vec<String>,
    ) -> HashMap<String, v1::Limits> {
        profiles.truncate(MAX_CHECKED_PROFILES);
        let sessions = Vec::from_iter(profiles.iter().map(|id| Limited {
            user: user.clone(),
            profiles: vec![SessionProfileId::parse(id).ok()],
        }));
        let rules = self.rules.rules();
        let found = timeout(LOOK_UP_TIMEOUT, rules.limits_of(&sessions)).await;
        let all = profiles.into_iter().zip(found.unwrap_or_default());
        all.filter(|(_, limits)| !limits.is_empty()).collect()
    }

    /// Operators, the help desk and the user may ask.
    async fn permit_check(
        &self,
        caller: &Subject,
        user: &Username,
        proof: Option<&v1::LoginProof>,
    ) -> Result<(), ServiceError> {
        if let Some(fresh) = proof.and_then(|proof| self.proofs.check_of_operator(proof)) {
            return Ok(fresh?);
        }
        if self.proofs.check(caller, user, proof).await.is_ok() {
            return Ok(());
        }
        self.permit(Permission::CheckLogin, caller, proof)
            .await
            .map(drop)
    }
}

/// The permit to look for programs.
static LOOKING: Semaphore = Semaphore::const_new(1);

/// More than the profiles of a broker have for one server.
const MAX_COMMANDS: usize = 1000;
const MAX_PORTS: usize = 100;
const MAX_METHODS: usize = 100;
const MAX_MODULES: usize = 100;
