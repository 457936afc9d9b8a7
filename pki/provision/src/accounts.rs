//! The groups of service accounts, and the owners of their files.

use std::path::Path;

use anyhow::Result;

use crate::host::Host;

#[derive(Debug)]
pub struct GroupEntry {
    pub id: u32,
    pub name: String,
}

/// Fails if the user does not exist.
pub async fn groups_of(host: &Host, user: &str) -> Result<Vec<GroupEntry>> {
    let ids = host.run("id", &["--groups", "--zero", user]).await?;
    let names = host
        .run("id", &["--groups", "--zero", "--name", user])
        .await?;
    let entry = |(id, name): (&str, &str)| {
        Some(GroupEntry {
            id: id.parse().ok()?,
            name: name.to_owned(),
        })
    };
    Ok(ids
        .split('\0')
        .zip(names.split('\0'))
        .filter_map(entry)
        .collect())
}

pub(crate) async fn remove_from_group(host: &Host, user: &str, group: &str) -> Result<()> {
    if groups_of(host, user)
        .await?
        .iter()
        .any(|entry| entry.name == group)
    {
        host.run("gpasswd", &["--delete", user, group]).await?;
    }
    Ok(())
}

pub(crate) async fn transfer_files(host: &Host, path: &Path, from: &str, to: &str) -> Result<()> {
    let Ok(path) = host.path(path).canonicalize() else {
        return Ok(());
    };
    // Below the path, chown follows no link, and skips the files of other owners.
    for kind in ["", ":"] {
        let (from, to) = (format!("--from={kind}{from}"), format!("{kind}{to}"));
        host.run("chown", &["-R", &from, &to, &path.to_string_lossy()])
            .await?;
    }
    Ok(())
}

pub(crate) async fn restrict_program(host: &Host, path: &str, group: &str) -> Result<()> {
    // For updates. The RPM package has a script for that.
    if host
        .run("dpkg-statoverride", &["--list", path])
        .await
        .is_ok()
    {
        host.run(
            "dpkg-statoverride",
            &["--force-all", "--add", "root", group, SETUID, path],
        )
        .await?;
    }
    let path = host.path(path);
    host.run("chgrp", &[group, &path.to_string_lossy()]).await?;
    host.run("chmod", &[SETUID, &path.to_string_lossy()])
        .await
        .map(drop)
}

const SETUID: &str = "4750";
