//! Start and end of programs that run services.

mod memory;
mod messages;
mod parts;

use std::io::{self, Write as _};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context as _;
use sd_notify::NotifyState;
use tokio::runtime::{Builder, Runtime};
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;
use tracing::Level;
use tracing_subscriber::EnvFilter;

pub use memory::{use_one_heap, with_fresh_pages_at_start};
pub use messages::{Messages, MessagesOfLevel};
pub use parts::Parts;

/// Logs to standard error from now on. `RUST_LOG` replaces this level.
pub fn start_log(level: &str) {
    let filter = EnvFilter::try_from_default_env().unwrap_or_else(|_| EnvFilter::new(level));
    tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_ansi(false)
        .with_writer(Messages)
        .init();
}

/// Runs a service on this thread until it ends. SIGTERM and SIGINT cancel the token.
pub fn run(
    service: impl AsyncFnOnce(CancellationToken) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    block_on(run_in_runtime(service))
}

/// Gives this thread the lowest priority for the processor. If that is not allowed, nothing changes.
#[expect(unsafe_code, reason = "neither std nor nix has this call")]
pub fn lower_priority() {
    // SAFETY: nice(2) accesses no memory of this program.
    unsafe { nix::libc::nice(19) };
}

/// Runs the work of a program on this thread.
pub fn block_on<T>(work: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
    let mut threads = Builder::new_current_thread();
    with_runtime(&mut threads, BLOCKED_TIMEOUT, |runtime| {
        runtime.block_on(work)
    })
    .context("the asynchronous runtime can't be started")?
}

/// Calls `work` with a new runtime that has these threads. Then waits for at most `blocked_limit` for calls
/// that still block.
pub fn with_runtime<T>(
    threads: &mut Builder,
    blocked_limit: Duration,
    work: impl FnOnce(&Runtime) -> T,
) -> io::Result<T> {
    let runtime = threads.enable_all().build()?;
    let result = work(&runtime);
    runtime.shutdown_timeout(blocked_limit);
    Ok(result)
}

/// Like [`run`], in the runtime of the caller.
pub async fn run_in_runtime(
    service: impl AsyncFnOnce(CancellationToken) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let handle = |kind| signal(kind).context("the signal handler can't be installed");
    let mut terminate = handle(SignalKind::terminate())?;
    let mut interrupt = handle(SignalKind::interrupt())?;
    let stop = CancellationToken::new();
    let mut running = std::pin::pin!(service(stop.clone()));
    let mut memory_return = tokio::time::interval(memory::INTERVAL);
    // After a signal, the service still finishes its work.
    loop {
        tokio::select! {
            result = &mut running => return result,
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
            _ = memory_return.tick() => {
                memory::return_free();
                continue;
            }
        }
        tracing::info!("stopping");
        notify(&[NotifyState::Stopping]);
        stop.cancel();
    }
}

/// Prints the output or the error of a program, and returns its exit code.
pub fn finish(program: &str, output: anyhow::Result<String>) -> ExitCode {
    let printed = output.and_then(|text| Ok(io::stdout().write_all(text.as_bytes())?));
    exit_code(printed.map(|()| ExitCode::SUCCESS), |error| {
        let text = format!("{program}: {error}\n");
        // If writing fails, only the exit code reports the error.
        let _unwritten = Messages::of_level(Level::ERROR).write_all(text.as_bytes());
    })
}

/// Returns the exit code of a program. After an error, it is 1, and `report` gets the error with its causes.
pub fn exit_code(result: anyhow::Result<ExitCode>, report: impl FnOnce(&str)) -> ExitCode {
    result.unwrap_or_else(|error| {
        report(&format!("{error:#}"));
        ExitCode::FAILURE
    })
}

/// Tells systemd that the service is ready, or that a reload has ended, successfully or not.
pub fn notify_ready() {
    notify(&[NotifyState::Ready]);
}

/// Tells systemd that a reload has started (sd_notify(3), `RELOADING=1`).
pub fn notify_reloading() {
    match NotifyState::monotonic_usec_now() {
        Ok(now) => notify(&[NotifyState::Reloading, now]),
        Err(error) => tracing::warn!(%error, "systemd can't be notified of a reload"),
    }
}

/// Sends keep-alive pings to systemd, if the unit has `WatchdogSec`. Never returns.
///
/// Run it as a task on the threads that serve requests. `probe` comes before each ping, and blocks if the service hangs.
pub async fn feed_watchdog(probe: impl Fn()) {
    let Some(timeout) = sd_notify::watchdog_enabled() else {
        return std::future::pending().await;
    };
    loop {
        probe();
        notify(&[NotifyState::Watchdog]);
        tokio::time::sleep(timeout / PINGS_PER_TIMEOUT).await;
    }
}

fn notify(states: &[NotifyState<'_>]) {
    if let Err(error) = sd_notify::notify(states) {
        tracing::warn!(%error, "systemd can't be notified");
    }
}

/// With the usual two, a pause of half the timeout could already end the service.
const PINGS_PER_TIMEOUT: u32 = 10;
/// How long the end of a program waits for calls that block. One to the name service can do so forever.
const BLOCKED_TIMEOUT: Duration = Duration::from_secs(5);
