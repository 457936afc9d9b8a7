//! `--push`: gives the files of this broker to all others, one after the other.

use std::io;

use anyhow::{Context as _, Result, ensure};
use broker::cli::terminal::{note, print};
use provision::{Host, SETUP_PROGRAM};

use crate::delivery::{Delivery, PushOptions, Receiver};
use crate::options::Setup;
use crate::output::PROGRAM;
use crate::signature::{RemovedBroker, Signer};
use crate::ssh::{Failure, Files};
use crate::{export, push_key, serving, ssh};

struct Push<'a> {
    host: &'a Host,
    signer: Signer,
    bundle: String,
    options: PushOptions,
}

pub(crate) async fn run(host: &Host, options: &Setup) -> Result<()> {
    let brokers = ssh::other_brokers(host).await?;
    let signer = Signer::load(host).context(UNCHANGED)?;
    let checked = host
        .run("/usr/bin/x2gobroker", &["check-config", "--start-only"])
        .await;
    checked.context(UNCHANGED)?;
    let mut bundle = export::collect(host, &options.run)
        .await
        .context(UNCHANGED)?;
    if !options.run.dry_run && !brokers.is_empty() {
        bundle.push_key = push_key::provide(&options.run).await;
    }
    bundle.wants_confirmation = true;
    let push = Push {
        host,
        signer,
        bundle: bundle.into_line()?,
        options: options.push_options(),
    };
    if !options.run.dry_run {
        // First here, so that a change that stops a broker does not stop all.
        serving::wait(host, &options.run).await.context(UNCHANGED)?;
    }
    let (mut missed, mut differing) = (Vec::new(), Vec::new());
    for (node, destination) in &brokers {
        print(&format!("{node}:\n"))?;
        let sent = match options.ssh_user.as_deref() {
            None => push.send(node, destination),
            user => push.send_with_own_login(&ssh::as_user(user, destination)),
        };
        match sent {
            Ok(Files::Same) => {}
            Ok(Files::MayDiffer) => differing.push(node.as_str()),
            Err(error) => {
                note(PROGRAM, &format!("{error:#}"));
                missed.push(node.as_str());
            }
        }
    }
    ensure!(
        missed.is_empty(),
        "these brokers were missed: {}. Correct the errors above, and run this command again",
        missed.join(", ")
    );
    match brokers.len() {
        0 => print("The CA lists no other broker\n"),
        _ if options.run.dry_run => Ok(()),
        _ if !differing.is_empty() => print(&format!(
            "The files were copied, but these brokers may still differ: {}. Remove the files that they keep, or push from \
             there. A broker that names no difference above needs an update\n",
            differing.join(", ")
        )),
        n_others => print(&format!(
            "All {} brokers serve this configuration\n",
            n_others + 1
        )),
    }
}

impl Push<'_> {
    /// Root's own login is for a broker that does not admit the key for pushes yet.
    fn send(&self, node: &str, destination: &str) -> Result<Files> {
        match Receiver::greet(self.host, &self.signer, node, destination) {
            Ok(receiver) => receiver.deliver(Delivery::Files {
                bundle: self.bundle.clone(),
                options: self.options,
            }),
            Err(error) if error.is::<RemovedBroker>() => Err(error),
            Err(with_key) => self.send_with_own_login(destination).map_err(|error| {
                if !error.downcast_ref().is_some_and(Failure::is_of_login) {
                    return error;
                }
                error.context(format!(
                    "the key for pushes does not work ({with_key:#}). If {node} refuses it, run there: x2gobroker-setup \
                     --from THIS-HOST. Root's own login does not work either"
                ))
            }),
        }
    }

    fn send_with_own_login(&self, destination: &str) -> Result<Files> {
        let mut command = vec![SETUP_PROGRAM, "--from", "-", "--pushed"];
        for (is_set, flag) in [
            (self.options.overwrite, "--overwrite"),
            (self.options.allow_fewer_factors, "--allow-fewer-factors"),
            (self.options.dry_run, "--dry-run"),
        ] {
            command.extend(is_set.then_some(flag));
        }
        let input = self.signer.sign(&self.bundle)?;
        ssh::send_to(None, destination, &command, &input)
    }
}

/// Gives the certificate and key on standard input to one broker, with the key for pushes.
pub(crate) async fn send_certificate(host: &Host, broker: &str, options: &Setup) -> Result<()> {
    let pem = ssh::read_limited(io::stdin().lock())?;
    let brokers = ssh::other_brokers(host).await?;
    let (node, destination) = brokers
        .iter()
        .find(|(node, destination)| *node == broker || *destination == broker)
        .with_context(|| format!("the CA lists no other broker {broker}"))?;
    let unless_own = options.unless_own;
    Receiver::greet(host, &Signer::load(host)?, node, destination)?
        .deliver(Delivery::Certificate { pem, unless_own })
        .map(drop)
}

const UNCHANGED: &str = "no other broker was changed";
