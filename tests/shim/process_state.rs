//! Tests that the program, and the programs that it runs, inherit no process state of the caller.

use crate::sandbox::{BROKER, FILE, KEY, PROGRAM, ROOT, Sandbox, ok};

/// Expected output of the fake x2golistsessions, which prints its process state.
const CLEAN: &str = "\
program /usr/bin/x2golistsessions --all-servers
user 2001 groups 2001 2100
folder / mask 0077
environment HOME=/home/alice
environment LOGNAME=alice
environment USER=alice
environment PATH=/usr/bin:/bin
status SigBlk: 0000000000000000
status SigIgn: 0000000000000004
status CapPrm: 0000000000000000
status CapEff: 0000000000000000
status NoNewPrivs: 0
descriptors
0
1
2
255
input /dev/null
limits 1048576 0 1024 60 16384 4194304
oom 0
";

/// Runs a command as on Linux before 5.9, without close_range(2).
const OLD_KERNEL: &str = "
#include <errno.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>
int main(int argc, char **argv) {
    struct sock_filter rules[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, 0),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_close_range, 0, 1),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | ENOSYS),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
    };
    struct sock_fprog filter = {4, rules};
    return prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &filter) || execvp(argv[1], argv + 1);
}";

fn clean() -> crate::sandbox::Outcome {
    ok(CLEAN)
}

#[test]
#[ignore = "needs root"]
fn program_runs_as_user_with_clean_state() {
    let sandbox = Sandbox::up();
    // bash itself ignores SIGQUIT, and has a descriptor 255 while it reads a script.
    assert_eq!(sandbox.run(&["alice", "listsessions"]), clean());
    // listdesktops needs the user's other groups: desktops are shared with a group.
    let (sessions, desktops) = ("x2golistsessions --all-servers", "x2golistdesktops ");
    let expected = ok(&CLEAN.replace(sessions, desktops));
    assert_eq!(sandbox.run(&["alice", "listdesktops"]), expected);
}

#[test]
#[ignore = "needs root"]
fn hostile_environment_is_not_inherited() {
    let sandbox = Sandbox::up();
    sandbox.root_script(
        "mkdir -m 1777 /home/evil; cd /home/evil
         printf '#include <fcntl.h>\\n__attribute__((constructor)) static void f(void)\
         { open(\"/home/evil/loaded\", O_CREAT|O_WRONLY, 0666); }' >evil.c
         cc -shared -fPIC -o evil.so evil.c
         echo 'echo >/home/evil/sourced' >rc
         printf '#!/bin/sh\\necho >/home/evil/found\\n' >id; chmod 755 id",
    );
    let hostile = [
        "LD_PRELOAD=/home/evil/evil.so",
        "LD_AUDIT=/home/evil/evil.so",
        "LD_LIBRARY_PATH=/home/evil",
        "BASH_ENV=/home/evil/rc",
        "ENV=/home/evil/rc",
        "PATH=/home/evil:/usr/bin:/bin",
        "IFS=/",
        "HOME=/home/evil",
        "PERL5LIB=/home/evil",
        "PERL5OPT=-Mevil",
        "GCONV_PATH=/home/evil",
        "LOCALDOMAIN=evil",
        "RUST_BACKTRACE=full",
        "BASH_FUNC_id%%=() { echo >/home/evil/function; }",
        "SHELLOPTS=xtrace",
    ];
    // Check that the attack works on a program without setuid bit.
    let plain = sandbox.script(
        BROKER,
        "LD_PRELOAD=/home/evil/evil.so /bin/true; rm /home/evil/loaded",
    );
    assert_eq!(plain.code, Some(0), "{plain:?}");

    assert_eq!(
        sandbox.run_with_env(&hostile, &["alice", "listsessions"]),
        clean()
    );
    let desktops = sandbox.run_with_env(&hostile, &["alice", "listdesktops"]);
    assert!(desktops.stdout.starts_with("OK\nprogram "), "{desktops:?}");
    let traces =
        sandbox.root_script("cd /home/evil; ls loaded sourced found function 2>/dev/null || true");
    assert_eq!(traces, "");
}

#[test]
#[ignore = "needs root"]
fn extra_descriptors_are_not_inherited() {
    let sandbox = Sandbox::up();
    sandbox.root_script(&format!(
        "cc -x c -o /home/old-kernel - <<'END'\n{OLD_KERNEL}\nEND"
    ));
    // Root opens the descriptors and the caller inherits them, also one above its limit.
    let found = sandbox.root_script(&format!(
        "exec 7</etc/shadow 9<>/home/x 200</etc
         ulimit -Sn 100
         /home/old-kernel setpriv --reuid 990 --regid 990 --clear-groups {PROGRAM} alice listsessions"
    ));
    assert_eq!(found, clean().stdout);
}

#[test]
#[ignore = "needs root"]
fn closed_standard_descriptors_are_reopened() {
    let sandbox = Sandbox::up();
    let list = format!("exec {PROGRAM} alice listsessions <&- 2>&-");
    assert_eq!(sandbox.script(BROKER, &list), clean());
}

#[test]
#[ignore = "needs root"]
fn oom_protection_is_not_inherited() {
    let sandbox = Sandbox::up();
    let plain = sandbox.script(ROOT, "echo -500 >/proc/self/oom_score_adj");
    if plain.code != Some(0) {
        return tests::left_out::leave_out("root may not lower oom_score_adj here");
    }
    let found = sandbox.root_script(&format!(
        "echo -500 >/proc/self/oom_score_adj
         exec setpriv --reuid 990 --regid 990 --clear-groups {PROGRAM} alice listsessions"
    ));
    assert_eq!(found, clean().stdout);
}

#[test]
#[ignore = "needs root"]
fn alarm_survives_exec() {
    let sandbox = Sandbox::up();
    sandbox.root_script(
        "printf '#!/usr/bin/perl\nprint alarm(0), \"\\n\"' >/usr/bin/x2golistsessions.new
         chmod 755 /usr/bin/x2golistsessions.new
         mv /usr/bin/x2golistsessions.new /usr/bin/x2golistsessions",
    );
    let found = sandbox.run(&["alice", "listsessions"]);
    let left = found.stdout.strip_prefix("OK\n").unwrap().trim();
    let left: u32 = left.parse().unwrap();
    assert!((1..=60).contains(&left), "{left} s are left");
}

#[test]
#[ignore = "needs root"]
fn failed_switch_to_user_changes_nothing() {
    let sandbox = Sandbox::up();
    let add = sandbox.root_script(&format!(
        "setpriv --reuid 990 --regid 990 --clear-groups --bounding-set -setuid \
         {PROGRAM} alice addauthkey '{KEY}' {FILE} 2>&1 || echo $?"
    ));
    assert_eq!(
        add,
        "x2gobroker-agent: switching to the user: Operation not permitted (os error 1)\n71\n"
    );
    assert_eq!(sandbox.root_script("find /home -mindepth 2"), "");
}

/// Runs the program as root on a new terminal, and returns the terminal's output. `how` is
/// "leader" (the program leads the session), "job" (a job of an interactive shell) or "child".
fn run_on_terminal(sandbox: &Sandbox, how: &str, operands: &str) -> String {
    let call = match how {
        "leader" => format!("exec {PROGRAM} {operands}"),
        "job" => format!("set -m; {PROGRAM} {operands}; echo \"code $?\""),
        _ => format!("{PROGRAM} {operands}; echo \"code $?\""),
    };
    // Check that other programs can open the terminal.
    let call = format!("( : </dev/tty ) && echo there; {call}");
    sandbox.root_script(&format!(
        "SHELL=/bin/bash script --quiet --return --command '{call}' /dev/null </dev/null || echo \"ends with $?\""
    ))
}

#[test]
#[ignore = "needs root"]
fn controlling_terminal_is_not_inherited() {
    let sandbox = Sandbox::up();
    // Output and errors still appear on the terminal.
    let expected = format!("there\nOK\n{CLEAN}").replace("input", "255\ninput");
    let expected = expected.replace("255\n255\n", "255\n");
    for how in ["child", "job", "leader"] {
        let seen = run_on_terminal(&sandbox, how, "alice listsessions").replace('\r', "");
        let seen = seen.replace("code 0\n", "");
        assert_eq!(seen, expected, "{how}");
    }
    // The exit code is still reported.
    for how in ["child", "job"] {
        let seen = run_on_terminal(&sandbox, how, "root listsessions");
        assert!(
            seen.contains("no ordinary user") && seen.contains("code 255"),
            "{how}: {seen}"
        );
    }
    let seen = run_on_terminal(&sandbox, "leader", "root listsessions");
    assert!(
        seen.contains("no ordinary user") && seen.contains("ends with 255"),
        "{seen}"
    );
}

#[test]
#[ignore = "needs root"]
fn read_only_terminal_is_not_written() {
    let sandbox = Sandbox::up();
    let call = format!("{PROGRAM} alice ping 2>/dev/null 1</dev/tty; echo code $?");
    let seen = sandbox.root_script(&format!(
        "script --quiet --return --command '{call}' /dev/null </dev/null"
    ));
    assert_eq!(seen.replace('\r', ""), "code 71\n");
}

#[test]
#[ignore = "needs root"]
fn closed_standard_descriptors_do_not_corrupt_key_file() {
    let sandbox = Sandbox::up();
    let found = sandbox.script(
        BROKER,
        &format!("{PROGRAM} alice addauthkey '{KEY}' {FILE} <&- >&- 2>&-"),
    );
    assert_eq!(found.code, Some(0), "{found:?}");
    assert_eq!(
        sandbox.root_script("cat /home/alice/.x2go/authorized_keys"),
        format!("{KEY}\n")
    );
}

#[test]
#[ignore = "needs root"]
fn ignored_and_blocked_signals_are_reset() {
    let sandbox = Sandbox::up();
    let signals = ["--ignore-signal", "--block-signal"];
    assert_eq!(
        sandbox.run_with_env(&signals, &["alice", "listsessions"]),
        clean()
    );
}

#[test]
#[ignore = "needs root"]
fn low_soft_limits_are_reset() {
    let sandbox = Sandbox::up();
    let zero = "ulimit -Sf 0; ulimit -Sc 0; ulimit -Su 0; ulimit -Sn 4; ulimit -St 1;";
    let list = sandbox.script(BROKER, &format!("{zero} exec {PROGRAM} alice listsessions"));
    assert_eq!(list, clean());
    let add = format!("{zero} exec {PROGRAM} alice addauthkey '{KEY}' {FILE}");
    let add = sandbox.script(BROKER, &add);
    assert!(add.is_ok(), "{add:?}");
}

#[test]
#[ignore = "needs root"]
fn low_hard_limits_without_privilege_are_refused() {
    let sandbox = Sandbox::up();
    // In a container without CAP_SYS_RESOURCE, even root can't raise a hard limit.
    let add = sandbox.root_script(&format!(
        "exec setpriv --bounding-set -sys_resource bash -c \
         'ulimit -f 0; {PROGRAM} alice addauthkey \"{KEY}\" {FILE} 2>&1; echo $?'"
    ));
    assert_eq!(
        add,
        "x2gobroker-agent: resetting the caller's resource limits: \
         Operation not permitted (os error 1)\n71\n"
    );
    assert_eq!(sandbox.root_script("ls -A /home/alice"), "");
}

#[test]
#[ignore = "needs root"]
fn umask_of_caller_is_ignored() {
    let sandbox = Sandbox::up();
    let add = format!("umask 0; cd /home; exec {PROGRAM} alice addauthkey '{KEY}' {FILE}");
    let add = sandbox.script(BROKER, &add);
    assert!(add.is_ok(), "{add:?}");
    assert_eq!(
        sandbox.root_script("stat -c '%a %u %g' /home/alice/.x2go{,/authorized_keys}"),
        "700 2001 2001\n600 2001 2001\n"
    );
}

#[test]
#[ignore = "needs root"]
fn failed_write_of_answer_is_an_error() {
    let sandbox = Sandbox::up();
    let found = sandbox.script(BROKER, &format!("exec {PROGRAM} foo ping >/dev/full"));
    assert!(found.is_refusal(74, "can't write the answer"), "{found:?}");
}
