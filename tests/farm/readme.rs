//! The farm of two hosts in README.md, set up with the commands as they stand there.

use tests::lab::{Booted, CLIENT_HOST, Desktop, HostName, Lab, Login};

use crate::notices::assert_notified;
use crate::packaged_hosts::{boot, debian, share, shell, up, wait_until_ready};
use crate::versions::build;

#[test]
#[ignore = "creates a Debian system with a desktop"]
fn commands_of_the_readme_give_a_user_a_desktop() {
    follow_the_readme(&up(1, 1));
}

/// Sets up the hosts broker1 and s1, and logs a user in.
pub(crate) fn follow_the_readme(lab: &Lab) {
    let packages = share(lab, "new", &build());
    let system = debian("readme-system", "trixie", NEW_SYSTEM);
    let broker = boot(lab, HostName::broker(1), &system);
    let server = boot(lab, HostName::server(1), &system);

    let printed = shell(&broker, &format!("cd {packages}\n{}", commands_of_step(2)));
    let join = printed
        .lines()
        .rfind(|line| line.contains("x2gobroker-join"));
    let on_server = commands_of_step(3).replace("x2gobroker-join TOKEN", join.unwrap());
    shell(&server, &format!("cd {packages}\n{on_server}"));
    wait_until_ready(&broker, "s1");

    let on_client = commands_of_step(4);
    let (copy, client) = on_client.split_once("\nx2goclient --broker-url=").unwrap();
    let (broker_url, trust) = client.trim().split_once(' ').unwrap();
    allow_ssh(lab, &broker);
    lab.exec(CLIENT_HOST, "desk", &["sh", "-ec", copy]).unwrap();
    let login = Login {
        broker_url,
        ..Login::new("alice", "Desktop")
    };
    let mut desktop = Desktop::log_in_with(lab, login, &["--no-menu", trust]).unwrap();
    desktop.wait_until_seen("X2GO-alice").unwrap();
    assert_notified(&broker, &server, "alice", "mate-notification-daemon");
    assert_eq!(
        shell(&broker, "x2gobrokerctl doctor"),
        "No problems found.\n"
    );
    let found = shell(&server, "x2gobrokerctl doctor");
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

const MAKE_KEY: &str = r"
    mkdir -p .ssh
    printf 'Host broker1\nUser alice\nIdentityFile ~/key\nStrictHostKeyChecking no\n' >.ssh/config
    ssh-keygen -q -t ed25519 -N '' -f key
    cat key.pub";

/// Hosts of a lab can't download packages, and nobody answers the question of apt. Without manuals and
/// translations, the desktop is installed faster.
const NEW_SYSTEM: &str = r#"
    mmdebstrap --quiet --variant=important --include=openssh-server,curl --dpkgopt=force-unsafe-io \
        --dpkgopt='path-exclude=/usr/share/doc/*' --dpkgopt='path-exclude=/usr/share/help/*' \
        --dpkgopt='path-exclude=/usr/share/locale/*' --dpkgopt='path-exclude=/usr/share/man/*' "$1" "$2"
    cp /etc/resolv.conf "$2/etc"
    echo 'APT::Get::Assume-Yes "true";' >"$2/etc/apt/apt.conf.d/lab"
    chroot "$2" apt-get update
    chroot "$2" apt-get install --download-only x2goserver openssh-client libencode-locale-perl libnotify-bin \
        x11-utils xterm mate-desktop-environment
"#;
