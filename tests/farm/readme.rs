//! The first farm in README.md, set up with the commands as they stand there.

use tests::lab::{Booted, CLIENT_HOST, Desktop, HostName, Lab, Login};
use tests::wait::{Progress, wait_until};

use crate::notices::assert_notified;
use crate::packaged_hosts::{boot, shell, start_x2goserver, system, up, wait_until_ready};
use crate::repository::{self, URL, from_the_lab};
use crate::{keys_and_tokens, second_broker, separate_accounts, tasks};

#[test]
#[ignore = "needs root and X2Go software"]
fn commands_of_the_readme_give_a_user_a_desktop() {
    follow_the_readme(&up(2, 1), "readme-13", Mate::Small);
}

/// How much of the desktop the first host gets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mate {
    /// What the README's command installs.
    Complete,
    /// Installed beforehand, without the 400 packages that it only recommends.
    Small,
}

/// Sets up the first host, logs a user in, and adds a server, and a broker if the lab has another. Then follows the keys
/// up to a purge.
pub(crate) fn follow_the_readme(lab: &Lab, system_name: &str, mate: Mate) {
    let _web_server = repository::serve(lab);
    let system = system(system_name);
    let first = boot(lab, HostName::broker(1), &system);
    start_x2goserver(&first);
    if mate == Mate::Small {
        shell(&first, &format!("apt-get install --yes {SMALL_MATE}"));
    }
    let server = boot(lab, HostName::server(1), &system);
    // Step 1 builds the packages, which the repository of the lab already has.
    let [on_first, on_client, on_server] = [2, 3, 4].map(commands_of_step);
    assert_eq!(
        [&on_first, &on_client, &on_server].map(|step| step.trim().lines().count()),
        [2; 3]
    );

    let printed = run_beside_packages(&first, "target/package", &on_first);
    wait_until_ready(&first, "broker1");

    let (copy, client) = on_client.split_once("\nx2goclient --broker-url=").unwrap();
    let (broker_url, trust) = client.trim().split_once(' ').unwrap();
    allow_ssh(lab, &first);
    shell(&first, DELAY_THE_NEXT_START);
    lab.exec(CLIENT_HOST, "desk", &["sh", "-ec", copy]).unwrap();
    let login = Login {
        broker_url,
        ..Login::new("alice", "Desktop")
    };
    let mut desktop = Desktop::log_in_with(lab, login, &["--no-menu", trust]).unwrap();
    desktop.wait_until_seen("X2GO-alice").unwrap();
    wait_until(|| Progress::retry(first.exec(&["sh", "-ec", START_NOTIFICATIONS])));
    assert_notified(&first, &first, "alice", "mate-notification-daemon");
    assert_healthy(&first);
    let checked = shell(&first, "! x2gobrokerctl check-login no-such-user");
    assert!(checked.contains("the name that `id` accepts"), "{checked}");

    // A second installation of the desktop would only take time.
    let join = printed
        .lines()
        .rfind(|line| line.contains("x2gobroker-join"));
    let on_server = on_server.replace("x2gobroker-join TOKEN", join.unwrap());
    let on_server = on_server.replace(" mate-desktop-environment", "");
    run_beside_packages(&server, ".", &on_server);
    wait_until_ready(&first, "s1");
    assert_healthy(&server);

    // Here, because installing hosts for another test would take minutes.
    for host in [&first, &server] {
        let add_repository = format!("wget -qO- {URL}/install.sh | sh -s");
        shell(host, &from_the_lab(&add_repository));
    }
    tasks::check_tasks(&first, &server);
    separate_accounts::check_both_directions(&first);
    check_journal_limit(&first);
    check_package_scripts(lab, &first, &server);
    if let Some(name) = lab.brokers().get(1) {
        let second = boot(lab, *name, &system);
        let install = "apt-get install ./x2gobroker-{ca,common,daemon}_*.deb";
        run_beside_packages(&second, ".", install);
        second_broker::check_copy(&first, &second);
    }
    keys_and_tokens::check_life_cycle(&first, &server);
}

/// Runs commands in root's shell, with the package files in a folder, and answers apt's question.
fn run_beside_packages(host: &Booted<'_>, folder: &str, commands: &str) -> String {
    let script = format!(
        "cd /root; mkdir -p {folder}; cp /lab/repository/apt/*_all.deb /lab/repository/apt/*_amd64.deb {folder}
        echo 'APT::Get::Assume-Yes \"true\";' >/etc/apt/apt.conf.d/yes
        bash -ec '{commands}'
        rm {folder}/*.deb /etc/apt/apt.conf.d/yes"
    );
    shell(host, &script)
}

/// The rate limit of the host drops no audit record.
fn check_journal_limit(first: &Booted<'_>) {
    shell(first, FLOOD_THE_JOURNAL);
    let count = || {
        shell(
            first,
            r#"journalctl -u x2gobroker-daemon | grep -c '"authentication".*"user":"carol"' || :"#,
        )
    };
    wait_until(|| Progress::when(count() == "40\n", count));
    shell(
        first,
        "rm -r /run/systemd/journald.conf.d; systemctl restart systemd-journald",
    );
}

/// An update leaves a service running that would not start again, and a reinstallation restores what a removal has undone.
/// In between, X2Go Client starts sessions as on any server.
fn check_package_scripts(lab: &Lab, first: &Booted<'_>, server: &Booted<'_>) {
    for (host, package, unit, file) in [
        (first, "daemon", "daemon", "x2gobroker.conf"),
        (server, "agent", "agentd", "x2gobroker-agentd.toml"),
    ] {
        let pid = || {
            shell(
                host,
                &format!("systemctl show --property MainPID x2gobroker-{unit}"),
            )
        };
        let before = pid();
        shell(host, &format!("echo nonsense >>/etc/x2go/{file}"));
        let printed = shell(
            host,
            &format!("! apt-get reinstall --yes x2gobroker-{package} 2>&1"),
        );
        assert!(
            printed.contains("is not restarted") && printed.contains(file),
            "{printed}"
        );
        assert_eq!(pid(), before);
        shell(
            host,
            &format!("sed -i '$d' /etc/x2go/{file}; dpkg --configure x2gobroker-{package}"),
        );
        assert_ne!(pid(), before);
    }
    // Newer versions of sshd print their keywords with capitals.
    let settings = || shell(server, "sshd -T | grep -i ^authorizedkeys").to_lowercase();
    let before = settings();
    let typo = "/etc/ssh/sshd_config.d/typo.conf";
    let said = shell(
        server,
        &format!("echo nonsense >{typo}; dpkg --remove x2gobroker-agent 2>&1; rm {typo}"),
    );
    assert!(said.contains("sshd is not reloaded"), "{said}");
    assert_ne!(settings(), before);
    start_x2goserver(server);
    let mut desktop = Desktop::log_in_without_broker(lab, HostName::server(1), "bob").unwrap();
    desktop.wait_until_seen("XTerm").unwrap();
    shell(server, "pkill -u bob x2goagent");
    drop(desktop);
    // The agent's account must not choose where sshd looks for keys.
    shell(
        server,
        "echo %h/chosen >>/var/lib/x2gobroker-agent/key-files",
    );
    shell(server, "apt-get install --yes x2gobroker-agent");
    assert_eq!(settings(), before);
    shell(
        server,
        "echo 'AuthorizedKeysFile .ssh/other' >/etc/ssh/sshd_config.d/50-site.conf",
    );
    let followed = "authorizedkeysfile .ssh/other %h/.x2go/authorized_keys\n";
    wait_until(|| Progress::when(settings().contains(followed), settings));
    shell(
        server,
        "rm /var/lib/x2gobroker-agent/key-files; systemctl restart x2gobroker-agentd",
    );
    wait_until_ready(first, "s1");
}

#[track_caller]
fn assert_healthy(host: &Booted<'_>) {
    let found = shell(host, "x2gobrokerctl doctor");
    assert!(found.ends_with("No problems found.\n"), "{found}");
}

/// Returns the block of commands in an item of the numbered list.
fn commands_of_step(number: u8) -> String {
    let readme = include_str!("../../README.md");
    let (_, step) = readme.split_once(&format!("\n{number}. ")).unwrap();
    let block = step.split("```").nth(1).unwrap();
    Vec::from_iter(block.lines().map(str::trim)).join("\n")
}

/// Lets the user of the client host log in to the broker host without questions.
fn allow_ssh(lab: &Lab, broker: &Booted<'_>) {
    let key = lab.exec(CLIENT_HOST, "desk", &["sh", "-ec", MAKE_KEY]);
    let install = format!(
        "mkdir -p ~alice/.ssh; echo '{}' >~alice/.ssh/authorized_keys",
        key.unwrap().trim()
    );
    shell(broker, &install);
}

/// As on a busy server. With its default settings, x2goserver forgets such a session.
const DELAY_THE_NEXT_START: &str = r"
    cd /usr/lib/x2go/extensions/pre-start.d
    printf '#!/bin/sh\nif mkdir /tmp/delayed 2>/dev/null; then sleep 15; fi\n' >100_delay
    chmod 755 100_delay";

const FLOOD_THE_JOURNAL: &str = r"
    mkdir /run/systemd/journald.conf.d
    printf '[Journal]\nRateLimitBurst=2\nRateLimitIntervalSec=600\n' >/run/systemd/journald.conf.d/low.conf
    systemctl restart systemd-journald
    yes https://broker1:8443/plain/ | head -n 40 |
        wget -qi- -O- --no-check-certificate --post-data 'task=listsessions&user=carol&password=pw-carol'";

const SMALL_MATE: &str =
    "--no-install-recommends mate-desktop-environment mate-notification-daemon";

/// MATE starts this service on demand. If that takes more than a few seconds, a message gets a window instead.
const START_NOTIFICATIONS: &str = r#"
    bus=$(grep -z ^DBUS_SESSION_BUS_ADDRESS= "/proc/$(pgrep -ox mate-panel)/environ" | tr -d '\0')
    runuser -u alice -- env "$bus" dbus-send --print-reply --dest=org.freedesktop.Notifications \
        /org/freedesktop/Notifications org.freedesktop.Notifications.GetServerInformation"#;

const MAKE_KEY: &str = r"
    mkdir -p .ssh
    printf 'Host broker1\nUser alice\nIdentityFile ~/key\nStrictHostKeyChecking no\n' >.ssh/config
    ssh-keygen -q -t ed25519 -N '' -f key
    cat key.pub";
