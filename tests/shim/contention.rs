//! Tests of concurrent edits of one key file.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use crate::sandbox::{BROKER, FILE, KEY, PROGRAM, ROOT, Sandbox};

#[test]
#[ignore = "needs root"]
#[expect(clippy::disallowed_methods, reason = "the test prints the duration")]
fn concurrent_edits_lose_no_lines() {
    let sandbox = Sandbox::up();
    // Add a hundred keys. Then remove them while adding a hundred others.
    let edit = |task: &str, first: usize, last: usize| {
        format!(
            "for n in $(seq {first} {last}); do
                 {PROGRAM} alice {task} \"ssh-ed25519 AAAA $n\" {FILE} &
                 all+=($!)
             done"
        )
    };
    let wait = "for pid in \"${all[@]}\"; do wait $pid || exit 1; done";
    let fill = sandbox.script(BROKER, &format!("{}\n{wait}", edit("addauthkey", 1, 100)));
    assert_eq!(fill.code, Some(0), "{fill:?}");

    let start = Instant::now();
    let both = format!(
        "{}\n{}\n{wait}",
        edit("delauthkey", 1, 100),
        edit("addauthkey", 101, 200)
    );
    let both = sandbox.script(BROKER, &both);
    println!("200 concurrent edits took {:?}", start.elapsed());
    assert_eq!(both.code, Some(0), "{both:?}");
    assert_eq!(both.stderr, "");

    let found = sandbox.root_script("cat /home/alice/.x2go/authorized_keys");
    let found: BTreeSet<&str> = found.lines().collect();
    let expected: Vec<String> = (101..=200)
        .map(|n| format!("ssh-ed25519 AAAA {n}"))
        .collect();
    assert_eq!(found, expected.iter().map(String::as_str).collect());
    assert_eq!(
        sandbox.root_script("ls -A /home/alice/.x2go"),
        "authorized_keys\n"
    );
}

#[test]
#[ignore = "needs root"]
#[expect(clippy::disallowed_methods, reason = "the wait is what is tested")]
fn held_lock_is_reported_before_agent_timeout() {
    let sandbox = Sandbox::up();
    assert!(sandbox.run(&["alice", "addauthkey", KEY, FILE]).is_ok());
    let start = Instant::now();
    let found = sandbox.script(
        ROOT,
        &format!(
            "exec 9</home/alice/.x2go/authorized_keys; flock 9
             exec setpriv --reuid 990 --regid 990 --clear-groups \
                 bash -c '{PROGRAM} alice delauthkey \"{KEY}\" {FILE}; exit $?'"
        ),
    );
    assert!(found.is_refusal(75, "locked"), "{found:?}");
    // RUN_TIMEOUT of the agent is 16 s.
    assert!(
        start.elapsed() < Duration::from_secs(16),
        "{:?}",
        start.elapsed()
    );
}

#[test]
#[ignore = "needs root"]
fn readers_never_see_a_partial_file() {
    let sandbox = Sandbox::up();
    let line = format!("ssh-rsa {} last", "A".repeat(3000));
    let torn = sandbox.root_script(&format!(
        "as() {{ setpriv --reuid $1 --regid $1 --clear-groups \"${{@:2}}\"; }}
         as 990 {PROGRAM} alice addauthkey 'ssh-rsa BBBB first' {FILE} >/dev/null
         (for n in $(seq 40); do
              as 990 {PROGRAM} alice addauthkey '{line}' {FILE}
              as 990 {PROGRAM} alice delauthkey '{line}' {FILE}
          done) >/dev/null &
         while kill -0 $! 2>/dev/null; do
             while read -r text; do
                 case $text in *first|*last) ;; *) echo \"torn: ${{#text}}\";; esac
             done <<<\"$(cat /home/alice/.x2go/authorized_keys)\"
         done
         wait"
    ));
    assert_eq!(torn, "");
}
