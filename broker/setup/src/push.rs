//! `--push`: gives the files of this broker to all others, one after the other.

use anyhow::{Context as _, Result, ensure};
use broker::cli::terminal::{note, print};
use provision::{Host, SETUP_PROGRAM};

use crate::options::Setup;
use crate::output::PROGRAM;
use crate::signature::Signer;
use crate::{export, serving, ssh};

pub(crate) async fn run(host: &Host, options: &Setup) -> Result<()> {
    let brokers = ssh::other_brokers(host).await?;
    let signer = Signer::load(host).context(UNCHANGED)?;
    let checked = host
        .run("/usr/bin/x2gobroker", &["check-config", "--start-only"])
        .await;
    checked.context(UNCHANGED)?;
    let bundle = export::collect(host, &options.run)
        .await
        .context(UNCHANGED)?
        .into_line()?;
    let bundle = signer.sign(&bundle)?;
    let mut command = vec![SETUP_PROGRAM, "--from", "-", "--pushed"];
    command.extend(options.overwrite.then_some("--overwrite"));
    command.extend(
        options
            .allow_fewer_factors
            .then_some("--allow-fewer-factors"),
    );
    if options.run.dry_run {
        command.push("--dry-run");
    } else {
        // First here, so that a change that stops a broker does not stop all.
        serving::wait(host, &options.run).await.context(UNCHANGED)?;
    }
    let mut missed = Vec::new();
    for (node, destination) in &brokers {
        print(&format!("{node}:\n"))?;
        let destination = ssh::as_user(options.ssh_user.as_deref(), destination);
        if let Err(error) = ssh::send_to(&destination, &command, &bundle) {
            note(PROGRAM, &format!("{error:#}"));
            missed.push(node.as_str());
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
        n_others => print(&format!(
            "All {} brokers serve this configuration\n",
            n_others + 1
        )),
    }
}

const UNCHANGED: &str = "no other broker was changed";
