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
        let rules = self.rules.rules();
        let roles = StaffRole::ALL.into_iter();
        let groups = roles
            .filter(|role| role.allows(permission))
            .map(|role| match role {
                StaffRole::Operator => rules.staff.operators.as_str(),
                StaffRole::HelpDesk => rules.staff.help_desk.as_str(),
            })
            .filter(|group| !group.is_empty());
        let groups = Vec::from_iter(groups);
        if groups.is_empty() {
            return Err(ProofError::NoGroup.into());
        }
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
}
