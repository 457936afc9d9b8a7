//! Files between a browser and a desktop.

use tests::lab::CLIENT_HOST;
use tests::wait::{Progress, wait_until};

use super::user::User;
use super::{FRONT_DOOR, PROFILES, SERVER, in_session, open_office, up_with};
use crate::site::LabSite;

#[test]
#[ignore = "needs root and X2Go software"]
fn files_go_up_and_down_and_failures_leave_nothing_behind() {
    let site = up_with(1, &profiles_with_files(), |lab| {
        lab.exec(SERVER, "root", &["sh", "-ec", HOME]).unwrap();
    });
    site.script(CLIENT_HOST, LOCAL_FILES);
    let user = User::with_chromium(&site.lab);
    open_office(&user);
    let on_desktop = || in_session(&site, "cd ~/Desktop; LC_ALL=C ls -A; cat notes");

    user.does(r#"devices.accept_downloads(), see('Files'), devices.drop('large', 'empty', """a 'b' "c" <img src=x>""")"#);
    wait_until_equal(&site, "/tmp/large", "Desktop/large");
    user.does("devices.drop('notes'), see('A file with this name exists.')");
    let first =
        user.does("'exists' in js('return document.querySelector(`#transfers li`).innerText')");
    assert_eq!(first, "True", "finished transfers must not be above it");
    user.picture("files-question");
    user.does("click('Keep it'), see('The existing file was kept.')");
    let names = "a 'b' \"c\" <img src=x>\nempty\nlarge\nnotes\n";
    assert_eq!(on_desktop(), format!("{names}old"));
    user.does("devices.drop('notes'), click('Replace')");
    wait_until_equal(&site, "/tmp/notes", "Desktop/notes");

    // Each of these would replace the notes.
    site.script(CLIENT_HOST, "truncate -s 100G /tmp/notes");
    user.does("devices.drop('notes'), click('Replace'), see('No space left on device.')");
    assert_eq!(on_desktop(), format!("{names}new"));
    site.script(SERVER, "mount -o remount,size=100g /home/alice/Desktop");
    user.does("devices.drop('notes'), click('Replace'), see('% of 107 GB'), click('Cancel'), see('Cancelled.')");
    user.does("devices.drop('notes'), click('Replace'), see('% of 107 GB')");
    user.does("js('window.oldCanvas = document.querySelector(`#screen canvas`)')");
    site.script(SERVER, "pkill -KILL -f '/x2gobroker-scree[n]$'");
    user.does("wait(lambda: js('return !oldCanvas.isConnected'), 'the loss'), desktop()");
    user.does("see('% of 107 GB'), click('Cancel'), wait(lambda: '% of' not in text(), 'the end')");
    assert_eq!(on_desktop(), format!("{names}new"));

    user.does("reload(), see('Files')");
    user.does("click('Files'), see('/home/alice'), see('Desktop/')");
    user.does("click('private'), see('Permission denied')");
    user.does("click('caf\\ufffd.html')");
    wait_until_equal(&site, "/tmp/downloads/caf*", "caf*");
    user.does("click('Desktop/'), see('notes')");
    assert_eq!(
        user.does("devices.entries()"),
        r#"["a 'b' \"c\" <img src=x>", "empty", "large", "notes"]"#
    );
    user.does("click('large')");
    user.pictures("files");
    wait_until_equal(&site, "/tmp/downloads/large", "Desktop/large");
    user.does("devices.choose_folder('folder'), see('folder/')");
    wait_until_equal(&site, "/tmp/folder/sub/file", "Desktop/folder/sub/file");

    // The other profile does not allow files.
    user.does(&format!(
        "visit('{FRONT_DOOR}'), click('Full screen'), desktop()"
    ));
    user.does("devices.drop('empty'), see('does not accept files')");
    assert!(!user.does("text()").contains("Files"));

    assert_eq!(user.does("devices.count_stored_files()"), "1");
    user.does("click('Log out')");
    user.does(
        "see('Password'), wait(lambda: devices.count_stored_files() == 0, 'an empty storage')",
    );
}

pub(crate) fn profiles_with_files() -> String {
    PROFILES.replace("name=Office", "name=Office\nbroker-browser-files=both")
}

/// Waits until a file of the client equals one in alice's home folder.
#[track_caller]
pub(crate) fn wait_until_equal(site: &LabSite, local: &str, remote: &str) {
    wait_until(|| {
        let here = site.script(CLIENT_HOST, &format!("cat {local} 2>&1 | sha256sum"));
        let there = in_session(site, &format!("cat ~/{remote} 2>&1 | sha256sum"));
        Progress::when(here == there, || format!("{here} and {there}"))
    });
}

/// The shell prints text, the desktop has little space, a name is not UTF-8, and a file is only for root.
const HOME: &str = r#"
cd /home/alice
echo 'echo Welcome' >.bashrc
mkdir Desktop
mount -t tmpfs -o size=20m,mode=700,uid=2001,gid=2001 desktop Desktop
printf old >Desktop/notes
echo '<script>alert(1)</script>' >"$(printf 'caf\351.html')"
chown -R alice: .
install -m 600 /etc/hostname private"#;

/// The large file is too large for the page's memory.
const LOCAL_FILES: &str = r#"
cd /tmp
head -c 17M /dev/urandom >large
printf new >notes
touch empty "a 'b' \"c\" <img src=x>"
mkdir -p folder/sub
echo text >folder/sub/file"#;
