//! `--export`: prints the files and the saved usage of this broker, and on request its SSH host keys, and tokens and a spare if the CA is here.

use std::io::{self, IsTerminal as _, Write as _};
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use broker::auth::pam::Pam;
use broker::config::{BROKER_FOLDER, OwnSettings, PAM_FILE, keepalived, load};
use pki::{CaCopy, CaLocation, ROOTS, Role, member_directory};
use provision::systemd::{self, CA_UNIT};
use provision::{CA_PROGRAM, Executor, Host, Plan, RunOptions, TokenSource};

use crate::bundle::Bundle;
use crate::facts::{ROLES, configuration, origin, own_settings, stored_address};
use crate::history::{self, Form, History};
use crate::host_keys::{HostKeyFacts, ensure_shareable};
use crate::options::Setup;
use crate::output::{PROGRAM, warn};
use crate::signature::Signer;
use crate::{factors, push_key, saved_usage, ssh};

pub(crate) async fn run(host: &Host, options: &Setup) -> Result<()> {
    ensure!(
        !io::stdout().is_terminal(),
        "the output contains private keys; pipe it to x2gobroker-setup --from - on the other host"
    );
    let mut bundle = collect(host, &options.run).await?;
    if !bundle.roots.is_empty() {
        bundle.push_key = push_key::provide(&options.run).await;
    }
    if options.ssh_host_keys {
        ensure_shareable(&configuration(host)?)?;
        let keys = HostKeyFacts::read(host).await?;
        bundle.host_keys = keys.export(true);
        bundle.brokers = ssh::other_brokers(host)
            .await
            .inspect_err(|error| warn(error))
            .unwrap_or_default();
        let plan = keys.plan_export();
        Executor::new(PROGRAM, &options.run)
            .await?
            .finish(plan)
            .await?;
    } else if let Ok(keys) = HostKeyFacts::read(host).await {
        bundle.host_keys = keys.export(false);
    }
    let runs_ca = (options.with_tokens || options.spare_ca)
        && CaLocation::below(host.root())? == CaLocation::Here
        && systemd::is_active(host, CA_UNIT).await;
    if runs_ca && options.spare_ca {
        bundle.ca = Some(CaCopy::export(&host.path(CA_PROGRAM)).await?.to_text());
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
    let line = bundle.into_line()?;
    // A broker without a usable certificate must still give its files away.
    let output = match Signer::load(host) {
        Ok(signer) => signer.sign(&line)?,
        Err(_) => line + "\n",
    };
    io::stdout()
        .write_all(output.as_bytes())
        .context("standard output")?;
    saved_usage::export(host);
    Ok(())
}

/// Returns the files of this broker with their revisions.
pub(crate) async fn collect(host: &Host, run: &RunOptions) -> Result<Bundle> {
    let executor = Executor::new(PROGRAM, run).await?;
    let mut config = configuration(host)?;
    config.inifile.session_profiles = host.path(&config.inifile.session_profiles);
    let has_errors = load::session_profiles(&config.inifile).map_or(true, |(_, problems)| {
        problems.iter().any(proto::Problem::is_error)
    });
    ensure!(
        !has_errors,
        "the session profiles of this broker have errors; see x2gobrokerctl check-config"
    );
    let origin = origin(host)?;
    let others = [origin.named_files(), vec![PAM_FILE.into()]].concat();
    let mut bundle = Bundle::collect(host, &origin.config_file, Path::new(BROKER_FOLDER), others)?;
    bundle.roots = host.text(member_directory(Role::Broker).join(ROOTS))?;
    bundle.pam = match origin.authservice_socket() {
        Some(socket) => Pam::new(&host.path(socket)).policy().await.unwrap_or_else(|| {
            warn("x2gobroker-authservice does not answer on the exporting broker, so its options are not compared");
            factors::default_policy(host)
        }),
        None => proto::PamPolicy::default(),
    };
    let history = current_history(host, &bundle, &own_settings(host, &origin, &config))?;
    let known = history.revisions();
    bundle.removed = Vec::from_iter(known.keys().filter(|path| is_gone(host, path)).cloned());
    bundle.revisions = known;
    bundle.floating_addresses = Some(keepalived::read(host.root(), &config.own_parts))
        .filter(|state| state.is_running)
        .map(|state| state.addresses);
    bundle.host = host.name()?.to_string();
    let mut plan = Plan::default();
    plan.apply(history.store()?, "");
    // A broker with a failing disk must still give its files away.
    if !run.dry_run
        && let Err(error) = executor.finish(plan).await
    {
        warn(format!("the next copy may need --overwrite: {error:#}"));
    }
    history::publish(run).await;
    Ok(bundle)
}

/// A link that leads nowhere, or a file that can't be found for an error, was not removed.
fn is_gone(host: &Host, path: &Path) -> bool {
    let found = host.path(path).symlink_metadata();
    found.is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
}

fn current_history(host: &Host, bundle: &Bundle, own: &OwnSettings) -> Result<History> {
    let node = host.name()?;
    let mut history = History::read(host)?;
    for removed in history
        .revisions()
        .into_keys()
        .filter(|path| !host.exists(path))
    {
        history.note(node.as_str(), own, &removed, None);
    }
    for file in &bundle.files {
        history.note(node.as_str(), own, &file.path, Some(&file.content()?));
        let form = host.file(&file.path)?.as_ref().map(Form::from_file);
        history.note_form(node.as_str(), &file.path, form.as_ref(), None);
    }
    Ok(history)
}
