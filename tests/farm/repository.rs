//! A repository of our packages, on a web server in a lab.

use std::path::{Path, PathBuf};

use tests::binaries::folder;
use tests::lab::{CLIENT_HOST, Lab};
use tests::process::{Process, command, run};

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
    let copy = lab.shared().join("repository");
    run(command("cp").arg("-r").args([under_test(), copy])).unwrap();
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

/// Returns the release under test, or else a repository with Debian packages of the programs under test.
pub(crate) fn under_test() -> PathBuf {
    release_under_test().unwrap_or_else(|| {
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("farm/build-repository.sh");
        let programs = folder().unwrap();
        let repository = programs.with_file_name("test-repository");
        run(command("sh")
            .arg("-e")
            .args([&script, &programs, &repository])
            .arg(URL))
        .unwrap();
        repository
    })
}

/// Points commands from the documents at the repository of the lab. A release can be built for any address.
pub(crate) fn from_the_lab(commands: &str) -> String {
    format!(
        "export X2GOBROKER_REPOSITORY={URL}\n{}",
        commands.replace(EXAMPLE_URL, URL)
    )
}
