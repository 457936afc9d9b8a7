//! Keeps operators from using a CA other than the one that their farm listens to.

use std::path::Path;

use anyhow::{Error, Result, bail};
use runtime::Clock;

use pki::ca::{StoredCa, Superseded, place_of_farm_ca};
use pki::store::{ISSUING_CERTIFICATE, ca_dir};
use provision::Host;
use provision::systemd::{self, CA_UNIT};

/// Fails, and names the right host, if the CA in `dir` is missing or has a successor.
pub(crate) async fn refuse_inactive(host: &Host, dir: &Path) -> Result<()> {
    refuse_missing(host, dir)?;
    // The command itself reports files that are damaged.
    let Ok(Some(ca)) = StoredCa::read(dir) else {
        return Ok(());
    };
    let mut successor = ca.known_successor(host.root());
    // The host need not be a member. A running service looks for its successor itself.
    if successor.is_none() && dir == ca_dir(host.root()) && !systemd::is_active(host, CA_UNIT).await
    {
        let found = ca.find_successor(host.root(), &Clock::system()).await;
        successor = found.map(|address| address.to_string());
    }
    successor.map_or(Ok(()), |address| {
        Err(Error::from(Superseded).context(format!("the CA is at {address}")))
    })
}

pub(crate) fn refuse_missing(host: &Host, dir: &Path) -> Result<()> {
    if let Some(place) = place_of_other_ca(host, dir) {
        bail!(
            "this host has no CA. The CA of its farm is {place}; run the command there. If that CA is lost, run on the broker \
             with the spare: x2gobrokerctl promote"
        );
    }
    Ok(())
}

/// A new CA on a member is right if the old one was stolen, so this is no error.
pub(crate) fn warning_for_init(host: &Host, dir: &Path) -> String {
    place_of_other_ca(host, dir).map_or_else(String::new, |place| {
        format!(
            "x2gobroker-ca: warning: this host is a member of a farm whose CA is {place}. A new CA founds another farm, which \
             each host has to join anew. If you did not mean that, remove {}\n",
            dir.display()
        )
    })
}

/// Returns where the CA is, if this host is a member without one.
fn place_of_other_ca(host: &Host, dir: &Path) -> Option<String> {
    let is_missing = dir == ca_dir(host.root())
        && matches!(dir.join(ISSUING_CERTIFICATE).try_exists(), Ok(false));
    place_of_farm_ca(host.root()).filter(|_| is_missing)
}
