//! Applies plans to a host, and undoes a transaction that fails.

use std::fs::{self, File, TryLockError};
use std::io::{self, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Error, Result, anyhow, bail};
use clap::{Args, ValueEnum as _};
use runtime::files::{cannot, directory_of, make_directory};
use runtime::{Clock, printable_lines};
use tokio::time::{Instant, sleep};

use crate::accounts;
use crate::change::{Change, TokenSource};
use crate::files::{self, FileBackup};
use crate::host::{AGENT_PROGRAM, CA_PROGRAM, Host, SETUP_PROGRAM};
use crate::journal::Journal;
use crate::membership::owner_of;
use crate::plan::{OnFailure, Part, Plan, Step, Transaction};
use crate::sshd::SshdReload;
use crate::systemd::{self, UnitAction, systemctl, units_for};
use pki::ca::roles_of_host;
use pki::join::{MemberDir, get_certificates, keep_certificates};
use pki::renewal::give_up_certificate;
use pki::{NodeName, Role};

// The options of each command that changes a host. A doc comment would become the command's help.
#[derive(Clone, Debug, Default, Args)]
pub struct RunOptions {
    /// Only show what would change.
    #[arg(long)]
    pub dry_run: bool,
    /// Find the host's files and programs below this directory, for tests.
    #[arg(long, value_name = "DIR", hide = true)]
    pub root: Option<PathBuf>,
    /// End after this number of changes, without undoing any, for tests of interruptions.
    #[arg(long, value_name = "N", hide = true, requires = "root")]
    pub stop_after: Option<usize>,
}

/// Other commands wait while it exists, so create it before reading the facts.
#[derive(Debug)]
pub struct Executor {
    program: &'static str,
    host: Host,
    options: RunOptions,
    n_applied: usize,
    /// A closed terminal must not leave the host half changed.
    output_error: Option<io::Error>,
    _lock: Option<File>,
}

/// What a transaction has done so far.
#[derive(Default)]
struct UndoLog {
    files: FileBackup,
    sshd: Option<SshdReload>,
    begun_tasks: Vec<String>,
}

impl RunOptions {
    pub fn host(&self) -> Host {
        self.root.as_deref().map_or_else(Host::local, Host::below)
    }
}

impl Executor {
    /// `program` is the name before warnings.
    pub async fn new(program: &'static str, options: &RunOptions) -> Result<Self> {
        let host = options.host();
        let needs_lock = !options.dry_run && host.is_privileged();
        Ok(Self {
            _lock: if needs_lock {
                Some(lock(&host).await?)
            } else {
                None
            },
            program,
            host,
            options: options.clone(),
            n_applied: 0,
            output_error: None,
        })
    }

    /// Applies the last or only plan of a command.
    pub async fn finish(mut self, plan: Plan) -> Result<()> {
        self.apply(plan).await?;
        if self.options.dry_run {
            self.say("Nothing was changed, because of --dry-run\n");
        }
        self.output_error
            .map_or(Ok(()), Err)
            .context("standard output")
    }

    pub async fn apply(&mut self, plan: Plan) -> Result<()> {
        for step in plan.0 {
            match step {
                Step::Apply(transaction) if self.options.dry_run => self.describe(transaction),
                Step::Apply(transaction) => self.commit(transaction).await?,
                Step::Include(part, on_failure) => match fetch(&self.host, part).await {
                    Ok(included) => Box::pin(self.apply(included)).await?,
                    Err(error) => self.handle_failure(error, on_failure)?,
                },
                Step::Say(text) => self.say(&text),
                Step::Warn(text) => {
                    let _unwritten = writeln!(
                        io::stderr(),
                        "{}: warning: {}",
                        self.program,
                        printable_lines(&text)
                    );
                }
                Step::Fail(text) => bail!(text),
            }
        }
        Ok(())
    }

    fn describe(&mut self, transaction: Transaction) {
        let lines = transaction.changes.iter().filter_map(Change::describe);
        self.say(
            &transaction
                .summary
                .unwrap_or_else(|| lines.map(|line| line + "\n").collect()),
        );
    }

    async fn commit(&mut self, transaction: Transaction) -> Result<()> {
        let mut log = UndoLog::default();
        for change in transaction.changes {
            if self.options.stop_after == Some(self.n_applied) {
                bail!("interrupted before {change:?}");
            }
            self.n_applied += 1;
            if let Err(error) = Box::pin(self.make(change, &mut log)).await {
                let error = self.undo(error, log, transaction.recovery).await?;
                return self.handle_failure(error, transaction.on_failure);
            }
        }
        self.say(&transaction.report);
        Ok(())
    }

    /// Returns the error to report. Fails if the host could not be restored.
    async fn undo(&mut self, error: Error, log: UndoLog, recovery: Vec<Change>) -> Result<Error> {
        let mut undone = log.files.restore().map_err(Error::from);
        if let Some(sshd) = &log.sshd {
            undone = sshd.recover().await.and(undone);
        }
        for change in recovery {
            undone = undone.and(Box::pin(self.make(change, &mut UndoLog::default())).await);
        }
        undone.with_context(|| format!("{error:#}\nThe change can't be undone either"))?;
        for task in log.begun_tasks {
            Journal::finish(&self.host, &task)?;
        }
        Ok(match log.sshd {
            Some(_) => anyhow!(
                "{error:#}\nsshd runs with its previous settings again; see: journalctl -u ssh -u sshd"
            ),
            None => error,
        })
    }

    fn handle_failure(&mut self, error: Error, on_failure: OnFailure) -> Result<()> {
        match on_failure {
            OnFailure::Stop => Err(error),
            OnFailure::StopWith(text) => Err(error.context(text)),
            OnFailure::ContinueWith(text) => {
                self.say(&format!("{text}: {error:#}\n"));
                Ok(())
            }
        }
    }

    async fn make(&mut self, change: Change, log: &mut UndoLog) -> Result<()> {
        let host = &self.host;
        match change {
            Change::Begin(task) => log
                .begun_tasks
                .extend(Journal::begin(host, &task)?.then_some(task)),
            Change::Finish(task) => Journal::finish(host, &task)?,
            Change::CreateDirectory { path, mode } => {
                log.files.create_directory(&host.path(path), mode)?;
            }
            Change::Write {
                path,
                content,
                mode,
                owner,
            } => log.files.write(&host.path(path), &content.0, mode, owner)?,
            Change::Remove(path) => log.files.remove(&host.path(path))?,
            Change::RemoveIfEmpty(path) => drop(fs::remove_dir(host.path(path))),
            Change::ReloadSshd { edited_at } => {
                if let Some(reload) = SshdReload::prepare(host, edited_at).await? {
                    log.sshd.insert(reload).run().await?;
                }
            }
            Change::SetGroup { path, group, mode } => {
                files::set_group(&host.path(path), group, mode)?;
            }
            Change::Units(action, units) => systemd::apply(host, action, &units).await?,
            Change::ReloadSystemd => drop(systemctl(host, &["daemon-reload"]).await?),
            Change::StartRole(role) => start_role(host, role).await?,
            Change::CreateAccounts(file) => drop(host.run("systemd-sysusers", &[&file]).await?),
            Change::AddToGroup { user, group } => drop(
                host.run("usermod", &["--append", "--groups", &group, &user])
                    .await?,
            ),
            Change::RemoveFromGroup { user, group } => {
                accounts::remove_from_group(host, &user, &group).await?;
            }
            Change::TransferFiles { path, from, to } => {
                accounts::transfer_files(host, &path, &from, &to).await?;
            }
            Change::RestrictProgram { path, group } => {
                accounts::restrict_program(host, &path, &group).await?;
            }
            Change::CheckBrokerConfig => drop(
                host.run("/usr/bin/x2gobroker", &["check-config", "--start-only"])
                    .await?,
            ),
            Change::CheckBrokerPort(address) => check_broker_port(address)?,
            Change::CreateCa { farm } => {
                drop(host.run(CA_PROGRAM, &["init", "--farm", &farm]).await?);
            }
            Change::Join { role, node, token } => {
                let report = join(host, role, &node, token).await?;
                self.say(&report);
            }
            Change::GiveUpCertificate(path) => {
                give_up_certificate(&host.path(path), &Clock::system()).await?;
            }
            Change::Delete(path) => files::delete(&host.path(path))?,
        }
        Ok(())
    }

    fn say(&mut self, text: &str) {
        if let Err(error) = io::stdout().write_all(printable_lines(text).as_bytes()) {
            self.output_error = Some(error);
        }
    }
}

/// Asks the program of a role for its part of a plan.
pub(crate) async fn fetch(host: &Host, part: Part) -> Result<Plan> {
    let (program, value) = match part {
        Part::Agent(part) => (AGENT_PROGRAM, part.to_possible_value()),
        Part::Broker(part) => (SETUP_PROGRAM, part.to_possible_value()),
    };
    let other_version = || {
        anyhow!("{program} has another version; update all packages of this host, and try again")
    };
    match host
        .run(program, &["--plan", value.unwrap_or_default().get_name()])
        .await
    {
        Ok(json) => serde_json::from_str(&json).ok().ok_or_else(other_version),
        Err(error) => match host.run(program, &["--version"]).await {
            Ok(version) if !version.contains(runtime::version()) => Err(other_version()),
            _ => Err(error),
        },
    }
}

/// Returns a report for the operator.
async fn join(host: &Host, role: Role, node: &NodeName, token: TokenSource) -> Result<String> {
    let clock = Clock::system();
    let token = match token {
        TokenSource::Given(token) => token,
        TokenSource::OwnCa(address) => {
            let arguments = TokenSource::arguments(role, Some(node));
            host.create_token(&arguments, address.as_deref())
                .await?
                .parse()?
        }
    };
    let mut directories = Vec::new();
    for &needed in roles_of_host(role) {
        let owner = owner_of(host, needed)?;
        directories.push(MemberDir::create(
            host.root(),
            needed,
            Some((owner.user, owner.group)),
        )?);
    }
    if keep_certificates(&token, node, &directories, &clock).await? {
        return Ok(format!("{node} is already a member with the role {role}\n"));
    }
    if systemd::is_booted(host) {
        Journal::begin(host, &new_certificates(role))?;
    }
    get_certificates(&token, node, &directories, &clock).await
}

async fn start_role(host: &Host, role: Role) -> Result<()> {
    let task = new_certificates(role);
    let start = if Journal::read(host)?.is_unfinished(&task) {
        UnitAction::Restart
    } else {
        UnitAction::Start
    };
    for action in [UnitAction::Enable, start] {
        systemd::apply(host, action, units_for(role)).await?;
    }
    Ok(Journal::finish(host, &task)?)
}

/// Returns the task of restarting a role's services with their new certificates.
fn new_certificates(role: Role) -> String {
    format!("certificates-{role}")
}

fn check_broker_port(mut address: SocketAddr) -> Result<()> {
    if address.ip().is_unspecified() {
        address.set_ip(Ipv4Addr::LOCALHOST.into());
    }
    // A broker that has stepped aside for another one refuses clients, but keeps its address.
    let has_stepped_aside = |error: &io::Error| {
        error.kind() == io::ErrorKind::ConnectionRefused
            && TcpListener::bind(address)
                .is_err_and(|error| error.kind() == io::ErrorKind::AddrInUse)
    };
    TcpStream::connect_timeout(&address, CONNECT_TIMEOUT)
        .map(drop)
        .or_else(|error| {
            if has_stepped_aside(&error) {
                Ok(())
            } else {
                Err(error)
            }
        })
        .with_context(|| {
            format!("the broker does not answer at {address} (see journalctl -u x2gobroker-daemon)")
        })
}

async fn lock(host: &Host) -> Result<File> {
    let path = host.path(LOCK_FILE);
    make_directory(directory_of(&path))?;
    let file = File::options()
        .create(true)
        .append(true)
        .mode(0o600)
        .open(&path);
    let file = file.map_err(cannot("write", &path))?;
    let deadline = Instant::now() + LOCK_TIMEOUT;
    loop {
        match file.try_lock() {
            Ok(()) => return Ok(file),
            Err(TryLockError::WouldBlock) if Instant::now() < deadline => {
                sleep(POLL_INTERVAL).await;
            }
            Err(TryLockError::WouldBlock) => {
                bail!("another command is changing this host, and holds {LOCK_FILE}; try again")
            }
            Err(TryLockError::Error(error)) => return Err(cannot("lock", &path)(error).into()),
        }
    }
}

const LOCK_FILE: &str = "/run/x2gobroker-changes.lock";
/// Enough for another run to wait for sshd twice.
const LOCK_TIMEOUT: Duration = Duration::from_secs(90);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use tokio::net::TcpSocket;

    use super::check_broker_port;

    #[test]
    fn broker_that_has_stepped_aside_counts_as_started() {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 47], 0).into()).unwrap();
        let address = socket.local_addr().unwrap();
        check_broker_port(address).unwrap();
        drop(socket);
        check_broker_port(address).unwrap_err();
    }
}
