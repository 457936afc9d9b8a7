//! The configuration that programs read, from the files and variables that their options name.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context as _, Result, anyhow};
use proto::Problem;

use super::options::SourceOptions;
use crate::config::Config;
use crate::config::load::Origin;

/// Collects the sources of the configuration. `--debug` sets `X2GOBROKER_DEBUG=1`.
pub fn origin(options: &SourceOptions, bind: Option<&str>, debug: bool) -> Result<Origin> {
    // Skips variables that are not UTF-8.
    let mut environment: BTreeMap<String, String> = std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
        .collect();
    if debug {
        environment.insert("X2GOBROKER_DEBUG".to_owned(), "1".to_owned());
    }
    let named = Origin::config_file(
        options.config_file.as_deref(),
        &environment,
        &options.defaults_file,
    );
    let default = Origin::default_config_file();
    let folder = options.defaults_file.parent();
    // A daemon changes its working directory later.
    let absolute = |path| std::path::absolute(path).context("the current directory does not exist");
    Ok(Origin {
        // Where others of our files are, a missing one was lost, and the defaults may let more users in.
        needs_config_file: named.is_some() || default.exists() || folder.is_some_and(Path::exists),
        config_file: absolute(named.unwrap_or(default))?,
        defaults_file: absolute(options.defaults_file.clone())?,
        environment,
        bind: bind.map(str::to_owned),
        host_name: host_name()?,
    })
}

/// Reads the configuration like the daemon.
pub fn configuration(options: &SourceOptions) -> Result<Config> {
    without_warnings(origin(options, None, false)?.read())
}

/// Converts the result of [`Origin::read`] for a program that only needs the settings.
pub fn without_warnings(read: Result<(Config, Vec<Problem>), Vec<Problem>>) -> Result<Config> {
    match read {
        Ok((config, _warnings)) => Ok(config),
        Err(problems) => {
            let errors: Vec<String> = problems
                .iter()
                .filter(|problem| problem.is_error())
                .map(ToString::to_string)
                .collect();
            Err(anyhow!(
                "the configuration is invalid; see x2gobrokerctl check-config: {}",
                errors.join("; ")
            ))
        }
    }
}

/// Returns the name of this host, like `hostname`.
pub fn host_name() -> Result<String> {
    runtime::procfs::host_name().context("the host name can't be read")
}
