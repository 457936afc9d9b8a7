//! The decisions of the desktop page, without a browser. The tests are in `tests/page`.

use std::path::Path;

use tests::process::command;

#[test]
#[ignore = "needs Node.js"]
fn modules_of_the_page_pass_their_tests() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("page");
    let files = folder.read_dir().unwrap().map(|file| file.unwrap().path());
    let output = command("node").arg("--test").args(files).output().unwrap();
    let report = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{report}");
}
