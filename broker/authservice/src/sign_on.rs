//! Single sign-on. The broker supplies only what a browser has brought back. The provider comes from root's file, and
//! the user's name from the provider, so the broker can't choose who logs in.

mod account;
mod admins;
mod outcomes;

use std::path::Path;
use std::sync::Mutex;
use std::time::Duration;

use anyhow::{Context as _, Result};
use logins::pam_stack::SERVICES;
use logins::sign_on::{SETTINGS_FILE, SignOnSettings, helper};
use proto::v1::{SignOnAnswer, SignOnCallback, SignOnResult};
use proto::{Code, PamAnswer, PamPolicy, PamVerdict, Problem};
use runtime::locked;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout};

use crate::pam::PamOptions;
pub(crate) use account::check_group;
use outcomes::Outcomes;

/// Runs `x2gobroker-oidc`. The settings are read for each request.
#[derive(Debug)]
pub(crate) struct SignOn {
    pam: PamOptions,
    /// Permits for requests that wait or run.
    queued: Semaphore,
    /// Permits for the processes of callbacks.
    active: Semaphore,
    /// Requests during a check of the provider wait for its result.
    checking: Semaphore,
    last_check: Mutex<Option<Observation>>,
    outcomes: Mutex<Outcomes>,
}

/// An answer of the provider, which holds only for these settings.
#[derive(Debug)]
struct Observation {
    settings: SignOnSettings,
    answer: SignOnAnswer,
    expires: Instant,
}

impl SignOn {
    pub(crate) fn new(pam: PamOptions) -> Self {
        Self {
            pam,
            queued: Semaphore::new(MAX_QUEUED),
            active: Semaphore::new(MAX_ACTIVE),
            checking: Semaphore::new(1),
            last_check: Mutex::default(),
            outcomes: Mutex::new(Outcomes::new(
                SignOnSettings::load(Path::new(SETTINGS_FILE))
                    .ok()
                    .flatten(),
            )),
        }
    }

    /// Returns what a login is asked for, with a password and without.
    pub(crate) fn policy(&self) -> PamPolicy {
        let mut policy = self.pam.policy();
        if let Ok(Some(settings)) = SignOnSettings::load(Path::new(SETTINGS_FILE)) {
            policy.sign_on_digest = settings.digest();
            policy.sign_on_replaces_factors = settings.has_second_factor();
            policy.sign_on_groups = settings.group;
        }
        policy
    }

    /// Says where a sign-on begins, and what keeps it from working. It never grants anything.
    pub(crate) async fn describe(&self) -> PamAnswer {
        let mut problem = None;
        let mut skipped_rule = None;
        let checked = async {
            let settings = self.settings()?;
            skipped_rule = self.skipped_rule(&settings);
            let answer = self.check_provider(&settings).await?;
            problem = locked(&self.outcomes).problem(&settings);
            anyhow::Ok(answer)
        };
        let answer = checked.await.unwrap_or_else(SignOnAnswer::unavailable);
        PamAnswer {
            problems: helper::problem_in(&answer)
                .or(problem)
                .into_iter()
                .chain(skipped_rule)
                .collect(),
            sign_on: Some(Box::new(answer)),
            ..PamVerdict::Refused.into()
        }
    }

    /// If the answer accepts the callback, it has the name of an ordinary account that has passed `account_step`.
    pub(crate) async fn identify<F: Future<Output = Option<PamAnswer>>>(
        &self,
        callback: SignOnCallback,
        account_step: impl FnOnce(String) -> F,
    ) -> SignOnAnswer {
        let identified = async {
            let settings = self.settings()?;
            let answer = self.redeem(&settings, callback).await?;
            let answer = account::admit(&settings, answer, account::look_up, account_step).await;
            locked(&self.outcomes).add(&settings, &answer);
            anyhow::Ok(answer)
        };
        identified.await.unwrap_or_else(SignOnAnswer::unavailable)
    }

    fn skipped_rule(&self, settings: &SignOnSettings) -> Option<Problem> {
        let text = settings.skipped_rule(&SERVICES.map(Into::into), &self.pam.service)?;
        Some(Problem::new(Code::SignOnSkipsRule, text))
    }

    /// Also fails if a second factor was added to PAM after the setup.
    fn settings(&self) -> Result<SignOnSettings> {
        let settings = SignOnSettings::load(Path::new(SETTINGS_FILE))?
            .context("it is not set up on this broker")?;
        settings.check_factors(&self.pam.policy().factors)?;
        Ok(settings)
    }

    async fn check_provider(&self, settings: &SignOnSettings) -> Result<SignOnAnswer> {
        let _queued = self.queued.try_acquire().ok().context(BUSY)?;
        let _checking = timeout(MAX_WAIT, self.checking.acquire())
            .await
            .ok()
            .context(BUSY)?;
        if let Some(answer) = recall(&self.last_check, settings) {
            return Ok(answer);
        }
        let answer = SignOnAnswer {
            page_url: settings.page_url(),
            ..helper::run(settings, None).await
        };
        let lifetime = if answer.is_accepted() {
            SUCCESS_LIFETIME
        } else {
            FAILURE_LIFETIME
        };
        remember(&self.last_check, settings, &answer, lifetime);
        Ok(answer)
    }

    async fn redeem(
        &self,
        settings: &SignOnSettings,
        callback: SignOnCallback,
    ) -> Result<SignOnAnswer> {
        let _queued = self.queued.try_acquire().ok().context(BUSY)?;
        let _active = timeout(MAX_WAIT, self.active.acquire())
            .await
            .ok()
            .context(BUSY)?;
        let answer = helper::run(settings, Some(callback)).await;
        if answer.result() == SignOnResult::Unavailable {
            *locked(&self.last_check) = None;
        }
        Ok(answer)
    }
}

fn remember(
    slot: &Mutex<Option<Observation>>,
    settings: &SignOnSettings,
    answer: &SignOnAnswer,
    lifetime: Duration,
) {
    *locked(slot) = Some(Observation {
        settings: settings.clone(),
        answer: answer.clone(),
        expires: Instant::now() + lifetime,
    });
}

fn recall(slot: &Mutex<Option<Observation>>, settings: &SignOnSettings) -> Option<SignOnAnswer> {
    let slot = locked(slot);
    let current = slot
        .as_ref()
        .filter(|it| it.settings == *settings && Instant::now() < it.expires);
    current.map(|it| it.answer.clone())
}

const BUSY: &str = "too many sign-ons at the same time";
/// Leaves connections for passwords and proofs while the provider hangs.
const MAX_QUEUED: usize = 256;
const MAX_ACTIVE: usize = 32;
const MAX_WAIT: Duration = Duration::from_secs(20);
/// Anybody can begin a sign-on, so that must not start a process each time.
const SUCCESS_LIFETIME: Duration = Duration::from_secs(30);
const FAILURE_LIFETIME: Duration = Duration::from_secs(3);
