//! The steps of a login on this server, see [`Step`].
//!
//! Each submodule carries out some of them. They run on three occasions:
//!
//! - continuously, without a user ([`watch`]): if one fails, replicas avoid this server;
//! - at each admission, as far as they take no time: if one fails, the user gets another server if there is one;
//! - for `x2gobrokerctl check-login`, all of them; [`Step::Login`] only after an attempt that gave no session.
//!
//! No step connects to sshd, which would count that against the address of this host.

pub(crate) mod account;
mod cleaner;
mod folders;
mod homes;
mod limit;
mod login;
mod needs;
mod process_limit;
mod ssh_methods;
mod sshd;
mod sshd_rules;
mod user_files;
mod users;
mod watch;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use logins::NameService;
use nix::unistd::User;
use proto::screen::BrowserAccess;
use proto::{Code, NodeId, PublicKey, Step, StepResult, Username};
use runtime::locked;
use shim::folder_state::FolderState;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout, timeout_at};

use crate::config::Config;
use crate::host;
use crate::shim_client::ShimClient;
use cleaner::Cleaner;
use folders::Folders;
use limit::STEP_TIMEOUT;
use needs::Reports;
pub(crate) use needs::{Needs, Target, port_of};
pub(crate) use ssh_methods::Methods;
use sshd::Sshd;
use users::StoppedUsers;

/// Runs the steps. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Steps(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    /// False for demos, which have neither accounts nor sshd.
    are_needed: bool,
    skipped: Vec<Step>,
    shim: ShimClient,
    sshd: Sshd,
    folders: Folders,
    cleaner: Cleaner,
    name_service: NameService,
    reports: Mutex<Reports>,
    stopped: Mutex<StoppedUsers>,
    /// The permit to run the setuid program as a user. A run that is still there afterwards hangs.
    probing: Semaphore,
    /// Changes at each admission.
    logins: tokio::sync::watch::Sender<()>,
}

impl Steps {
    pub(crate) fn new(config: &Config, shim: ShimClient) -> Self {
        Self(Arc::new(Shared {
            are_needed: config.file.check_session_owners,
            skipped: config.file.skip_steps.clone(),
            sshd: Sshd::new(config),
            folders: Folders::new(config, shim.clone()),
            shim,
            cleaner: Cleaner::default(),
            name_service: NameService::with_state(&config.file.state_directory),
            reports: Mutex::default(),
            stopped: Mutex::default(),
            probing: Semaphore::new(1),
            logins: tokio::sync::watch::Sender::new(()),
        }))
    }

    pub(crate) fn are_needed(&self) -> bool {
        self.0.are_needed
    }

    /// Returns a value that changes at each admission.
    pub(crate) fn logins(&self) -> tokio::sync::watch::Receiver<()> {
        self.0.logins.subscribe()
    }

    /// Notes what the profiles of a replica need here.
    pub(crate) fn set_needs(&self, replica: NodeId, needs: Needs) {
        locked(&self.0.reports).add(replica, needs, Instant::now());
    }

    /// Returns the step at which the login of a user would stop. One that takes too long counts as passed.
    pub(crate) async fn at_admission(&self, user: &Username, target: Target) -> Option<StepResult> {
        if !self.0.are_needed {
            return None;
        }
        self.0.logins.send_replace(());
        let target = target.with_ports_of_sshd(&self.0.sshd.ports());
        let deadline = Instant::now() + ADMISSION_TIMEOUT;
        let methods = target.methods.as_ref();
        let without_method = methods.and_then(|methods| self.0.sshd.without_method(methods));
        let (of_user, of_target) = tokio::join!(
            timeout_at(deadline, self.quickly_of_user(user)),
            timeout_at(deadline, host::look(move || target.steps())),
        );
        let of_user = of_user
            .ok()
            .and_then(|(_, results)| self.first_failure(results));
        let of_user = locked(&self.0.stopped).attempt(user, of_user);
        of_user
            .or_else(|| self.first_failure(of_target.ok()??))
            .or_else(|| self.first_failure(without_method))
    }

    /// Returns the step because of which sshd certainly refuses a user.
    pub(crate) async fn refusal_of_sshd(&self, user: &Username) -> Option<StepResult> {
        let failure = self.at_admission(user, Target::default()).await?;
        let is_certain = failure.has_code(&Code::SshdRefuses) || failure.is_of(Step::Account);
        is_certain.then_some(failure)
    }

    /// Returns whether the rules of sshd are known to exclude a user. Unlike [`Self::refusal_of_sshd`], this counts as no login.
    pub(crate) async fn is_excluded_by_sshd(&self, user: &Username) -> bool {
        if !self.0.are_needed {
            return false;
        }
        let checked = timeout(ADMISSION_TIMEOUT, self.quickly_of_user(user)).await;
        let failure = checked
            .ok()
            .and_then(|(_, results)| self.first_failure(results));
        failure.is_some_and(|failure| failure.has_code(&Code::SshdRefuses))
    }

    /// Returns why a temporary key would make this user's password worth more than it is at sshd.
    pub(crate) async fn against_password(&self, user: &Username) -> Option<String> {
        if !self.0.are_needed {
            return None;
        }
        timeout(STEP_TIMEOUT, self.0.sshd.against_password(user))
            .await
            .ok()?
    }

    /// Returns whether sshd refuses the type of this key for X2Go Client, and accepts the other.
    pub(crate) fn needs_other_type(&self, key: &PublicKey) -> bool {
        self.0.sshd.needs_other_type(key)
    }

    /// Returns how brokers log in to sshd for browsers, or why they can't. Blocks briefly.
    pub(crate) fn sshd_for_browsers(&self) -> BrowserAccess {
        let mut sshd = self.0.sshd.for_browsers()?;
        if !self.0.skipped.contains(&Step::Keys) && self.0.sshd.ignores_keys() {
            sshd.login_key = None;
        }
        Ok(sshd)
    }

    /// Returns how many connections sshd lets wait for their authentication, if that is known.
    pub(crate) fn max_startups(&self) -> Option<usize> {
        self.0.sshd.max_startups()
    }

    /// See [`proto::StartReport::obstacles`].
    pub(crate) fn obstacles(&self) -> BTreeMap<Username, Code> {
        locked(&self.0.stopped).obstacles()
    }

    /// Runs all steps for one user, in their order.
    pub(crate) async fn of_login(&self, user: &Username, target: Target) -> Vec<StepResult> {
        if !self.0.are_needed {
            return vec![
                Step::Account.unknown("check_session_owners is off, so nothing is checked"),
            ];
        }
        let Shared {
            sshd,
            cleaner,
            folders,
            reports,
            name_service,
            ..
        } = &*self.0;
        // An operator often checks right after an edit.
        let _or_as_before = timeout(REFRESH_TIMEOUT, sshd.refresh()).await;
        let target = target.with_ports_of_sshd(&sshd.ports());
        let (methods, is_for_browser) = (target.methods.clone(), target.is_for_browser);
        let (mut results, of_target, keys, cleaner) = tokio::join!(
            self.of_user(user),
            self.of_target(target),
            sshd.keys_of(user),
            cleaner.step(),
        );
        locked(&self.0.stopped).examined_on_request(user, &self.unless_skipped(results.clone()));
        // It explains a missing account.
        if let Some(outage) = name_service.outage().await {
            results.insert(0, account::of_outage(&outage));
        }
        results.push(locked(reports).name());
        results.extend(of_target);
        if !results.iter().any(|result| result.is_of(Step::Keys)) {
            results.push(keys);
        }
        let lacks_tunnel = |result: &&mut StepResult| {
            is_for_browser && result.has_code(&Code::SshdForbidsSessions)
        };
        if let Some(result) = results.iter_mut().find(lacks_tunnel) {
            *result = sshd.of_browser_user(user).await;
        }
        if let Some(methods) = methods {
            self.apply_methods(user, methods, &mut results).await;
        }
        results.extend([folders.last_room(), cleaner]);
        let needs = locked(reports).needs();
        results.extend(sshd.factors(&needs));
        if needs.gives_keys_for_passwords()
            && !results
                .iter()
                .any(|result| result.has_code(&Code::FactorSkipped))
            && let Some(why) = self.against_password(user).await
        {
            results.retain(|result| !result.is_of(Step::Keys) || result.outcome.code().is_some());
            let text = format!("a login with a password gets no temporary key: {why}");
            results.push(Step::Keys.warning(Code::FactorSkipped, text));
        }
        results.sort_by_key(|result| ON_SERVER.iter().position(|step| result.is_of(*step)));
        self.unless_skipped(results)
    }

    /// Runs the user's login files, unless the other `results` show that sshd would not.
    pub(crate) async fn run_login(&self, user: &Username, results: &mut Vec<StepResult>) {
        let has_passed = |step| {
            let mut own = results.iter().filter(|result| result.is_of(step));
            own.clone().any(StepResult::has_passed) && !own.any(StepResult::has_failed)
        };
        // A home that was not looked at may be one that only a real login can mount.
        let result = match [Step::Account, Step::Sshd, Step::Home]
            .into_iter()
            .find(|step| !has_passed(*step))
        {
            _ if self.0.skipped.contains(&Step::Login) => Step::Login.unknown(SKIPPED),
            Some(step) => Step::Login.unknown(format!(
                "not run, since the step {} has not passed",
                step.name()
            )),
            None => match self.0.shim.run_login(user).await {
                Ok(findings) => login::judge(&findings),
                Err(error) => Step::Login.unknown(runtime::chain_text(&error)),
            },
        };
        let after_home = results.iter().rposition(|result| result.is_of(Step::Home));
        results.insert(after_home.map_or(results.len(), |idx| idx + 1), result);
    }

    /// Corrects the results of [`Step::Sshd`] and [`Step::Keys`] for a client with these methods.
    async fn apply_methods(
        &self,
        user: &Username,
        mut methods: Methods,
        results: &mut Vec<StepResult>,
    ) {
        if !methods.has_temporary_key() {
            results.retain(|result| !result.is_of(Step::Keys));
            results.push(Step::Keys.passed("this client gets no temporary key"));
        } else if results
            .iter()
            .any(|result| result.has_code(&Code::KeysInHome))
        {
            methods.lose_key_in_home();
        }
        if let Some(failure) = self.0.sshd.without_method_for(user, &methods).await {
            results.retain(|result| !result.is_of(Step::Sshd) || result.has_failed());
            results.push(failure);
        }
    }

    /// Runs the steps of a profile, which say nothing about any user.
    pub(crate) async fn of_target(&self, target: Target) -> Vec<StepResult> {
        let results = timeout(STEP_TIMEOUT, host::look(move || target.steps())).await;
        self.unless_skipped(results.ok().flatten().into_iter().flatten())
    }

    /// Reads the settings of sshd while this process can. Root may be the only one.
    pub(crate) async fn prepare(&self) {
        self.0.sshd.refresh().await;
    }

    /// Runs the steps that need no user, for `--check`.
    pub(crate) async fn of_server(&self) -> Vec<StepResult> {
        if !self.0.are_needed {
            return Vec::new();
        }
        if !self.0.sshd.is_known() {
            self.0.sshd.refresh().await;
        }
        let (mut results, of_folders) = tokio::join!(self.of_programs(), self.of_folders());
        results.extend(of_folders);
        results
    }

    /// Runs the steps without a user that only ask the kernel and the name service.
    async fn of_programs(&self) -> Vec<StepResult> {
        let Shared {
            sshd,
            cleaner,
            reports,
            name_service,
            ..
        } = &*self.0;
        let (name, needs) = {
            let mut reports = locked(reports);
            reports.forget_old(Instant::now());
            (reports.name(), reports.needs())
        };
        let mut of_logins = sshd.factors(&needs);
        of_logins.extend(sshd.exposed_password(&needs));
        of_logins.extend(sshd.methods_of_profiles(&needs));
        let of_sshd = sshd.ports();
        let of_needs = host::look(move || needs.steps(&of_sshd));
        let of_needs = timeout(STEP_TIMEOUT, of_needs).await;
        let mut results = vec![name];
        results.extend(of_logins);
        results.extend(of_needs.ok().flatten().into_iter().flatten());
        results.extend(name_service.outage().await.as_ref().map(account::of_outage));
        results.extend([
            sshd.of_all_users(),
            sshd.keys_of_all_users(),
            cleaner.step().await,
        ]);
        self.unless_skipped(results)
    }

    async fn of_folders(&self) -> Vec<StepResult> {
        self.unless_skipped(self.0.folders.steps().await)
    }

    /// Runs the steps of a user that need no setuid program. Also returns the account.
    async fn quickly_of_user(&self, user: &Username) -> (Option<User>, Vec<StepResult>) {
        let (account, found) = account::look_up(user).await;
        let Some(account) = account else {
            return (None, vec![found]);
        };
        self.0.name_service.note(&account.name);
        self.0.folders.note_home(&account.dir);
        let (user, checked, mounts) =
            (user.clone(), account.clone(), self.0.folders.mounts.clone());
        let (admitted, local) = tokio::join!(
            self.0.sshd.of_user(&account),
            host::ask(move || (
                process_limit::check(&user, &checked),
                mounts.check_home(&checked.dir)
            )),
        );
        let (limit, unmounted) = local.unwrap_or_default();
        let mut results = vec![limit.unwrap_or(found), admitted];
        results.extend(unmounted);
        (Some(account), results)
    }

    /// Returns whether the user's home is certainly full or read-only.
    async fn has_unwritable_home(&self, user: &Username) -> bool {
        let (Some(account), _) = account::look_up(user).await else {
            return false;
        };
        let _permit = self.0.probing.acquire().await;
        if !self.0.folders.may_look_at_home(&account).await {
            return false;
        }
        let home = folders::probe(self.0.shim.home(user)).await;
        matches!(
            home.answer(),
            Some(FolderState::Full | FolderState::ReadOnly)
        )
    }

    /// Runs all steps that depend on the user.
    async fn of_user(&self, user: &Username) -> Vec<StepResult> {
        let quick = timeout(STEP_TIMEOUT, self.quickly_of_user(user)).await;
        let Ok((account, mut results)) = quick else {
            return vec![Step::Account.unknown("the name service does not answer")];
        };
        let is_unmounted = results.iter().any(|result| result.is_of(Step::Home));
        let Some(account) = account.filter(|_| !is_unmounted) else {
            return results;
        };
        let Shared { shim, probing, .. } = &*self.0;
        let Ok(_permit) = timeout(STEP_TIMEOUT, probing.acquire()).await else {
            results.push(Step::Home.unknown("other users are being checked; try again"));
            return results;
        };
        // First, because a run of the setuid program would count as a process of the user.
        let may_look = self.0.folders.may_look_at_home(&account).await;
        let home = async {
            if may_look {
                shim.home(user).await
            } else {
                Ok(FolderState::Hidden)
            }
        };
        let (ages, home) = tokio::join!(
            folders::probe(shim.account_ages(user)),
            folders::probe(home)
        );
        let mut failure = None;
        if home.answer() == Some(&FolderState::Usable) {
            let findings = folders::probe(shim.user_files(user)).await;
            let findings = findings.answer().map_or("", String::as_str);
            results.extend(self.0.sshd.keys_in_home(findings));
            failure = user_files::failure(findings, &account.name).or(self
                .0
                .folders
                .missing_role(user)
                .await);
        } else if home.answer() == Some(&FolderState::Missing) {
            failure = self.0.folders.unmountable(&account.dir).await;
            failure = failure.or(self.0.folders.missing_role(user).await);
        }
        results
            .push(failure.unwrap_or_else(|| folders::of_home(&account.dir, &home, !ages.hangs())));
        let expired = ages.answer().and_then(|ages| account::expiry(ages));
        let unsupported =
            || account::unsupported(&account.name, &account.dir, self.0.folders.uses_sqlite());
        if let Some(failure) = expired.or_else(unsupported) {
            results.retain(|result| !result.is_of(Step::Account));
            results.insert(0, failure);
        }
        results
    }

    fn first_failure(&self, results: impl IntoIterator<Item = StepResult>) -> Option<StepResult> {
        let mut results = self.unless_skipped(results).into_iter();
        results.find(StepResult::has_failed)
    }

    fn unless_skipped(&self, results: impl IntoIterator<Item = StepResult>) -> Vec<StepResult> {
        let skipped = &self.0.skipped;
        let replace = |result: StepResult| match skipped.iter().find(|step| result.is_of(**step)) {
            Some(step) => step.unknown(SKIPPED),
            None => result,
        };
        results.into_iter().map(replace).collect()
    }
}

/// Returns whether a login can't even be tried.
pub(crate) fn lacks_account(failure: &StepResult) -> bool {
    failure.has_code(&Code::AccountMissing)
}

const ON_SERVER: [Step; 9] = [
    Step::Name,
    Step::Port,
    Step::Account,
    Step::Sshd,
    Step::Keys,
    Step::Home,
    Step::Room,
    Step::Cleaner,
    Step::Desktop,
];
const SKIPPED: &str = "skip_steps names this step";
/// sshd tells its settings within milliseconds.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(1);
/// Brokers wait 250 ms for the answer.
const ADMISSION_TIMEOUT: Duration = Duration::from_millis(150);

#[cfg(test)]
mod tests {
    use std::path::Path;

    use proto::{NodeId, Username};

    use super::{Steps, Target};
    use crate::config::{HostDefaults, RawConfig};
    use crate::shim_client::ShimClient;

    #[tokio::test]
    async fn demo_admits_users_without_an_account() {
        let file: RawConfig = toml::from_str("check_session_owners = false").unwrap();
        let host = HostDefaults {
            node: Some(NodeId::parse("s1").unwrap()),
            session_database: Some("/nonexistent/x2go_sessions".into()),
        };
        let shim = ShimClient::new(Path::new("/nonexistent/x2gobroker-agent"));
        let steps = Steps::new(&file.check(host).unwrap(), shim);
        let missing = Username::parse("no-such-user").unwrap();
        assert_eq!(steps.at_admission(&missing, Target::default()).await, None);
    }
}
