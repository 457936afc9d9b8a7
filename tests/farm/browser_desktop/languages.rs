//! The user page and a desktop's notices in other languages than English.

use languages::{Catalogue, Languages, SITE_DIRECTORY};
use tests::lab::{CLIENT_HOST, Lab};
use tests::wait::{Progress, wait_until};

use super::files::profiles_with_files;
use super::user::User;
use super::{FRONT_DOOR, SERVER, in_session, only_session, replace_desk, up_with};
use crate::mesh::operate_farm;
use crate::site::{BROKER, CONFIG, LabSite};

#[test]
#[ignore = "needs root and X2Go software"]
fn user_finds_no_english_of_ours() {
    let file = pseudo_catalogue();
    let site = up_with(1, &profiles_with_files(), |lab| {
        lab.exec(BROKER, "root", &["mkdir", "-p", SITE_DIRECTORY])
            .unwrap();
        lab.write(BROKER, "root", &format!("{SITE_DIRECTORY}/qps.po"), &file)
            .unwrap();
        lab.exec(BROKER, "root", &["chmod", "-R", "a+rX", SITE_DIRECTORY])
            .unwrap();
    });
    let mut all = Languages::clone(&Languages::shipped());
    assert_eq!(all.add("qps", file.as_bytes()), []);
    let user = User::with_chromium(&site.lab);
    walk(&site, &user, all.find("qps").unwrap(), &|page| {
        let shown = user.does(&format!("js({ALL_TEXTS:?})"));
        let mut words = shown.split(|c: char| !c.is_ascii_alphabetic());
        let english =
            words.find(|word| word.len() > 1 && !NOT_OURS.split(' ').any(|it| it == *word));
        assert_eq!(english, None, "{page}: {shown}");
        assert_eq!(
            user.does("js('return document.querySelector(`i`)')"),
            "None"
        );
    });

    site.script(
        BROKER,
        &format!("printf 'msgid \"Log in\"\nmsgstr \"Rein\n' >{SITE_DIRECTORY}/de.po"),
    );
    let check = format!(
        "env $(grep -z ^X2GOBROKER_ /proc/$(pgrep -ox x2gobroker-daem)/environ | xargs -0) \
         X2GOBROKER_CONFIG={CONFIG} {}/x2gobroker check-config 2>&1 || :",
        Lab::TOOLS
    );
    let said = site.script(BROKER, &check);
    assert!(
        said.contains("languages/de.po:2: expected a keyword"),
        "{said}"
    );
    check_notice_on_desktop(&site, &user);
}

/// With X2GOBROKER_PICTURES=FOLDER, this saves the pages.
#[test]
#[ignore = "needs root and X2Go software; all"]
fn german_pages_fit_a_phone() {
    let site = up_with(1, &profiles_with_files(), |_| {});
    let user = User::with_chromium(&site.lab);
    walk(
        &site,
        &user,
        Languages::shipped().find("de").unwrap(),
        &|page| {
            user.does("resize(1280, 760)");
            user.picture(&format!("de-{page}-1280"));
            user.does("resize(780, 1000), zoom_to(390)");
            user.picture(&format!("de-{page}-390"));
            let width = user.does("js('return document.documentElement.scrollWidth')");
            assert!(width.parse::<u32>().unwrap() <= 390, "{page}: {width}");
            user.does("press('ctrl+0'), wait(lambda: js('return innerWidth') == 780, 'the zoom')");
        },
    );
}

/// Calls `check` with the name of each page on the way.
fn walk(site: &LabSite, user: &User<'_>, language: &Catalogue, check: &dyn Fn(&str)) {
    let click = |id: &str| user.does(&format!("click(\"{}\")", language.tr(id)));
    let see = |id: &str| user.does(&format!("see(\"{}\")", language.tr(id)));
    site.script(SERVER, "install -m 0 /dev/null /home/alice/private");
    site.script(CLIENT_HOST, "echo new >/tmp/notes");
    user.does(&format!(
        "resize(1000, 700), visit('{FRONT_DOOR}'), click('{}')",
        language.name()
    ));
    see("Password");
    let log_in = |password: &str| {
        user.does(&format!("visit('{FRONT_DOOR}')"));
        // The click waits until the page takes input.
        click("User");
        user.does(&format!("type_in('alice\\t{password}')"));
    };
    log_in("wrong");
    see(REFUSED);
    check("login");
    log_in("pw-alice");
    see("You have no sessions.");

    site.script(SERVER, "touch /home/alice/broken");
    user.does("click('Office')");
    see("Your desktop has ended right after its start.");
    check("error");
    site.script(SERVER, "rm /home/alice/broken");
    click("Try again");
    user.does("desktop()");
    see("Files");
    user.does("devices.drop('notes')");
    see("Close");
    user.does("devices.drop('notes')");
    see("A file with this name exists.");
    click("Files");
    user.does("click('private')");
    see("Permission denied.");
    check("files");

    click("Keep it");
    operate_farm(&site.lab, &["suspend", &only_session(site, "R")]);
    see("An administrator ordered that.");
    check("suspended");
    user.does(&format!("visit('{FRONT_DOOR}')"));
    see("What happened to your sessions");
    check("sessions");
    user.does(&format!(
        "visit('{FRONT_DOOR}sessions/desktop?profile=none')"
    ));
    see("You may not open this desktop in a browser.");
    check("refused");
}

/// The language of the page plays no part in this.
fn check_notice_on_desktop(site: &LabSite, user: &User<'_>) {
    operate_farm(&site.lab, &["terminate", &only_session(site, "S")]);
    // The value that most processes of the session have counts.
    replace_desk(site, "export LANG=C.UTF-8 LANGUAGE=pl:fr; exec xterm");
    user.does(&format!(
        "visit('{FRONT_DOOR}sessions/desktop?profile=office'), desktop()"
    ));
    operate_farm(
        &site.lab,
        &["drain", "s1", "--deadline", "5m", "--then", "terminate"],
    );
    wait_until(|| {
        let shown = in_session(site, "pgrep -af X2GoMessag[e]");
        Progress::when(shown.contains("Vos sessions sur s1"), || shown)
    });
}

/// Each text gets Cyrillic letters, and those with several sentences get markup.
fn pseudo_catalogue() -> String {
    let template = include_str!("../../../deploy/examples/x2gobroker.pot");
    let mut file = String::new();
    let mut forms = Vec::new();
    for line in template.lines().skip_while(|line| !line.is_empty()) {
        let (keyword, text) = line.split_once(' ').unwrap_or_default();
        if keyword.starts_with("msgid") {
            forms.push(text);
        }
        if !keyword.starts_with("msgstr") {
            file += &format!("{line}\n");
            continue;
        }
        let mut is_name = false;
        let disguise = |letter: char| {
            is_name = letter == '{' || (is_name && letter != '}');
            let is_disguised = letter.is_ascii_alphabetic() && !is_name;
            let cyrillic = char::from_u32(0x430 + u32::from(letter) % 32);
            cyrillic.filter(|_| is_disguised).unwrap_or(letter)
        };
        let translation: String = forms.remove(0).chars().map(disguise).collect();
        file += &format!("{keyword} {}\n", translation.replace(". ", ". <i> "));
    }
    file
}

/// Also those that are hidden at the moment.
const ALL_TEXTS: &str = "const names = ['title', 'aria-label', 'placeholder']; \
    const own = (it) => [...it.childNodes].filter((node) => node.nodeType == 3).map((node) => node.data); \
    return [...document.querySelectorAll(':not(script, style, noscript, #entries *, .languages a)')] \
        .flatMap((it) => [...own(it), ...names.map((name) => it.getAttribute(name) ?? '')]).join(' ')";
/// Names in the lab.
const NOT_OURS: &str = "alice home Desktop Office Full screen notes private UTC";
const REFUSED: &str = "User or password is wrong, or your account has no access. \
    After several failures, the right password is refused for a while, too.";
