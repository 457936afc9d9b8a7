//! The command line of `x2gobroker-renew`.

use std::io;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use clap::Parser;
use runtime::Clock;
use runtime::process::{finish, notify_ready, run, start_log};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::Member;
use crate::contact::has_joined;
use crate::store::DEFAULT_NODE_DIR;

/// Renew this host's farm certificates.
///
/// This service renews the host's certificates before they expire, with a new key each time, and
/// fetches the certificate revocation list and the addresses of the brokers from the CA service. The
/// other services load the new files without a restart. A certificate that expired while the host was shut down can still be
/// renewed for 90 days after its expiry. While the CA does not answer, this service looks for a promoted
/// spare on the brokers.
///
/// x2gobroker-join starts this service. Certificates that were copied to the host manually are not
/// renewed unless the host later joins.
#[derive(Debug, Parser)]
#[command(name = "x2gobroker-renew", version = runtime::version())]
pub struct Cli {
    /// Certificate directory, with one subdirectory per service.
    #[arg(long, default_value = DEFAULT_NODE_DIR)]
    dir: PathBuf,
}

/// Runs the program.
pub fn main() -> ExitCode {
    let Cli { dir } = Cli::parse();
    start_log("info");
    let done = run(async |stop| renew_all(&dir, &Clock::system(), stop).await);
    finish("x2gobroker-renew", done.map(|()| String::new()))
}

async fn renew_all(dir: &Path, clock: &Clock, stop: CancellationToken) -> anyhow::Result<()> {
    let members = members(dir, clock).with_context(|| {
        format!(
            "{} can't be read; x2gobroker-join creates it",
            dir.display()
        )
    })?;
    ensure!(
        !members.is_empty(),
        "{} has no certificate to renew; join a farm with x2gobroker-join",
        dir.display()
    );
    let mut running = JoinSet::new();
    let mut have_current_lists = Vec::new();
    for member in members {
        let (sender, has_current_list) = watch::channel(false);
        running.spawn(member.run(sender));
        have_current_lists.push(has_current_list);
    }
    let first_lists = async {
        for mut has_current_list in have_current_lists {
            // Fails only if the task has panicked, which ends the program below.
            let _ended = has_current_list.wait_for(|is_current| *is_current).await;
        }
    };
    if timeout(FIRST_LIST_TIMEOUT, first_lists).await.is_err() {
        tracing::warn!("the CA service is not reachable; using the stored lists of revocations");
    }
    notify_ready();
    tokio::select! {
        () = stop.cancelled() => Ok(()),
        Some(Err(error)) = running.join_next() => Err(error).context("a task has failed"),
    }
}

/// Returns the subdirectories with a certificate that a CA service can renew.
fn members(dir: &Path, clock: &Clock) -> io::Result<Vec<Member>> {
    let mut members = Vec::new();
    for entry in std::fs::read_dir(dir)? {
        let subdirectory = entry?.path();
        if has_joined(&subdirectory) {
            members.push(Member {
                dir: subdirectory,
                clock: clock.clone(),
            });
        }
    }
    Ok(members)
}

/// The services of this host start after this program is ready, so that they know revoked certificates.
/// They also start while the CA host is down.
const FIRST_LIST_TIMEOUT: Duration = Duration::from_secs(5);
