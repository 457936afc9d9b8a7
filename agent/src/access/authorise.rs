//! Access control for the gRPC interface.
//!
//! Each handler calls [`authorise`] first. Only the caller's certificate counts.

use pki::{PeerIdentity, Role, Subject};
use proto::NodeId;

/// A method of the agent's gRPC service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rpc {
    Admit,
    Withdraw,
    TakeTurn,
    Watch,
    /// Also stands for `PlanDrain`.
    SetDrain,
    SetPolicy,
    Suspend,
    Terminate,
    AddKey,
    ListSessions,
    ListDesktops,
    ShowMessage,
    ActForOperator,
    ListXpraSessions,
    MissingPrograms,
    CheckLogin,
    ExplainStarts,
    EndLogins,
    MeasureUsers,
    Usage,
    Ping,
    Status,
}

/// Why a call was denied.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Denied {
    #[error("the caller has no certificate of this farm")]
    NoCertificate,
    #[error("the role {role} may not call {rpc:?} of an agent")]
    Role { role: Role, rpc: Rpc },
}

/// Checks whether the caller's role may call `rpc`. Returns the caller.
pub fn authorise(extensions: &tonic::Extensions, rpc: Rpc) -> Result<Subject, Denied> {
    let caller = &extensions
        .get::<PeerIdentity>()
        .ok_or(Denied::NoCertificate)?
        .subject;
    let role = caller.role;
    if !is_allowed(role, rpc) {
        return Err(Denied::Role { role, rpc });
    }
    Ok(caller.clone())
}

/// Like [`authorise`], but also admits the certificate of this agent, which root uses to leave the farm.
pub fn authorise_with_own(
    extensions: &tonic::Extensions,
    rpc: Rpc,
    own: &NodeId,
) -> Result<Subject, Denied> {
    match extensions.get::<PeerIdentity>().map(|peer| &peer.subject) {
        Some(caller) if caller.role == Role::Agent && caller.node.as_str() == own.as_str() => {
            Ok(caller.clone())
        }
        _ => authorise(extensions, rpc),
    }
}

/// Access rules as documented in `agent.proto`.
fn is_allowed(role: Role, rpc: Rpc) -> bool {
    let allowed: &[Role] = match rpc {
        Rpc::Admit
        | Rpc::Withdraw
        | Rpc::TakeTurn
        | Rpc::ListSessions
        | Rpc::ListXpraSessions
        | Rpc::MissingPrograms
        | Rpc::CheckLogin
        | Rpc::ExplainStarts
        | Rpc::EndLogins
        | Rpc::SetPolicy
        | Rpc::ActForOperator
        | Rpc::MeasureUsers
        | Rpc::Ping => &[Role::Broker],
        Rpc::ShowMessage => &[Role::Operator],
        Rpc::Watch
        | Rpc::Status
        | Rpc::Usage
        | Rpc::Suspend
        | Rpc::Terminate
        | Rpc::AddKey
        | Rpc::ListDesktops
        | Rpc::SetDrain => &[Role::Broker, Role::Operator],
    };
    allowed.contains(&role)
}

#[cfg(test)]
mod tests {
    use pki::{FarmName, NodeName, PeerIdentity, Role, Subject};
    use runtime::UnixTime;

    use super::{Denied, NodeId, Rpc, authorise, authorise_with_own};

    fn extensions(role: Role) -> tonic::Extensions {
        let mut extensions = tonic::Extensions::new();
        extensions.insert(PeerIdentity {
            issuance: pki::Issuance::default(),
            subject: Subject {
                farm: FarmName::parse("office").unwrap(),
                role,
                node: NodeName::parse("b1").unwrap(),
            },
            serial: "01".to_owned(),
            not_before: UnixTime::since_unix_epoch(std::time::Duration::ZERO),
            not_after: UnixTime::since_unix_epoch(std::time::Duration::ZERO),
            address: "10.0.0.1:1".parse().unwrap(),
        });
        extensions
    }

    #[test]
    fn own_certificate_is_that_of_the_agent_with_the_same_name() {
        for (role, own, is_admitted) in [
            (Role::Agent, "b1", true),
            (Role::Agent, "b1.example.org", false),
            (Role::Agent, "b2", false),
            (Role::Gateway, "b1", false),
        ] {
            let own = NodeId::parse(own).unwrap();
            let answer = authorise_with_own(&extensions(role), Rpc::SetDrain, &own);
            assert_eq!(answer.is_ok(), is_admitted, "{role} {own}");
        }
    }

    #[test]
    fn only_the_role_in_the_certificate_counts() {
        const BROKER: &[Role] = &[Role::Broker];
        const OPERATOR: &[Role] = &[Role::Operator];
        const BOTH: &[Role] = &[Role::Broker, Role::Operator];
        let rows = [
            (Rpc::Admit, BROKER),
            (Rpc::Withdraw, BROKER),
            (Rpc::TakeTurn, BROKER),
            (Rpc::Watch, BOTH),
            (Rpc::SetDrain, BOTH),
            (Rpc::Suspend, BOTH),
            (Rpc::Terminate, BOTH),
            (Rpc::AddKey, BOTH),
            (Rpc::ListSessions, BROKER),
            (Rpc::ListDesktops, BOTH),
            (Rpc::ShowMessage, OPERATOR),
            (Rpc::ListXpraSessions, BROKER),
            (Rpc::MissingPrograms, BROKER),
            (Rpc::ExplainStarts, BROKER),
            (Rpc::EndLogins, BROKER),
            (Rpc::SetPolicy, BROKER),
            (Rpc::MeasureUsers, BROKER),
            (Rpc::ActForOperator, BROKER),
            (Rpc::Usage, BOTH),
            (Rpc::Ping, BROKER),
            (Rpc::Status, BOTH),
        ];
        for (rpc, allowed) in rows {
            for role in Role::ALL {
                let answer = authorise(&extensions(role), rpc).map(|caller| caller.role);
                let expected = if allowed.contains(&role) {
                    Ok(role)
                } else {
                    Err(Denied::Role { role, rpc })
                };
                assert_eq!(answer, expected, "{role} {rpc:?}");
            }
            let denied = authorise(&tonic::Extensions::new(), rpc).unwrap_err();
            assert_eq!(denied, Denied::NoCertificate);
        }
    }
}
