//! Runs the programs that are the steps of a command, and reports their progress.

use std::ffi::OsStr;
use std::fs;
use std::io::Write as _;
use std::panic::resume_unwind;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};

/// What a step or a test has cost.
#[derive(Clone, Debug)]
pub(crate) struct Cost {
    pub(crate) name: String,
    pub(crate) elapsed: Duration,
    pub(crate) cpu: Duration,
}

static FINISHED: Mutex<Vec<Cost>> = Mutex::new(Vec::new());

pub(crate) fn finished_steps() -> Vec<Cost> {
    FINISHED
        .lock()
        .unwrap_or_else(PoisonError::into_inner)
        .clone()
}

/// Prints a status line to standard error.
pub(crate) fn say(line: &str) {
    let mut out = std::io::stderr().lock();
    // Without standard error there is nowhere to report the error.
    let _ = writeln!(out, "{line}");
}

/// Runs a command in the workspace, or in the folder that it names, and prints how long it took.
pub(crate) fn run(name: &str, command: &Command) -> Result<()> {
    run_from(name, command, Stdio::inherit())
}

/// Like [`run`], with these bytes as standard input.
pub(crate) fn run_with_input(name: &str, command: &Command, input: &[u8]) -> Result<()> {
    let (reader, mut writer) = std::io::pipe().context("can't create a pipe")?;
    std::thread::scope(|scope| {
        // A command that does not read all of its input reports why.
        scope.spawn(move || writer.write_all(input));
        run_from(name, command, reader.into())
    })
}

fn run_from(name: &str, command: &Command, input: Stdio) -> Result<()> {
    say(&format!("==> {name}"));
    let started = Instant::now();
    let mut child = tied(command)
        .stdin(input)
        .spawn()
        .with_context(|| format!("can't start {}", command.get_program().display()))?;
    let cpu = cpu_time_at_exit(&child).unwrap_or_default();
    let status = child
        .wait()
        .with_context(|| format!("can't wait for {name}"))?;
    FINISHED
        .lock()
        .unwrap_or_else(PoisonError::into_inner)
        .push(Cost {
            name: name.to_owned(),
            elapsed: started.elapsed(),
            cpu,
        });
    if !status.success() {
        let args: Vec<_> = command
            .get_args()
            .map(|arg| arg.to_string_lossy())
            .collect();
        let program = command.get_program().display();
        bail!("{name}: {program} {} failed ({status})", args.join(" "));
    }
    say(&format!("    {name}: {} s", started.elapsed().as_secs()));
    Ok(())
}

/// Waits for the end of a process, and returns its CPU time with that of its children. /proc has these until the process
/// is collected, see proc_pid_stat(5).
fn cpu_time_at_exit(child: &Child) -> Option<Duration> {
    const CLOCK_TICK: Duration = Duration::from_millis(10);
    loop {
        let stat = fs::read_to_string(format!("/proc/{}/stat", child.id())).ok()?;
        let mut fields = stat.rsplit_once(") ")?.1.split(' ');
        if fields.next()? == "Z" {
            let ticks = fields
                .skip(10)
                .take(4)
                .map(|field| field.parse::<u32>().ok());
            return Some(CLOCK_TICK * ticks.sum::<Option<u32>>()?);
        }
        std::thread::sleep(5 * CLOCK_TICK);
    }
}

/// Runs two sequences of steps concurrently, both to their end. Fails if either fails.
pub(crate) fn together(
    first: impl FnOnce() -> Result<()>,
    second: impl FnOnce() -> Result<()> + Send,
) -> Result<()> {
    std::thread::scope(|scope| {
        let second = scope.spawn(second);
        let first = first();
        let second = second.join().unwrap_or_else(|panic| resume_unwind(panic));
        // The caller prints only the first error.
        if let (Err(_), Err(error)) = (&first, &second) {
            say(&format!("FAILED: {error:#}"));
        }
        first.and(second)
    })
}

/// Returns the same command, which the kernel terminates when this program ends, even by a signal. Enterprise Linux 8
/// has no `setpriv` that can arrange this, so there the command runs on.
fn tied(command: &Command) -> Command {
    let through_setpriv = |program: &OsStr| {
        let mut setpriv = Command::new("setpriv");
        setpriv.args(["--pdeathsig", "TERM", "--"]).arg(program);
        setpriv
    };
    let probe = through_setpriv("true".as_ref()).output();
    let mut tied = if probe.is_ok_and(|output| output.status.success()) {
        through_setpriv(command.get_program())
    } else {
        Command::new(command.get_program())
    };
    tied.args(command.get_args());
    for (name, value) in command.get_envs() {
        match value {
            Some(value) => tied.env(name, value),
            None => tied.env_remove(name),
        };
    }
    let folder = command.get_current_dir().map(Path::to_path_buf);
    tied.current_dir(folder.unwrap_or_else(root));
    tied
}

/// Returns the folder of the workspace.
pub(crate) fn root() -> PathBuf {
    let deploy = Path::new(env!("CARGO_MANIFEST_DIR"));
    deploy.parent().unwrap_or(deploy).to_path_buf()
}

/// Creates a folder, or removes all that it contains.
pub(crate) fn empty_folder(folder: &Path) -> Result<()> {
    if folder.exists() {
        fs::remove_dir_all(folder).with_context(|| format!("can't empty {}", folder.display()))?;
    }
    fs::create_dir_all(folder).with_context(|| format!("can't create {}", folder.display()))
}
