//! What the operator reads after a run.

use std::path::Path;

use anyhow::Result;
use broker::cli::terminal::{note, print};
use broker::config::Config;
use provision::Host;

use crate::https::{DEFAULTS, advice_for_clients};

/// Says how clients connect to the broker with this name, and what may keep them from it.
pub(crate) fn print_client_settings(host: &Host, name: &str, config: &Config) -> Result<()> {
    let Some(https) = &config.http.https else {
        return print(&format!(
            "\n{DEFAULTS} sets up no HTTPS. Unless a proxy does that, remove the file and run this command again.\n\n"
        ));
    };
    warn_of_exposure(host, &https.certificate);
    let certificate = host.path(&https.certificate);
    match pki::https_chain_problem(&certificate) {
        Some(problem) if problem.is_note() => note(PROGRAM, &format!("note: {problem}")),
        Some(problem) => warn(problem),
        None => {}
    }
    let url = format!(
        "https://{name}:{}{}",
        https.bind.port(),
        config.http.location.base_path
    );
    let mut text = advice_for_clients(&url, &certificate)?;
    if config.frontends.novnc.is_some() {
        text += &format!(
            "Browsers open {url}/ and get desktops on the servers that have x2gobroker-browser\n"
        );
        if !config.autologin.may_skip_factors {
            text += "A password alone opens no desktop where sshd asks for a second factor, nor an administrator's where sshd takes\n\
                     only keys. To allow both, set keys-may-skip-factors = yes in [global]\n";
        }
    }
    print(&format!("\n{text}\n"))
}

pub(crate) fn warn_of_exposure(host: &Host, certificate: &Path) {
    if let Some(problem) =
        pki::exposed_key_problem(&host.path(certificate), &host.path(pki::EXPOSED_KEYS))
    {
        warn(problem);
    }
}

pub(crate) fn warn(text: impl std::fmt::Display) {
    note(PROGRAM, &format!("warning: {text}"));
}

pub(crate) const PROGRAM: &str = "x2gobroker-setup";
