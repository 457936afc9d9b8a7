//! The proof that root on a current broker has sent a line.
//!
//! It uses the authservice's certificate, whose key and list of revocations belong to root. With the broker's own
//! certificate, a broker process could sign, or drop a revocation.

use std::fmt;

use anyhow::{Context as _, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use pki::{Identity, NodeName, Role, listed_brokers, member_directory, removed_hosts};
use provision::Host;
use runtime::{Clock, printable};

/// Root's identity on this broker.
pub(crate) struct Signer(Identity);

/// A line, and the signature in the line after it. Version 0.6.0 sends no signature, and ignores one.
#[derive(Clone, Copy)]
pub(crate) struct SignedLine<'a> {
    pub(crate) text: &'a str,
    signature: Option<&'a str>,
}

/// The other end is known to be no broker of the farm any more.
#[derive(Debug)]
pub(crate) struct RemovedBroker(pub(crate) String);

/// The signature is missing, or its certificate can't be checked, for example because it has expired.
#[derive(Debug)]
struct Unproven;

impl Signer {
    pub(crate) fn load(host: &Host) -> Result<Self> {
        let directory = host.path(member_directory(Role::Auth));
        Ok(Self(pki::load_identity_as_root(
            &directory,
            &Clock::system(),
        )?))
    }

    pub(crate) fn serial(&self) -> &str {
        self.0.serial()
    }

    /// Returns the text and its signature, each on a line.
    pub(crate) fn sign(&self, text: &str) -> Result<String> {
        let leaf = self.0.chain().first().context("there is no certificate")?;
        let signature = self.0.sign(CONTEXT, text.as_bytes())?;
        Ok(format!(
            "{text}\n{SIGNATURE}{} {}\n",
            STANDARD.encode(leaf),
            STANDARD.encode(signature)
        ))
    }

    /// Returns the broker that has signed a line.
    pub(crate) fn verify(&self, line: SignedLine<'_>) -> Result<NodeName> {
        let decode = |text| STANDARD.decode(text).context(ALTERED);
        let words = line.signature.context(Unproven)?.split_once(' ');
        let (leaf, signature) = words.context(ALTERED)?;
        let leaf = match self.0.trusted_leaf(&decode(leaf)?, Clock::system().now()) {
            Err(error) if error.is_revoked() => {
                return Err(RemovedBroker("the other broker".to_owned()).into());
            }
            leaf => leaf.context(Unproven)?,
        };
        let signer = leaf.subject();
        ensure!(
            signer.role == Role::Auth,
            "the input was signed with the role {}, and not by root on a broker",
            signer.role
        );
        leaf.verify(CONTEXT, line.text.as_bytes(), &decode(signature)?)
            .context(ALTERED)?;
        Ok(signer.node.clone())
    }
}

impl<'a> SignedLine<'a> {
    /// Finds the line with this start among what a login shell prints.
    pub(crate) fn find(output: &'a str, start: &str) -> Option<Self> {
        let mut lines = output.lines();
        let text = lines.find_map(|line| line.get(line.find(start)?..))?;
        let signature = lines.next().and_then(|line| line.strip_prefix(SIGNATURE));
        Some(Self { text, signature })
    }
}

/// Checks the sender of a bundle that has come through a login with all of root's rights. Such a bundle needs no proof, since
/// version 0.6.0 and brokers with expired certificates send none. Then only the name that it claims is checked.
pub(crate) fn check_sender(
    host: &Host,
    line: SignedLine<'_>,
    claimed: &str,
    is_push: bool,
) -> Result<()> {
    match Signer::load(host).map(|own| own.verify(line)) {
        Ok(Ok(_sender)) => return Ok(()),
        Ok(Err(error)) if !error.is::<Unproven>() => return Err(error),
        _ => {}
    }
    let directory = host.path(member_directory(Role::Auth));
    let is_claimed = |node: &NodeName| node.as_str() == claimed;
    if let Some(node) = removed_hosts(&directory)?.into_iter().find(is_claimed) {
        return Err(RemovedBroker(node.to_string()).into());
    }
    // A push goes only to brokers that the CA lists, and comes only from these.
    let own = host.name()?;
    let listed = listed_brokers(&directory).into_iter();
    let mut others = listed.filter_map(|broker| broker.node.filter(|node| *node != own));
    ensure!(
        !is_push || others.any(|node| is_claimed(&node)),
        "the CA does not list {}, which has not proven that it is a broker; update it, or run x2gobrokerctl doctor there",
        printable(claimed)
    );
    Ok(())
}

impl fmt::Display for RemovedBroker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} was revoked, replaced or retired. To bring it back, run on the CA host: x2gobrokerctl token --role broker \
             --node NAME",
            self.0
        )
    }
}

impl std::error::Error for RemovedBroker {}

impl fmt::Display for Unproven {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the other end has not proven that it is a broker of this farm")
    }
}

/// Each kind of line has its own start, so one context serves all.
const CONTEXT: &str = "setup";
const SIGNATURE: &str = "x2gobroker-signature ";
const ALTERED: &str = "the input does not fit its signature, so it was cut or altered";
