//! `cargo xtask`: the demo, all tests, the benches, the Debian packages, and files for other packages.

#![expect(
    clippy::disallowed_methods,
    reason = "this program runs cargo and measures the time"
)]

mod bench;
mod cargo;
mod demo;
mod farm;
mod machine;
mod package;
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
    /// Runs a demo on this machine: three X2Go servers, two broker replicas and twelve logins.
    /// Needs only a Rust toolchain and a C compiler.
    Demo {
        /// Exit after the last step, with code 0 if all checks passed.
        #[arg(long)]
        once: bool,
    },
    /// Checks formatting, lints and documentation, and runs the demo and every test that needs neither root
    /// nor X2Go software. Installs nothing.
    Test(test::Options),
    /// Runs the benches and compares the results with the performance targets.
    Bench,
    /// Builds the Debian packages. Needs debhelper.
    Package {
        /// The Cargo profile of the programs. Only `release` is meant for real farms.
        #[arg(long, default_value = "release")]
        profile: String,
        /// Don't build. Take the programs in this directory, and don't compress the packages.
        #[arg(long, value_name = "DIR", conflicts_with = "profile")]
        programs: Option<PathBuf>,
    },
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
        Command::Demo { once } => demo::demo(once),
        Command::Test(options) => test::test(&options),
        Command::Bench => bench::bench(),
        Command::Package {
            programs: Some(programs),
            ..
        } => package::package(&programs, false),
        Command::Package { profile, .. } => {
            package::build(&profile).and_then(|programs| package::package(&programs, true))
        }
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
