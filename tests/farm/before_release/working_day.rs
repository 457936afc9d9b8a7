//! Long sound in Chromium and Firefox, and a large file. The figures need an idle machine.

use std::thread;
use std::time::Duration;

use tests::lab::{Booted, CLIENT_HOST, Desktop, Lab, Login, debian};
use tests::soak;
use tests::wait::{Progress, now, wait_for, wait_until};

use crate::browser_desktop::files::wait_until_equal;
use crate::browser_desktop::sound::{
    Speaker, USE_SPEAKER, check_silence_and_beep, play, with_sound,
};
use crate::browser_desktop::user::User;
use crate::browser_desktop::{
    PROFILES, SERVER, in_session, open_office, up_on_debian_12, up_with, wait_until_typed,
};
use crate::packaged_hosts::{shell, system};
use crate::site::{BROKER, LabSite};

const FILES: &str = "name=Office\nbroker-browser-files=both";

#[test]
#[ignore = "needs root and X2Go software; all"]
fn sound_of_pipewire_is_on_time_in_chromium() {
    let site = up_on_debian_12(1, &with_sound(), replace_pulseaudio);
    let speaker = Speaker::start(&site.lab);
    listen(&site, speaker, &User::with_chromium(&site.lab), "Chromium");
}

#[test]
#[ignore = "needs root and X2Go software; all"]
fn sound_of_pulseaudio_is_on_time_in_firefox() {
    let system = system("browsers-13");
    let site = up_on_debian_12(1, &with_sound().replace("name=Office", FILES), |_| {});
    let speaker = Speaker::start(&site.lab);
    let client = site.lab.boot_system(CLIENT_HOST, &system).unwrap();
    let hosts = format!("echo {} brokers >>/etc/hosts", Lab::address(BROKER));
    shell(&client, &format!("{hosts}; {USE_SPEAKER}"));
    let user = User::start(&site.lab, "firefox", |argv| client.command(argv).unwrap());
    listen(&site, speaker, &user, "Firefox");
    download_in_firefox(&site, &client, &user);
}

fn listen(site: &LabSite, mut speaker: Speaker, user: &User<'_>, browser: &str) {
    open_office(user);
    wait_until_typed(site, "");
    // The second tone is measured, which follows the first one without a pause.
    let mut measure = |when: &str, pitch: u32, seconds: u64| {
        user.does("click_desktop(50, 50)");
        let player = play(site, &format!("220:{seconds} {pitch}:5"));
        let played: f64 = wait_for(Duration::from_secs(2 * seconds + 60), || {
            let lines = player.log_lines(&[&format!("{pitch} ")]);
            Progress::retry(lines.concat().split(' ').nth(1).unwrap_or_default().parse())
        })
        .unwrap();
        let delay = 1000.0 * (speaker.heard(pitch) - played);
        println!("FIGURE delay in {browser} {when}: {delay:.0} ms");
        delay
    };
    measure("at first", 440, 5);
    user.does("reload()");
    measure("after a reload", 660, 5);
    let by_id = ["--no-menu", "--sessionid=office"];
    let mut client = Desktop::log_in_with(&site.lab, Login::new("alice", ""), &by_id).unwrap();
    client.wait_until_seen("X2GoAgent").unwrap();
    user.does("click('Open it here'), desktop()");
    drop(client);
    measure("after a visit to X2Go Client", 880, 5);
    thread::scope(|scope| {
        scope.spawn(|| {
            for (host, program) in [
                (SERVER, "pulseaudio|pipewire"),
                (BROKER, "x2gobroker-daem"),
                (CLIENT_HOST, "chromium|firefox|Isolated"),
            ] {
                site.script(
                    host,
                    &format!("sleep 3; pkill -STOP '{program}'; sleep 1; pkill -CONT '{program}'"),
                );
            }
        });
        measure("after stalls of a second", 1320, 20);
    });
    assert!(measure("after a long tone", 1100, soak::size(60, 600)) < 400.0);
    check_silence_and_beep(site, &mut speaker, 1540);
}

fn replace_pulseaudio(lab: &Lab) {
    lab.unpack(SERVER, &debian::fetch(&PIPEWIRE).unwrap())
        .unwrap();
    lab.exec(SERVER, "root", &["rm", "/usr/bin/pulseaudio"])
        .unwrap();
}

/// The file is too large for the page's memory.
fn download_in_firefox(site: &LabSite, client: &Booted<'_>, user: &User<'_>) {
    let sum = in_session(site, "head -c 20M /dev/urandom | tee ~/large | sha256sum");
    user.does("click('Files'), click('large'), see('Downloaded.')");
    wait_until(|| {
        let found = shell(
            client,
            "cat /root/Downloads/large /root/large 2>&- | sha256sum",
        );
        Progress::when(found.trim() == sum.trim(), || found)
    });
    assert_eq!(site.logged(BROKER, &["a browser shows a desktop"]).len(), 3);
}

#[test]
#[ignore = "needs root and X2Go software, and up to 7 GB of memory; all"]
fn large_file_goes_up_and_down_while_the_user_types() {
    let site = &up_with(1, &PROFILES.replace("name=Office", FILES), |lab| {
        for (host, folder) in [(SERVER, "/home/alice/Desktop"), (CLIENT_HOST, "/tmp")] {
            let mount = format!("mkdir -p {folder}; mount -t tmpfs -o size=9g large {folder}");
            lab.exec(host, "root", &["sh", "-ec", &mount]).unwrap();
        }
    });
    // Far more than the browser may grow.
    let size = soak::size("600MB", "2GB");
    site.script(
        CLIENT_HOST,
        &format!("head -c {size} /dev/urandom >/tmp/large"),
    );
    let user = User::with_chromium(&site.lab);
    open_office(&user);
    wait_until_typed(site, "");
    user.does("devices.accept_downloads(), see('Files')");
    watch(site, &user, "devices.drop('large')", "Uploaded");
    wait_until_equal(site, "/tmp/large", "Desktop/large");
    site.script(CLIENT_HOST, "rm /tmp/large");
    watch(
        site,
        &user,
        "click('Files'), click('Desktop/'), click('large')",
        "Downloaded",
    );
    wait_until_equal(site, "/tmp/downloads/large", "Desktop/large");
}

/// Begins a transfer, and types until the page says `done`.
fn watch(site: &LabSite, user: &User<'_>, begin: &str, done: &str) {
    let megabytes = |host, pattern: &str| -> u64 {
        let sum = format!(
            "for pid in $(pgrep -f '{pattern}'); do grep RssAnon /proc/$pid/status || true; done"
        );
        let lines = site.script(host, &sum);
        lines
            .split_whitespace()
            .filter_map(|word| word.parse::<u64>().ok())
            .sum::<u64>()
            / 1000
    };
    let memory = || {
        [
            megabytes(BROKER, "x2gobroker-daemo[n]"),
            megabytes(CLIENT_HOST, "chromiu[m]"),
        ]
    };
    let before = memory();
    let mut most = before;
    let mut echoes = Vec::new();
    let begun = now();
    user.does(&format!("{begin}, see('% of'), click_desktop(50, 50)"));
    wait_for(Duration::from_secs(1200), || {
        echoes.push(user.does("devices.time_of_echo()").parse::<u32>().unwrap());
        let used = memory();
        most = std::array::from_fn(|at| most[at].max(used[at]));
        let text = user.does("text()");
        Progress::when(text.contains(done), || text)
    })
    .unwrap();
    echoes.sort_unstable();
    let (median, slowest) = (echoes[echoes.len() / 2], echoes[echoes.len() - 1]);
    println!(
        "FIGURE {done} after {:.0?}; echo {median} ms, at most {slowest} ms",
        begun.elapsed()
    );
    println!("FIGURE MB of broker and browser: {before:?} before, at most {most:?}");
    assert!(median < 200 && most[0] < before[0] + 20 && most[1] < before[1] + 300);
}

const PIPEWIRE: [&str; 7] = [
    "liblua5.3-0",
    "libpipewire-0.3-0",
    "libpipewire-0.3-modules",
    "libspa-0.2-modules",
    "libwireplumber-0.4-0",
    "pipewire-bin",
    "wireplumber",
];
