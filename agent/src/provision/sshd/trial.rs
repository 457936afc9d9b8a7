//! Asks sshd what its settings would be with other texts in our files, without changing these.
//!
//! sshd reads a temporary copy of its configuration, in which each file has the same path below another root.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Component, Path};

use anyhow::{Context as _, Result, anyhow};
use proto::sshd::{SshdSettings, value_of};
use provision::{Host, sshd};
use runtime::files::directory_of;

use super::drop_ins::FILES;
use crate::keys::sshd_settings::printed::OWN_FILE;

/// `texts` are for each of [`FILES`].
pub(super) async fn settings_with(host: &Host, texts: [&str; 2]) -> Result<SshdSettings> {
    let folder = tempfile::Builder::new()
        .permissions(fs::Permissions::from_mode(0o700))
        .tempdir_in(host.path("/run"))
        .context("can't write in /run")?;
    let copy = Host::below(folder.path());
    copy_file(host, &copy, Path::new(MAIN_FILE))
        .and_then(|()| link_drop_ins(host, &copy, texts))
        .context("the settings of sshd in /etc/ssh can't be read")?;
    let settings =
        sshd::read_settings(host, &["-f", &copy.path(MAIN_FILE).to_string_lossy()]).await;
    settings
        .map_err(|error| anyhow!(format!("{error:#}").replace(&*copy.root().to_string_lossy(), "")))
}

fn link_drop_ins(host: &Host, copy: &Host, texts: [&str; 2]) -> io::Result<()> {
    let directory = directory_of(Path::new(OWN_FILE));
    if !host.exists(directory) {
        return Ok(());
    }
    fs::create_dir_all(copy.path(directory))?;
    for (file, text) in FILES.into_iter().zip(texts) {
        fs::write(copy.path(file), text)?;
    }
    for entry in fs::read_dir(host.path(directory))? {
        let path = directory.join(entry?.file_name());
        if !copy.exists(&path) {
            symlink(host.path(&path), copy.path(&path))?;
        }
    }
    Ok(())
}

/// Copies each file once, which also ends a loop of includes.
fn copy_file(host: &Host, copy: &Host, path: &Path) -> io::Result<()> {
    if copy.exists(path) {
        return Ok(());
    }
    fs::create_dir_all(copy.path(directory_of(path)))?;
    let mut file = File::create_new(copy.path(path))?;
    for line in fs::read(host.path(path))?.split_inclusive(|byte| *byte == b'\n') {
        match value_of(&String::from_utf8_lossy(line), "include") {
            Some(patterns) => {
                let words = patterns
                    .split_whitespace()
                    .map(|word| redirect(host, copy, word));
                writeln!(
                    file,
                    "Include {}",
                    words.collect::<io::Result<Vec<_>>>()?.join(" ")
                )?;
            }
            None => file.write_all(line)?,
        }
    }
    Ok(())
}

/// Returns the pattern for the copy. Wildcards outside our directory keep leading to the real files.
fn redirect(host: &Host, copy: &Host, pattern: &str) -> io::Result<String> {
    let path = Path::new(MAIN_FILE)
        .with_file_name("")
        .join(pattern.trim_matches('"'));
    let is_drop_in = path.starts_with(directory_of(Path::new(OWN_FILE)));
    let leaves_copy = path.components().any(|part| part == Component::ParentDir);
    if leaves_copy || !(is_drop_in || host.path(&path).is_file()) {
        return Ok(pattern.to_owned());
    }
    if !is_drop_in {
        copy_file(host, copy, &path)?;
    }
    Ok(copy.path(&path).display().to_string())
}

const MAIN_FILE: &str = "/etc/ssh/sshd_config";
