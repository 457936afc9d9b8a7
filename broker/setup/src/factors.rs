//! The second factors and the code separator of a broker that copies another one.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use broker::auth::pam::Pam;
use broker::checks::{PAM_SERVICE, missing_secrets};
use broker::config::{Config, PAM_FILE};
use logins::pam_stack::{
    CODE_SEPARATOR_FILE, SERVICES, admits_unenrolled, factors, lacks_secrets, weaker_factors,
};
use proto::{PamFactor, PamPolicy};
use provision::Host;
use runtime::files::{PRIVATE, write_file};

use crate::bundle::{Bundle, File};
use crate::copy::Differences;
use crate::facts::BrokerFacts;

pub(crate) struct FactorFacts {
    service: String,
    /// The factors that no user gets around.
    before_copy: Vec<PamFactor>,
    after_copy: Vec<PamFactor>,
    missing_secrets: Option<String>,
}

impl FactorFacts {
    pub(crate) async fn read(host: &Host, config: &Config, files: &Differences) -> Result<Self> {
        let own = policy(host, config).await;
        // A running broker would use a written file at once.
        let overlay = tempfile::tempdir_in(host.path("/run")).context("can't write in /run")?;
        if let Some(content) = files.new_content(Path::new(PAM_FILE)) {
            write_file(&overlay.path().join(PAM_SERVICE), content, PRIVATE)?;
        }
        let mut directories = vec![overlay.path().to_owned()];
        directories.extend(SERVICES.map(|directory| host.path(directory)));
        let after_copy = factors(&directories, &own.service);
        let is_enforced =
            |factor: &PamFactor| !(admits_unenrolled(factor) && lacks_secrets(factor));
        Ok(Self {
            missing_secrets: missing_secrets(&after_copy).map(|problem| problem.to_string()),
            service: own.service,
            before_copy: own.factors.into_iter().filter(is_enforced).collect(),
            after_copy: after_copy.into_iter().filter(is_enforced).collect(),
        })
    }

    /// Returns whether this broker asks for less than the other one after the copy.
    pub(crate) fn lacks_any_of(&self, bundle: &Bundle) -> bool {
        !weaker_factors(&self.after_copy, &bundle.pam.factors).is_empty()
    }

    /// Fails if the copy would open a way into the farm that needs fewer factors. Returns warnings.
    pub(crate) fn check(
        &self,
        bundle: &Bundle,
        broker: &BrokerFacts,
        allows_fewer: bool,
    ) -> Result<Vec<String>> {
        let theirs = &bundle.pam;
        let mut warnings: Vec<_> = self.missing_secrets.iter().cloned().collect();
        let missing = weaker_factors(&self.after_copy, &theirs.factors);
        if missing.is_empty() {
            return Ok(warnings);
        }
        let text = format!(
            "with its PAM service, this broker lets users in without a second factor that the other one asks for: \
             {}. Compare the auth lines of /etc/pam.d/{} there and /etc/pam.d/{} here, and of included files such \
             as common-auth, which are not copied",
            missing.join(", "),
            theirs.service,
            self.service
        );
        // A refusal would only keep such a broker from getting new ACLs.
        let was_missing = weaker_factors(&self.before_copy, &theirs.factors);
        let is_no_worse =
            broker.is_in_farm() && missing.iter().all(|module| was_missing.contains(module));
        let cause: String = warnings
            .iter()
            .flat_map(|warning| ["\n", warning])
            .collect();
        ensure!(
            allows_fewer || is_no_worse,
            "nothing was changed: {text}. To accept the difference, add --allow-fewer-factors{cause}"
        );
        warnings.push(text);
        Ok(warnings)
    }
}

/// Returns what this broker asks of users.
pub(crate) async fn policy(host: &Host, config: &Config) -> PamPolicy {
    let running = Pam::new(&host.path(&config.authservice_socket))
        .policy()
        .await;
    running.unwrap_or_else(|| default_policy(host))
}

/// Returns the factors of an authservice without options.
pub(crate) fn default_policy(host: &Host) -> PamPolicy {
    PamPolicy {
        service: PAM_SERVICE.to_owned(),
        factors: factors(&SERVICES.map(|directory| host.path(directory)), PAM_SERVICE),
        ..PamPolicy::default()
    }
}

/// Puts the other broker's separator into the file for it, since that broker may have it from an option.
pub(crate) fn add_separator(host: &Host, bundle: &mut Bundle) {
    let policy = &bundle.pam;
    let path = Path::new(CODE_SEPARATOR_FILE);
    let is_obsolete = host.exists(path) && !bundle.covers(path);
    if !policy.code_separator.is_empty() || is_obsolete {
        bundle.files.retain(|file| file.path != path);
        bundle
            .files
            .push(File::public(path, &format!("{}\n", policy.code_separator)));
    }
}

/// Returns a warning if the authservice at this socket does not use the copied separator.
pub(crate) async fn other_separator(bundle: &Bundle, socket: &Path) -> Option<&'static str> {
    let own = Pam::new(socket).policy().await?;
    (own.code_separator != bundle.pam.code_separator).then_some(
        "this broker keeps another code separator; remove --code-separator with: systemctl edit x2gobroker-authservice",
    )
}
