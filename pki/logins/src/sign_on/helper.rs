//! Runs `x2gobroker-oidc`, which talks to the provider, under an account of its own.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use nix::unistd::User;
use proto::v1::{OidcRequest, SignOnAnswer, SignOnCallback};
use proto::{Code, MAX_SKEW, Problem, Stored as _};
use tokio::time::timeout;
use zeroize::Zeroizing;

use super::settings::SignOnSettings;
use runtime::printable;
use runtime::program::{isolated, run_isolated};

/// Exchanges the code of a callback for a name. Without a callback, only checks the provider. Needs root.
pub async fn run(settings: &SignOnSettings, callback: Option<SignOnCallback>) -> SignOnAnswer {
    let answer = exchange(settings, callback).await.context(PROGRAM);
    answer.unwrap_or_else(SignOnAnswer::unavailable)
}

/// Returns what a check of the provider has found.
pub fn problem_in(answer: &SignOnAnswer) -> Option<Problem> {
    if !answer.is_accepted() {
        let text = format!("single sign-on does not work: {}", answer.reason);
        let code = Code::SignOnFails;
        return Some(Problem::new(code.clone(), text).with_remedy(code.remedy()));
    }
    let seconds = answer.clock_difference_seconds;
    let text = format!("the clocks of this host and the OpenID provider differ by {seconds} s");
    (seconds > MAX_SKEW / 1000).then(|| Problem::new(Code::TimeWrong, text))
}

async fn exchange(
    settings: &SignOnSettings,
    callback: Option<SignOnCallback>,
) -> Result<SignOnAnswer> {
    let lookup = tokio::task::spawn_blocking(|| User::from_name(ACCOUNT));
    let account = timeout(LOOKUP_TIMEOUT, lookup)
        .await
        .context("the name service hangs")???;
    let account = account
        .filter(|account| !account.uid.is_root())
        .context("its account is missing; run: systemd-sysusers")?;
    let mut command = isolated(PROGRAM);
    // Also drops the supplementary groups.
    command.uid(account.uid.as_raw()).gid(account.gid.as_raw());
    let request = OidcRequest {
        settings: settings.to_toml()?,
        callback,
    };
    let output = run_isolated(command, &Zeroizing::new(request.to_bytes()), TIMEOUT).await?;
    ensure!(
        output.status.success(),
        "it ended with {}: {}",
        output.status,
        printable(&output.stderr)
    );
    ensure!(
        output.stdout.len() <= MAX_ANSWER_BYTES,
        "its answer is too long"
    );
    let mut answer =
        SignOnAnswer::from_bytes(&output.stdout).context("its answer can't be decoded")?;
    answer.reason = printable(&answer.reason);
    Ok(answer)
}

pub const PROGRAM: &str = "/usr/lib/x2gobroker/x2gobroker-oidc";
const ACCOUNT: &str = "x2gobroker-oidc";
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);
/// The program gives up earlier, and then says which request was too slow.
const TIMEOUT: Duration = Duration::from_secs(15);
/// Leaves room for a proof or a problem in the answer of the authservice.
const MAX_ANSWER_BYTES: usize = 3000;
