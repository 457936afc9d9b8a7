//! Checks of new settings for single sign-on. They fail only for what can't work, and warn of the rest.

use std::io::ErrorKind;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use broker::auth::pam::Pam;
use broker::config::Config;
use logins::pam_stack::{SERVICES, uses_sssd};
use logins::sign_on::{SignOnAttempt, SignOnSettings, helper};
use pki::http_client;
use proto::Code;
use proto::v1::{SignOnAnswer, SignOnCallback, SignOnResult};
use provision::Host;
use runtime::distribution::system_roots;
use tokio::time::timeout;

use crate::factors::policy;
use crate::output::warn;

pub(super) fn restrictions(settings: &SignOnSettings) -> Result<()> {
    for group in &settings.group {
        uzers::get_group_by_name(group).with_context(|| {
            format!("this host has no group {group}; use the name that `id` prints")
        })?;
    }
    if settings.issuer == GOOGLE && !settings.required_claims().contains_key("hd") {
        warn(
            "private Google accounts can have addresses in your domain; to refuse them, add --require hd=DOMAIN",
        );
    }
    Ok(())
}

pub(super) async fn factors(host: &Host, config: &Config, settings: &SignOnSettings) -> Result<()> {
    let policy = policy(host, config).await;
    settings.check_factors(&policy.factors)?;
    let directories = SERVICES.map(|folder| host.path(folder));
    if let Some(text) = settings.skipped_rule(&directories, &policy.service) {
        bail!("{text}; {}", Code::SignOnSkipsRule.remedy());
    }
    if !settings.replaces_factors() && uses_sssd(&directories, &policy.service) {
        warn(
            "if your directory asks for a second factor through SSSD, single sign-on skips it; in that case, add --acr or --waive-second-factor",
        );
    }
    Ok(())
}

/// Only warns, because a broker need not reach the address that browsers use.
pub(super) async fn public_url(
    host: &Host,
    config: &Config,
    settings: &SignOnSettings,
) -> Result<()> {
    let page = settings.page_url();
    let url = page.parse().context("--public-url is not a URL")?;
    let https = config.http.https.as_ref();
    let own_certificate = https.map(|https| host.path(&https.certificate));
    let roots = own_certificate
        .as_deref()
        .into_iter()
        .chain([system_roots()]);
    let mut fault = "can't be checked".to_owned();
    for tls in roots.filter_map(|roots| pki::https_client_config(roots).ok()) {
        let answer = timeout(PAGE_TIMEOUT, http_client::get(&url, Some(tls), None)).await;
        fault = match answer.unwrap_or_else(|elapsed| Err(elapsed.into())) {
            Ok(answer) if answer.response.status().is_success() => return Ok(()),
            // This command turns the page on.
            Ok(answer) if answer.response.status() == 404 && !config.frontends.user_page => {
                return Ok(());
            }
            Ok(answer) => format!("answers {}", answer.response.status()),
            Err(error) if error.kind() == ErrorKind::InvalidData => {
                fault = format!("can't be checked ({error})");
                continue;
            }
            Err(error) => format!("can't be reached from this host ({error})"),
        };
        break;
    }
    let base_path = &config.http.location.base_path;
    let usual = https.map(|https| {
        format!(
            "; without a proxy, it has the form https://NAME:{}{base_path}",
            https.bind.port()
        )
    });
    warn(format!(
        "{page} {fault}. Unless a browser shows the login page there, correct --public-url{}",
        usual.unwrap_or_default()
    ));
    Ok(())
}

/// Finds out how the provider takes the secret. Most providers check the client before the code.
pub(super) async fn secret(settings: &mut SignOnSettings) -> Result<()> {
    let answer = redeem_made_up_code(settings).await?;
    match answer.result() {
        SignOnResult::Invalid => {}
        SignOnResult::ClientRefused => {
            // Some providers don't decode a secret in the header. Others ignore the form, which a wrong secret shows.
            settings.secret_in_form = true;
            let wrong = SignOnSettings {
                client_secret: "wrong".to_owned(),
                ..settings.clone()
            };
            if redeem_made_up_code(settings).await?.result() != SignOnResult::Invalid
                || redeem_made_up_code(&wrong).await?.result() != SignOnResult::ClientRefused
            {
                bail!(answer.reason);
            }
        }
        _ => warn(format!(
            "the client secret could not be tested with a made-up code: {}",
            answer.reason
        )),
    }
    Ok(())
}

async fn redeem_made_up_code(settings: &SignOnSettings) -> Result<SignOnAnswer> {
    let callback = SignOnCallback {
        secret: SignOnAttempt::begin()?.0.to_vec(),
        code: runtime::hex(&runtime::random_bytes::<32>()?),
        issuer: settings.issuer.clone(),
    };
    Ok(helper::run(settings, Some(callback)).await)
}

/// Prints what `doctor` will say about the stored settings.
pub(super) async fn ask_authservice(host: &Host, config: &Config) {
    match Pam::new(&host.path(&config.authservice_socket))
        .describe_sign_on()
        .await
    {
        Ok(answer) => answer.problems.iter().for_each(warn),
        Err(error) => warn(format!("{error}; run: x2gobrokerctl doctor")),
    }
}

const GOOGLE: &str = "https://accounts.google.com";
const PAGE_TIMEOUT: Duration = Duration::from_secs(5);
