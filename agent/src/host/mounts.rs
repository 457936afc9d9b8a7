//! The file systems that this host is set up to mount, and those that it has mounted.
//!
//! The agent's sandbox hides the homes, so the table of mounts is that of process 1.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::os::unix::ffi::OsStringExt as _;
use std::path::{Path, PathBuf};

use crate::escapes::unescape;

/// The mount points at one moment. The default knows of none.
#[derive(Debug, Default)]
pub(crate) struct Mounts {
    root: PathBuf,
    points: BTreeMap<PathBuf, Mount>,
}

/// What is on top at a mount point.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Mount {
    Disk,
    /// A program answers for it, and may be an automounter.
    Fuse,
    /// Any other file system. A look at it may hang.
    Other,
    /// A file system is mounted here at the next access.
    DirectAutomount,
    /// Each folder in it is mounted at its next access.
    IndirectAutomount,
    /// Nothing, although this file asks for a mount.
    Missing(PathBuf),
}

impl Mounts {
    /// Blocks, but touches no file server. `root` is `/`, except in tests.
    pub(crate) fn read(root: &Path) -> Self {
        let table = read_text(&root.join("proc/1/mountinfo"));
        let mut mounts = Self {
            root: root.to_owned(),
            points: table.lines().filter_map(parse_mount).collect(),
        };
        // /proc may hide process 1, which proves nothing.
        if mounts.points.is_empty() {
            return mounts;
        }
        for (point, file) in [in_fstab(root), in_units(root), in_autofs(root)].concat() {
            let point = mounts.resolve(&point);
            if point.parent().is_some() && point.is_absolute() {
                mounts.points.entry(point).or_insert(Mount::Missing(file));
            }
        }
        mounts
    }

    /// Returns the innermost mount point at or above a path. Blocks, but touches no file server.
    pub(crate) fn find(&self, path: &Path) -> Option<(&Path, &Mount)> {
        let path = self.resolve(path);
        let (point, mount) = path
            .ancestors()
            .find_map(|folder| self.points.get_key_value(folder))?;
        Some((point, mount))
    }

    pub(crate) fn has_mount_below(&self, folder: &Path) -> bool {
        let mut points = self.points.keys();
        points.any(|point| point.starts_with(folder) && point != folder)
    }

    /// Follows the symbolic links on local disks.
    fn resolve(&self, path: &Path) -> PathBuf {
        let mut resolved = PathBuf::new();
        let mut is_local = true;
        for part in path.components() {
            resolved.push(part);
            for _ in 0..MAX_LINKS {
                let mount = self.points.get(&resolved);
                is_local &= resolved.parent().is_none()
                    || matches!(mount, None | Some(Mount::Disk | Mount::Missing(_)));
                let link = self
                    .root
                    .join(resolved.strip_prefix("/").unwrap_or(&resolved));
                let Some(target) = is_local.then(|| fs::read_link(link).ok()).flatten() else {
                    break;
                };
                resolved.pop();
                for part in target.components() {
                    if part == std::path::Component::ParentDir {
                        resolved.pop();
                    } else {
                        resolved.push(part);
                    }
                }
            }
        }
        resolved
    }
}

/// A mount point, and the file that names it.
type Wanted = (PathBuf, PathBuf);

/// See proc_pid_mountinfo(5).
fn parse_mount(line: &str) -> Option<(PathBuf, Mount)> {
    let (general, specific) = line.split_once(" - ")?;
    let mount = match Vec::from_iter(specific.split(' ')).as_slice() {
        ["autofs", _, options] if options.split(',').any(|it| it == "indirect") => {
            Mount::IndirectAutomount
        }
        ["autofs", ..] => Mount::DirectAutomount,
        [kind, ..] if kind.split('.').next() == Some("fuse") => Mount::Fuse,
        [_, source, ..] if source.starts_with("/dev/") => Mount::Disk,
        _ => Mount::Other,
    };
    Some((path_of(general.split(' ').nth(4)?), mount))
}

fn in_fstab(root: &Path) -> Vec<Wanted> {
    let wanted = |fields: Vec<String>| {
        let has = |option| {
            fields
                .get(3)
                .is_some_and(|all| all.split(',').any(|it| it == option))
        };
        let is_wanted = !has("noauto") || has("x-systemd.automount");
        let point = fields.get(1).filter(|_| is_wanted)?;
        Some((path_of(point), Path::new("/").join(FSTAB)))
    };
    rows(&root.join(FSTAB))
        .into_iter()
        .filter_map(wanted)
        .collect()
}

/// Finds the mount units and automount units that are enabled, and not masked.
fn in_units(root: &Path) -> Vec<Wanted> {
    let wanted = |unit: &str| {
        let name = unit
            .strip_suffix(".mount")
            .or(unit.strip_suffix(".automount"))?;
        let point = path_of(&format!("/{}", name.replace('-', "/")));
        Some((point, PathBuf::from(unit)))
    };
    enabled_units(root)
        .iter()
        .filter_map(|unit| wanted(unit))
        .collect()
}

/// Finds the mount points in autofs's files. Its maps can also come from a directory service, which is not asked.
fn in_autofs(root: &Path) -> Vec<Wanted> {
    if !enabled_units(root)
        .iter()
        .any(|unit| unit == "autofs.service")
    {
        return Vec::new();
    }
    let mut masters = files_in(&root.join("etc/auto.master.d"));
    masters.retain(|file| file.extension().is_some_and(|ending| ending == "autofs"));
    masters.push(root.join("etc/auto.master"));
    let mut wanted = Vec::new();
    for master in masters {
        let name = Path::new("/").join(master.strip_prefix(root).unwrap_or(&master));
        for row in rows(&master) {
            let points = match row.as_slice() {
                [_, map, ..] if map == "-null" => Vec::new(),
                [point, map, ..] if point == "/-" => {
                    let map = map.trim_start_matches("file:");
                    let map = map
                        .strip_prefix('/')
                        .map_or(format!("etc/{map}"), str::to_owned);
                    let rows = rows(&root.join(map)).into_iter();
                    rows.filter_map(|row| row.into_iter().next()).collect()
                }
                [point, _, ..] => vec![point.clone()],
                _ => Vec::new(),
            };
            wanted.extend(
                points
                    .iter()
                    .map(|point| (PathBuf::from(point), name.clone())),
            );
        }
    }
    wanted
}

fn enabled_units(root: &Path) -> Vec<String> {
    let units = root.join("etc/systemd/system");
    let mut folders = files_in(&units);
    folders.retain(|it| {
        it.extension()
            .is_some_and(|ending| ending == "wants" || ending == "requires")
    });
    let is_masked =
        |unit: &str| fs::read_link(units.join(unit)).is_ok_and(|to| to == Path::new("/dev/null"));
    let links = folders.iter().flat_map(|folder| files_in(folder));
    // The link of a deleted unit stays.
    let names = links
        .filter(|link| link.exists())
        .filter_map(|link| Some(link.file_name()?.to_str()?.to_owned()));
    names.filter(|unit| !is_masked(unit)).collect()
}

fn files_in(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    entries.map(|entry| entry.path()).collect()
}

/// Returns the words of each line that is no comment, and does not continue the line before it.
fn rows(file: &Path) -> Vec<Vec<String>> {
    let text = read_text(file).replace("\\\n", " ");
    let lines = text
        .lines()
        .filter(|line| !line.trim_start().starts_with('#'));
    lines
        .map(|line| line.split_whitespace().map(str::to_owned).collect())
        .collect()
}

fn read_text(file: &Path) -> String {
    String::from_utf8_lossy_owned(fs::read(file).unwrap_or_default())
}

fn path_of(escaped: &str) -> PathBuf {
    OsString::from_vec(unescape(escaped)).into()
}

const FSTAB: &str = "etc/fstab";
/// In a row, for one part of a path.
const MAX_LINKS: usize = 8;

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::process::Command;

    use super::{Mount, Mounts};

    const PREPARE: &str = r#"
        mkdir -p proc/1 etc/auto.master.d etc/systemd/system/multi-user.target.wants
        mounted() { printf '%s\n' "9 1 0:9 / $1 rw shared:1 - ${2-nfs4 files:/export rw}" >>proc/1/mountinfo; }
        fstab() { printf '%s\n' "files:/export $1 nfs ${2-_netdev,nofail} 0 0" >>etc/fstab; }
        enable() { touch "etc/systemd/system/$1"; ln -s "../$1" etc/systemd/system/multi-user.target.wants; }
        mounted / 'ext4 /dev/vda rw'"#;

    #[test]
    #[expect(clippy::disallowed_methods, reason = "the script only creates files")]
    fn home_is_lost_only_if_the_mount_that_should_hold_it_is_missing() {
        let master = "echo '/home /etc/auto.home' >etc/auto.master";
        let direct = "echo '/- auto.direct' >etc/auto.master.d/a.autofs; echo '/srv/home -rw files:/a' >etc/auto.direct";
        for (script, home, expected) in [
            ("", "/home/ann", ""),
            ("fstab /; fstab none; fstab /homes", "/home/ann", ""),
            ("fstab /home", "/home/ann", "/home /etc/fstab"),
            ("fstab /home/", "/home", "/home /etc/fstab"),
            ("fstab /home; mounted /home", "/home/ann", ""),
            ("fstab /home; rm proc/1/mountinfo", "/home/ann", ""),
            ("fstab /home noauto", "/home/ann", ""),
            ("echo ' #/dev/vdb /home ext4' >etc/fstab", "/home/ann", ""),
            (
                "fstab /home noauto,x-systemd.automount",
                "/home/ann",
                "/home /etc/fstab",
            ),
            (
                "fstab /home x-systemd.automount; mounted /home 'autofs systemd-1 rw,direct'",
                "/home/ann",
                "",
            ),
            (
                "fstab /home/lab; mounted /home",
                "/home/lab/ann",
                "/home/lab /etc/fstab",
            ),
            ("fstab /home/lab; mounted /home", "/home/ann", ""),
            ("fstab /nfs; mounted /nfs/home", "/nfs/home/ann", ""),
            (
                r"fstab '/our\040homes'",
                "/our homes/ann",
                "/our homes /etc/fstab",
            ),
            (
                r"fstab '/our\040homes'; mounted '/our\040homes'",
                "/our homes/ann",
                "",
            ),
            (
                "ln -s nfs/home home; fstab /nfs",
                "/home/ann",
                "/nfs /etc/fstab",
            ),
            (
                "ln -s /var/home home; fstab /home; mounted /var/home",
                "/home/ann",
                "",
            ),
            (
                "mkdir srv; ln -s ../data srv/h; fstab /srv/h; mounted /data",
                "/srv/h/ann",
                "",
            ),
            ("ln -s home home", "/home/ann", ""),
            ("enable home.mount", "/home/ann", "/home home.mount"),
            (
                "enable home.mount; rm etc/systemd/system/home.mount",
                "/home/ann",
                "",
            ),
            (
                "enable home.mount; ln -sf /dev/null etc/systemd/system/home.mount",
                "/home/ann",
                "",
            ),
            (
                r"enable 'srv-a\x2db.automount'",
                "/srv/a-b/ann",
                r"/srv/a-b srv-a\x2db.automount",
            ),
            (master, "/home/ann", ""),
            (
                &format!("{master}; enable autofs.service"),
                "/home/ann",
                "/home /etc/auto.master",
            ),
            (
                &format!("{master}; enable autofs.service; mounted /home 'autofs a rw,indirect'"),
                "/home/ann",
                "",
            ),
            (
                &format!("{direct}; enable autofs.service"),
                "/srv/home/ann",
                "/srv/home /etc/auto.master.d/a.autofs",
            ),
        ] {
            let root = tempfile::tempdir().unwrap();
            let mut shell = Command::new("sh");
            shell.arg("-ec").arg(format!("{PREPARE}\n{script}"));
            assert!(shell.current_dir(root.path()).status().unwrap().success());
            let found = match Mounts::read(root.path()).find(Path::new(home)) {
                Some((point, Mount::Missing(file))) => {
                    let point = std::path::PathBuf::from_iter(point.components());
                    format!("{} {}", point.display(), file.display())
                }
                _ => String::new(),
            };
            assert_eq!(found, expected, "{script}");
        }
    }
}
