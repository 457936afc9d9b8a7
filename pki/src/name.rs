//! Names of farms and members, and the URI that identifies a member in its certificate.

use std::fmt;
use std::sync::Arc;

pub use proto::NodeId as NodeName;
use proto::NodeIdError;

/// The name of a farm: 1 to 64 bytes of `[a-z0-9.-]`.
///
/// Cloning is cheap.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FarmName(Arc<str>);

/// The role of a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Role {
    /// The service on an X2Go server.
    Agent,
    /// A replica of the session broker.
    Broker,
    /// A person who administers the farm.
    Operator,
    /// The service that gives xpra sessions one address.
    Gateway,
    /// The service that authenticates users on a broker host. Can't use the mesh.
    Auth,
    /// The service that issues certificates. Can't use the mesh.
    Ca,
}

/// The member that a certificate identifies.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Subject {
    /// The farm.
    pub farm: FarmName,
    /// The member's role.
    pub role: Role,
    /// The member's host name.
    pub node: NodeName,
}

/// A text that is not a valid name, role or URI of a member.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{given:?} is not {wanted}")]
pub struct NameError {
    given: String,
    wanted: &'static str,
}

impl NameError {
    fn new(given: &str, wanted: &'static str) -> Self {
        Self {
            given: given.chars().take(MAX_SHOWN).collect(),
            wanted,
        }
    }
}

impl From<NodeIdError> for NameError {
    fn from(NodeIdError(given): NodeIdError) -> Self {
        Self::new(&given, "a host name")
    }
}

impl FarmName {
    /// Parses the name of a farm.
    pub fn parse(text: &str) -> Result<Self, NameError> {
        let is_allowed = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || b".-".contains(&b);
        if (1..=MAX_FARM).contains(&text.len()) && text.bytes().all(is_allowed) {
            Ok(Self(text.into()))
        } else {
            Err(NameError::new(text, FARM))
        }
    }

    /// The name as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl Role {
    /// Returns whether only root can use a host's certificate with this role.
    pub(crate) fn belongs_to_root(self) -> bool {
        matches!(self, Self::Auth | Self::Operator)
    }

    /// All roles.
    pub const ALL: [Self; 6] = [
        Self::Agent,
        Self::Broker,
        Self::Operator,
        Self::Gateway,
        Self::Auth,
        Self::Ca,
    ];

    /// The name of the role.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Agent => "agent",
            Self::Broker => "broker",
            Self::Operator => "operator",
            Self::Gateway => "gateway",
            Self::Auth => "auth",
            Self::Ca => "ca",
        }
    }

    /// Parses the name of a role.
    pub fn parse(text: &str) -> Result<Self, NameError> {
        Self::ALL
            .into_iter()
            .find(|role| role.as_str() == text)
            .ok_or_else(|| NameError::new(text, ROLE))
    }

    /// Parses the role of a new member. [`Self::Ca`] is none: the CA service certifies itself.
    pub fn parse_of_member(text: &str) -> Result<Self, NameError> {
        match Self::parse(text)? {
            Self::Ca => Err(NameError::new(text, ROLE)),
            role => Ok(role),
        }
    }
}

impl Subject {
    /// Returns the URI for the certificate: `x2gofarm://FARM/ROLE/NODE`.
    pub fn to_uri(&self) -> String {
        format!("{URI_SCHEME}{}/{}/{}", self.farm, self.role, self.node)
    }

    /// Parses the URI in a certificate. Only accepts the exact form of [`Subject::to_uri`].
    pub fn from_uri(uri: &str) -> Result<Self, NameError> {
        let wrong_form = || NameError::new(uri, "of the form x2gofarm://FARM/ROLE/NODE");
        let rest = uri.strip_prefix(URI_SCHEME).ok_or_else(wrong_form)?;
        let parts: Vec<&str> = rest.split('/').collect();
        let [farm, role, node] = parts[..] else {
            return Err(wrong_form());
        };
        let subject = Self {
            farm: FarmName::parse(farm)?,
            role: Role::parse(role)?,
            node: NodeName::parse(node)?,
        };
        // Host names can also be parsed in upper case or with a final dot.
        if subject.node.as_str() != node {
            return Err(wrong_form());
        }
        Ok(subject)
    }
}

impl fmt::Display for FarmName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// Formats the subject as URI.
impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.to_uri())
    }
}

/// Prefix of all URIs of members. Distinguishes them from other URIs in a certificate.
pub(crate) const URI_SCHEME: &str = "x2gofarm://";
const FARM: &str = "the name of a farm: up to 64 of a-z, 0-9, dot and hyphen";
const ROLE: &str = "a role; the roles are agent, broker, operator, gateway and auth";
/// Limit of the organisation field in certificates.
const MAX_FARM: usize = 64;
/// Maximum number of characters of an invalid text in an error.
const MAX_SHOWN: usize = 80;

#[cfg(test)]
mod tests {
    use super::{FARM, FarmName, NodeName, ROLE, Role, Subject};

    #[test]
    fn subject_round_trips_as_uri() {
        for role in Role::ALL {
            for (farm, node) in [("office", "web1"), ("a.b-c", "w.example.org"), ("1", "_x")] {
                let subject = Subject {
                    farm: FarmName::parse(farm).unwrap(),
                    role,
                    node: NodeName::parse(node).unwrap(),
                };
                assert_eq!(subject.to_uri(), format!("x2gofarm://{farm}/{role}/{node}"));
                assert_eq!(Subject::from_uri(&subject.to_uri()), Ok(subject));
            }
        }
    }

    #[test]
    fn errors_name_the_invalid_part() {
        let form = "of the form x2gofarm://FARM/ROLE/NODE";
        let long = "x".repeat(65);
        for (uri, given, wanted) in [
            ("", "", form),
            (
                "https://office/agent/web1",
                "https://office/agent/web1",
                form,
            ),
            ("x2gofarm://office/agent", "x2gofarm://office/agent", form),
            ("x2gofarm://a/agent/w/", "x2gofarm://a/agent/w/", form),
            ("x2gofarm://a/agent/Web1", "x2gofarm://a/agent/Web1", form),
            ("x2gofarm://a/agent/web1.", "x2gofarm://a/agent/web1.", form),
            ("x2gofarm:///agent/web1", "", FARM),
            ("x2gofarm://Office/agent/web1", "Office", FARM),
            ("x2gofarm://a_b/agent/web1", "a_b", FARM),
            (&format!("x2gofarm://{long}/agent/web1"), &long, FARM),
            ("x2gofarm://a/root/web1", "root", ROLE),
            ("x2gofarm://a/Agent/web1", "Agent", ROLE),
            ("x2gofarm://a/agent/", "", "a host name"),
            ("x2gofarm://a/agent/web1?x", "web1?x", "a host name"),
        ] {
            let found = Subject::from_uri(uri).unwrap_err().to_string();
            assert_eq!(found, format!("{given:?} is not {wanted}"), "{uri}");
        }
    }
}
