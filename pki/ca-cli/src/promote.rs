//! `x2gobroker-ca store-spare` and `x2gobroker-ca promote`.

use std::io::{self, Read as _};
use std::path::Path;

use anyhow::{Context as _, Result, bail, ensure};
use clap::Args;
use runtime::{Clock, rfc3339};
use zeroize::Zeroizing;

use pki::Role;
use pki::ca::{CaCopy, Knowledge, Promoted, SpareCa, member_directory, promote};
use pki::store::{DEFAULT_CA_DIR, ROOTS};
use provision::systemd::{self, CA_UNIT, UnitAction};
use provision::{Change, Executor, Plan, RunOptions, SpareFacts, plan_spare};

#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Promote a backup that you have restored to the CA directory, instead of a spare.
    #[arg(long)]
    restored: bool,
}

impl Options {
    pub(crate) async fn run(&self, dir: &Path, run: &RunOptions, clock: &Clock) -> Result<()> {
        let host = run.host();
        let executor = Executor::new(PROGRAM, run).await?;
        let known = Knowledge::read(&host.path(member_directory(Role::Auth)))?;
        let spare = SpareCa::below(host.root());
        let copy = if self.restored {
            CaCopy::export_restored(&std::env::current_exe()?, dir).await?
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
        let mut plan = Plan::default();
        plan.say(report);
        plan.apply([Change::Delete(host.name_of(spare.directory()))], "");
        if dir == host.path(DEFAULT_CA_DIR) && systemd::is_booted(&host) {
            let start = [UnitAction::Enable, UnitAction::Restart];
            plan.apply(
                start.map(|action| Change::units(action, &[CA_UNIT])),
                NEXT_STEPS.replace("THIS-HOST", host.name()?.as_str()),
            );
        } else {
            plan.say(format!(
                "Start it with: x2gobroker-ca serve --dir {}\n",
                dir.display()
            ));
        }
        executor.finish(plan).await
    }
}

pub(crate) async fn store_spare(run: &RunOptions) -> Result<()> {
    let host = run.host();
    ensure!(host.is_privileged(), "run this as root");
    let roots = host.text(member_directory(Role::Auth).join(ROOTS))?;
    ensure!(
        !roots.is_empty(),
        "this host is not a broker of a farm, so no host would look for a CA here"
    );
    let input = io::read_to_string(io::stdin().take(CaCopy::MAX_BYTES as u64));
    let copy = CaCopy::parse(&Zeroizing::new(input.context("standard input")?))?;
    let executor = Executor::new(PROGRAM, run).await?;
    executor
        .finish(plan_spare(&SpareFacts::read(&host).await?, &copy, &roots)?)
        .await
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
    text += " Repeat later ones with: x2gobrokerctl revoke --unknown HOST\n";
    for member in &promoted.excluded {
        text += &format!("Revoked, replaced or gone since the copy: {member}\n");
    }
    if promoted.cancels_rotation {
        text +=
            "The copy is older than the last rotation. Repeat that with: x2gobrokerctl rotate\n";
    }
    if let Some(previous) = &promoted.previous {
        text += &format!(
            "The earlier files are in {}. Remove them when the farm works.\n",
            previous.display()
        );
    }
    text
}

const PROGRAM: &str = "x2gobroker-ca";
const NEXT_STEPS: &str = "\
Started x2gobroker-ca.service. Hosts that reach its port, by default 7467, find it within a minute.
If the old CA host still runs and is to go, run there: x2gobrokerctl retire
To replace that broker and get a new spare, run on its successor:
  x2gobroker-setup --from THIS-HOST --replace --spare-ca
If the brokers share their SSH host keys, add --ssh-host-keys. If they have floating addresses, set up keepalived there, too.
";
