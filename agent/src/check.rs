//! What this server lacks. The running agent checks it again and again, and `x2gobroker-agentd --check` once.

pub(crate) mod browsers;
mod logind;
mod selinux;
mod x2goserver;

use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::Arc;

use gossip::{SeedCheck, all_seeds, rename_problem};
use nix::errno::Errno;
use nix::unistd::{AccessFlags, access, geteuid};
use pki::{LEAF_KEY, Role, certificate_problem, seen_brokers};
use proto::{Code, NodeId, Problem, StepResult, remedies};
use runtime::distribution::selinux_enforces;
use runtime::{
    AgentAccount, Board, Checks, Clock, OwnerGroups, Schedule, become_owner, chain_text,
    hidden_units,
};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::access::listed_names;
use crate::config::Config;
use crate::host::{self, sockets};
use crate::inventory::{Backend, Inventory, PostgresDatabase, PostgresError};
use crate::keys::Keys;
use crate::keys::sshd_settings;
use crate::provision::tuning;
use crate::rules::{Rules, RulesWatch};
use crate::shim_client::{ShimClient, ShimError};
use crate::steps::Steps;

/// What the checks need to know.
#[derive(Clone, Debug)]
pub(crate) struct Server {
    pub(crate) config: Config,
    pub(crate) clock: Clock,
    pub(crate) shim: ShimClient,
    /// The temporary keys of a running agent.
    pub(crate) keys: Option<Keys>,
    pub(crate) runtime: Handle,
    /// Only a running agent has those of the brokers.
    pub(crate) rules: RulesWatch,
    seeds: SeedCheck,
    /// The name that the host should have.
    host_name: Option<NodeId>,
}

impl Server {
    pub(crate) fn new(
        config: Config,
        clock: Clock,
        shim: ShimClient,
        keys: Option<Keys>,
        runtime: Handle,
    ) -> Self {
        let seeds = SeedCheck::new(
            config.seeds.clone(),
            config.file.identity.clone(),
            clock.clone(),
        );
        let host_name = match config.file.node.as_deref() {
            None | Some("") => Some(config.node.clone()),
            Some(_) => host::name(),
        };
        Self {
            rules: watch::channel(Arc::new(Rules::new(&config, &[]))).1,
            host_name,
            config,
            clock,
            shim,
            keys,
            runtime,
            seeds,
        }
    }
}

/// Finds problems of one kind. Blocks.
type Check = fn(&Server) -> Vec<Problem>;

/// With their names in the log.
const CHECKS: [(&str, Check); 9] = [
    ("session database", session_database),
    ("certificate", certificate),
    ("setuid program", setuid_program),
    ("brokers", brokers),
    ("groups in the configuration", groups),
    ("xpra", xpra),
    ("units", |_| hidden_units()),
    ("disk", disk),
    ("logind", logind),
];

/// Returns the checks of the running agent, with its rights and its network.
pub(crate) fn of_agent(server: &Server) -> Checks {
    let mut checks = Checks::default();
    for (name, check) in CHECKS.into_iter().chain([("sshd", sshd as Check)]) {
        let server = server.clone();
        checks.add(name, Schedule::NORMAL, move || check(&server));
    }
    let same = server.clone();
    checks.add("host name", Schedule::EACH_ROUND, move || host_name(&same));
    let socket = server.config.file.sessions_socket.clone();
    checks.add("socket of users", Schedule::NORMAL, move || {
        Vec::from_iter(missing_socket(&socket))
    });
    let runtime = server.runtime.clone();
    checks.add("x2goserver", Schedule::EXPENSIVE, move || {
        x2goserver::missing_modules(&runtime)
    });
    checks
}

/// Does all checks for `--check`, and returns what each of the repetitions finds. Afterwards, this process is
/// no longer root: root can use files that the agent can't.
pub(crate) fn on_request(server: &Server, times: u32) -> Vec<Problem> {
    // Still as root. The agent's account could take over Perl and sshd, and with them root's terminal. Also,
    // some settings of sshd can be in files that only root can read.
    let mut problems = x2goserver::missing_modules(&server.runtime);
    problems.extend((0..times).flat_map(|_| sshd(server)));
    problems.extend(host_name(server));
    let steps = Steps::new(&server.config, server.shim.clone());
    server.runtime.block_on(steps.prepare());
    // The agent runs as the owner of its certificate, whatever the name is: it refuses the keys of others.
    if let Err(error) = become_owner(&server.config.file.identity, OwnerGroups::OfAccount) {
        let text = format!("the rights of the agent were not checked: {error:#}");
        problems.push(Problem::new(Code::AgentUnknown, text));
    }
    for _ in 0..times {
        for (_, check) in CHECKS {
            problems.extend(check(server));
        }
        let results = server.runtime.block_on(steps.of_server());
        problems.extend(results.iter().filter_map(StepResult::problem));
    }
    problems
}

/// Returns what an operator should know about this server, but need not change. Call it after [`on_request`], with
/// the rights of the agent.
pub(crate) fn notes(config: &Config) -> Vec<String> {
    // Servers can share a file that names accounts of other servers.
    let accounts = listed_names::missing_accounts(config);
    let mut notes = Vec::from_iter(accounts.iter().map(Problem::to_string));
    notes.extend(sshd_settings::unreadable());
    if config.file.check_session_owners {
        notes.extend(tuning::notes());
    }
    if selinux_enforces() {
        let starts_xpra = !config.file.xpra_starters.is_empty();
        notes.extend(selinux::notes(config.file.keys, starts_xpra));
    }
    notes
}

/// Reports whether sessions start on this server, and stay within its limit, until `stop`.
pub(crate) async fn report_sessions(inventory: Inventory, board: Board, stop: CancellationToken) {
    let mut snapshots = inventory.snapshots();
    loop {
        let problems = snapshots.borrow_and_update().problems();
        board.report("sessions", problems);
        let changed = stop.run_until_cancelled(snapshots.changed()).await;
        if !matches!(changed, Some(Ok(()))) {
            return;
        }
    }
}

fn host_name(server: &Server) -> Vec<Problem> {
    let before = server.host_name.as_ref();
    Vec::from_iter(before.and_then(|before| rename_problem(before, &host::name_as_written())))
}

fn logind(server: &Server) -> Vec<Problem> {
    // Demos have no logins.
    if !server.config.file.check_session_owners {
        return Vec::new();
    }
    Vec::from_iter(server.runtime.block_on(logind::kills_desktops()))
}

fn disk(server: &Server) -> Vec<Problem> {
    Vec::from_iter(runtime::full_disk(&server.config.file.state_directory))
}

/// Checks that the agent can read the sessions of x2goserver.
fn session_database(server: &Server) -> Vec<Problem> {
    let config = &server.config;
    match Backend::read(&config.file.x2gosql) {
        Ok(Backend::Sqlite) => {}
        Ok(Backend::Postgres(database)) => {
            let access = config.postgres_access(server.runtime.clone());
            let is_requested = true;
            let mut database = PostgresDatabase::new(database, access);
            let Err(error) = database.poll(Instant::now().into_std(), is_requested) else {
                let text = "PostgreSQL has few free connections, so the agent reads the sessions less often";
                let problem = Problem::new(Code::DatabaseBusy, text);
                return Vec::from_iter(database.shortage().and(Some(problem)));
            };
            let mut problem = Problem::new(Code::SessionsUnreadable, chain_text(&error));
            if let PostgresError::Password { path, source } = &error {
                problem.remedy = match source.kind() {
                    ErrorKind::NotFound => {
                        "write the password of the role x2gobroker into this file; \
                        see \"Keeping PostgreSQL\" in /usr/share/doc/x2gobroker-common/docs/migration.md"
                            .to_owned()
                    }
                    _ => {
                        remedies::password_file(path.display(), AgentAccount::of_this_host().name())
                    }
                };
            }
            return vec![problem];
        }
        Err(error) => {
            return vec![Problem::new(Code::SessionsUnreadable, chain_text(&error))];
        }
    }
    let path = &config.session_database;
    // Not opened: closing it would release the locks that the agent holds on it.
    let Err(errno) = access(path, AccessFlags::R_OK) else {
        return Vec::new();
    };
    let path = path.display();
    let error = io::Error::from(errno);
    let text = format!("x2goserver's session database {path} can't be read: {error}");
    let remedy = match errno {
        Errno::EACCES => remedies::session_database(path),
        _ => remedies::CREATE_DATABASE.to_owned(),
    };
    vec![Problem::new(Code::SessionsUnreadable, text).with_remedy(remedy)]
}

/// Checks the only socket without which the agent starts. Its default directory exists only while the agent runs.
fn missing_socket(path: &Path) -> Option<Problem> {
    if path.exists() {
        return None;
    }
    let text = "this socket is missing, so users can't list their sessions on other servers";
    Some(Problem::new(Code::SocketMissing, text).in_file(path))
}

/// Checks that the groups in the configuration exist.
fn groups(server: &Server) -> Vec<Problem> {
    let rules = Arc::clone(&server.rules.borrow());
    listed_names::missing_groups(&server.config.file, &rules)
}

fn certificate(server: &Server) -> Vec<Problem> {
    let Config { file, node, .. } = &server.config;
    let problem = certificate_problem(&file.identity, Role::Agent, Some(node), &server.clock);
    problem.into_iter().collect()
}

/// Checks that the agent can run the setuid program, which also installs temporary keys.
fn setuid_program(server: &Server) -> Vec<Problem> {
    let mut problems = Vec::from_iter(unusable_program(server));
    if let Some(keys) = &server.keys {
        let noted = keys.note_program(problems.is_empty());
        problems.extend(server.runtime.block_on(noted));
    }
    problems
}

fn unusable_program(server: &Server) -> Option<Problem> {
    let program = &server.config.file.agent_program;
    let path = program.display();
    let repair = remedies::setuid_program(&path, AgentAccount::of_this_host().name());
    let not_ready = |cause: &str, remedy: &str| {
        let text = format!("this server is not ready for take-over and autologin: {path}: {cause}");
        Some(Problem::new(Code::SetuidProgramUnusable, text).with_remedy(remedy))
    };
    // Root must not run a program that other users can change.
    let others_can_change = std::fs::metadata(program).is_ok_and(|file| {
        let has_trusted_owner = [0, geteuid().as_raw()].contains(&file.uid());
        let is_writable_by_others = file.mode() & 0o022 != 0;
        !has_trusted_owner || is_writable_by_others
    });
    if others_can_change {
        return not_ready("users other than root can change it", &repair);
    }
    let error = server.runtime.block_on(server.shim.check()).err()?;
    let remedy = match &error {
        // The last check, or many other tasks, have not ended.
        ShimError::AlreadyRunning | ShimError::Busy | ShimError::TimedOut => remedies::FIND_HANG,
        ShimError::Start(source) if source.kind() == ErrorKind::NotFound => remedies::INSTALL_AGENT,
        ShimError::Socket(_) => remedies::RESTART_TASKS,
        _ => &repair,
    };
    not_ready(&chain_text(&error), remedy)
}

fn brokers(server: &Server) -> Vec<Problem> {
    let Config { seeds, file, .. } = &server.config;
    if all_seeds(seeds, &file.identity).is_empty() && seen_brokers(&file.state_directory).is_empty()
    {
        return vec![Problem::new(Code::BrokerUnknown, "no broker is known")];
    }
    server.runtime.block_on(server.seeds.run())
}

/// Checks that xpra is installed and its sessions can be found, if users may start it here.
fn xpra(server: &Server) -> Vec<Problem> {
    let program = Path::new(shim::xpra::PROGRAM);
    if server.config.file.xpra_starters.is_empty() {
        return Vec::new();
    }
    if program.exists() {
        let unlisted = sockets::unix_listeners(|_, _| {}).err().map(|error| {
            let text = format!("xpra sessions can't be found here: {error}");
            Problem::new(Code::XpraUnlisted, text)
        });
        return Vec::from_iter(unlisted);
    }
    let text = "this program is missing, so members of xpra_starters can't start sessions here";
    vec![Problem::new(Code::XpraMissing, text).in_file(program)]
}

/// Checks that sshd finds the temporary keys that brokers have requested.
fn sshd(server: &Server) -> Vec<Problem> {
    let file = &server.config.file;
    let own_key = file.identity.join(LEAF_KEY);
    let checking = sshd_settings::check(file.keys, &file.state_directory, &own_key);
    Vec::from_iter(server.runtime.block_on(checking))
}
