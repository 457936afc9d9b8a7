//! `x2gobroker-ca promote`.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail};
use clap::Args;
use runtime::{Clock, rfc3339};

use crate::ca::{CaCopy, Knowledge, Promoted, SpareCa, member_directory, promote};
use crate::join::services;
use crate::name::Role;
use crate::store::DEFAULT_CA_DIR;

#[derive(Debug, Args)]
pub(super) struct Options {
    /// Promote a backup that you have restored to the CA directory, instead of a spare.
    #[arg(long)]
    restored: bool,
    /// Find the spare and the certificates below this directory, for tests.
    #[arg(long, value_name = "DIR", default_value = "/", hide = true)]
    root: PathBuf,
}

impl Options {
    pub(super) async fn run(&self, dir: &Path, clock: &Clock) -> Result<String> {
        let known = Knowledge::read(
            &self
                .root
                .join(member_directory(Role::Auth).strip_prefix("/")?),
        )?;
        let spare = SpareCa::below(&self.root);
        let copy = if self.restored {
            CaCopy::export(&std::env::current_exe()?, Some(dir)).await?
        } else {
            spare.read()?
        };
        if let Some(address) = known.find_running(&copy, clock).await? {
            bail!(
                "the CA still answers at {address}, so nothing was changed; to move it here, first run there: systemctl \
                     disable --now x2gobroker-ca"
            );
        }
        let report = describe(&promote(&copy, &known, dir, clock)?, &known, clock);
        spare.remove()?;
        if dir != Path::new(DEFAULT_CA_DIR) || !services::has_systemd() {
            return Ok(format!(
                "{report}Start it with: x2gobroker-ca serve --dir {}\n",
                dir.display()
            ));
        }
        let started = services::start(&["x2gobroker-ca.service"], true).await;
        started.with_context(|| format!("{report}The service does not run"))?;
        Ok(report + NEXT_STEPS)
    }
}

fn describe(promoted: &Promoted, known: &Knowledge, clock: &Clock) -> String {
    let mut text = "This host is now the CA of the farm.\n".to_owned();
    text += &match known.as_of {
        Some(time) => {
            let minutes = clock.now().as_secs().saturating_sub(time.as_secs()) / 60;
            format!(
                "It knows the revocations up to {}, {} h {} min ago.",
                rfc3339(time),
                minutes / 60,
                minutes % 60
            )
        }
        None => "It may know only the revocations up to the copy.".to_owned(),
    };
    text += " Repeat later ones with: x2gobroker-ca revoke --unknown HOST\n";
    for member in &promoted.excluded {
        text += &format!("Revoked, replaced or gone since the copy: {member}\n");
    }
    if promoted.cancels_rotation {
        text +=
            "The copy is older than the last rotation. Repeat that with: x2gobroker-ca rotate\n";
    }
    if let Some(previous) = &promoted.previous {
        text += &format!(
            "The earlier files are in {}. Remove them when the farm works.\n",
            previous.display()
        );
    }
    text
}

const NEXT_STEPS: &str = "\
Started x2gobroker-ca.service. Hosts that reach its port, by default 7467, find it within a minute.
To replace the lost broker and get a new spare, run on its successor:
  x2gobroker-setup --from THIS-HOST --replace --spare-ca
";
