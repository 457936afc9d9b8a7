//! `--export`: prints the files of this broker, and on request tokens and a spare if the CA is here.

use std::io::{self, IsTerminal as _, Write as _};
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use broker::auth::pam::Pam;
use broker::config::{PAM_FILE, load};
use pki::provision::systemd::{self, CA_UNIT};
use pki::provision::{CA_PROGRAM, Host, TokenSource};
use pki::{CaCopy, CaLocation, ROOTS, Role, member_directory};

use super::bundle::Bundle;
use super::factors;
use super::facts::{ROLES, configuration, origin, stored_address};
use super::https::BROKER_FOLDER;
use super::options::Setup;
use super::output::warn;

pub(super) async fn run(host: &Host, options: &Setup) -> Result<()> {
    ensure!(
        !io::stdout().is_terminal(),
        "the output contains private keys; pipe it to x2gobroker-setup --from - on the other host"
    );
    let config = configuration(host)?;
    let has_errors = load::session_profiles(&config.inifile).map_or(true, |(_, problems)| {
        problems.iter().any(proto::Problem::is_error)
    });
    ensure!(
        !has_errors,
        "the session profiles of this broker have errors; see x2gobroker check-config"
    );
    let origin = origin(host)?;
    let others = [origin.named_files(), vec![PAM_FILE.into()]].concat();
    let mut bundle = Bundle::collect(&origin.config_file, Path::new(BROKER_FOLDER), others)?;
    bundle.roots = host.text(member_directory(Role::Broker).join(ROOTS))?;
    bundle.pam = Some(match origin.authservice_socket() {
        Some(socket) => Pam::new(&socket).policy().await.unwrap_or_else(|| {
            warn("x2gobroker-authservice does not answer on the exporting broker, so its options are not compared");
            factors::default_policy(host)
        }),
        None => proto::PamPolicy::default(),
    });
    let runs_ca = (options.with_tokens || options.spare_ca)
        && CaLocation::below(host.root())? == CaLocation::Here
        && systemd::is_active(host, CA_UNIT).await;
    if runs_ca && options.spare_ca {
        bundle.ca = Some(
            CaCopy::export(&host.path(CA_PROGRAM), None)
                .await?
                .to_text(),
        );
    }
    if runs_ca && options.with_tokens {
        let address = stored_address(host)?;
        for role in ROLES {
            let token = host
                .create_token(
                    &TokenSource::arguments(role, options.node.as_ref()),
                    address.as_deref(),
                )
                .await?;
            bundle.tokens.insert(role.to_string(), token);
        }
    }
    io::stdout()
        .write_all(bundle.to_line()?.as_bytes())
        .context("standard output")
}
