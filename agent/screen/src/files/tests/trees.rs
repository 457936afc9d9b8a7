//! Folders in both directions. The farm's tests read an archive with another implementation of ZIP.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs;
use std::io::read_to_string;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{MetadataExt as _, symlink};

use flate2::read::DeflateDecoder;
use nix::sys::stat::Mode;
use serde_json::json;

use super::{FileReply, Site, failed};

impl Site {
    pub(super) fn mkdir(&mut self, subfolders: &[&str]) -> FileReply {
        let folder = self.folder.path();
        self.command(&json!({"do": "mkdir", "folder": folder, "subfolders": subfolders}))
    }

    pub(super) fn archive(&mut self, name: &str) -> FileReply {
        self.command(&json!({"do": "archive", "path": self.path(name)}))
    }

    fn read_to_end(&mut self) -> (Vec<u8>, FileReply) {
        let mut all = Vec::new();
        while let FileReply::Data(bytes) = self.read(4096)
            && !bytes.is_empty()
        {
            all.extend(bytes);
        }
        (all, self.command(&json!({"do": "close"})))
    }
}

fn unpack(bytes: &[u8]) -> BTreeMap<String, String> {
    let zip = rawzip::ZipArchive::from_slice(bytes).unwrap();
    let members = zip.entries().map(Result::unwrap).map(|header| {
        let data = zip.get_entry(header.wayfinder()).unwrap().data();
        let text = (!header.is_dir()).then(|| read_to_string(DeflateDecoder::new(data)).unwrap());
        let name = header.file_path().as_bytes().escape_ascii().to_string();
        (name, text.unwrap_or_default())
    });
    members.collect()
}

#[test]
fn subfolders_follow_the_umask_and_stay_in_their_folder() {
    let mut site = Site::new("upload");
    let folder = site.path("");
    site.command(&json!({"do": "create", "folder": folder, "subfolders": ["a", "b"], "name": "c", "replaces": false}));
    assert_eq!(site.finish(0), FileReply::Done);
    site.mkdir(&["a", "empty"]);
    assert_eq!(fs::metadata(site.path("a/empty")).unwrap().mode(), 0o40775);

    symlink("a", site.path("link")).unwrap();
    for path in [&["link", "new"][..], &["a", "b", "c"]] {
        let expected = failed("A file or a link has the name of a folder.");
        assert_eq!(site.mkdir(path), expected);
    }
    for name in ["", ".", "..", "b/new", site.path("new").to_str().unwrap()] {
        let expected = failed("This is not a name for a file.");
        assert_eq!(site.mkdir(&["a", name]), expected, "{name}");
    }
    assert!(matches!(site.mkdir(&["a"; 64]), FileReply::Created { .. }));
    let expected = failed("The folders are nested too deeply.");
    assert_eq!(site.mkdir(&["z"; 65]), expected);
    assert_eq!(site.n_files(), 2);
}

#[test]
fn archive_keeps_names_and_links_and_reports_what_it_lacks() {
    let mut site = Site::new("download");
    fs::create_dir_all(site.path("top/empty")).unwrap();
    for name in [
        &b".hidden"[..],
        b"12:30",
        b"caf\xe9",
        b"..\\x",
        b"empty file",
    ] {
        let text = if name == b"empty file" { "" } else { "text" };
        fs::write(site.path("top").join(OsStr::from_bytes(name)), text).unwrap();
    }
    symlink("..", site.path("top/loop")).unwrap();
    nix::unistd::mkfifo(&site.path("top/pipe"), Mode::S_IRWXU).unwrap();
    site.archive("top");
    let (bytes, closed) = site.read_to_end();
    let expected = json!({
        "top/": "", "top/empty/": "", "top/empty file": "", "top/loop": "..",
        "top/.hidden": "text", "top/12:30": "text", "top/caf\\xe9": "text",
    });
    assert_eq!(json!(unpack(&bytes)), expected);
    assert_eq!(
        json!(closed)["warning"],
        "Left out because of their permissions, type or name: top/..\\x, top/pipe. \
         Stored without their contents, as links that lead out of the folder: top/loop."
    );
}

#[test]
fn archive_warns_only_of_links_that_lead_out() {
    let mut site = Site::new("download");
    fs::create_dir_all(site.path("top/sub")).unwrap();
    for (target, leads_out) in [
        ("./file", false),
        ("..", false),
        ("../sub/../file", false),
        ("../../top2/file", true),
        ("a/../../..", true),
        ("/etc/passwd", true),
    ] {
        symlink(target, site.path("top/sub/link")).unwrap();
        site.archive("top");
        let (bytes, closed) = site.read_to_end();
        assert_eq!(unpack(&bytes)["top/sub/link"], target);
        assert_eq!(json!(closed)["warning"].is_string(), leads_out, "{target}");
        fs::remove_file(site.path("top/sub/link")).unwrap();
    }
}

#[test]
fn folder_that_is_exchanged_during_a_download_is_not_followed() {
    for exchanged in [
        &["top"][..],
        &["top/a", "top/b"],
        &["top/a/deep", "top/b/deep"],
    ] {
        let mut site = Site::new("download");
        for folder in ["top/a/deep", "top/b/deep"] {
            // The first file fills the pipe, so the second one is opened after the exchange.
            for (base, text) in [("", "x".repeat(2 << 20)), ("private", "secret".to_owned())] {
                let folder = site.path(base).join(folder);
                fs::create_dir_all(&folder).unwrap();
                fs::write(folder.join("notes"), text).unwrap();
            }
        }
        site.archive("top");
        for name in exchanged {
            fs::rename(site.path(name), site.path(&format!("{name}.old"))).unwrap();
            symlink(site.path("private").join(name), site.path(name)).unwrap();
        }
        let (bytes, closed) = site.read_to_end();
        assert!(
            !unpack(&bytes).values().any(|text| text == "secret"),
            "{exchanged:?}"
        );
        assert_eq!(json!(closed)["warning"].is_null(), exchanged == ["top"]);
    }
}

#[test]
fn archive_is_written_as_it_is_read_and_fails_if_a_file_shrinks() {
    let mut site = Site::new("download");
    fs::create_dir(site.path("top")).unwrap();
    let file = fs::File::create(site.path("top/huge")).unwrap();
    file.set_len(1 << 36).unwrap();
    site.archive("top");
    site.read(4096);
    file.set_len(0).unwrap();
    let (bytes, closed) = site.read_to_end();
    assert!(bytes.len() < 2 << 20, "{}", bytes.len());
    let expected = "top/huge: The file has changed during the download.";
    assert!(
        matches!(&closed, FileReply::Failed { message } if message.to_string() == expected),
        "{closed:?}"
    );
}

#[test]
fn tree_beyond_the_limit_is_refused_before_its_first_byte() {
    let mut site = Site::new("download");
    fs::create_dir_all(site.path("top/sub")).unwrap();
    fs::write(site.path("file"), "").unwrap();
    for number in 1..10_000 {
        fs::hard_link(site.path("file"), site.path(&format!("top/sub/{number}"))).unwrap();
    }
    assert!(matches!(site.archive("top"), FileReply::Opened { .. }));
    fs::write(site.path("top/more"), "").unwrap();
    assert_eq!(
        site.archive("top"),
        failed(
            "This folder has more than 10,000 files and folders; pack it into an archive first."
        )
    );
}
