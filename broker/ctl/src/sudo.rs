//! Keeps a sudo rule for `x2gobrokerctl` from granting the programs to which it hands over.

use std::env;
use std::ffi::OsString;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use broker::cli::privileges;
use broker::cli::program::block_on;
use runtime::program;

/// Fails unless the caller could also run this command without `x2gobrokerctl`.
///
/// sudo always sets these variables itself. A caller who may override them can also set `LD_PRELOAD`, and so is root anyway.
pub(crate) fn ensure_allowed(program: &str, arguments: &[OsString]) -> Result<()> {
    let is_root = |variable| env::var_os(variable).is_none_or(|id| id == "0");
    if env::var_os("DOAS_USER").is_some_and(|user| user != "root") || !is_root("PKEXEC_UID") {
        bail!("the rules of doas and pkexec can't be checked from here; run {program} directly");
    }
    if is_root("SUDO_UID") {
        return Ok(());
    }
    let caller = env::var("SUDO_USER").context("sudo has not named its caller")?;
    // sudo must see the very words that the program gets.
    let words: Option<Vec<&str>> = arguments.iter().map(|word| word.to_str()).collect();
    let words = words.context("under sudo, all arguments must be UTF-8")?;
    let command = [&[program], &words[..]].concat().join(" ");
    ensure!(
        privileges::is_root(),
        "only root can check the rules of sudo; run \"{command}\" directly"
    );
    let question = [&["-n", "-l", "-U", &caller, "--", program], &words[..]].concat();
    let answer = block_on(program::run(SUDO, &question, Stdio::null(), TIMEOUT))?;
    answer.map(drop).with_context(|| {
        format!(
            "a sudo rule for x2gobrokerctl is not enough; {caller} also needs one for \"{command}\". In a root shell, \
             run that command directly"
        )
    })
}

const SUDO: &str = "/usr/bin/sudo";
/// Its rules can be in a directory service.
const TIMEOUT: Duration = Duration::from_secs(60);
