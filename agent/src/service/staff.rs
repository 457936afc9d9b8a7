//! Decides whether an operator or a member of the help desk may give an order.

use pki::{Role, Subject};
use proto::{Permission, StaffRole, v1};

use super::AgentService;
use super::status::ServiceError;
use crate::access::login_proof::ProofError;
use crate::host;

impl AgentService {
    /// Returns who gives the order. A broker needs a proof that somebody with this permission has logged in.
    pub(super) async fn permit(
        &self,
        permission: Permission,
        caller: &Subject,
        proof: Option<&v1::LoginProof>,
    ) -> Result<String, ServiceError> {
        if caller.role == Role::Operator {
            return Ok(caller.node.to_string());
        }
        let user = self.proofs.account(caller, proof).await?;
        let roles = StaffRole::ALL.into_iter();
        let groups = roles
            .filter(|role| role.allows(permission))
            .map(|role| self.group_of(role))
            .filter(|group| !group.is_empty());
        let groups = Vec::from_iter(groups);
        let mut are_known = true;
        for group in &groups {
            match host::is_member(&user, group).await {
                Some(true) => return Ok(format!("{user} at {}", caller.node)),
                Some(false) => {}
                None => are_known = false,
            }
        }
        let group = groups.join(" or ");
        Err(if are_known {
            ProofError::NotInGroup { user, group }.into()
        } else {
            ProofError::GroupsUnknown { user, group }.into()
        })
    }

    fn group_of(&self, role: StaffRole) -> &str {
        match role {
            StaffRole::Operator => &self.staff_groups.operators,
            StaffRole::HelpDesk => &self.staff_groups.help_desk,
        }
    }
}
