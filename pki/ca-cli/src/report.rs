//! The output of the commands, with the next steps for the operator.

use std::collections::BTreeSet;
use std::path::Path;

use provision::retire::root_login_advice;
use runtime::{after, rfc3339};
use rustls_pki_types::UnixTime;

use pki::JoinToken;
use pki::RENEWABLE_FOR;
use pki::ca::{Issued, IssuedLeaf, KEY_HOLDERS, Revoked, StoredToken, TokenRequest};
use pki::store::{DEFAULT_CA_DIR, DEFAULT_NODE_DIR};
use pki::{FarmName, NodeName, Role, Subject};

pub(crate) fn init(farm: &FarmName, dir: &Path) -> String {
    let mut start = "systemctl enable --now x2gobroker-ca".to_owned();
    let mut option = String::new();
    let mut program = "x2gobrokerctl";
    if dir != Path::new(DEFAULT_CA_DIR) {
        option = format!(" --dir {}", dir.display());
        start = format!("x2gobroker-ca serve{option}");
        program = "x2gobroker-ca";
    }
    let dir = dir.display();
    format!(
        "Created the CA of the farm {farm} in {dir}.
Anyone who has its issuing.key can join the farm.
Next, start the CA service on this host:
  {start}
Then create a token for each new host here. The output has the command for that host:
  {program} token --role broker --any-node{option}
  {program} token --role agent --any-node{option}
"
    )
}

pub(crate) fn token(token: &JoinToken, request: &TokenRequest) -> String {
    let hosts = match (&request.node, request.uses) {
        (Some(node), _) => format!("on {node}"),
        (None, 1) => "on the new host".to_owned(),
        (None, uses) => format!("on up to {uses} new hosts"),
    };
    let package = match request.role {
        Role::Agent => " (after the installation of x2gobroker-agent)",
        Role::Broker | Role::Gateway => " (after the installation of x2gobroker-daemon)",
        Role::Operator | Role::Auth | Role::Ca => "",
    };
    // All users can read the arguments of a program, and this token stays valid after its use. The shell runs echo itself.
    let command = if request.uses > 1 {
        format!("echo {token} | x2gobroker-join -")
    } else {
        format!("x2gobroker-join {token}")
    };
    format!("Run as root {hosts}{package}:\n  {command}\n")
}

pub(crate) fn issue(issued: &Issued) -> String {
    let Subject { role, node, .. } = &issued.subject;
    let from = issued.directory.display();
    let service = match role {
        Role::Auth => "authservice",
        Role::Ca => "CA service",
        Role::Agent | Role::Broker | Role::Gateway | Role::Operator => role.as_str(),
    };
    format!(
        "Issued {}
  serial {}, valid until {}
Wrote into {from}:
  leaf.crt  the certificate, and that of the issuing CA
  leaf.key  its private key, mode 0600
  roots.pem  the root certificate that the {service} trusts
Copy these three files to {DEFAULT_NODE_DIR}/{role} on {node}, owned by the user
that the {service} runs as, the key with mode 0600; then remove them here:
  scp -p {from}/* root@{node}:{DEFAULT_NODE_DIR}/{role}/
",
        issued.subject,
        issued.serial,
        rfc3339(issued.not_after)
    )
}

pub(crate) fn revoke(node: &NodeName, revoked: &Revoked) -> String {
    let mut text = String::new();
    for token in &revoked.tokens {
        let StoredToken { role, uses, .. } = token;
        let hosts = match &token.node {
            Some(only) => format!("{role} {only}"),
            None => format!("any {role}"),
        };
        let end = rfc3339(token.end);
        text += &format!(
            "Deleted the token for {hosts}, which {node} could have used (uses left: {uses}, valid until {end})\n"
        );
    }
    for leaf in &revoked.leaves {
        text += &format!("Revoked {} {node}, serial {}\n", leaf.role, leaf.serial);
    }
    // A promoted CA may not know the host's roles.
    if revoked.leaves.is_empty() || revoked.leaves.iter().any(|leaf| leaf.role == Role::Broker) {
        text += &format!(
            "As a broker, {node} had these secrets. Replace those that you use, and run x2gobrokerctl push:\n{SHARED_SECRETS}\
             Warning: {}. If these have floating addresses, also correct keepalived.conf there.\n",
            root_login_advice(node.as_str())
        );
    }
    if revoked.leaves.iter().any(|leaf| leaf.role == Role::Agent) {
        text += &format!(
            "{node} gets no users until it joins again. To use it as a host without an agent, run: x2gobrokerctl release {node}\n"
        );
    }
    if revoked.leaves.is_empty() {
        text += &format!(
            "The CA knows no certificate of {node}, and will refuse any that exists. Check that the \
             name is right.\n"
        );
    }
    text
}

pub(crate) fn key_holders(holders: &BTreeSet<String>) -> String {
    if holders.is_empty() {
        return String::new();
    }
    let names: Vec<_> = holders.iter().map(String::as_str).collect();
    format!(
        "Hosts that are known to have the CA's key: {}\n",
        names.join(", ")
    )
}

/// Returns a warning if a revoked host can still issue certificates.
pub(crate) fn revoked_holder(node: &NodeName, holders: &BTreeSet<String>, dir: &Path) -> String {
    let mut text = key_holders(holders);
    if holders.contains(node.as_str()) {
        text += &format!(
            "Warning: with that key, {node} can still issue certificates. Run x2gobrokerctl retire there, which deletes a spare \
             or a superseded CA, or erase its disk. Then remove its line from {}. If the host was stolen, create a new CA.\n",
            dir.join(KEY_HOLDERS).display()
        );
    }
    text
}

/// `begin` is when the new CA begins to sign.
pub(crate) fn rotate(begin: UnixTime, dir: &Path) -> String {
    format!(
        "The new CA signs certificates from {} on, when all members know it.\n\
         Now make a new backup of {}, and renew each spare with x2gobroker-setup --spare-ca.\n",
        rfc3339(begin),
        dir.display()
    )
}

pub(crate) fn members(members: &[IssuedLeaf]) -> String {
    members
        .iter()
        .map(|leaf| {
            let end = rfc3339(leaf.not_after);
            format!("{} {}, valid until {end}\n", leaf.role, leaf.node)
        })
        .collect()
}

pub(crate) fn absent(members: &[IssuedLeaf]) -> String {
    members
        .iter()
        .map(|leaf| {
            let end = rfc3339(after(leaf.not_after, RENEWABLE_FOR));
            format!(
                "{} {}, expired, can return until {end}\n",
                leaf.role, leaf.node
            )
        })
        .collect()
}

/// The CA can't read the brokers' files, so it names all that they can share.
const SHARED_SECRETS: &str = "  \
    the HTTPS key; doctor warns until it is replaced, see EXPOSED KEYS in x2gobroker-setup(8)
  the client secret for single sign-on, in /etc/x2go/broker/sign-on.toml
  the preset AUTHID, in my-cookie or my-cookie-file
  keys and passwords in session profiles, hook scripts, /etc/pam.d/x2gobroker and other files in /etc/x2go/broker
  the SSH host keys, if brokers share them; see SSH HOST KEYS in x2gobroker-setup(8)
  the secrets of second factors, and of its accounts in a directory
Its pushes are refused, so the SSH key for pushes needs no replacement.
";
