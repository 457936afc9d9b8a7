mod access;
mod trees;

use std::ffi::OsStr;
use std::fs::{self, Permissions};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::PathBuf;

use nix::sys::stat::Mode;
use proto::screen::Files;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::folders::{Listing, RawPath, desktop_in};
use super::upload::create_named;
use super::{
    Channel, Destination, FileCommand, FileReply, FileServer, Fingerprint, Leftover, ScreenLock,
};
use crate::samples;
use proto::Text;

/// A server, and a folder for its files.
struct Site {
    server: FileServer,
    folder: TempDir,
    /// Of the current upload.
    sent: flate2::Crc,
    _leftover: Leftover,
}

impl Site {
    fn new(mode: &str) -> Self {
        let leftover = Leftover::default();
        Self {
            server: FileServer::new(
                Files::parse(mode).unwrap(),
                &leftover,
                ScreenLock::default(),
                || Mode::S_IWOTH,
            ),
            folder: tempfile::tempdir().unwrap(),
            sent: flate2::Crc::new(),
            _leftover: leftover,
        }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn command(&mut self, command: &Value) -> FileReply {
        if command["do"] == "create" {
            self.sent.reset();
        }
        self.server
            .answer(Channel::FileCommand, command.to_string().as_bytes())
    }

    fn create(&mut self, name: &str, replaces: bool) -> FileReply {
        let folder = self.folder.path();
        self.command(&json!({"do": "create", "folder": folder, "name": name, "replaces": replaces}))
    }

    fn write(&mut self, text: &str) -> FileReply {
        self.sent.update(text.as_bytes());
        self.server.answer(Channel::FileData, text.as_bytes())
    }

    fn finish(&mut self, size: u64) -> FileReply {
        self.command(&json!({"do": "finish", "size": size, "crc32": self.sent.sum()}))
    }

    fn open(&mut self, name: &str) -> FileReply {
        self.command(&json!({"do": "open", "path": self.path(name)}))
    }

    fn read(&mut self, length: usize) -> FileReply {
        self.command(&json!({"do": "read", "length": length}))
    }

    fn list(&mut self, filter: &str) -> Value {
        json!(self.command(&json!({"do": "list", "folder": self.folder.path(), "filter": filter})))
    }

    fn n_files(&self) -> usize {
        fs::read_dir(self.folder.path()).unwrap().count()
    }
}

/// `sentence` must be one that a catalogue can translate.
fn failed(sentence: &'static str) -> FileReply {
    FileReply::Failed {
        message: Text::new(sentence, None, []),
    }
}

#[test]
fn existing_file_changes_only_when_its_replacement_is_complete() {
    let mut site = Site::new("both");
    let path = site.path("notes");
    fs::write(&path, "old").unwrap();
    fs::set_permissions(&path, Permissions::from_mode(0o660)).unwrap();
    assert_eq!(site.create("notes", false), FileReply::Exists);
    assert_eq!(site.write("new"), failed("The transfer has ended."));

    site.create("notes", true);
    assert_eq!(site.write("ha"), FileReply::Done);
    site.command(&json!({"do": "close"}));
    assert_eq!(site.finish(2), failed("The transfer has ended."));
    site.create("notes", true);
    site.write("ha");
    assert_eq!(
        site.finish(4),
        failed("The file has changed during the upload.")
    );
    assert_eq!(fs::read_to_string(&path).unwrap(), "old");
    assert_eq!(site.n_files(), 1);

    site.create("notes", true);
    site.write("ne");
    site.list("");
    site.write("w");
    assert_eq!(site.finish(3), FileReply::Done);
    assert_eq!(fs::read_to_string(&path).unwrap(), "new");
    assert_eq!(
        fs::metadata(&path).unwrap().permissions().mode() & 0o777,
        0o660
    );
    assert_eq!(site.n_files(), 1);
}

#[test]
fn checksums_cover_both_directions() {
    // The check value of CRC-32.
    let crc32 = 0xcbf4_3926_u32;
    let mut site = Site::new("both");
    for (text, expected) in [
        ("123456780", failed("The file was damaged on its way.")),
        ("123456789", FileReply::Done),
    ] {
        assert_eq!(site.n_files(), 0);
        site.create("notes", false);
        site.write(text);
        let finish = json!({"do": "finish", "size": 9, "crc32": crc32});
        assert_eq!(site.command(&finish), expected);
    }
    site.open("notes");
    for length in [4, 5] {
        site.read(length);
    }
    let closed = site.command(&json!({"do": "close"}));
    assert_eq!(json!(closed)["crc32"], crc32);
}

#[test]
fn repeated_upload_recognises_only_its_own_contents() {
    let mut site = Site::new("upload");
    let sent = json!({"size": 9, "crc32": 0xcbf4_3926_u32});
    let create = json!({"do": "create", "folder": site.path(""), "name": "a", "replaces": false, "sent": sent});
    assert_eq!(json!(site.command(&create))["is"], "created");
    for (text, expected) in [
        ("123456789", "stored"),
        ("123456780", "exists"),
        ("1234567890", "exists"),
    ] {
        fs::write(site.path("a"), text).unwrap();
        assert_eq!(json!(site.command(&create))["is"], expected, "{text}");
    }
}

#[test]
fn file_may_grow_during_its_download_but_not_change() {
    let mut site = Site::new("download");
    let changed = || failed("The file has changed during the download.");
    for (later, expected) in [
        ("next", changed()),
        ("tex", changed()),
        ("next line", changed()),
        ("text and more", FileReply::Data(b"xt".to_vec())),
    ] {
        fs::write(site.path("log"), "text").unwrap();
        let log = fs::File::open(site.path("log")).unwrap();
        log.set_modified(std::time::UNIX_EPOCH).unwrap();
        site.open("log");
        site.read(2);
        fs::write(site.path("log"), later).unwrap();
        assert_eq!(site.read(100), expected, "{later}");
    }
    let closed = json!(site.command(&json!({"do": "close"})));
    assert_eq!(
        closed["warning"],
        "The file has grown since the download began."
    );
}

#[test]
fn upload_that_is_stored_incorrectly_gets_no_name() {
    let mut site = Site::new("upload");
    site.create("notes", false);
    site.write("good");
    let is_upload = |descriptor: &PathBuf| {
        fs::read_link(descriptor).is_ok_and(|file| file.parent() == Some(site.folder.path()))
    };
    let descriptors = fs::read_dir("/proc/self/fd").unwrap().flatten();
    let upload = descriptors.map(|entry| entry.path()).find(is_upload);
    fs::write(upload.unwrap(), "gold").unwrap();
    assert_eq!(
        site.finish(4),
        failed("The server has not stored the file correctly.")
    );
    assert_eq!(site.n_files(), 0);
}

#[test]
fn file_that_becomes_private_during_an_upload_stays_private() {
    let mut site = Site::new("upload");
    let path = site.path("notes");
    fs::write(&path, "old").unwrap();
    fs::set_permissions(&path, Permissions::from_mode(0o644)).unwrap();
    site.create("notes", true);
    fs::set_permissions(&path, Permissions::from_mode(0o600)).unwrap();
    assert_eq!(site.finish(0), FileReply::Done);
    let mode = fs::metadata(&path).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
}

#[test]
fn file_that_appears_during_an_upload_is_kept() {
    let mut site = Site::new("upload");
    site.create("notes", false);
    fs::write(site.path("notes"), "other").unwrap();
    assert_eq!(
        site.finish(0),
        failed("Another file has got this name during the upload.")
    );
    assert_eq!(fs::read_to_string(site.path("notes")).unwrap(), "other");
    assert_eq!(site.n_files(), 1);
}

#[test]
fn upload_stays_in_its_folder() {
    let mut site = Site::new("upload");
    for name in ["", ".", "..", "../a", "/tmp/a", "a/b", "a/", "a/."] {
        assert_eq!(
            site.create(name, true),
            failed("This is not a name for a file."),
            "{name}"
        );
    }
    symlink("elsewhere", site.path("link")).unwrap();
    assert_eq!(
        site.create("link", true),
        failed("A folder or a link has this name.")
    );
    assert_eq!(
        site.create(&"a".repeat(256), false),
        failed("File name too long.")
    );
    assert!(matches!(
        site.create("a\0b", false),
        FileReply::Failed { .. }
    ));
    assert_eq!(site.n_files(), 1);
}

#[test]
fn folder_that_is_exchanged_during_an_upload_is_not_followed() {
    let mut site = Site::new("upload");
    let [folder, moved, other] = ["folder", "moved", "other"].map(|name| site.path(name));
    for path in [&folder, &other] {
        fs::create_dir(path).unwrap();
    }
    site.command(&json!({"do": "create", "folder": folder, "name": "notes", "replaces": true}));
    fs::rename(&folder, &moved).unwrap();
    symlink(&other, &folder).unwrap();
    assert_eq!(site.finish(0), FileReply::Done);
    assert!(moved.join("notes").exists() && !other.join("notes").exists());
}

#[test]
fn temporary_name_is_removed_when_the_program_ends() {
    let site = Site::new("upload");
    let leftover = Leftover::default();
    let for_thread = leftover.slot();
    let _file = create_named(site.folder.path(), 0o600, &for_thread).unwrap();
    assert_eq!(site.n_files(), 1);
    drop(leftover);
    assert_eq!(site.n_files(), 0);
}

#[test]
fn each_direction_needs_its_permission() {
    let forbidden = failed("This desktop does not allow that.");
    for mode in ["none", "upload", "download", "both"] {
        let mut site = Site::new(mode);
        let allowed = site.server.allowed;
        fs::write(site.path("a"), "").unwrap();
        assert_eq!(site.mkdir(&["c"]) != forbidden, allowed.allows_upload);
        assert_eq!(site.archive("") != forbidden, allowed.allows_download);
        assert_eq!(
            site.create("b", false) != forbidden,
            allowed.allows_upload,
            "{mode}"
        );
        assert_eq!(
            site.open("a") != forbidden,
            allowed.allows_download,
            "{mode}"
        );
        assert_eq!(
            site.list("")["is"] == "listed",
            allowed.allows_download,
            "{mode}"
        );
    }
}

#[test]
fn name_that_is_not_utf_8_is_listed_and_read() {
    let mut site = Site::new("download");
    fs::write(
        site.folder.path().join(OsStr::from_bytes(b"caf\xe9")),
        "text",
    )
    .unwrap();
    fs::write(site.path(".hidden"), "").unwrap();
    fs::create_dir(site.path("Zoo")).unwrap();
    let expected = json!([{"name": "Zoo", "size": null}, {"name": "caf\u{e9}", "size": 4}]);
    assert_eq!(site.list("")["entries"], expected);
    assert_eq!(
        site.list(".H")["entries"],
        json!([{"name": ".hidden", "size": 0}])
    );
    assert_eq!(site.open("caf\u{e9}"), FileReply::Opened { size: 4 });
    assert_eq!(site.read(4), FileReply::Data(b"text".to_vec()));
}

#[test]
fn only_ordinary_files_are_read() {
    let mut site = Site::new("download");
    nix::unistd::mkfifo(&site.path("pipe"), Mode::S_IRWXU).unwrap();
    for name in ["pipe", "", "/dev/zero"] {
        assert_eq!(
            site.open(name),
            failed("This is not an ordinary file."),
            "{name}"
        );
    }
    assert_eq!(site.open("none"), failed("No such file or directory."));
}

#[test]
fn long_list_leaves_out_files_but_no_folder() {
    let mut site = Site::new("download");
    for number in 0..1005 {
        fs::write(site.path(&format!("{number:04}")), "").unwrap();
    }
    let all = site.list("");
    assert_eq!(all["n_omitted"], 5);
    assert_eq!(all["entries"][999]["name"], "0999");
    assert_eq!(site.list("1004")["entries"][0]["name"], "1004");

    for number in 0..1005 {
        fs::create_dir(site.path(&format!("z{number:04}"))).unwrap();
    }
    symlink("z0000", site.path("zz")).unwrap();
    let all = site.list("");
    assert_eq!(all["n_omitted"], 5);
    assert_eq!(all["entries"][1005], json!({"name": "zz", "size": null}));
}

#[test]
fn longest_list_fits_into_a_frame() {
    let mut site = Site::new("download");
    for number in 0..3000 {
        symlink(".", site.path(&format!("{number:\u{1}>255}"))).unwrap();
    }
    let n_bytes = site.list("").to_string().len();
    assert!((3 << 20..4 << 20).contains(&n_bytes), "{n_bytes}");
}

#[test]
fn desktop_folder_has_the_name_in_the_language_of_the_user() {
    for (settings, expected) in [
        ("", "Desktop"),
        (
            "# text\nXDG_DESKTOP_DIR=\"$HOME/Schreibtisch\"\n",
            "Schreibtisch",
        ),
        ("XDG_DESKTOP_DIR=\"$HOME\"", ""),
        ("XDG_DESKTOP_DIR=\"/srv/desk\"", "/srv/desk"),
    ] {
        assert_eq!(desktop_in(settings), expected);
    }
}

#[test]
fn samples_for_the_page() {
    let path = || RawPath("/home/ann".into());
    let destination = || Destination {
        folder: Some(path()),
        subfolders: vec!["thesis".to_owned()],
    };
    let commands = [
        FileCommand::List {
            folder: None,
            filter: String::new(),
        },
        FileCommand::Create {
            destination: destination(),
            name: "notes".to_owned(),
            replaces: false,
            sent: Some(Fingerprint { size: 4, crc32: 1 }),
        },
        FileCommand::Mkdir(destination()),
        FileCommand::Finish { size: 4, crc32: 1 },
        FileCommand::Open { path: path() },
        FileCommand::Archive { path: path() },
        FileCommand::Read { length: 4 },
        FileCommand::Close,
    ];
    samples::expect("FileCommand", commands);

    let folder = tempfile::tempdir().unwrap();
    fs::create_dir(folder.path().join("Desktop")).unwrap();
    fs::write(folder.path().join("notes"), "text").unwrap();
    let mut listing = Listing::read(folder.path(), "").unwrap();
    listing.folder = path();
    let replies = [
        FileReply::Listed(listing),
        FileReply::Created { folder: path() },
        FileReply::Exists,
        FileReply::Stored { folder: path() },
        FileReply::Opened { size: 4 },
        FileReply::Done,
        FileReply::Closed {
            crc32: 1,
            warning: Some("Text".to_owned()),
            message: Some(Text::new("{name}", None, [("name", "Text".into())])),
        },
        failed("Text."),
    ];
    samples::expect("FileReply", replies);
}

#[test]
fn lock_lets_only_the_transfers_under_way_finish() {
    let mut site = Site::new("both");
    fs::write(site.path("secret"), "abc").unwrap();
    let folder = site.folder.path().to_owned();
    let create = |name| json!({"do": "create", "folder": folder, "name": name, "replaces": false});
    let open = json!({"do": "open", "path": site.path("secret")});
    let list = json!({"do": "list", "folder": folder, "filter": ""});
    let (finish, close) = (
        json!({"do": "finish", "size": 0, "crc32": 0}),
        json!({"do": "close"}),
    );
    for (is_locked, command, is_served) in [
        (false, &open, true),
        (true, &list, false),
        (true, &json!({"do": "read", "length": 3}), true),
        (true, &close, true),
        (true, &open, false),
        (true, &json!({"do": "archive", "path": folder}), false),
        (true, &json!({"do": "mkdir", "folder": folder}), false),
        (true, &create("early"), false),
        (false, &create("first"), true),
        (true, &finish, true),
        (true, &create("second"), true),
        (true, &finish, true),
        (true, &close, true),
        (true, &create("late"), false),
        (false, &list, true),
    ] {
        site.server.lock.set(is_locked);
        let reply = site.command(command);
        let is_refused = matches!(reply, FileReply::Failed { .. });
        assert_eq!(!is_refused, is_served, "{command}: {reply:?}");
    }
    assert_eq!(fs::read_dir(folder).unwrap().count(), 3);
}
