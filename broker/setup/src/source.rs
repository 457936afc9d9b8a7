//! Gets the files and tokens for this broker from another host.

use std::io;

use anyhow::{Context as _, Result};
use pki::{NodeName, Role};
use provision::{CA_PROGRAM, SETUP_PROGRAM, TokenSource};

use crate::bundle::Bundle;
use crate::options::Setup;
use crate::saved_usage::ReceivedUsage;
use crate::signature::check_sender;
use crate::ssh::{read_from, run_on};

/// Returns the files and the saved usage of the broker at an SSH destination, or on standard input for `-`.
pub(crate) fn fetch(
    options: &Setup,
    source: &str,
    wanted: &[&str],
) -> Result<(Bundle, ReceivedUsage)> {
    let (output, usage) = if source == "-" {
        ReceivedUsage::separate(io::stdin().lock())?
    } else {
        let command = [&[SETUP_PROGRAM, "--export"], wanted].concat();
        read_from(source, &command, ReceivedUsage::separate)?
    };
    let line = Bundle::find(&output)?;
    let bundle = Bundle::parse(line.text)?;
    let host = options.run.host();
    check_sender(&host, line, &bundle.host, options.pushed).context("nothing was changed")?;
    Ok((bundle, usage))
}

/// Returns a copy of the CA at an SSH destination.
pub(crate) fn fetch_ca(ca: &str) -> Result<String> {
    run_on(ca, &[CA_PROGRAM, "export"])
}

/// Returns a token from the CA at an SSH destination.
pub(crate) fn fetch_token(ca: &str, role: Role, node: Option<&NodeName>) -> Result<String> {
    let output = run_on(
        ca,
        &[&[CA_PROGRAM][..], &TokenSource::arguments(role, node)].concat(),
    )?;
    // Without what a login shell prints.
    let line = output
        .lines()
        .rfind(|line| line.contains("x2gobroker-join "));
    Ok(line
        .with_context(|| format!("{ca} has sent no token"))?
        .to_owned())
}
