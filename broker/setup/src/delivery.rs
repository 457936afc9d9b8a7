//! Both ends of a login with the key for pushes.
//!
//! The sender knows no SSH host key of the receiver. So in a first connection, the receiver signs a list of its host keys.
//! The second connection accepts only these, and carries the secrets. Each request is signed.

use std::io::{self, Write as _};

use anyhow::{Context as _, Result, bail, ensure};
use broker::cli::terminal::print;
use proto::PublicKey;
use provision::{Host, SETUP_PROGRAM};
use runtime::{hex, random_bytes};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tempfile::NamedTempFile;

use crate::host_keys::HostKeyFacts;
use crate::push_key::PRIVATE_KEY;
use crate::signature::{RemovedBroker, SignedLine, Signer};
use crate::ssh::{self, Failure, Files, KeyLogin};

/// All that the key for pushes can bring. Brokers of other versions read it.
#[derive(Serialize, Deserialize)]
pub(crate) enum Delivery {
    Files {
        /// The line of a [`crate::bundle::Bundle`].
        bundle: String,
        options: PushOptions,
    },
    /// From certbot's hook.
    Certificate {
        /// The chain and its key.
        pem: String,
        unless_own: bool,
    },
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct PushOptions {
    pub(crate) overwrite: bool,
    pub(crate) allow_fewer_factors: bool,
    pub(crate) dry_run: bool,
}

#[derive(Serialize, Deserialize)]
enum Request {
    Greet {
        challenge: String,
    },
    Deliver {
        /// The serial number in the greeting, so that a broker can't pass on what it has once received.
        recipient: String,
        delivery: Delivery,
    },
}

#[derive(Serialize, Deserialize)]
struct Greeting {
    challenge: String,
    /// Of the receiver's certificate.
    serial: String,
    host_keys: Vec<String>,
}

/// A broker that has proven its name and its host keys.
pub(crate) struct Receiver<'a> {
    host: &'a Host,
    signer: &'a Signer,
    destination: &'a str,
    serial: String,
    known_hosts: NamedTempFile,
}

impl<'a> Receiver<'a> {
    /// Fails with [`RemovedBroker`] if either end is one.
    pub(crate) fn greet(
        host: &'a Host,
        signer: &'a Signer,
        node: &str,
        destination: &'a str,
    ) -> Result<Self> {
        ensure!(host.exists(PRIVATE_KEY), "this broker has no such key yet");
        let challenge = hex(&random_bytes::<16>()?);
        let request = Request::Greet {
            challenge: challenge.clone(),
        };
        let login = KeyLogin {
            key: &host.path(PRIVATE_KEY),
            known_hosts: None,
        };
        let output = ssh::ask(
            login,
            destination,
            RECEIVE,
            &write(signer, REQUEST, &request)?,
        )
        .map_err(|error| match error.downcast_ref() {
            Some(Failure { code, .. }) if *code == Some(REMOVED.into()) => {
                RemovedBroker("this broker".to_owned()).into()
            }
            _ => error,
        })?;
        let (answering, greeting) = read::<Greeting>(signer, GREETING, &output)?;
        ensure!(
            answering == node && greeting.challenge == challenge,
            "another host than {node} answers at {destination}"
        );
        let mut known_hosts = NamedTempFile::with_prefix_in("known-hosts.", host.path("/run"))
            .context("can't write in /run")?;
        let keys = greeting.host_keys.iter();
        let keys = keys.filter_map(|key| PublicKey::parse(key).ok());
        let lines = String::from_iter(keys.map(|key| format!("* {}\n", key.without_options())));
        ensure!(!lines.is_empty(), "{node} has no usable SSH host key");
        known_hosts
            .write_all(lines.as_bytes())
            .context("can't write in /run")?;
        Ok(Self {
            host,
            signer,
            destination,
            serial: greeting.serial,
            known_hosts,
        })
    }

    /// What the receiver prints goes to the operator.
    pub(crate) fn deliver(self, delivery: Delivery) -> Result<Files> {
        let request = Request::Deliver {
            recipient: self.serial,
            delivery,
        };
        let login = KeyLogin {
            key: &self.host.path(PRIVATE_KEY),
            known_hosts: Some(self.known_hosts.path()),
        };
        let input = write(self.signer, REQUEST, &request)?;
        ssh::send_to(Some(login), self.destination, RECEIVE, &input)
    }
}

/// Reads a request from standard input. Returns None if it has answered a greeting.
pub(crate) async fn receive(host: &Host) -> Result<Option<Delivery>> {
    let signer = Signer::load(host)?;
    let input = ssh::read_limited(io::stdin().lock())?;
    match read(&signer, REQUEST, &input)?.1 {
        Request::Greet { challenge } => {
            let keys = HostKeyFacts::read(host).await?.export(false);
            let greeting = Greeting {
                challenge,
                serial: signer.serial().to_owned(),
                host_keys: keys.into_iter().map(|key| key.public).collect(),
            };
            print(&write(&signer, GREETING, &greeting)?).map(|()| None)
        }
        Request::Deliver {
            recipient,
            delivery,
        } => {
            ensure!(
                recipient == signer.serial(),
                "nothing was changed, because this is meant for another broker, or for an earlier certificate of this one"
            );
            Ok(Some(delivery))
        }
    }
}

fn write(signer: &Signer, start: &str, message: &impl Serialize) -> Result<String> {
    signer.sign(&format!("{start}{}", serde_json::to_string(message)?))
}

/// Returns the name of the sender, too. Parses nothing that is not signed.
fn read<T: DeserializeOwned>(signer: &Signer, start: &str, input: &str) -> Result<(String, T)> {
    let line = SignedLine::find(input, start).context("the input is not from x2gobroker-setup")?;
    let sender = signer.verify(line)?;
    // The error of the parser could quote a secret.
    let Ok(message) = serde_json::from_str(line.text.trim_prefix(start)) else {
        bail!("{sender} has a later version of x2gobroker-setup; update this broker");
    };
    Ok((sender.to_string(), message))
}

/// The exit code for a [`RemovedBroker`], after which nobody tries root's own login. `EX_NOPERM` of sysexits.h.
pub(crate) const REMOVED: u8 = 77;
/// sshd runs it anyway, unless ssh has logged in with a key from root's own settings.
const RECEIVE: &[&str] = &[SETUP_PROGRAM, "--receive"];
const REQUEST: &str = "x2gobroker-request ";
const GREETING: &str = "x2gobroker-greeting ";
