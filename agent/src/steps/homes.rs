//! The part of [`Step::Home`] that asks whether the file system with the homes is there.
//!
//! An empty mount point answers like any folder, and pam_mkhomedir would create new homes in it.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use proto::{Code, Step, StepResult};
use runtime::locked;
use shim::folder_state::FolderState;
use tokio::time::{Instant, timeout};

use super::limit::STEP_TIMEOUT;
use crate::host;
use crate::host::mounts::{Mount, Mounts};

/// What is known about the mounts of homes. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(super) struct HomeMounts(Arc<Mutex<Known>>);

#[derive(Debug, Default)]
struct Known {
    mounts: Arc<Mounts>,
    /// The homes that the automounter has failed to mount, and when it last did.
    unmountable: BTreeMap<PathBuf, Instant>,
}

impl HomeMounts {
    pub(super) async fn refresh(&self) {
        let read = timeout(STEP_TIMEOUT, host::look(|| Mounts::read(Path::new("/")))).await;
        self.set_mounts(read.ok().flatten().unwrap_or_default());
    }

    fn set_mounts(&self, mounts: Mounts) {
        let mut known = locked(&self.0);
        known.mounts = Arc::new(mounts);
        known.unmountable.retain(|_, at| at.elapsed() < REMEMBERED);
    }

    /// Returns a failure if the file system of a home is not mounted. Blocks briefly.
    pub(super) fn check_home(&self, home: &Path) -> Option<StepResult> {
        let why = self.fault(home, FolderState::Usable)?;
        Some(Step::Home.failed(Code::HomeNotMounted, why))
    }

    /// Returns whether a look at a home could start a mount. That can need the user's login, and the automounter remembers a
    /// failure for a minute. Blocks briefly.
    pub(super) fn mounts_on_access(&self, home: &Path) -> bool {
        let mounts = Arc::clone(&locked(&self.0).mounts);
        match mounts.find(home) {
            Some((_, Mount::IndirectAutomount | Mount::DirectAutomount)) => true,
            Some((point, Mount::Fuse)) => point != home,
            _ => false,
        }
    }

    /// Returns a failure if a home is missing although the automounter should have mounted it. PAM can't create it there.
    pub(super) fn check_missing_home(&self, home: &Path) -> Option<StepResult> {
        let mounts = Arc::clone(&locked(&self.0).mounts);
        let (_, Mount::IndirectAutomount | Mount::DirectAutomount) = mounts.find(home)? else {
            return None;
        };
        let unmountable = &mut locked(&self.0).unmountable;
        if unmountable.len() < MAX_HOMES || unmountable.contains_key(home) {
            unmountable.insert(home.to_owned(), Instant::now());
        }
        let text = format!("the automounter can't mount {}", home.display());
        Some(Step::Home.failed(Code::HomeUnusable, text))
    }

    /// Returns why a folder with homes, which has just shown this state, is not the real one. Blocks briefly.
    pub(super) fn fault(&self, folder: &Path, state: FolderState) -> Option<String> {
        let mounts = Arc::clone(&locked(&self.0).mounts);
        let (point, mount) = mounts.find(folder)?;
        let name = point.display();
        match mount {
            Mount::Missing(file) => Some(format!(
                "{name} is not mounted, although {} asks for that",
                file.display()
            )),
            Mount::DirectAutomount
                if matches!(state, FolderState::Missing | FolderState::Hidden) =>
            {
                Some(format!("the automounter can't mount {name}"))
            }
            // One user may just have no home.
            Mount::IndirectAutomount
                if state == FolderState::Usable && !mounts.has_mount_below(point) =>
            {
                let known = locked(&self.0);
                let mut lost = known
                    .unmountable
                    .keys()
                    .filter(|home| home.parent() == Some(folder));
                lost.nth(1)
                    .map(|_| format!("the automounter mounts no home in {name}"))
            }
            _ => None,
        }
    }
}

/// The agent checks such users again twice a minute.
const REMEMBERED: Duration = Duration::from_secs(2 * 60);
const MAX_HOMES: usize = 100;

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use super::FolderState::{Hidden, Usable};
    use super::{HomeMounts, Mounts, REMEMBERED};

    fn with(homes: &HomeMounts, mounts: &[&str]) {
        let root = tempfile::tempdir().unwrap();
        fs::create_dir_all(root.path().join("proc/1")).unwrap();
        let lines = mounts.iter().map(|mount| format!("9 1 0:9 / {mount}\n"));
        fs::write(
            root.path().join("proc/1/mountinfo"),
            String::from_iter(lines),
        )
        .unwrap();
        homes.set_mounts(Mounts::read(root.path()));
    }

    #[tokio::test(start_paused = true)]
    async fn automounter_is_at_fault_only_if_several_homes_fail_and_none_works() {
        let (homes, folder) = (HomeMounts::default(), Path::new("/home"));
        let automounter = "/home rw - autofs auto.home rw,indirect";
        with(&homes, &["/ rw - ext4 /dev/vda rw"]);
        assert_eq!(homes.check_missing_home(&folder.join("new")), None);
        with(&homes, &[automounter]);
        for (user, is_fault) in [("ann", false), ("ann", false), ("ben", true)] {
            assert!(homes.check_missing_home(&folder.join(user)).is_some());
            assert_eq!(homes.fault(folder, Usable).is_some(), is_fault, "{user}");
        }
        with(&homes, &[automounter, "/home/cem rw - nfs4 files:/cem rw"]);
        assert_eq!(homes.fault(folder, Usable), None);
        tokio::time::advance(REMEMBERED).await;
        with(&homes, &[automounter]);
        assert_eq!(homes.fault(folder, Usable), None);
    }

    #[test]
    fn home_that_is_not_mounted_yet_is_left_alone() {
        let automounter = "/home rw - autofs auto.home rw,indirect";
        for (mounts, expected) in [
            (&["/ rw - ext4 /dev/vda rw"][..], false),
            (&["/home rw - nfs4 files:/home rw"], false),
            (&[automounter], true),
            (&[automounter, "/home/ben rw - cifs //files/ben rw"], true),
            (&[automounter, "/home/ann rw - cifs //files/ann rw"], false),
            (&["/home/ann rw - autofs systemd-1 rw,direct"], true),
            (&["/home rw - fuse /dev/fuse rw"], true),
            (&["/home rw - fuse.glusterfs files:/home rw"], true),
            (&["/home/ann rw - fuse.sshfs files: rw"], false),
        ] {
            let homes = HomeMounts::default();
            with(&homes, mounts);
            assert_eq!(
                homes.mounts_on_access("/home/ann".as_ref()),
                expected,
                "{mounts:?}"
            );
        }
    }

    #[tokio::test]
    async fn direct_automount_is_at_fault_only_after_a_failed_access() {
        let (homes, folder) = (HomeMounts::default(), Path::new("/home"));
        let automounter = "/home rw - autofs systemd-1 rw,direct";
        with(&homes, &[automounter]);
        assert_eq!(homes.fault(folder, Usable), None);
        assert!(homes.fault(folder, Hidden).is_some());
        with(&homes, &[automounter, "/home rw - nfs4 files:/home rw"]);
        assert_eq!(homes.fault(folder, Hidden), None);
    }
}
