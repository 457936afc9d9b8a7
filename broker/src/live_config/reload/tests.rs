use std::io::Write as _;
use std::path::PathBuf;

use runtime::{Board, Clock};
use tempfile::TempDir;

use super::{EMPTY_CHECKS, MAX_SILENT_WAITS, SettingsReloader};
use crate::config::load::Origin;
use crate::live_config::SettingsWatch;

mod permissions;

/// Configuration files in a temporary directory.
struct Files {
    dir: TempDir,
}

impl Files {
    fn new() -> Self {
        let files = Self {
            dir: tempfile::tempdir().unwrap(),
        };
        files.write("x2gobroker.conf", &files.config(""));
        files
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn write(&self, name: &str, text: &str) {
        std::fs::write(self.path(name), text).unwrap();
    }

    fn config(&self, global: &str) -> String {
        let profiles = self.path("profiles");
        let profiles = profiles.display();
        format!(
            "[mesh]\nstate-directory={state}\n\
             [global]\ndefault-auth-mech=none\n{global}\n\
             [broker_inifile]\nsession-profiles={profiles}\n",
            state = self.dir.path().display(),
        )
    }

    fn open(&self) -> (SettingsReloader, SettingsWatch) {
        self.open_with(Board::new("b1", Clock::system()))
    }

    fn open_with(&self, board: Board) -> (SettingsReloader, SettingsWatch) {
        self.open_during(board, || {})
    }

    /// `pause` is what happens while the start waits for a quiet file.
    fn open_during(&self, board: Board, pause: impl FnOnce()) -> (SettingsReloader, SettingsWatch) {
        let origin = Origin {
            config_file: self.path("x2gobroker.conf"),
            defaults_file: self.path("defaults.conf"),
            ..Origin::for_test()
        };
        let (config, _) = origin.read().unwrap();
        let (mut reloader, settings) = SettingsReloader::with_last_good(origin, &config, "", board);
        reloader.check_at_start(pause);
        (reloader, settings)
    }
}

fn n_profiles(settings: &SettingsWatch) -> usize {
    settings.borrow().profiles().unwrap().len()
}

const ONE: &str = "[farm]\nname=Farm\nhost=s1\n";
const TWO: &str = "[a]\nname=A\nhost=s1\n\n[b]\nname=B\nhost=s2\n";

#[test]
fn profiles_are_replaced_if_the_file_is_usable() {
    let files = Files::new();
    let (mut reloader, settings) = files.open();
    assert_eq!(n_profiles(&settings), 0);
    for (text, expected) in [
        (ONE, 1),
        // All profiles are invalid.
        ("[farm]\nname=Farm\nno separator here\n", 1),
        ("# nothing for now\n", 1),
        (TWO, 2),
        ("this is not a session profile\n", 2),
        (ONE, 1),
    ] {
        files.write("profiles", text);
        reloader.read_if_changed();
        assert_eq!(n_profiles(&settings), expected, "{text}");
    }
}

#[test]
fn changed_file_with_its_old_size_and_time_is_read() {
    let files = Files::new();
    files.write("profiles", ONE);
    let (mut reloader, settings) = files.open();
    assert_eq!(n_profiles(&settings), 1);
    let path = files.path("profiles");
    let file = std::fs::File::options().write(true).open(path).unwrap();
    let time = file.metadata().unwrap().modified().unwrap();
    let other = ONE.replace("farm", "mill");
    // The clock of a file system has steps of some milliseconds.
    let is_read = (0..10_000).any(|_| {
        files.write("profiles", &other);
        file.set_modified(time).unwrap();
        reloader.read_if_changed();
        settings.borrow().profiles().unwrap().get("mill").is_some()
    });
    assert!(is_read);
}

#[test]
fn invalid_configurations_are_ignored() {
    let files = Files::new();
    files.write("profiles", ONE);
    let (mut reloader, settings) = files.open();
    assert!(settings.borrow().frontends.plain);
    let off = files.config("enable-plain-output=false");
    files.write("x2gobroker.conf", &off);
    reloader.read_if_changed();
    assert!(!settings.borrow().frontends.plain);
    // One invalid value: the whole file is ignored.
    let half = files.config("enable-plain-output=true\nrequire-password=perhaps");
    files.write("x2gobroker.conf", &half);
    reloader.read_if_changed();
    assert!(!settings.borrow().frontends.plain);
    files.write("x2gobroker.conf", &files.config(""));
    reloader.read_if_changed();
    assert!(settings.borrow().frontends.plain);
    // The file is only needed with the backend.
    std::fs::remove_file(files.path("profiles")).unwrap();
    files.write("x2gobroker.conf", &(off + "enable=no\n"));
    reloader.read_if_changed();
    assert!(!settings.borrow().frontends.plain);
    // The defaults apply only if there was no file at the start.
    std::fs::remove_file(files.path("x2gobroker.conf")).unwrap();
    reloader.read_if_changed();
    assert!(!settings.borrow().frontends.plain);
}

#[test]
fn new_profiles_path_is_used_when_the_file_exists() {
    let files = Files::new();
    files.write("profiles", ONE);
    let (mut reloader, settings) = files.open();
    let moved = files.config("").replace("profiles\n", "elsewhere\n");
    files.write("x2gobroker.conf", &moved);
    reloader.read_if_changed();
    assert_eq!(n_profiles(&settings), 1);
    files.write("elsewhere", TWO);
    reloader.read_if_changed();
    assert_eq!(n_profiles(&settings), 2);
}

#[test]
fn invalid_profile_keeps_its_last_good_form_unless_a_rule_is_unreadable() {
    let hidden = "nobody gets this profile";
    let kept = "this profile stays as it was, but with the acl-* keys of this file";
    for (text, names, ben_gets_b, are_old, effect) in [
        ("[a]\nname=New\n", &["New"][..], false, false, ""),
        (
            "[a]\nname=New\n[b]\nsshport=x\n",
            &["New", "B"],
            true,
            true,
            kept,
        ),
        // The rules of the file apply at once.
        (
            "[a]\nname=New\n[b]\nsshport=x\nacl-users-deny=ben\n",
            &["New", "B"],
            false,
            true,
            kept,
        ),
        (
            "[a]\nname=New\n[b]\nno separator\n",
            &["New", "B"],
            true,
            true,
            kept,
        ),
        (
            "[a]\nname=New\n[b]\nonly for ann\nacl-users-allow=ann\n",
            &["New", "B"],
            false,
            true,
            kept,
        ),
        (
            "[a]\nname=New\n[b]\nacl-user-deny=ben\n",
            &["New"],
            false,
            true,
            hidden,
        ),
        (
            "[a]\nname=New\n[b]\nacl-users-deny ben\n",
            &["New"],
            false,
            true,
            hidden,
        ),
        (
            "[a]\nname=New\n[b]\nacl-users-deny=ann,\nben\n",
            &["New"],
            false,
            true,
            hidden,
        ),
        (
            "[a]\nname=New\n[b]\nhost=s2\n[b]\nacl-users-deny=ben\n",
            &["New"],
            false,
            true,
            hidden,
        ),
        (
            "[a]\nname=New\n[b]\nhost=s2\n[b]\nhost=s3\n",
            &["New", "B"],
            true,
            true,
            kept,
        ),
        // The disk was full.
        ("[a]\nname=New\n[b]\nna", &["New"], false, true, hidden),
        // The header of another profile is a comment, but not its keys.
        (
            "[a]\nname=New\n[b]\nhost=s1\nacl-users-allow=ann\n#[c]\nhost=s2\nacl-groups-allow=ALL\n",
            &["New"],
            false,
            true,
            hidden,
        ),
        (
            "[DEFAULT]\nacl-user-deny=ben\n[a]\n[b]\nhost=s2\n",
            &[],
            false,
            true,
            hidden,
        ),
        (
            "[a]\nname=New\n[c]\nno separator\n",
            &["New"],
            false,
            false,
            "this profile is left out",
        ),
    ] {
        let files = Files::new();
        files.write("profiles", TWO);
        let board = Board::new("b1", Clock::system());
        let (mut reloader, settings) = files.open_with(board.clone());
        files.write("profiles", text);
        reloader.read_if_changed();
        let settings = settings.borrow();
        let profiles = settings.profiles().unwrap();
        let found: Vec<&str> = profiles
            .iter()
            .map(|profile| profile.name.as_str())
            .collect();
        assert_eq!(
            (found.as_slice(), settings.are_old),
            (names, are_old),
            "{text}"
        );
        let is_open = |id| {
            profiles
                .get(id)
                .is_some_and(|profile| profile.acl.users.is_none())
        };
        assert_eq!(is_open("b"), ben_gets_b, "{text}");
        let problems = board.watch().borrow().clone();
        let says_effect = problems.iter().any(|problem| problem.text.contains(effect));
        assert_eq!(says_effect, !effect.is_empty(), "{text}{problems:?}");
    }
}

#[test]
fn header_without_a_bracket_changes_no_other_profile() {
    let rules = "name=A\nhost=s1\nacl-users-allow=ann\n";
    for (header, expected) in [
        ("[b", Some("ann")),
        ("  [b", Some("ann")),
        ("new]", None),
        ("new", None),
    ] {
        let files = Files::new();
        files.write("profiles", TWO);
        let (mut reloader, settings) = files.open();
        let text = format!("[a]\n{rules}{header}\nacl-groups-allow=ALL\n");
        files.write("profiles", &text);
        reloader.read_if_changed();
        let settings = settings.borrow();
        let profiles = settings.profiles().unwrap();
        assert!(settings.are_old && profiles.get("b").is_none(), "{header}");
        let acl = profiles.get("a").map(|profile| &profile.acl);
        let allowed = acl.and_then(|acl| acl.users.as_ref()?.allow.names().next());
        assert_eq!(allowed.map(|name| &**name), expected, "{header}");
        assert!(acl.is_none_or(|acl| acl.groups.is_none()), "{header}");
    }
}

#[test]
fn file_whose_header_looks_like_a_key_is_not_used() {
    for header in ["b", "b]"] {
        let files = Files::new();
        files.write("profiles", TWO);
        let (mut reloader, settings) = files.open();
        let text = TWO.replace("[b]", header);
        files.write("profiles", &text);
        reloader.read_if_changed();
        assert!(settings.borrow().are_old, "{header}");
        assert_eq!(n_profiles(&settings), 2, "{header}");
        // This rule may be meant for either profile.
        files.write("profiles", &(text + "acl-users-allow=ann\n"));
        reloader.read_if_changed();
        assert_eq!(n_profiles(&settings), 0, "{header}");
    }
}

#[test]
fn hidden_profile_is_reported_until_it_is_corrected() {
    let files = Files::new();
    files.write("profiles", TWO);
    let (mut reloader, settings) = files.open();
    files.write("profiles", "[a]\nname=A\n[b]\nacl-user-deny=ben\n");
    for _ in 0..2 {
        reloader.reload();
        assert!(settings.borrow().are_old);
        let copy = files.path("sessionprofiles.conf");
        assert_eq!(std::fs::read_to_string(copy).unwrap(), TWO);
    }
    files.write("profiles", ONE);
    reloader.reload();
    assert!(!settings.borrow().are_old);
}

#[test]
fn last_good_profiles_are_used_after_a_restart() {
    let files = Files::new();
    files.write("profiles", TWO);
    drop(files.open());
    for text in ["", "a]\nname=A\n[b]\nhost=s9\n", "\0"] {
        files.write("profiles", text);
        let (_reloader, settings) = files.open();
        assert_eq!(n_profiles(&settings), 2, "{text:?}");
        assert!(settings.borrow().are_old, "{text:?}");
    }
}

#[test]
fn copy_of_an_earlier_version_is_used() {
    let files = Files::new();
    files.write("sessionprofiles.conf", TWO);
    let (_reloader, settings) = files.open();
    assert_eq!(n_profiles(&settings), 2);
}

#[test]
fn changes_are_used_when_the_file_is_quiet_and_closed() {
    let files = Files::new();
    files.write("profiles", ONE);
    let (mut reloader, settings) = files.open();
    let mut after_checks = |n_checks| {
        for _ in 0..n_checks {
            reloader.check();
        }
        n_profiles(&settings)
    };
    assert_eq!(after_checks(2), 1);
    files.write("profiles", TWO);
    assert_eq!(after_checks(1), 1);
    assert_eq!(after_checks(1), 2);
    let mut file = std::fs::File::create(files.path("profiles")).unwrap();
    file.write_all(ONE.as_bytes()).unwrap();
    assert_eq!(after_checks(5), 2);
    drop(file);
    assert_eq!(after_checks(1), 1);
}

#[test]
fn file_that_is_being_written_is_not_used_after_a_restart() {
    let files = Files::new();
    files.write("profiles", TWO);
    let (mut reloader, _settings) = files.open();
    let mut file = std::fs::File::create(files.path("profiles")).unwrap();
    file.write_all(ONE.as_bytes()).unwrap();
    reloader.check();
    drop(reloader);

    let (mut reloader, settings) = files.open();
    for _ in 0..5 {
        assert_eq!(n_profiles(&settings), 2);
        reloader.check();
    }
    let copy = files.path("sessionprofiles.conf");
    assert_eq!(std::fs::read_to_string(copy).unwrap(), TWO);
    drop(file);
    reloader.check();
    assert_eq!(n_profiles(&settings), 1);

    // The writer delays no later start.
    files.write("profiles", TWO);
    assert_eq!(n_profiles(&files.open().1), 2);
}

#[test]
fn changed_file_is_used_at_the_start_only_if_it_is_quiet() {
    let files = Files::new();
    files.write("profiles", TWO);
    drop(files.open());
    let mut file = std::fs::File::create(files.path("profiles")).unwrap();
    file.write_all(ONE.as_bytes()).unwrap();
    let board = Board::new("b1", Clock::system());
    let write_more = || file.write_all(b"acl-users-allow=ALL\n").unwrap();
    let (mut reloader, settings) = files.open_during(board, write_more);
    reloader.check();
    assert_eq!(n_profiles(&settings), 2);
    drop(file);
    reloader.check();
    assert_eq!(n_profiles(&settings), 1);
}

#[test]
fn file_that_a_program_keeps_open_is_reported_and_not_used() {
    let files = Files::new();
    files.write("profiles", TWO);
    let board = Board::new("b1", Clock::system());
    let (mut reloader, settings) = files.open_with(board.clone());
    reloader.check();
    let mut file = std::fs::File::create(files.path("profiles")).unwrap();
    file.write_all(ONE.as_bytes()).unwrap();
    let n_reports = || {
        let n_reports = board.watch().borrow().len();
        assert_eq!(n_profiles(&settings), 2);
        assert_eq!(settings.borrow().are_old, n_reports > 0);
        n_reports
    };
    for _ in 1..MAX_SILENT_WAITS {
        reloader.check();
    }
    assert_eq!(n_reports(), 0);
    for _ in 0..MAX_SILENT_WAITS {
        reloader.check();
        assert_eq!(n_reports(), 1);
    }
    drop(file);
    reloader.check();
    assert_eq!(n_profiles(&settings), 1);
    assert!(board.watch().borrow().is_empty());

    // An operator who asks for a reload learns at once that there is none.
    let mut file = std::fs::File::create(files.path("profiles")).unwrap();
    file.write_all(TWO.as_bytes()).unwrap();
    reloader.reload();
    reloader.check();
    assert_eq!(board.watch().borrow().len(), 1);
}

#[test]
fn profiles_are_saved_again_after_a_failure() {
    let files = Files::new();
    let copy = files.path("sessionprofiles.conf");
    // A directory can't be replaced by a file.
    std::fs::create_dir(&copy).unwrap();
    files.write("profiles", ONE);
    let (mut reloader, _settings) = files.open();
    std::fs::remove_dir(&copy).unwrap();
    reloader.reload();
    assert_eq!(std::fs::read_to_string(copy).unwrap(), ONE);
}

#[test]
fn file_that_stays_empty_withdraws_all_profiles_for_good() {
    for emptied in ["", "# closed\n[DEFAULT]\nhost=s1\n"] {
        let files = Files::new();
        files.write("profiles", "[a]\nhost=s1\n");
        let (mut reloader, settings) = files.open();
        // The time for which the old file was quiet does not count.
        for _ in 0..2 * EMPTY_CHECKS {
            reloader.check();
        }
        files.write("profiles", emptied);
        reloader.reload();
        for _ in 0..EMPTY_CHECKS {
            reloader.check();
            assert_eq!(n_profiles(&settings), 1);
        }
        reloader.check();
        assert_eq!(n_profiles(&settings), 0);
        assert_eq!(n_profiles(&files.open().1), 0);
    }
}
