//! `cargo xtask`: the demo, all tests, the benches, packages and releases.

#![expect(
    clippy::disallowed_methods,
    reason = "this program runs cargo and measures the time"
)]

mod bench;
mod cache;
mod cargo;
mod costs;
mod demo;
mod farm;
mod git;
mod lint;
mod machine;
mod package;
mod release;
mod repository;
mod steps;
mod test;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Parser, Subcommand};

/// Runs the demo, the tests or the benches of this project, or builds its packages.
#[derive(Debug, Parser)]
#[command(name = "cargo xtask", bin_name = "cargo xtask")]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Runs a demo on this machine: three X2Go servers, two brokers and twelve logins.
    /// Needs only a Rust toolchain and a C compiler.
    Demo {
        /// Exit after the last step, with code 0 if all checks passed. With --desktop, the demo opens a
        /// desktop by itself, and kills its broker.
        #[arg(long)]
        once: bool,
        /// Instead, start real X2Go servers with MATE, whose desktops you open in your browser. Needs root on
        /// Debian 12 or 13, and downloads their system to `target`. Installs no service.
        #[arg(long)]
        desktop: bool,
    },
    /// Checks formatting, lints and documentation, and runs the demo and the tests that need neither root
    /// nor further software. Installs nothing.
    Test(test::Options),
    /// Runs the benches and compares the results with the performance targets.
    Bench {
        /// Instead, measure real desktops in browsers, or only those whose names start with NAME. Needs the
        /// same as `test --farm`.
        #[arg(long, value_name = "NAME", num_args = 0..=1, default_missing_value = "")]
        farm: Option<String>,
    },
    /// Builds Debian or RPM packages with the tools of this machine, for hosts with the same system.
    Package(package::Options),
    /// Builds, tests and signs the packages and repositories of the last commit, for all supported systems.
    ///
    /// Needs root, an x86-64 machine, mmdebstrap and micromamba. The other tools are installed below `target`.
    Release(release::Options),
    /// Installs all files below a directory, for packages of other distributions.
    Install {
        /// The directory that stands for `/`. Configuration files in it are not replaced.
        #[arg(long, value_name = "DIR")]
        root: PathBuf,
        /// Don't build. Take the programs in this directory.
        #[arg(long, value_name = "DIR")]
        programs: Option<PathBuf>,
    },
}

fn main() -> ExitCode {
    let result = match Cli::parse().command {
        Command::Demo {
            desktop: true,
            once,
        } => demo::with_desktops(once),
        Command::Demo { once, .. } => demo::demo(once),
        Command::Test(options) => test::test(options),
        Command::Bench { farm: None } => bench::bench(),
        Command::Bench { farm: Some(name) } => test::farm_benches(&name),
        Command::Package(options) => package::package(&options),
        Command::Release(options) => release::release(&options),
        Command::Install { root, programs } => programs
            .map_or_else(|| package::build("release"), Ok)
            .and_then(|programs| package::install(&programs, &root)),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            steps::say(&format!("FAILED: {error:#}"));
            ExitCode::FAILURE
        }
    }
}
