//! A healthy farm on which most users cancel their login: nothing may be reported, and an idle agent must stay cheap.

use std::thread;
use std::time::Duration;

use tests::lab::{Booted, CLIENT_HOST, HostName};
use tests::soak;
use tests::wait::{Progress, now, wait_until};

use crate::packaged_hosts::{
    ON_BROKER, ON_SERVER, boot_installed, form_farm, join_command, on_all, shell, up,
};
use crate::versions::share_optimised;

#[test]
#[ignore = "needs root and X2Go software; all"]
fn users_who_cancel_raise_no_alarm_and_an_idle_agent_needs_at_most_one_percent() {
    let lab = up(1, 3);
    let optimised = share_optimised(&lab, "x2gobroker-agentd");
    let boot = |name, packages| boot_installed(&lab, name, "ready-12", packages);
    let broker = boot(HostName::broker(1), ON_BROKER);
    let [s1, s2, idle] = [1, 2, 3].map(|number| boot(HostName::server(number), ON_SERVER));
    on_all(&[&broker, &s1, &s2], |host| drop(shell(host, ADD_USERS)));
    form_farm(&[&broker], &[&s1, &s2, &idle]);
    shell(
        &broker,
        &join_command(&broker, "--role operator --node broker1"),
    );
    shell(
        &idle,
        &format!("install {optimised} /usr/sbin; systemctl restart x2gobroker-agentd"),
    );
    shell(&broker, PREPARE_BROKER);

    // Some problems are reported only after ten minutes.
    let seconds = soak::size(720, 1800);
    // While the farm had no server yet, its profile had a real problem.
    wait_until(|| Progress::retry(broker.exec(&["x2gobrokerctl", "doctor"])));
    let solved = || [&broker, &s1, &s2, &idle].map(|host| shell(host, SOLVED));
    let solved_before = solved();
    let begun = now();
    let before = cpu_seconds(&idle);
    let mut n_cancelled = 0;
    let mut n_sessions = 0;
    for round in (0..).take_while(|_| begun.elapsed().as_secs() < seconds) {
        let user = format!("user{}", round % N_USERS);
        if round % 5 == 4 {
            let script = ["sh", "-c", include_str!("log-in.sh"), "log-in.sh", &user];
            let result = lab.exec(CLIENT_HOST, "desk", &script).unwrap();
            assert!(result.ends_with("works\n"), "{user}: {result}");
            n_sessions += 1;
        } else {
            let form = format!("task=selectsession&sid=farm&user={user}&password=pw-{user}");
            let answer = shell(
                &broker,
                &format!("curl -sS -d '{form}' http://broker1:8080/plain/"),
            );
            assert!(answer.contains("SERVER:s"), "{user}: {answer}");
            n_cancelled += 1;
        }
        assert_eq!(
            shell(&broker, "x2gobrokerctl doctor || :"),
            "No problems found.\n"
        );
        thread::sleep(BETWEEN_USERS);
    }
    let after = cpu_seconds(&idle);
    let [agent, tasks, systemd] =
        [0, 1, 2].map(|idx| 100.0 * (after[idx] - before[idx]) / begun.elapsed().as_secs_f64());
    println!(
        "{n_cancelled} users cancelled, {n_sessions} got sessions in {:.0?}",
        begun.elapsed()
    );
    println!(
        "of a core: the idle agent {agent:.2} %, its tasks {tasks:.2} %, systemd {systemd:.2} %"
    );
    assert_eq!(solved(), solved_before, "a problem has come and gone");
    assert!(agent + tasks <= 1.0);
}

/// Returns the CPU time of the agent, of its tasks, and of systemd, which starts these.
fn cpu_seconds(server: &Booted<'_>) -> Vec<f64> {
    let script = "cd /sys/fs/cgroup
        sed -sn 's/^usage_usec //p' system.slice/x2gobroker-agentd.service/cpu.stat system.slice/*task.slice/cpu.stat init.scope/cpu.stat";
    let used = shell(server, script);
    used.lines()
        .map(|line| line.parse::<f64>().unwrap() / 1e6)
        .collect()
}

const N_USERS: u32 = 31;
const BETWEEN_USERS: Duration = Duration::from_secs(15);

const SOLVED: &str = "journalctl -o cat -u 'x2gobroker-*' | grep -a 'solved: ' || :";

const ADD_USERS: &str = "
    for user in $(seq -f user%g 0 30); do
        useradd --create-home --shell /bin/bash $user
    done
    seq -f user%g 0 30 | sed 's/.*/&:pw-&/' | chpasswd --crypt-method SHA256";

const PREPARE_BROKER: &str = "
    sed -i 's/^usebrokerpass=.*/broker-session-autologin=true/' /etc/x2go/broker/x2gobroker-sessionprofiles.conf
    systemctl restart x2gobroker-daemon
    x2gobrokerctl drain s3";
