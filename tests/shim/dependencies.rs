//! Check of the reviewed list of dependencies of the setuid program.

use std::collections::BTreeSet;
use std::path::Path;

use tests::binaries::cargo;
use tests::process::run;

#[test]
fn dependencies_match_reviewed_list() {
    let workspace = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    let mut tree = cargo();
    tree.args(["tree", "--offline", "--locked", "--package", "shim"]);
    tree.args([
        "--edges",
        "normal,build",
        "--prefix",
        "none",
        "--format",
        "{p}",
    ]);
    let tree = run(tree.current_dir(workspace)).unwrap();
    let tree: BTreeSet<&str> = tree
        .lines()
        .map(str::trim)
        .filter(|line| !line.is_empty() && !line.starts_with("shim "))
        .collect();
    let list = workspace.join("agent/shim/dependencies.txt");
    let list = std::fs::read_to_string(list).unwrap();
    let list: BTreeSet<&str> = list
        .lines()
        .filter(|line| !line.starts_with('#') && !line.is_empty())
        .collect();
    assert_eq!(
        tree, list,
        "the dependencies have changed: review them and update agent/shim/dependencies.txt"
    );
}
