//! What the history of the repository says about the sources.

use std::path::Path;
use std::process::Command;

/// Returns the ID of the last commit, with `-dirty` if tracked files differ from it.
pub(crate) fn commit(sources: &Path) -> Option<String> {
    let describe = [
        "describe",
        "--always",
        "--dirty",
        "--abbrev=8",
        "--exclude=*",
    ];
    git(sources, &describe)
}

/// Returns the ID of the last commit that has changed more than tests and documents, with `-dirty` as in [`commit`].
/// The programs contain this ID, so other commits leave them as they are.
pub(crate) fn commit_of_programs(sources: &Path) -> Option<String> {
    let log = ["log", "-1", "--abbrev=8", "--format=%h", "--"];
    let ignored = TESTS_AND_DOCUMENTS.map(|folder| format!(":!{folder}"));
    let ignored = ignored.each_ref().map(String::as_str);
    let id = git(sources, &[&log[..], &ignored, &[":!*.md"]].concat())?;
    let is_dirty = commit(sources)?.ends_with("-dirty");
    Some(if is_dirty { id + "-dirty" } else { id })
}

/// Returns time and ID of the last commit, for the version of packages. Without them, apt and dnf would not replace
/// the packages of an earlier build.
pub(crate) fn build_id(sources: &Path) -> Option<String> {
    let date = "--date=format-local:%Y%m%d.%H%M%S";
    git(
        sources,
        &["log", "-1", "--abbrev=8", "--format=%cd.%h", date],
    )
}

/// Returns the time of the last commit, in seconds since 1970.
pub(crate) fn commit_time(sources: &Path) -> Option<String> {
    git(sources, &["log", "-1", "--format=%ct"])
}

/// Returns the paths of the files in a commit, one in each line.
pub(crate) fn files(sources: &Path, commit: &str) -> Option<String> {
    git(sources, &["ls-tree", "-r", "--name-only", commit])
}

/// Returns the paths of the tracked files, and of the others that are not ignored.
pub(crate) fn working_files(sources: &Path) -> Option<Vec<String>> {
    let list = [
        "ls-files",
        "-z",
        "--cached",
        "--others",
        "--exclude-standard",
    ];
    let paths = git(sources, &list)?;
    Some(paths.split_terminator('\0').map(str::to_owned).collect())
}

/// Returns what git prints about these sources.
fn git(sources: &Path, arguments: &[&str]) -> Option<String> {
    // A source archive has no history. If it is in a folder of another repository, git would use that.
    if !sources.join(".git").exists() {
        return None;
    }
    let mut git = Command::new("git");
    git.args(arguments).env("TZ", "UTC").current_dir(sources);
    let done = git.output().ok().filter(|done| done.status.success())?;
    Some(String::from_utf8_lossy(&done.stdout).trim().to_owned())
}

/// The folders that change neither the programs nor what their packages do. The same holds for all Markdown files.
pub(crate) const TESTS_AND_DOCUMENTS: [&str; 6] =
    ["tests", "docs", "deploy/man", ".ci", ".config", ".github"];

#[cfg(test)]
mod tests {
    use std::fs;

    use super::{commit, commit_of_programs, git};

    #[test]
    #[ignore = "needs git"]
    fn tests_and_documents_do_not_change_the_commit_of_the_programs() {
        let folder = tempfile::tempdir().unwrap();
        let sources = folder.path();
        fs::create_dir(sources.join(".git")).unwrap();
        git(sources, &["init"]).unwrap();
        let mut expected = None;
        for (path, is_compiled) in [
            ("agent/main.rs", true),
            ("tests/farm.rs", false),
            ("docs/page.png", false),
            ("README.md", false),
            ("deploy/man/x2gobroker.1", false),
            ("Cargo.lock", true),
        ] {
            let file = sources.join(path);
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, "").unwrap();
            git(sources, &["add", path]).unwrap();
            git(
                sources,
                &[
                    "-c",
                    "user.name=a",
                    "-c",
                    "user.email=a@b",
                    "commit",
                    "-m",
                    path,
                ],
            )
            .unwrap();
            if is_compiled {
                expected = commit(sources);
            }
            assert_eq!(commit_of_programs(sources), expected, "{path}");
        }
    }

    #[test]
    #[ignore = "needs git"]
    fn commit_tells_changed_sources_and_is_not_that_of_a_surrounding_repository() {
        let folder = tempfile::tempdir().unwrap();
        let sources = folder.path();
        fs::create_dir(sources.join(".git")).unwrap();
        fs::write(sources.join("file"), "one").unwrap();
        let author = ["-c", "user.name=a", "-c", "user.email=a@b"];
        for command in [
            &["init"][..],
            &["add", "file"],
            &["commit", "-m", "one"],
            &["tag", "-am", "one", "v1"],
        ] {
            git(sources, &[&author, command].concat()).unwrap();
        }
        let id = git(sources, &["rev-parse", "--short=8", "HEAD"]).unwrap();
        assert_eq!(commit(sources).unwrap(), id);
        fs::write(sources.join("file"), "other").unwrap();
        assert_eq!(commit(sources).unwrap(), format!("{id}-dirty"));
        fs::create_dir(sources.join("archive")).unwrap();
        assert_eq!(commit(&sources.join("archive")), None);
    }
}
