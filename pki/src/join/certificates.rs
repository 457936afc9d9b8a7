//! The certificates of a joining host.

use anyhow::ensure;
use proto::v1::{CertificateRequest, JoinRequest};
use runtime::{Clock, hex, sha256};

use super::files::MemberDir;
use super::request;
use crate::certificate::create::signing_request;
use crate::join_token::JoinToken;
use crate::name::{NodeName, Role};

/// Returns whether the CA accepts the certificate in each directory. If so, stores its address, since it may have moved.
pub async fn keep_certificates(
    token: &JoinToken,
    node: &NodeName,
    directories: &[MemberDir],
    clock: &Clock,
) -> anyhow::Result<bool> {
    let mut is_member = true;
    for dir in directories {
        is_member &= match dir.identity(token, node, clock) {
            Some(identity) => request::is_accepted(token, identity, clock).await?,
            None => false,
        };
    }
    if is_member {
        for dir in directories {
            dir.set_ca(&request::with_name(&token.address, &dir.ca_host()).await)?;
        }
    }
    Ok(is_member)
}

/// Gets a certificate for each directory. Returns a report for the operator.
pub async fn get_certificates(
    token: &JoinToken,
    node: &NodeName,
    directories: &[MemberDir],
    clock: &Clock,
) -> anyhow::Result<String> {
    // Names the request in the files with the keys, so that only its repetitions have the same keys.
    let id: [u8; 16] = sha256(format!("{token} {node}").as_bytes());
    let title = format!("Request {}\n", hex(&id));
    let mut keys = Vec::new();
    let mut requests = Vec::new();
    for dir in directories {
        let key = dir.key(&title)?;
        requests.push(CertificateRequest {
            role: dir.role.to_string(),
            csr: signing_request(&key)?,
        });
        keys.push(key);
    }
    let request = JoinRequest {
        secret: token.secret.to_vec(),
        node: node.to_string(),
        requests,
    };
    let generations = directories.iter().map(|dir| dir.generation(token));
    let generation = generations.max().unwrap_or_default();
    let (farm, issued) = request::join(token, &request, generation, clock).await?;
    ensure!(
        issued.certificates.len() == directories.len(),
        "the CA service sent {} certificates instead of {}",
        issued.certificates.len(),
        directories.len()
    );
    let address = request::with_name(&token.address, &issued.ca_host).await;
    for ((dir, certificate), key) in directories.iter().zip(&issued.certificates).zip(&keys) {
        dir.set_brokers(&issued.brokers, &token.address).await?;
        dir.forget_other_farm(token)?;
        dir.write(certificate, key)?;
        dir.set_ca(&address)?;
    }
    let role = token.role;
    let mut report = format!("{node} joined the farm {farm} with the role {role}\n");
    if issued.brokers.is_empty() && [Role::Agent, Role::Operator].contains(&role) {
        report += "The farm has no broker yet. This host learns of each one that joins.\n";
    }
    Ok(report)
}
