//! Reloads the settings when their files change.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use runtime::Board;
use runtime::files::{FileState, file_state};
use runtime::process::{notify_ready, notify_reloading};
use tokio::signal::unix::Signal;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tracing::{error, info, warn};

use super::last_good::LastGood;
use super::writing::Writing;
use crate::config::load::{self, FileText, Origin};
use crate::config::{Config, InifileConfig};
use crate::ini::Problem;
use crate::live_config::{Settings, SettingsWatch};
use crate::process::{Phase, reopen_log};
use crate::profiles::SessionProfiles;
use crate::telemetry::log::Log;

/// Publishes new settings when a file has changed and is complete. If a file is unusable, what it had
/// before stays in use, except for profiles whose rules may have changed.
#[derive(Debug)]
pub struct SettingsReloader {
    origin: Origin,
    /// The configuration in use.
    config: Config,
    config_at_start: Config,
    /// Path of the session profiles in the last configuration read, even if they were unusable.
    profiles_file: PathBuf,
    /// State of the files when they were last read; `None` if they must be read again. It includes the
    /// permissions, so that `chmod` suffices if the daemon could not read a file.
    read_states: Option<States>,
    /// State of the files at the last check.
    checked_states: States,
    writing: Writing,
    /// How many checks in a row have found that a program is still writing the session profiles.
    n_waits: u32,
    /// How many checks in a row have found the session profiles unchanged and closed.
    n_quiet: u32,
    last_good: LastGood,
    board: Board,
    /// The name of the problems in these files on the board.
    check: String,
    published: watch::Sender<Arc<Settings>>,
}

/// Of the configuration, the defaults and the session profiles.
type States = [Option<FileState>; 3];

impl SettingsReloader {
    /// Starts with a configuration that was already read. `site` is the name of the broker. If the session
    /// profiles are unusable or incomplete, the last good ones of an earlier process are used. Problems in the
    /// files are reported to the board. Blocks for a second if the profiles have changed since that process.
    pub fn open(
        origin: Origin,
        config: &Config,
        site: &str,
        board: Board,
    ) -> (Self, SettingsWatch) {
        let (mut reloader, settings) = Self::with_last_good(origin, config, site, board);
        reloader.check_at_start(|| std::thread::sleep(CHECK_INTERVAL));
        (reloader, settings)
    }

    fn with_last_good(
        origin: Origin,
        config: &Config,
        site: &str,
        board: Board,
    ) -> (Self, SettingsWatch) {
        let last_good = LastGood::of_broker(&config.mesh.state_directory, site);
        let profiles = last_good.profiles(&config.inifile);
        let (published, settings) =
            watch::channel(Arc::new(Settings::new(config, profiles.into())));
        let reloader = Self {
            origin,
            config: config.clone(),
            config_at_start: config.clone(),
            profiles_file: config.inifile.session_profiles.clone(),
            read_states: None,
            checked_states: [None; 3],
            writing: Writing::new(last_good.marker_of_writer()),
            n_waits: 0,
            n_quiet: 0,
            last_good,
            board,
            check: format!("configuration {site}"),
            published,
        };
        (reloader, settings)
    }

    /// Does the first check. Session profiles that no earlier process has used must stay quiet during `pause`.
    fn check_at_start(&mut self, pause: impl FnOnce()) {
        self.checked_states = self.states();
        if self.last_good.differs_from(&self.profiles_file)
            && !self.writing.is_going_on(&self.profiles_file)
        {
            pause();
        }
        self.check();
    }

    /// Reads the files if one has changed, unless one may be incomplete: it has changed since the last check,
    /// or a program is still writing the session profiles.
    fn check(&mut self) {
        let states = self.states();
        let is_quiet = states == self.checked_states;
        self.checked_states = states;
        self.n_quiet = if is_quiet {
            self.n_quiet.saturating_add(1)
        } else {
            0
        };
        if self.writing.is_going_on(&self.profiles_file) {
            self.n_quiet = 0;
            self.n_waits = self.n_waits.saturating_add(1);
            if self.n_waits == MAX_SILENT_WAITS {
                self.report_open_file();
            }
            return;
        }
        if self.n_waits >= MAX_SILENT_WAITS {
            self.board.report(&self.check_of_writers(), Vec::new());
            // Even if the files are the same as before: until they are read, the settings count as old.
            self.read_states = None;
        }
        self.n_waits = 0;
        if self.n_quiet == EMPTY_CHECKS && self.published.borrow().are_old {
            self.read_states = None;
        }
        if is_quiet {
            self.read_if_changed();
        }
    }

    /// Reads the files, whether one has changed or not. If a program is still writing the session profiles, a
    /// later [`Self::check`] reads them.
    fn reload(&mut self) {
        self.read_states = None;
        if self.states() != self.checked_states {
            self.n_quiet = 0;
        }
        if self.writing.is_going_on(&self.profiles_file) {
            self.n_waits = MAX_SILENT_WAITS;
            return self.report_open_file();
        }
        self.read_if_changed();
    }

    /// Reports that the files are not read. An incomplete file can show profiles that a later line denies, so
    /// there is no time after which it is used all the same.
    fn report_open_file(&self) {
        let text = "a program has written to this file and keeps it open, so the file may be incomplete; \
                    until it is closed, the old settings and profiles stay; fuser -v shows the program";
        let problem = Problem::wrong_setting(&self.profiles_file, text).as_warning();
        self.board.report(&self.check_of_writers(), vec![problem]);
        let settings = Settings {
            are_old: true,
            ..Settings::clone(&self.published.borrow())
        };
        self.published.send_replace(Arc::new(settings));
    }

    /// The name of problems with open files on the board.
    fn check_of_writers(&self) -> String {
        format!("writers of {}", self.check)
    }

    /// Reads all files if one has changed. If one changes during the read, the next call reads them again.
    fn read_if_changed(&mut self) {
        let before = self.states();
        if self.read_states == Some(before) {
            return;
        }
        let configuration = self.origin.read();
        if let Ok((config, _)) = &configuration
            && config.inifile.session_profiles != self.profiles_file
        {
            // `before` has the state of another file.
            self.profiles_file
                .clone_from(&config.inifile.session_profiles);
            return self.read_if_changed();
        }
        let is_config_old = configuration.is_err();
        let (config, mut problems) =
            configuration.unwrap_or_else(|errors| (self.config.clone(), errors));
        let found = self.profiles(&config.inifile);
        if self.states() != before {
            self.read_states = None;
            return;
        }
        self.read_states = Some(before);
        problems.extend(found.problems);
        self.report(problems);
        for what in self.config.changes_for_a_restart(&config) {
            warn!(what, "this change needs a restart of x2gobroker-daemon");
        }
        match &found.text {
            Some(text) if found.are_old => {
                self.last_good
                    .save_partial(text, &found.profiles, &config.inifile);
            }
            Some(text) => self.last_good.save_complete(text),
            None if found.are_old && found.profiles.len() < self.n_profiles() => {
                self.last_good.save_shown(&found.profiles);
            }
            None => {}
        }
        if is_config_old || (found.are_old && found.text.is_none()) {
            let n_profiles = found.profiles.len();
            error!(n_profiles, "the files can't be used; the old settings stay");
        }
        let [config_file, ..] = before;
        // Once the file has existed, its absence is an error.
        self.origin.needs_config_file |= config_file.is_some();
        let settings = Settings {
            are_old: found.are_old || is_config_old,
            needs_restart: self
                .config_at_start
                .changes_for_a_restart(&config)
                .next()
                .is_some(),
            read_from: self.files().into_iter().cloned().zip(before).collect(),
            ..Settings::new(&config, Arc::new(found.profiles))
        };
        self.config = config;
        self.published.send_replace(Arc::new(settings));
    }

    /// Returns the profiles that are to be in use.
    fn profiles(&self, inifile: &InifileConfig) -> FoundProfiles {
        if !inifile.enabled {
            return FoundProfiles::default();
        }
        let old = self
            .published
            .borrow()
            .profiles()
            .cloned()
            .unwrap_or_default();
        let path = &inifile.session_profiles;
        let (text, mut problems) = match load::read(path) {
            Ok(file) => match usable_profiles(inifile, &file, &old, self.n_quiet >= EMPTY_CHECKS) {
                Ok(found) => return found,
                Err(problems) => (file.text, problems),
            },
            Err(problem) => (String::new(), vec![*problem]),
        };
        let mut profiles = Arc::unwrap_or_clone(old);
        if profiles.hide_changed(self.last_good.newest().unwrap_or_default(), &text) {
            let text =
                "until this file is corrected, nobody gets the profiles whose rules have changed";
            problems.push(Problem::wrong_setting(path, text).as_warning());
        }
        FoundProfiles {
            profiles,
            problems,
            are_old: true,
            text: None,
        }
    }

    fn n_profiles(&self) -> usize {
        self.published
            .borrow()
            .profiles()
            .map_or(0, |profiles| profiles.len())
    }

    fn report(&self, mut problems: Vec<Problem>) {
        problems.retain(|problem| !problem.is_note());
        self.board.report(&self.check, problems);
    }

    fn states(&self) -> States {
        self.files().map(|file| file_state(file))
    }

    fn files(&self) -> [&PathBuf; 3] {
        let Origin {
            config_file,
            defaults_file,
            ..
        } = &self.origin;
        [config_file, defaults_file, &self.profiles_file]
    }
}

/// Parses the session profiles, with the `old` form of invalid ones. Returns the problems alone if the file is
/// unusable.
fn usable_profiles(
    inifile: &InifileConfig,
    file: &FileText,
    old: &SessionProfiles,
    may_be_empty: bool,
) -> Result<FoundProfiles, Vec<Problem>> {
    let (mut profiles, mut problems) = load::parse_profiles(inifile, file)?;
    let is_missing = |id: &str| old.get(id).is_some() && profiles.get(id).is_none();
    if has_lost_header(&file.text, &problems, is_missing) {
        return Err(problems);
    }
    let (effects, replaces_old) = profiles.keep_old(old);
    if profiles.is_empty() && !profiles.hide_any_of(old) {
        if problems.iter().any(Problem::is_error) {
            return Err(problems);
        }
        if !old.is_empty() && !may_be_empty {
            let text = "there is no profile in this file; if it stays so for a minute, the old profiles are withdrawn";
            problems.push(Problem::wrong_setting(&inifile.session_profiles, text));
            return Err(problems);
        }
    }
    problems.extend(effects);
    // A profile that was hidden by an earlier read is no longer among the old ones.
    let are_old = replaces_old || profiles.hide_any();
    let text = (are_old || !profiles.is_empty() || !old.is_empty()).then(|| file.text.clone());
    Ok(FoundProfiles {
        profiles,
        problems,
        are_old,
        text,
    })
}

/// What a profiles file contains.
#[derive(Default)]
struct FoundProfiles {
    profiles: SessionProfiles,
    problems: Vec<Problem>,
    /// Whether a profile that was in use can't be used as the file has it, or a profile is hidden.
    are_old: bool,
    /// The text of the file, if it has, hides or withdraws profiles.
    text: Option<String>,
}

/// Reloads the settings of all brokers when their files change, and on SIGHUP, until `stop`. SIGHUP
/// also opens new log files.
pub(crate) async fn reload_settings(
    mut reloaders: Vec<SettingsReloader>,
    mut hangups: Signal,
    phase: watch::Receiver<Phase>,
    log: Log,
    stop: CancellationToken,
) {
    let reloading = async {
        let mut every = tokio::time::interval(CHECK_INTERVAL);
        loop {
            let is_requested = tokio::select! {
                biased;
                // Not during the start: the end of a reload would tell systemd that clients are served.
                Some(()) = hangups.recv(), if !matches!(*phase.borrow(), Phase::Starting | Phase::Stopping) => true,
                _ = every.tick() => false,
            };
            if is_requested {
                reopen_log(&log);
                info!("reloading the configuration");
                notify_reloading();
            }
            // On a blocking thread, because the disk may be slow.
            let mut reading = tokio::task::spawn_blocking(move || {
                for reloader in &mut reloaders {
                    if is_requested {
                        reloader.reload();
                    } else {
                        reloader.check();
                    }
                }
                reloaders
            });
            let in_time = tokio::time::timeout(RELOAD_TIMEOUT, &mut reading).await;
            if is_requested {
                notify_ready();
            }
            let read = match in_time {
                Ok(read) => read,
                Err(_elapsed) => {
                    warn!("reading the files takes long; until then, the old settings stay");
                    reading.await
                }
            };
            match read {
                Ok(all) => reloaders = all,
                Err(panic) => {
                    error!(error = %panic, "reading the configuration ended in a panic");
                    return;
                }
            }
        }
    };
    let _stopped = stop.run_until_cancelled(reloading).await;
}

/// Whether a line with an error is only the name of a profile that is missing in this file: a header without
/// its first bracket, or without both. The keys below it seem to belong to the profile above.
fn has_lost_header(text: &str, problems: &[Problem], is_missing: impl Fn(&str) -> bool) -> bool {
    let lines: Vec<&str> = text.lines().collect();
    problems.iter().any(|problem| {
        let idx = problem.line.unwrap_or_default().checked_sub(1);
        let line = idx.and_then(|idx| lines.get(idx as usize));
        line.is_some_and(|line| is_missing(line.trim().trim_end_matches(']')))
    })
}

/// The original reads the file for each request, so operators expect changes to take effect soon.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A file without profiles counts after this many checks. Until then, it may be one step of an edit.
const EMPTY_CHECKS: u32 = 60;

/// Scripts can ask a directory service for minutes while they write the file.
const MAX_SILENT_WAITS: u32 = 300;

/// Reading takes milliseconds. The bound keeps systemd from waiting for a hung disk.
const RELOAD_TIMEOUT: Duration = Duration::from_secs(30);

#[cfg(test)]
mod tests;
