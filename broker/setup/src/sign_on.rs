//! `x2gobroker-setup sign-on`: checks an OpenID provider, and stores the settings for it.

mod checks;

use std::io::{self, IsTerminal as _, Read as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use broker::cli::terminal::print;
use broker::config::Config;
use clap::Args;
use logins::sign_on::{ClaimLookup, SETTINGS_FILE, SignOnSettings, helper};
use provision::{Change, Executor, FileFacts, Host, Plan, RunOptions};
use runtime::files::{PRIVATE, directory_of};

use crate::bundle::{Bundle, File, ensure_only_root_writes};
use crate::edit;
use crate::facts::{configuration, origin};
use crate::output::{PROGRAM, warn};

#[derive(Debug, Args)]
pub(crate) struct SignOnOptions {
    /// The provider's issuer, exactly as in its discovery document.
    #[arg(long, value_name = "URL", required = true)]
    issuer: Option<String>,

    /// The ID under which the farm is registered at the provider.
    #[arg(long, value_name = "ID", required = true)]
    client_id: Option<String>,

    /// The address of the brokers as browsers see it, with any base path, such as `https://desktops.example.org:8443`.
    #[arg(long, value_name = "URL", required = true)]
    public_url: Option<String>,

    /// The claim that names the account, such as preferred_username. Users must not be able to change it.
    #[arg(long, value_name = "NAME", required = true)]
    claim: Option<String>,

    /// Open only the accounts in this group. Repeat the option for more groups. Without it, single sign-on opens every
    /// regular account, except local ones that have sudo and no password.
    #[arg(long, value_name = "GROUP")]
    group: Vec<String>,

    /// Refuse users whose claim neither is nor lists this value, such as groups=staff or amr=mfa. Dots lead into nested
    /// claims. Except for acr and amr, a claim that the ID token lacks is taken from UserInfo. Repeat the option for more
    /// claims. Values of the same claim are alternatives.
    #[arg(long, value_name = "CLAIM=VALUE")]
    require: Vec<String>,

    /// Accept only names that end in @DOMAIN, and remove that ending.
    #[arg(long, value_name = "DOMAIN")]
    domain: Option<String>,

    /// Convert names to lower case. Use this only if the provider cannot have two users whose names differ only in case.
    #[arg(long)]
    lowercase: bool,

    /// A scope to request besides openid. Repeat the option for more [default: profile and email].
    #[arg(long, value_name = "SCOPE")]
    scope: Vec<String>,

    /// Request this authentication level, and refuse tokens without it. Repeat the option to accept several.
    #[arg(long, value_name = "VALUE")]
    acr: Vec<String>,

    /// Allow single sign-on without --acr, although passwords need a second factor. This is for a provider that always
    /// asks for one, but does not say so in its tokens.
    #[arg(long, conflicts_with = "acr")]
    waive_second_factor: bool,

    /// Allow single sign-on although it skips access rules in PAM's auth lines, because they are meant only for passwords.
    #[arg(long)]
    waive_access_rules: bool,

    /// Remove the password form from the user page. Other clients and the operator page still accept passwords.
    #[arg(long)]
    hide_password_form: bool,

    /// Reach the provider through this proxy, such as `http://proxy.example.org:3128`.
    #[arg(long, value_name = "URL")]
    proxy: Option<String>,

    /// For the provider, trust the certificates in this PEM file instead of the system's. They are copied into the settings.
    #[arg(long, value_name = "FILE")]
    provider_ca: Option<PathBuf>,

    /// Turn single sign-on off, and remove its settings. Users stay logged in.
    #[arg(long, conflicts_with_all = ["issuer", "client_id", "public_url", "claim", "domain", "lowercase", "scope", "acr",
          "waive_second_factor", "waive_access_rules", "hide_password_form", "proxy", "provider_ca", "group", "require"])]
    off: bool,

    #[command(flatten)]
    pub(crate) run: RunOptions,
}

impl SignOnOptions {
    pub(crate) async fn run(&self) -> Result<()> {
        let host = &self.run.host();
        let path = host.path(SETTINGS_FILE);
        ensure_only_root_writes(directory_of(&path))?;
        let mut settings = None;
        if !self.off {
            settings = Some(
                self.checked_settings(host, &configuration(host)?)
                    .await
                    .context("nothing was changed")?,
            );
            if path.exists() {
                // The new file would get the same owner.
                ensure_only_root_writes(&path)?;
            }
        }
        let executor = Executor::new(PROGRAM, &self.run).await?;
        let name = host.name_of(&origin(host)?.config_file);
        executor
            .finish(self.plan(&name, host.file(&name)?.as_ref(), settings)?)
            .await?;
        if !self.off && !self.run.dry_run {
            checks::ask_authservice(host, &configuration(host)?).await;
        }
        Ok(())
    }

    /// `name` is the path of the configuration. The broker must never offer a sign-on that has no settings.
    fn plan(
        &self,
        name: &Path,
        config: Option<&FileFacts>,
        settings: Option<SignOnSettings>,
    ) -> Result<Plan> {
        let mut plan = Plan::default();
        let Some(settings) = settings else {
            plan.apply(
                edit::set_in_file(config, &[(KEY, "no")])?.into_iter().chain([Change::write(SETTINGS_FILE, TURNED_OFF, PRIVATE)]),
                format!("Single sign-on is off. Delete the client at the provider, so that copies of its secret are useless\n{NEXT_STEP}"),
            );
            return Ok(plan);
        };
        let mode = if self.hide_password_form {
            "only"
        } else {
            "yes"
        };
        let write = Change::write(
            SETTINGS_FILE,
            HEADING.to_owned() + &settings.to_toml()?,
            PRIVATE,
        );
        let report = format!(
            "The provider answers. Wrote {SETTINGS_FILE}, and set sign-on = {mode} in {}\nIn a few seconds, try it at {}\n{SCREEN_LOCK}{NEXT_STEP}",
            name.display(),
            settings.page_url()
        );
        plan.apply(
            [write]
                .into_iter()
                .chain(edit::set_in_file(config, &[(KEY, mode)])?),
            report,
        );
        Ok(plan)
    }

    async fn checked_settings(&self, host: &Host, config: &Config) -> Result<SignOnSettings> {
        if let Some(conflict) = config.sign_on_conflict() {
            bail!(conflict);
        }
        let mut settings = self.settings()?;
        settings.validate()?;
        self.refuse_dropped_restrictions(host, config, &settings)?;
        checks::restrictions(&settings)?;
        checks::factors(host, config, &settings).await?;
        checks::public_url(host, config, &settings).await?;
        print(&format!(
            "Register this redirect URI at the provider:\n  {}\n",
            settings.redirect_uri()
        ))?;
        let answer = helper::run(&settings, None).await;
        if let Some(problem) = helper::problem_in(&answer) {
            bail!(problem.text);
        }
        if !answer.reason.is_empty() {
            warn(runtime::printable(&answer.reason));
        }
        settings.client_secret = read_secret().context("the client secret can't be read")?;
        checks::secret(&mut settings).await?;
        Ok(settings)
    }

    /// Somebody who only wants to replace the secret may not know the earlier options.
    fn refuse_dropped_restrictions(
        &self,
        host: &Host,
        config: &Config,
        new: &SignOnSettings,
    ) -> Result<()> {
        // Whatever the mode of the file: a secret that was exposed is the usual reason to run this again.
        let earlier = SignOnSettings::parse(&host.text(SETTINGS_FILE)?).with_context(|| {
            format!("correct {SETTINGS_FILE}, or first run: x2gobrokerctl sign-on --off")
        })?;
        let Some(earlier) = earlier else {
            return Ok(());
        };
        let mut dropped = Vec::new();
        if self.acr.is_empty() {
            dropped.extend(earlier.acr.iter().map(|acr| format!("--acr {acr}")));
        }
        if self.group.is_empty() {
            dropped.extend(earlier.group.iter().map(|group| format!("--group {group}")));
        }
        for (claim, values) in earlier.required_claims() {
            if !new.required_claims().contains_key(claim) {
                dropped.extend(
                    values
                        .iter()
                        .map(|value| format!("--require {claim}={value}")),
                );
            }
        }
        if self.domain.is_none() {
            dropped.extend(earlier.domain.map(|domain| format!("--domain {domain}")));
        }
        if !self.hide_password_form && !config.frontends.login_methods.has_password() {
            dropped.push("--hide-password-form".to_owned());
        }
        ensure!(
            dropped.is_empty(),
            "the current settings have {}; repeat that, or first run: x2gobrokerctl sign-on --off",
            dropped.join(" ")
        );
        Ok(())
    }

    /// Returns them with a placeholder for the secret, so that mistakes show before it is typed.
    fn settings(&self) -> Result<SignOnSettings> {
        let public_url = self
            .public_url
            .as_deref()
            .unwrap_or_default()
            .trim_end_matches('/');
        let claims = self
            .require
            .iter()
            .filter_map(|rule| rule.split('=').next());
        let mut lookups = claims.map(ClaimLookup::widest_for);
        Ok(SignOnSettings {
            issuer: self
                .issuer
                .as_deref()
                .unwrap_or_default()
                .trim_end_matches("/.well-known/openid-configuration")
                .to_owned(),
            client_id: self.client_id.clone().unwrap_or_default(),
            client_secret: "unknown".to_owned(),
            public_url: public_url
                .trim_end_matches("/sessions/callback")
                .trim_end_matches("/sessions")
                .to_owned(),
            claim: self.claim.clone().unwrap_or_default(),
            domain: self.domain.clone(),
            group: self.group.clone(),
            require: self.require.clone(),
            secret_in_form: false,
            claim_lookup: lookups.find(|it| !it.is_literal()).unwrap_or_default(),
            lowercase: self.lowercase,
            scope: self.scope.clone(),
            acr: self.acr.clone(),
            waive_second_factor: self.waive_second_factor,
            waive_access_rules: self.waive_access_rules,
            proxy: self.proxy.clone(),
            provider_ca: self
                .provider_ca
                .as_deref()
                .map(pki::https_certificate_pem)
                .transpose()?,
        })
    }
}

/// Copying keeps the files that the other broker lacks, but this broker must not go on trusting a provider alone.
pub(crate) fn turn_off_unless_in(host: &Host, bundle: &mut Bundle) {
    let path = Path::new(SETTINGS_FILE);
    if host.exists(path) && !bundle.covers(path) {
        bundle.files.push(File::public(path, TURNED_OFF));
    }
}

/// Returns why copied settings don't work on this host, which may need another proxy.
pub(crate) async fn check_copy(host: &Host) -> Option<String> {
    match SignOnSettings::load(&host.path(SETTINGS_FILE)) {
        Ok(settings) => Some(helper::problem_in(&helper::run(&settings?, None).await)?.text),
        Err(error) => Some(format!("{error:#}")),
    }
}

fn read_secret() -> Result<String> {
    let mut bytes = Vec::new();
    if io::stdin().is_terminal() {
        bytes = rpassword::prompt_password("Client secret: ")?.into_bytes();
    } else {
        io::stdin()
            .take(MAX_SECRET_BYTES as u64 + 1)
            .read_to_end(&mut bytes)?;
    }
    let text = encoding::decode(&bytes);
    let secret = text.trim();
    let is_unusable = |c: char| c.is_control() || c == char::REPLACEMENT_CHARACTER;
    ensure!(
        !secret.is_empty() && bytes.len() <= MAX_SECRET_BYTES && !secret.contains(is_unusable),
        "expected one line with the secret on standard input"
    );
    Ok(secret.to_owned())
}

const KEY: broker::config::edit::Key<'static> = ("http", "sign-on");
const HEADING: &str = "# Single sign-on; see x2gobroker-setup(8). Only root may read this file.\n";
const TURNED_OFF: &str = "# Single sign-on is off; see x2gobroker-setup(8).\n";
const NEXT_STEP: &str = "If you have further brokers, run: x2gobrokerctl push\n";
const SCREEN_LOCK: &str = "A desktop's screen lock asks for the Unix password. If your users have none, turn the lock off for them; \
    see \"Screen locks\" in /usr/share/doc/x2gobroker-common/docs/single-sign-on.md\n";
const MAX_SECRET_BYTES: usize = 1024;
