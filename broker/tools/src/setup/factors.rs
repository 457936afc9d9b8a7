//! The second factors and the code separator of a broker that copies another one.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use broker::auth::pam::Pam;
use broker::checks::PAM_SERVICE;
use broker::config::PAM_FILE;
use proto::{PamFactor, PamPolicy};
use runtime::files::{PRIVATE, write_file};
use runtime::pam_stack::{
    CODE_SEPARATOR_FILE, SERVICES, admits_unenrolled, factors, lacks_secrets, weaker_factors,
};

use super::bundle::{Bundle, File};
use super::copy::Plan;

/// Returns the factors of an authservice without options.
pub(super) fn default_policy() -> PamPolicy {
    PamPolicy {
        service: PAM_SERVICE.to_owned(),
        factors: factors(&SERVICES.map(PathBuf::from), PAM_SERVICE),
        ..PamPolicy::default()
    }
}

/// Returns the factors that a service would have after `plan`. A running broker would use a written file at once.
pub(super) fn after_copy(service: &str, plan: &Plan) -> Result<Vec<PamFactor>> {
    let overlay = tempfile::tempdir_in("/run").context("can't write in /run")?;
    if let Some(content) = plan.new_content(Path::new(PAM_FILE)) {
        write_file(&overlay.path().join(PAM_SERVICE), content, PRIVATE)?;
    }
    let mut directories = vec![overlay.path().to_owned()];
    directories.extend(SERVICES.map(PathBuf::from));
    Ok(factors(&directories, service))
}

/// Returns the modules of the other broker that some users would get around on this host.
pub(super) fn missing(mut own: Vec<PamFactor>, theirs: &PamPolicy) -> Vec<&str> {
    own.retain(|factor| !(admits_unenrolled(factor) && lacks_secrets(factor)));
    weaker_factors(&own, &theirs.factors)
}

/// Puts the other broker's separator into the file for it, since that broker may have it from an option.
pub(super) fn add_separator(bundle: &mut Bundle) {
    let Some(policy) = &bundle.pam else { return };
    let path = Path::new(CODE_SEPARATOR_FILE);
    let is_obsolete = path.exists() && !bundle.files.iter().any(|file| file.path == path);
    if !policy.code_separator.is_empty() || is_obsolete {
        bundle.files.retain(|file| file.path != path);
        bundle
            .files
            .push(File::public(path, &format!("{}\n", policy.code_separator)));
    }
}

/// Returns a warning if the authservice at this socket does not use the copied separator.
pub(super) async fn other_separator(bundle: &Bundle, socket: &Path) -> Option<&'static str> {
    let own = Pam::new(socket).policy().await?;
    (own.code_separator != bundle.pam.as_ref()?.code_separator).then_some(
        "this broker keeps another code separator; remove --code-separator with: systemctl edit x2gobroker-authservice",
    )
}
