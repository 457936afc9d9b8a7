//! Keeps a sudo rule for `x2gobrokerctl` from granting the programs to which it hands over.

use std::env;
use std::ffi::OsString;
use std::io::{self, IsTerminal as _};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use broker::cli::privileges;
use broker::cli::program::block_on;
use runtime::program;

/// Returns the program and the arguments with which to start this command. Fails unless the caller could also run it
/// without `x2gobrokerctl`.
///
/// sudo always sets these variables itself. A caller who may override them can also set `LD_PRELOAD`, and so is root anyway.
pub(crate) fn allowed_command(
    program: &'static str,
    arguments: Vec<OsString>,
) -> Result<(&'static str, Vec<OsString>)> {
    let is_root = |variable| env::var_os(variable).is_none_or(|id| id == "0");
    if env::var_os("DOAS_USER").is_some_and(|user| user != "root") || !is_root("PKEXEC_UID") {
        bail!("the rules of doas and pkexec can't be checked from here; run {program} directly");
    }
    if is_root("SUDO_UID") {
        return Ok((program, arguments));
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
    answer.with_context(|| {
        format!(
            "a sudo rule for x2gobrokerctl is not enough; {caller} also needs one for \"{command}\". In a root shell, \
             or under run0, run that command directly"
        )
    })?;
    let rules = block_on(program::run(
        SUDO,
        &["-n", "-l", "-U", &caller],
        Stdio::null(),
        TIMEOUT,
    ))?;
    if rules.is_ok_and(|rules| treats_all_commands_alike(&rules)) {
        return Ok((program, arguments));
    }
    // Only sudo knows whether this command needs a password, so the caller passes through it again.
    let ask = if io::stderr().is_terminal() {
        &[][..]
    } else {
        &["-n"]
    };
    let again = [
        &["-u", &caller, "--", SUDO],
        ask,
        &["--", program],
        &words[..],
    ]
    .concat();
    Ok((RUNUSER, again.into_iter().map(OsString::from).collect()))
}

/// Returns whether the output of `sudo -l` shows that all commands need a password, or none. The last rule wins.
fn treats_all_commands_alike(rules: &str) -> bool {
    let last = rules.trim().lines().next_back().unwrap_or_default().trim();
    let needs_none = last
        .strip_suffix(" NOPASSWD: ALL")
        .is_some_and(|accounts| ["(ALL)", "(ALL : ALL)", "(root)"].contains(&accounts));
    needs_none || !(rules.contains("NOPASSWD") || rules.contains("!authenticate"))
}

const SUDO: &str = "/usr/bin/sudo";
const RUNUSER: &str = "/sbin/runuser";
/// Its rules can be in a directory service.
const TIMEOUT: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use super::treats_all_commands_alike;

    #[test]
    fn exemption_for_some_commands_is_left_to_sudo() {
        let (all, ctl) = (
            "(ALL : ALL) ALL",
            "(root) NOPASSWD: /usr/sbin/x2gobrokerctl",
        );
        let by_default = "Defaults!/usr/sbin/x2gobrokerctl !authenticate";
        for (rules, expected) in [
            (&[all][..], true),
            (&[all, ctl, "(ALL) NOPASSWD: ALL"], true),
            (&[all, ctl], false),
            (&[by_default, all], false),
            (&["(ALL) NOPASSWD: ALL", all, ctl], false),
            (&[all, ctl, "(nobody) NOPASSWD: ALL"], false),
            (
                &[
                    ctl,
                    "(root) /usr/sbin/x2gobroker-ca, NOPASSWD: ALL, !/bin/su",
                ],
                false,
            ),
        ] {
            let listed = format!("    {}\n", rules.join("\n    "));
            assert_eq!(treats_all_commands_alike(&listed), expected, "{listed}");
        }
    }
}
