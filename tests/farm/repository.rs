//! A repository of our packages, on a web server in a lab.

use std::path::{Path, PathBuf};

use tests::binaries::{binary, folder};
use tests::lab::{CLIENT_HOST, Lab};
use tests::process::{Process, command, run};

use crate::packaged_hosts::lock;

/// The address of the repository in a lab.
pub(crate) const URL: &str = "http://client:8000";
/// The address of the repository in the documents.
pub(crate) const EXAMPLE_URL: &str = "https://packages.example.org/x2gobroker";

/// Returns the repository that `cargo xtask release` has built, if the tests run for one.
pub(crate) fn release_under_test() -> Option<PathBuf> {
    std::env::var_os("X2GOBROKER_RELEASE").map(PathBuf::from)
}

/// Serves the release under test, as [`serve`] does.
pub(crate) fn serve_release(lab: &Lab) -> Process {
    assert!(
        release_under_test().is_some(),
        "set X2GOBROKER_RELEASE to the folder that `cargo xtask release --skip tests` writes"
    );
    serve(lab)
}

/// Serves a copy of the release under test at [`URL`], until the result is dropped. Without one, it serves Debian
/// packages of the programs under test. All hosts see the copy in `/lab/repository`.
pub(crate) fn serve(lab: &Lab) -> Process {
    let copy = |repository: &Path| {
        let to = lab.shared().join("repository");
        run(command("cp").arg("-r").arg(repository).arg(to)).unwrap();
    };
    if let Some(release) = release_under_test() {
        copy(&release);
    } else {
        let repository = folder().unwrap().with_file_name("package");
        let _building = lock(&repository);
        build();
        copy(&repository);
    }
    let serve = format!(
        "cd {}/repository; exec python3 -u -m http.server --bind :: 8000",
        Lab::SHARED
    );
    let mut server = lab
        .start(CLIENT_HOST, "desk", "repository", &["sh", "-ec", &serve])
        .unwrap();
    server.wait_for_log(&["Serving"]).unwrap();
    server
}

/// Builds a repository beside the programs under test, and signs it with a new key.
fn build() {
    let keys = tempfile::tempdir().unwrap();
    let mut create = command("sh");
    create.args(["-ec", CREATE_KEY]).current_dir(&keys);
    run(create.env("GNUPGHOME", keys.path())).unwrap();
    let mut build = command(binary("xtask").unwrap());
    build.args([
        "package",
        "--url",
        URL,
        "--key=key",
        "--passphrase-file=passphrase",
    ]);
    build.arg("--programs").arg(folder().unwrap());
    run(build.current_dir(&keys)).unwrap();
}

/// Points commands from the documents at the repository of the lab. A release can be built for any address.
pub(crate) fn from_the_lab(commands: &str) -> String {
    format!(
        "export X2GOBROKER_REPOSITORY={URL}\n{}",
        commands.replace(EXAMPLE_URL, URL)
    )
}

const CREATE_KEY: &str = "
    trap 'gpgconf --kill all' EXIT
    echo 'two words' >passphrase
    gpg='gpg --batch --pinentry-mode loopback --passphrase-file passphrase'
    $gpg --quick-generate-key 'Test repository' rsa3072 sign never
    $gpg --armor --export-secret-keys >key";
