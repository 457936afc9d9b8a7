//! A repository of our packages, on a web server in a lab.

use std::path::{Path, PathBuf};

use tests::binaries::{binary, folder};
use tests::lab::{CLIENT_HOST, Lab};
use tests::process::{Process, command, run};

/// The address of the repository in a lab.
pub(crate) const URL: &str = "http://client:8000";
/// The address of the repository in the documents.
pub(crate) const EXAMPLE_URL: &str = "https://packages.example.org/x2gobroker";

/// Builds a repository with Debian packages of the programs under test, and signs it with a new key.
pub(crate) fn of_these_programs() -> PathBuf {
    let keys = tempfile::tempdir().unwrap();
    let mut create = command("sh");
    create.args(["-ec", CREATE_KEY]).current_dir(&keys);
    run(create.env("GNUPGHOME", keys.path())).unwrap();
    let programs = folder().unwrap();
    let mut build = command(binary("xtask").unwrap());
    build.args([
        "package",
        "--url",
        URL,
        "--key=key",
        "--passphrase-file=passphrase",
    ]);
    run(build.arg("--programs").arg(&programs).current_dir(&keys)).unwrap();
    programs.with_file_name("package")
}

/// Returns the repository that `cargo xtask release` has built.
pub(crate) fn of_the_release() -> PathBuf {
    let Some(folder) = std::env::var_os("X2GOBROKER_RELEASE") else {
        panic!(
            "set X2GOBROKER_RELEASE to the folder that `cargo xtask release --skip tests` writes"
        );
    };
    folder.into()
}

/// Serves a copy of a repository at [`URL`], until the result is dropped. All hosts see it in `/lab/repository`.
pub(crate) fn serve(lab: &Lab, repository: &Path) -> Process {
    run(command("cp")
        .arg("-r")
        .arg(repository)
        .arg(lab.shared().join("repository")))
    .unwrap();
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
