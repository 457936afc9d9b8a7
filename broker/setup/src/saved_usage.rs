//! The saved usage on its way to a new broker. Its lines follow the bundle, and can be far larger than that.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Read, Seek as _, Write as _};

use anyhow::{Context as _, Result, ensure};
use broker::cli::terminal::print;
use broker::operator_service::usage::Archive;
use provision::Host;
use runtime::Clock;

use crate::bundle::MAX_BYTES;
use crate::output::warn;

/// The lines wait in a file without a name, until the bundle has been accepted.
#[derive(Default)]
pub(crate) struct ReceivedUsage(Option<File>);

/// Prints the lines. A broker with a failing disk must still give its files away.
pub(crate) fn export(host: &Host) {
    if let Err(error) = Archive::export(&host.path(Archive::DIRECTORY), &mut io::stdout()) {
        warn(format!("the saved usage is not copied in full: {error:#}"));
    }
}

impl ReceivedUsage {
    /// Takes the usage out of the output of `--export`, and returns the rest beside it.
    pub(crate) fn separate(input: impl Read) -> Result<(String, Self)> {
        let mut input = BufReader::new(input.take(MAX_INPUT_BYTES));
        let (mut rest, mut usage) = (Vec::new(), None);
        loop {
            let mut line = Vec::new();
            let mut limited = input.by_ref().take(MAX_TEXT_BYTES as u64);
            let n_bytes = limited.read_until(b'\n', &mut line);
            if n_bytes.context("the input can't be read")? == 0 {
                ensure!(input.get_ref().limit() > 0, TOO_LARGE);
                return Ok((String::from_utf8_lossy_owned(rest), Self(usage)));
            }
            if line.starts_with(Archive::LINE_START.as_bytes()) {
                let mut file = usage.map_or_else(tempfile::tempfile, Ok).context(NO_ROOM)?;
                file.write_all(&line).context(NO_ROOM)?;
                usage = Some(file);
            } else {
                rest.extend(line);
                ensure!(rest.len() <= MAX_TEXT_BYTES, TOO_LARGE);
            }
        }
    }

    /// Adds it to what this host has saved.
    pub(crate) fn import(self, host: &Host) -> Result<()> {
        let Some(mut file) = self.0 else {
            return Ok(());
        };
        let mut import = || {
            file.rewind()?;
            let archive = Archive::open(&host.path(Archive::DIRECTORY))?;
            archive.import(
                BufReader::new(&file).lines(),
                Clock::system().now().as_secs(),
            )
        };
        import().context("the saved usage was not copied; run this command again")?;
        print("Copied the saved usage\n")
    }
}

/// Ten times the usage of 500 busy servers.
const MAX_INPUT_BYTES: u64 = 2 << 30;
/// For each line of usage, and for all other lines together.
const MAX_TEXT_BYTES: usize = 2 * MAX_BYTES;
const TOO_LARGE: &str = "the input is too large";
const NO_ROOM: &str = "the saved usage can't be received; set TMPDIR to a directory with more room";
