//! The plan that gives a broker a spare CA.

use anyhow::{Result, ensure};

use crate::change::Change;
use crate::host::Host;
use crate::journal::Journal;
use crate::plan::Plan;
use crate::systemd::{self, CA_UNIT, RENEW_UNIT, UnitAction};
use pki::ca::{CaCopy, SpareCa};

#[derive(Debug)]
pub struct SpareFacts {
    runs_ca: bool,
    /// Whether x2gobroker-renew has to tell the CA that this host has its key.
    needs_report: bool,
}

impl SpareFacts {
    pub async fn read(host: &Host) -> Result<Self> {
        let is_new =
            !SpareCa::below(host.root()).exists() || Journal::read(host)?.is_unfinished(REPORT);
        Ok(Self {
            runs_ca: systemd::is_active(host, CA_UNIT).await,
            needs_report: is_new && systemd::is_booted(host),
        })
    }
}

/// `roots` are the root certificates of the host's farm, in PEM format.
pub fn plan_spare(facts: &SpareFacts, copy: &CaCopy, roots: &str) -> Result<Plan> {
    ensure!(
        !facts.runs_ca,
        "this host runs a CA; give the spare to another broker"
    );
    ensure!(copy.has_one_of(roots), "that CA is of another farm");
    let spare = SpareCa::of_this_host();
    let mut plan = Plan::default();
    let mut changes = Vec::from(
        spare
            .files(copy)
            .map(|(path, text, mode)| Change::write(path, text, mode)),
    );
    if facts.needs_report {
        changes.insert(0, Change::begin(REPORT));
        changes.extend([
            Change::units(UnitAction::TryRestart, &[RENEW_UNIT]),
            Change::finish(REPORT),
        ]);
    }
    let place = spare.directory().display();
    plan.apply(changes, format!("Stored a spare CA in {place}. If the CA host is lost, run here: x2gobrokerctl promote\n"));
    Ok(plan)
}

const REPORT: &str = "report-spare";
