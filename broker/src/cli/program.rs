//! What all programs have in common: they parse options, run tasks, and end with an exit code.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, Result};
use clap::Parser;
use runtime::process;
use tokio::runtime::{Builder, Runtime};

use super::terminal::note;

/// Parses the command line like x2gobroker 0.0.4.3: options can be abbreviated, and the last one counts
/// if one is repeated.
pub fn parse<P: Parser>() -> P {
    let command = P::command().infer_long_args(true).args_override_self(true);
    P::from_arg_matches(&command.get_matches()).unwrap_or_else(|error| error.exit())
}

/// Runs a task in a runtime of its own.
pub fn block_on<T>(task: impl Future<Output = T>) -> Result<T> {
    with_runtime(&mut Builder::new_multi_thread(), |runtime| {
        runtime.block_on(task)
    })
}

/// Calls `run` with a new runtime that needs little address space, so that a command works under `ulimit -v`.
pub(super) fn with_small_runtime<T>(run: impl FnOnce(&Runtime) -> T) -> Result<T> {
    // Enough for all lookups of names that run at once. A busy host would otherwise start hundreds.
    const MAX_BLOCKING_THREADS: usize = 48;
    process::use_one_heap();
    with_runtime(
        Builder::new_multi_thread().max_blocking_threads(MAX_BLOCKING_THREADS),
        run,
    )
}

fn with_runtime<T>(threads: &mut Builder, run: impl FnOnce(&Runtime) -> T) -> Result<T> {
    process::with_runtime(threads.worker_threads(WORKER_THREADS), SHUTDOWN, run)
        .context("the asynchronous runtime can't be started")
}

/// Converts the result of a service to an exit code, and logs an error with its causes.
pub fn end_service(result: Result<ExitCode>) -> ExitCode {
    process::exit_code(result, |error| tracing::error!("{error}"))
}

/// Converts the result of a tool to an exit code, and prints an error with its causes.
pub fn end_tool(program: &str, result: Result<ExitCode>) -> ExitCode {
    process::exit_code(result, |error| note(program, error))
}

/// Two threads serve thousands of requests per second; more would only cost memory.
const WORKER_THREADS: usize = 2;

/// How long to wait for threads that read from a disk or a name service: it may never respond.
const SHUTDOWN: Duration = Duration::from_secs(1);
