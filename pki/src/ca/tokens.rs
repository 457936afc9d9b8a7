//! Tokens that allow new hosts to join the farm.
//!
//! The CA keeps a line for each: a digest, which does not reveal the secret, the role, the node or `*`,
//! the number of remaining uses, and the end of its validity. The word `reuse-names` and digests of the
//! requests that have used it can follow.

use std::fmt;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use rcgen::PublicKey;
use runtime::files::FileError;
use runtime::{Clock, after, hex, parse_rfc3339, random_bytes, rfc3339, sha256};
use rustls_pki_types::UnixTime;

use super::authority::Authority;
use super::lines::{Entry, List, write_lines};
use crate::certificate::create::serial_of;
use crate::join_token::{JoinToken, SECRET_BYTES, root_hash};
use crate::name::{NodeName, Role, Subject};
use crate::store::{self, ROOT_CERTIFICATE};

/// The contents of a new token.
#[derive(Debug, Clone)]
pub struct TokenRequest {
    /// The main role of the hosts. A token for brokers also allows the role auth.
    pub role: Role,
    /// The only host that can use the token. None for any host that is not a member yet.
    pub node: Option<NodeName>,
    /// Whether any host can take the name of a server that has left the farm.
    pub reuses_names: bool,
    /// The number of hosts that can join with it.
    pub uses: u16,
    /// How long it can be used.
    pub validity: Duration,
    /// The address of the CA service for new hosts, as `HOST:PORT`.
    pub address: String,
}

/// Creates a token of the CA in `dir`.
pub fn create_token(
    dir: &Path,
    request: &TokenRequest,
    clock: &Clock,
) -> anyhow::Result<JoinToken> {
    let authority = Authority::open(dir, clock.now())?;
    let secret = random_bytes::<SECRET_BYTES>()?;
    let mut tokens = read(dir)?;
    tokens.entries.retain(|token| authority.now <= token.end);
    tokens.entries.push(StoredToken {
        digest: digest(&secret),
        role: request.role,
        node: request.node.clone(),
        reuses_names: request.reuses_names,
        uses: request.uses,
        // A later end would be useless, and a year after 9999 unreadable.
        end: after(authority.now, request.validity).min(authority.cas.leaf_limit()),
        used_by: Vec::new(),
    });
    write(dir, &tokens)?;
    let root = authority.cas.signing.dir.join(ROOT_CERTIFICATE);
    Ok(JoinToken {
        role: request.role,
        address: request.address.clone(),
        root: root_hash(&store::read_certificate(&root)?),
        secret,
    })
}

/// Returns whether a token with this secret exists. Needs no lock, so that callers without a token don't
/// delay others.
pub(super) fn exists(dir: &Path, secret: &[u8]) -> Result<bool, FileError> {
    let digest = digest(secret);
    let tokens = read(dir)?.entries;
    Ok(tokens.iter().any(|token| token.digest == digest))
}

/// Uses a token once, for a host that wants certificates with these roles and keys. A host that got no
/// answer can repeat its request.
pub(super) fn redeem(
    authority: &Authority,
    secret: &[u8],
    node: &NodeName,
    requests: &[(Role, PublicKey)],
) -> anyhow::Result<()> {
    let secret_digest = digest(secret);
    let mut tokens = read(&authority.dir)?;
    let token = tokens
        .entries
        .iter_mut()
        .find(|token| token.digest == secret_digest && authority.now <= token.end)
        .context(UNUSABLE)?;
    let allowed = roles_of_host(token.role);
    for (role, _key) in requests {
        ensure!(
            allowed.contains(role),
            "the token is for the role {}, not {role}",
            token.role
        );
    }
    if let Some(wanted) = &token.node {
        ensure!(
            wanted == node,
            "the token is for the host {wanted}, and this is {node}; create one with --node {node}"
        );
    }
    let request = digest_of_request(node, requests);
    if token.used_by.contains(&request) {
        // The host got no answer, and repeats its request.
        return Ok(());
    }
    ensure!(token.uses > 0, UNUSABLE);
    if token.node.is_none() {
        refuse_member(authority, node, requests)?;
        if token.role == Role::Agent && !token.reuses_names {
            refuse_departed(authority, node)?;
        }
    }
    token.uses -= 1;
    token.used_by.truncate(MAX_REPEATABLE - 1);
    token.used_by.insert(0, request);
    write(&authority.dir, &tokens)?;
    Ok(())
}

/// Returns whether a member could join with this token.
pub(super) fn admits(
    authority: &Authority,
    secret: &[u8],
    member: &Subject,
) -> Result<bool, FileError> {
    let digest = digest(secret);
    Ok(read(&authority.dir)?.entries.iter().any(|token| {
        token.digest == digest
            && authority.now <= token.end
            && token.uses > 0
            && roles_of_host(token.role).contains(&member.role)
            && token.node.as_ref().is_none_or(|node| *node == member.node)
    }))
}

fn digest_of_request(node: &NodeName, requests: &[(Role, PublicKey)]) -> String {
    let mut text = node.to_string();
    for (role, key) in requests {
        text += &format!(" {role} {}", serial_of(key));
    }
    digest(text.as_bytes())
}

/// Refuses a host if there is a member with its name and one of the requested roles.
fn refuse_member(
    authority: &Authority,
    node: &NodeName,
    requests: &[(Role, PublicKey)],
) -> anyhow::Result<()> {
    for leaf in authority.usable() {
        let is_requested = requests.iter().any(|(role, _key)| *role == leaf.role);
        if is_requested && is_same_host(&leaf.node, node) {
            let member = &leaf.node;
            bail!(
                "{member} is already a member until {}, so a token for any node does not replace it; \
                 if this host is the same one, create a token with --node {member}; if not, rename \
                 one of them",
                rfc3339(leaf.not_after)
            );
        }
    }
    Ok(())
}

/// Refuses a host with the name of a server that has left. Session profiles may still send their users to this name.
fn refuse_departed(authority: &Authority, node: &NodeName) -> anyhow::Result<()> {
    let mut departed = authority.departed();
    match departed.find(|leaf| is_same_host(&leaf.node, node)) {
        Some(leaf) => bail!(
            "a server named {} has left the farm, and this token can't use its name again; create one with --node \
             {node}, or with --any-node --reuse-names",
            leaf.node
        ),
        None => Ok(()),
    }
}

/// Returns whether two names are equal, or one is the short form of the other. Session profiles can use
/// both for the same host.
fn is_same_host(one: &NodeName, other: &NodeName) -> bool {
    let is_short_of = |short: &NodeName, full: &NodeName| {
        full.as_str()
            .split_once('.')
            .is_some_and(|(first, _)| first == short.as_str())
    };
    one == other || is_short_of(one, other) || is_short_of(other, one)
}

/// Returns the roles for which a host with this main role needs certificates.
pub fn roles_of_host(role: Role) -> &'static [Role] {
    match role {
        Role::Agent => &[Role::Agent],
        Role::Broker => &[Role::Broker, Role::Auth],
        Role::Operator => &[Role::Operator],
        Role::Gateway => &[Role::Gateway],
        Role::Auth => &[Role::Auth],
        Role::Ca => &[],
    }
}

/// A token as the CA keeps it.
#[derive(Debug)]
pub struct StoredToken {
    /// The digest of the secret.
    digest: String,
    pub role: Role,
    pub node: Option<NodeName>,
    reuses_names: bool,
    /// The number of hosts that can still join with it.
    pub uses: u16,
    pub end: UnixTime,
    /// Digests of the last requests that have used it, the newest first.
    used_by: Vec<String>,
}

impl Entry for StoredToken {
    fn parse(line: &str) -> Option<Self> {
        let mut words = line.split_whitespace().peekable();
        Some(Self {
            digest: words.next()?.to_owned(),
            role: Role::parse(words.next()?).ok()?,
            node: match words.next()? {
                ANY_NODE => None,
                node => Some(NodeName::parse(node).ok()?),
            },
            uses: words.next()?.parse().ok()?,
            end: parse_rfc3339(words.next()?)?,
            reuses_names: words.next_if_eq(&REUSE_NAMES).is_some(),
            used_by: words.map(str::to_owned).collect(),
        })
    }
}

impl fmt::Display for StoredToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let node = self.node.as_ref().map_or(ANY_NODE, NodeName::as_str);
        let end = rfc3339(self.end);
        write!(
            f,
            "{} {} {node} {} {end}",
            self.digest, self.role, self.uses
        )?;
        if self.reuses_names {
            write!(f, " {REUSE_NAMES}")?;
        }
        self.used_by
            .iter()
            .try_for_each(|request| write!(f, " {request}"))
    }
}

fn digest(bytes: &[u8]) -> String {
    hex(&sha256::<32>(bytes))
}

fn read(dir: &Path) -> Result<List<StoredToken>, FileError> {
    List::read(&dir.join(TOKENS))
}

fn write(dir: &Path, tokens: &List<StoredToken>) -> Result<(), FileError> {
    write_lines(&dir.join(TOKENS), &tokens.entries, &tokens.unclear)
}

/// Removes all tokens that `node` could use, also under the short or full form of its name. Only those for a
/// single other host stay. Returns the removed tokens with which a host could still have joined.
pub(super) fn remove_for(
    authority: &Authority,
    node: &NodeName,
) -> Result<Vec<StoredToken>, FileError> {
    let is_for_other = |token: &StoredToken| {
        token
            .node
            .as_ref()
            .is_some_and(|only| !is_same_host(only, node))
    };
    let tokens = read(&authority.dir)?.entries.into_iter();
    let (kept, mut removed): (Vec<_>, Vec<_>) = tokens.partition(is_for_other);
    write_lines(&authority.dir.join(TOKENS), &kept, &[])?;
    removed.retain(|token| token.uses > 0 && authority.now <= token.end);
    Ok(removed)
}

pub(super) const UNUSABLE: &str =
    "the token is unknown, used up or expired; create a new one with x2gobrokerctl token";
const TOKENS: &str = "tokens";
const ANY_NODE: &str = "*";
/// Earlier versions take this word for the digest of a request, and keep it.
const REUSE_NAMES: &str = "reuse-names";
/// For how many requests of a token a repetition is recognised. Limits the size of the file.
const MAX_REPEATABLE: usize = 1000;

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::time::Duration;

    use runtime::Clock;
    use tempfile::TempDir;

    use super::{Authority, TOKENS, TokenRequest, create_token, read, redeem};
    use crate::ca::{IssueRequest, init_ca, issue, members, revoke};
    use crate::certificate::create::{new_key, requested_key, signing_request};
    use crate::name::{FarmName, NodeName, Role};

    const HOUR: Duration = Duration::from_secs(3600);

    fn request(role: Role, node: Option<&str>, uses: u16) -> TokenRequest {
        TokenRequest {
            role,
            node: node.map(|node| NodeName::parse(node).unwrap()),
            reuses_names: false,
            uses,
            validity: HOUR,
            address: "ca.example.org:7467".to_owned(),
        }
    }

    fn attempt(dir: &Path, secret: &[u8], node: &str, roles: &[Role], clock: &Clock) -> String {
        let authority = Authority::open(dir, clock.now()).unwrap();
        let node = NodeName::parse(node).unwrap();
        let key = || requested_key(&signing_request(&new_key().unwrap()).unwrap()).unwrap();
        let requests: Vec<_> = roles.iter().map(|role| (*role, key())).collect();
        match redeem(&authority, secret, &node, &requests) {
            Ok(()) => "joined".to_owned(),
            Err(error) => error.to_string(),
        }
    }

    /// Creates a CA that has issued a certificate to the agent of s1.
    fn ca_with_member(clock: &Clock) -> (TempDir, NodeName) {
        let here = tempfile::tempdir().unwrap();
        let dir = here.path();
        init_ca(dir, &FarmName::parse("office").unwrap(), clock).unwrap();
        let s1 = NodeName::parse("s1").unwrap();
        let member = IssueRequest::new(Role::Agent, s1.clone());
        issue(dir, &member, &dir.join("s1"), clock).unwrap();
        (here, s1)
    }

    #[test]
    fn revoked_host_can_not_join_again_with_an_earlier_token() {
        let clock = Clock::system();
        let (here, s1) = ca_with_member(&clock);
        let dir = here.path();
        let token = |node| create_token(dir, &request(Role::Agent, node, 2), &clock).unwrap();
        let own = token(Some("s1"));
        let full = token(Some("s1.example.org"));
        let any = token(None);
        let other = token(Some("s2"));
        assert_eq!(revoke(dir, &s1, false, &clock).unwrap().tokens.len(), 3);
        for (token, node, joins) in [
            (own, "s1", false),
            (full, "s1.example.org", false),
            (any, "s3", false),
            (other, "s2", true),
        ] {
            let result = attempt(dir, &token.secret, node, &[Role::Agent], &clock);
            assert_eq!(result == "joined", joins, "{node}: {result}");
        }
    }

    #[test]
    fn tokens_of_a_later_version_are_kept_until_a_revocation() {
        let clock = Clock::system();
        let (here, s1) = ca_with_member(&clock);
        let dir = here.path();
        std::fs::write(dir.join(TOKENS), "4f kiosk s9 new\n").unwrap();
        create_token(dir, &request(Role::Agent, None, 1), &clock).unwrap();
        assert_eq!(read(dir).unwrap().unclear, ["4f kiosk s9 new"]);
        revoke(dir, &s1, false, &clock).unwrap();
        assert!(members(dir, &clock).unwrap().is_empty());
        assert_eq!(std::fs::read_to_string(dir.join(TOKENS)).unwrap(), "");
    }

    #[test]
    fn token_with_a_very_long_validity_is_readable() {
        let here = tempfile::tempdir().unwrap();
        let dir = here.path();
        let clock = Clock::system();
        init_ca(dir, &FarmName::parse("office").unwrap(), &clock).unwrap();
        let mut request = request(Role::Agent, None, 1);
        request.validity = Duration::MAX;
        create_token(dir, &request, &clock).unwrap();
        assert_eq!(read(dir).unwrap().entries.len(), 1);
    }

    #[test]
    fn host_can_repeat_its_request_whenever_the_ca_has_stopped() {
        let here = tempfile::tempdir().unwrap();
        let dir = here.path();
        let clock = Clock::system();
        init_ca(dir, &FarmName::parse("office").unwrap(), &clock).unwrap();
        let token = create_token(dir, &request(Role::Broker, None, 1), &clock).unwrap();
        let b1 = NodeName::parse("b1").unwrap();
        let new = || requested_key(&signing_request(&new_key().unwrap()).unwrap()).unwrap();
        let mut requests = [(Role::Broker, new()), (Role::Auth, new())];
        let mut authority = Authority::open(dir, clock.now()).unwrap();
        redeem(&authority, &token.secret, &b1, &requests).unwrap();
        // Before the first certificate, between both, and after them.
        redeem(&authority, &token.secret, &b1, &requests).unwrap();
        for (role, key) in &requests {
            let member = IssueRequest::new(*role, b1.clone());
            authority.certify(&member, key, None).unwrap();
            redeem(&authority, &token.secret, &b1, &requests).unwrap();
        }
        requests[1].1 = new();
        redeem(&authority, &token.secret, &b1, &requests).unwrap_err();
    }

    #[test]
    fn tokens_are_limited_to_their_role_node_uses_and_time() {
        let here = tempfile::tempdir().unwrap();
        let dir = here.path();
        let (clock, manual_clock) = Clock::manual(Clock::system().now());
        init_ca(dir, &FarmName::parse("office").unwrap(), &clock).unwrap();
        let old = IssueRequest::new(Role::Agent, NodeName::parse("old").unwrap());
        issue(dir, &old, &dir.join("old"), &clock).unwrap();
        let one = create_token(dir, &request(Role::Broker, Some("b1"), 1), &clock).unwrap();
        let two = create_token(dir, &request(Role::Agent, None, 2), &clock).unwrap();
        let unknown = "the token is unknown, used up or expired; create a new one with \
                       x2gobrokerctl token";
        let both = [Role::Broker, Role::Auth];
        for (secret, node, roles, expected) in [
            (&[0; 16], "s1", &[Role::Agent][..], unknown),
            (
                &one.secret,
                "b2",
                &both,
                "the token is for the host b1, and this is b2; create one with --node b2",
            ),
            (
                &one.secret,
                "b1",
                &[Role::Operator],
                "the token is for the role broker, not operator",
            ),
            (&one.secret, "b1", &both, "joined"),
            (&one.secret, "b1", &both, unknown),
            (
                &two.secret,
                "s1",
                &[Role::Agent, Role::Broker],
                "the token is for the role agent, not broker",
            ),
            (&two.secret, "s1", &[Role::Agent], "joined"),
        ] {
            assert_eq!(attempt(dir, secret, node, roles, &clock), expected);
        }
        let member = attempt(dir, &two.secret, "old", &[Role::Agent], &clock);
        assert!(
            member.starts_with("old is already a member until"),
            "{member}"
        );
        let full_name = attempt(dir, &two.secret, "old.example.org", &[Role::Agent], &clock);
        assert_eq!(full_name, member);
        manual_clock.advance(HOUR + Duration::from_secs(1));
        let late = attempt(dir, &two.secret, "s2", &[Role::Agent], &clock);
        assert_eq!(late, unknown);
        // The next token replaces both.
        create_token(dir, &request(Role::Agent, None, 1), &clock).unwrap();
        assert_eq!(read(dir).unwrap().entries.len(), 1);
    }
}
