//! The recipes of docs/research.md with Debian's Slurm, and a desktop without an X11 session.

use std::fs;

use tests::lab::{Booted, Desktop, HostName, Login};

use crate::applications::{PAGE, as_alice, set_up, start_chromium, wait_for};
use crate::browser_desktop::user::User;
use crate::packaged_hosts::{
    ON_SERVER, boot, boot_installed, join_command, shell, start_x2goserver, system, up,
    wait_for_text, wait_until_ready,
};
use crate::site::BROKER;
use crate::week::host::Host;

#[test]
#[ignore = "needs root and X2Go software; all"]
fn application_runs_as_a_slurm_job_until_its_display_goes() {
    let lab = up(1, 1);
    let host = &set_up(&lab, "slurm-13");
    let node = &boot(&lab, HostName::server(1), &system("slurm-13"));
    follow_the_page(host, node);
    let user = &start_chromium(&lab);
    cancel_and_refuse(host, user);
    start_unwatched_and_move(host, node, user);
    cancel_when_the_display_goes(host, user);
    start_in_x2go_client_and_run_out_of_time(host, user);
}

fn follow_the_page(host: &Host<'_>, node: &Booted<'_>) {
    let page = include_str!("../../docs/research.md");
    let blocks = page.split("```").skip(1).step_by(2);
    let names = ["slurm.conf", "install.sh", "profile", "matlab.desktop"];
    for (name, block) in names.into_iter().zip(blocks) {
        let (_language, text) = block.split_once('\n').unwrap();
        fs::write(host.lab.shared().join(name), text).unwrap();
    }
    let launcher = include_str!("../../deploy/examples/slurm-application");
    fs::write(host.lab.shared().join("slurm-application"), launcher).unwrap();
    host.shell(&format!(
        "{SET_UP_SLURM} systemctl start slurmctld; {SET_UP_SERVER}"
    ));
    shell(
        node,
        &format!("{SET_UP_SLURM} systemctl start slurmd; {INSTALL_PROGRAM}"),
    );
    wait_for(host, "sinfo --noheader --format=%T", |it| it == "idle");
}

fn cancel_and_refuse(host: &Host<'_>, user: &User<'_>) {
    host.shell("scontrol update PartitionName=all State=DOWN");
    open(user);
    wait_until_told(host, "Slurm's reason: PartitionDown");
    wait_until_told(host, "is billed from its start");
    // Keys that were meant for another window cancel nothing.
    user.does("press('space', 'Return')");
    user.picture("slurm-waiting");
    host.shell("scontrol hold $(squeue --noheader --format=%i)");
    wait_until_told(host, "Slurm's reason: JobHeldAdmin");
    let listed = "runuser -l alice -c 'DISPLAY=:$(x2golistsessions | cut -d \\| -f 3) xdotool search --onlyvisible --pid $(pgrep -x yad)'";
    wait_for(host, listed, |windows| !windows.is_empty());
    user.does("see_window('MATLAB waits'), press('Tab', 'space'), see('has ended')");
    wait_for_jobs(host, "");

    host.shell("scontrol update PartitionName=all State=INACTIVE");
    user.does(&format!("visit('{PAGE}'), click('{PROFILE}')"));
    wait_until_told(host, "Required partition not available");
    user.does("see_window('has failed')");
    user.picture("slurm-refused");
    user.does("press('Escape'), see('has ended')");
}

fn start_unwatched_and_move(host: &Host<'_>, node: &Booted<'_>, user: &User<'_>) {
    host.shell("scontrol update PartitionName=all State=DOWN");
    open(user);
    wait_for_jobs(host, "PENDING 8 4:00:00");
    user.does("visit('about:blank')");
    wait_for(host, "x2golistsessions_root", |it| it.contains("|S|"));
    host.shell("scontrol update PartitionName=all State=UP");
    wait_until_told(host, "MATLAB runs on s1 as job");

    // The program takes longer than x2goagent waits for a window.
    user.does(&format!(
        "visit('{PAGE}'), click('Resume'), see_window('MATLAB')"
    ));
    user.does("press('Escape'), see_window('editor on s1'), type_in('browser')");
    wait_for_text(node, "cat /home/alice/typed", "browser");
    let mut client = open_in_x2go_client(host);
    client.wait_until_seen("editor on s1").unwrap();
    let typing = "xdotool search --onlyvisible --name editor.on windowfocus --sync mousemove --window %1 9 9 key x Return";
    client.run(&["sh", "-c", typing]).unwrap();
    wait_for_text(node, "cat /home/alice/typed", "browser\nx");
    wait_for_jobs(host, "RUNNING 8 4:00:00");
    as_alice(
        host,
        "x2goterminate-session $(x2golistsessions | cut -d '|' -f 2)",
    );
    wait_for_jobs(host, "");
    shell(node, "touch /run/is-quick");
}

/// A waiting job does not notice that by itself, and a published application gets no signal.
fn cancel_when_the_display_goes(host: &Host<'_>, user: &User<'_>) {
    host.shell("scontrol update PartitionName=all State=DOWN");
    let terminate = "x2goterminate-session $(x2golistsessions | cut -d '|' -f 2)";
    for end in [terminate, "pkill -KILL x2goagent"] {
        wait_for(host, "x2golistsessions_root", str::is_empty);
        user.does(&format!(
            "visit('{PAGE}'), click('published'), see_focus('Search applications')"
        ));
        user.does("type_in('matlab'), see_window('MATLAB waits')");
        wait_for_jobs(host, "PENDING 8 4:00:00");
        as_alice(host, end);
        wait_for_jobs(host, "");
    }
    wait_for(host, "x2golistsessions_root", str::is_empty);
    host.shell("scontrol update PartitionName=all State=UP");
}

fn start_in_x2go_client_and_run_out_of_time(host: &Host<'_>, user: &User<'_>) {
    let mut client = open_in_x2go_client(host);
    client.wait_until_seen("editor on s1").unwrap();
    user.does(&format!(
        "visit('{PAGE}'), click('Continue here'), desktop()"
    ));
    host.shell("scontrol update JobId=$(squeue --noheader --format=%i) TimeLimit=2");
    wait_until_told(host, "Save your work now. Slurm ends MATLAB in 1 min");
    wait_for_jobs(host, "RUNNING 8 2:00");
    user.does("see_window('MATLAB ends soon')");
    wait_until_told(host, "DUE TO TIME LIMIT");
}

fn open(user: &User<'_>) {
    user.does(&format!(
        "visit('{PAGE}'), click('{PROFILE}'), see_window('MATLAB waits')"
    ));
}

fn open_in_x2go_client<'a>(host: &Host<'a>) -> Desktop<'a> {
    let options = ["--no-menu", "--sessionid=matlab"];
    Desktop::log_in_with(host.lab, Login::new("alice", ""), &options).unwrap()
}

fn wait_for_jobs(host: &Host<'_>, expected: &str) {
    wait_for(host, "squeue --noheader --format='%T %C %l'", |it| {
        it == expected
    });
}

fn wait_until_told(host: &Host<'_>, text: &str) {
    wait_for(host, "cat /home/alice/told", |told| told.contains(text));
}

#[test]
#[ignore = "needs root and X2Go software; preview"]
fn gnome_without_an_x11_session_is_named_and_avoided() {
    let lab = up(1, 1);
    let first = &boot_installed(
        &lab,
        BROKER,
        "gnome-testing",
        &["common", "ca", "daemon", "agent"],
    );
    let second = &boot_installed(&lab, HostName::server(1), "gnome-testing", ON_SERVER);
    start_x2goserver(first);
    shell(first, OFFER_GNOME_AND_MATE);
    shell(second, &join_command(first, "--role agent --any-node"));
    let doctor = "x2gobrokerctl doctor || :";
    let cause = "session profiles start programs here that are not installed: an X11 session of GNOME (this version runs only on Wayland";
    let found = wait_for_text(first, doctor, &format!("broker1, s1: {cause}"));
    println!("{found}");
    assert!(!found.contains("MATE"), "{found}");
    let check = |profile: &str| format!("x2gobrokerctl check-login alice --profile {profile} || :");
    println!("{}", wait_for_text(first, &check("gnome"), cause));
    let checked = wait_for_text(first, &check("farm"), "works");
    assert!(!checked.contains("X11"), "{checked}");

    shell(second, "apt-get install --yes gnome-session-flashback");
    wait_for_text(first, doctor, &format!("broker1: {cause}"));
    wait_for_text(
        first,
        &format!("{{ {doctor}; }} | grep -c 's1: session prof' || :"),
        "0",
    );
    wait_until_ready(first, "s1");
    for user in ["alice", "bob", "carol"] {
        let form = format!("task=selectsession&sid=gnome&user={user}&password=pw-{user}");
        let answer = shell(
            first,
            &format!("curl -sSk -d '{form}' https://localhost:8443/plain/"),
        );
        assert!(answer.contains("SERVER:s1"), "{answer}");
    }
}

const PROFILE: &str = "MATLAB, 8 cores, 4 hours";

const OFFER_GNOME_AND_MATE: &str = r"
    printf '[gnome]\ncommand=GNOME\nkdrive=yes\nhost=@all\n' >>/etc/x2go/broker/x2gobroker-sessionprofiles.conf
    x2gobroker-setup";

/// Both hosts have the same key for munge, from their system. Slurm can't use their control groups.
const SET_UP_SLURM: &str = r"
    cat /lab/slurm.conf - >/etc/slurm/slurm.conf <<END
ClusterName=lab
SlurmctldHost=broker1
SlurmUser=slurm
StateSaveLocation=/var/lib/slurm/slurmctld
SlurmdSpoolDir=/var/lib/slurm/slurmd
SlurmctldPidFile=/run/slurmctld/slurmctld.pid
SlurmdParameters=config_overrides
ProctrackType=proctrack/pgid
MpiDefault=none
NodeName=s1 CPUs=8
PartitionName=all Nodes=s1 Default=YES
END
    echo CgroupPlugin=disabled >/etc/slurm/cgroup.conf
    systemctl start dbus munge;";

/// Test hosts have no documents. The script in front of yad records what users are told.
const SET_UP_SERVER: &str = r#"
    install -D /lab/slurm-application /usr/share/doc/x2gobroker-agent/examples/slurm-application
    sh -e /lab/install.sh
    cp /lab/matlab.desktop /etc/x2go/applications
    printf '%s\n' print=false fstunnel=false | cat /lab/profile - >>/etc/x2go/broker/x2gobroker-sessionprofiles.conf
    printf '%s\n' '#!/bin/sh' 'echo $* >>~/told' 'exec /usr/bin/yad "$@"' | install /dev/stdin /usr/local/bin/yad"#;

const INSTALL_PROGRAM: &str = r#"
    printf '%s\n' '#!/bin/sh' '[ -e /run/is-quick ] || sleep 60' \
        'exec xterm -T "editor on $(hostname)" -e sh -c "cat >~/typed"' | install /dev/stdin /usr/local/bin/matlab"#;
