//! Failed connections as problems, with what an operator can do.

use std::io;

use proto::{Code, Problem};
use rustls::CertificateError as Rejected;
use rustls::Error::{AlertReceived, InvalidCertificate};

use super::client::{ConnectError, Expect};
use super::failure::HandshakeFailure;
use crate::name::Role;

impl ConnectError {
    /// Describes why there is no connection to the host `node`.
    pub fn problem(&self, node: &str) -> Problem {
        let role = match &self.wanted {
            Expect::Node { role, .. } => *role,
            Expect::AnyOf(roles) => roles.first().copied().unwrap_or(Role::Broker),
        };
        let (code, remedy) = advice(&self.source, role, node);
        let cause = runtime::chain_text(&self.source);
        let text = format!(
            "no connection to {role}/{node} at {}: {cause}",
            self.address
        );
        let kind = match &self.source {
            HandshakeFailure::Network(error) => error.kind(),
            HandshakeFailure::TimedOut { .. } => io::ErrorKind::TimedOut,
            _ => io::ErrorKind::Other,
        };
        Problem::new(code, text)
            .with_remedy(remedy)
            .with_cause(format!("{role} {kind:?}"))
            .on_host(node)
    }
}

/// Returns the code of a problem and what to do.
fn advice(failure: &HandshakeFailure, role: Role, node: &str) -> (Code, String) {
    let join = || {
        format!(
            "to let this host join again, run on the host of the CA: x2gobrokerctl token --role {role} \
             --node {node}"
        )
    };
    let port = || {
        let unit = match role {
            Role::Agent => "x2gobroker-agentd",
            _ => "x2gobroker-daemon",
        };
        format!(
            "check on {node} that {unit} runs, that it advertises the right address, and that firewalls \
             let this port pass"
        )
    };
    match failure {
        HandshakeFailure::Revoked => (Code::CertificateRevoked, join()),
        HandshakeFailure::WrongFarm { .. }
        | HandshakeFailure::Tls(InvalidCertificate(
            Rejected::UnknownIssuer | Rejected::BadSignature,
        )) => (Code::OtherFarm, join()),
        HandshakeFailure::Tls(InvalidCertificate(Rejected::ExpiredContext { .. })) => {
            let remedy = format!("on {node}, see: journalctl -eu x2gobroker-renew");
            (Code::CertificateExpired, remedy)
        }
        HandshakeFailure::Tls(InvalidCertificate(Rejected::NotValidYetContext { .. })) => {
            let remedy = format!("check the clock of {node}, and that of this host");
            (Code::TimeWrong, remedy)
        }
        HandshakeFailure::OtherMember { .. } => {
            let remedy = format!("correct the address that {node} advertises");
            (Code::AddressWrong, remedy)
        }
        HandshakeFailure::Tls(AlertReceived(_)) => {
            let remedy = format!("run x2gobrokerctl doctor here and on {node}");
            (Code::CertificateRefused, remedy)
        }
        HandshakeFailure::Network(error) if error.kind() == io::ErrorKind::ConnectionRefused => {
            (Code::PortClosed, port())
        }
        HandshakeFailure::Network(_) => (Code::HostUnreachable, port()),
        HandshakeFailure::TimedOut { .. } => (
            Code::HostUnreachable,
            port() + ", also packets of the full MTU",
        ),
        HandshakeFailure::Tls(_)
        | HandshakeFailure::NoCertificate
        | HandshakeFailure::Nameless(_)
        | HandshakeFailure::Closed
        | HandshakeFailure::TooManyUnfinished { .. }
        | HandshakeFailure::Full { .. } => (Code::ConnectionFails, port()),
    }
}
