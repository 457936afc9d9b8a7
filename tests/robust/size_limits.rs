//! Files at their limits of size: read with little memory, and beyond them refused with the limit.

use std::fs;
use std::path::Path;

use tests::binaries;
use tests::process::{command, run};

/// Runs a program with at most 500 MB of address space. Returns its exit code and all that it prints.
fn run_limited(program: &str, arguments: &[&str], folder: &Path) -> String {
    let mut limited = command("sh");
    limited.args([
        "-c",
        r#"ulimit -v 500000; "$0" "$@" >output 2>&1; echo "exit $?"; tail -n 20 output"#,
    ]);
    limited
        .arg(binaries::binary(program).unwrap())
        .args(arguments);
    limited.env("X2GOBROKER_SESSIONPROFILES", folder.join("profiles"));
    run(limited.current_dir(folder)).unwrap()
}

fn lines(count: usize, line: impl Fn(usize) -> String) -> String {
    (0..count).map(|number| line(number) + "\n").collect()
}

#[test]
fn profiles_share_what_they_inherit() {
    let list = |key, item: fn(usize) -> String| {
        format!("{key} =\n{}", lines(5000, |n| format!(" {},", item(n))))
    };
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("conf"), "").unwrap();
    let keys = |count| lines(count, |n| format!("site-{n} = 1"));
    for (defaults, n_profiles, expected) in [
        (
            list("acl-users-allow", |n| format!("user{n}")),
            10_000,
            "\n0 error(s)",
        ),
        (
            list("acl-groups-allow", |n| format!("group{n}")),
            10_000,
            "\n0 error(s)",
        ),
        (
            list("acl-clients-allow", |n| {
                format!("10.1.{}.{}", n / 250, n % 250)
            }),
            10_000,
            "\n0 error(s)",
        ),
        (list("host", |n| format!("s{n}")), 2000, "\n0 error(s)"),
        (list("host", |n| format!("s{n}")), 3000, "exceed 64 MB"),
        (keys(2000), 1000, "\n0 error(s)"),
        (keys(2001), 1000, "more than 2000000 keys"),
        (String::new(), 10_001, "more than 10000 sections"),
    ] {
        let text = format!(
            "[DEFAULT]\n{defaults}{}",
            lines(n_profiles, |n| format!("[p{n}]"))
        );
        fs::write(folder.path().join("profiles"), text).unwrap();
        let check = [
            "check-config",
            "-C",
            "conf",
            "--defaults-file",
            "/dev/null",
            "--files-only",
        ];
        let printed = run_limited("x2gobroker", &check, folder.path());
        let first = defaults.lines().next();
        assert!(
            printed.contains(expected),
            "{first:?}, {n_profiles} profiles: {printed}"
        );
    }
}

#[test]
fn ca_with_a_full_list_issues_no_more_but_revokes() {
    let folder = tempfile::tempdir().unwrap();
    let ca = |arguments: &[&str]| {
        run_limited(
            "x2gobroker-ca",
            &[&["--dir", "ca"], arguments].concat(),
            folder.path(),
        )
    };
    ca(&["init", "--farm", "large"]);
    let label = "x".repeat(60);
    let line =
        |n: usize| format!("{n:032} agent s{n:06}.{label}.{label}.{label} 2999-01-01T00:00:00Z");
    let below = (pki::MAX_ISSUED_BYTES - 1) / (line(0).len() + 1);
    fs::write(folder.path().join("ca/issued.log"), lines(below, line)).unwrap();

    let issue = |name: &str| {
        ca(&[
            "issue",
            "--role",
            "agent",
            "--node",
            &format!("{name}.{label}.{label}.{label}"),
            "--out",
            name,
        ])
    };
    assert!(issue("last-one").starts_with("exit 0"));
    let refused = issue("too-many");
    assert!(
        refused.contains("has reached its limit of 6 MB"),
        "{refused}"
    );
    let revoked = ca(&["revoke", &format!("s000001.{label}.{label}.{label}")]);
    assert!(revoked.starts_with("exit 0"), "{revoked}");
}

#[test]
fn endless_configuration_of_an_agent_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let printed = run_limited(
        "x2gobroker-agentd",
        &["--config", "/dev/zero"],
        folder.path(),
    );
    assert!(printed.contains("is larger than 4 MB"), "{printed}");
}
