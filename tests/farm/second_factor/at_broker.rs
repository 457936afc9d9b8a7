//! The login pages carry the conversation of PAM.

use tests::lab::{CLIENT_HOST, Desktop, HostName, Lab, Login};
use tests::wait::{Progress, wait_until};

use super::at_sshd::set_sshd;
use super::{PUSH_SECONDS, Phone, ask_duo, ask_for_codes, from_manual, start_duo};
use crate::browser_desktop::user::User;
use crate::browser_desktop::{FRONT_DOOR, PROFILES, up_with_settings};
use crate::site::{BROKER, LabSite, Setup};

#[test]
#[ignore = "needs root and X2Go software"]
fn pages_ask_for_codes_pushes_and_new_passwords() {
    let site = up();
    log_in(&site, &User::with_chromium(&site.lab));
}

#[test]
#[ignore = "needs root and X2Go software"]
fn code_after_the_password_does_not_reach_sshd() {
    let site = &LabSite::up(Setup {
        servers: 1,
        profiles: terminal_profiles!(
            "usebrokerpass=true\nusebrokerpassforproxy=true\nhost=s1\n",
            "[farm]\nname=Farm\n[keyed]\nbroker-session-autologin=yes\n[typed]\nbroker-session-autologin=no\n"
        ),
        settings: &[
            ("global", "autologin-key-life", "600"),
            ("global", "autologin-key-type", "ecdsa"),
        ],
        ..Setup::default()
    });
    ask_for_codes(site, BROKER);
    site.script(BROKER, from_manual("code-separator"));
    // PAM asks for no code at this address, so any will do.
    let ask = |path: &str, form: &str, password: &str| {
        let url = format!("{}:8080/{path}/", Lab::address(BROKER));
        let curl =
            format!("curl -sS -d '{form}&user=bob' --data-urlencode password={password} {url}");
        site.script(BROKER, &curl)
    };
    let list = |path, password| ask(path, "task=listsessions", password);
    let gets_key = |profile: &str, password| {
        let answer = ask(
            "plain",
            &format!("task=selectsession&sid={profile}"),
            password,
        );
        assert!(answer.contains("SERVER:"), "{answer}");
        answer.contains("PRIVATE KEY")
    };
    wait_until(|| {
        let answer = list("plain", "pw-bob+x");
        Progress::when(answer.contains("usebrokerpass=false"), || answer)
    });
    for key in ["usebrokerpass", "usebrokerpassforproxy"] {
        for (password, value) in [("pw-bob", true), ("pw-bob+x", false)] {
            for (path, option) in [
                ("plain", format!("{key}={value}")),
                ("json", format!("\"{key}\": {value}")),
            ] {
                let answer = list(path, password);
                assert_eq!(answer.matches(&option).count(), 3, "{option}: {answer}");
            }
        }
    }
    wait_until(|| Progress::when(gets_key("farm", "pw-bob+x"), String::new));
    assert!(!gets_key("farm", "pw-bob") && !gets_key("typed", "pw-bob+x"));

    let mut client = Desktop::open(&site.lab, Login::new("alice", "Farm"), &["--no-menu"]).unwrap();
    let code = Phone::default().code(site);
    client.type_password(&format!("pw-alice+{code}")).unwrap();
    client.wait_until_seen("XTerm").unwrap();

    set_sshd(
        site,
        "KbdInteractiveAuthentication yes",
        "auth required pam_duo.so",
    );
    wait_until(|| Progress::when(!gets_key("farm", "pw-bob+x"), String::new));
    assert!(gets_key("keyed", "pw-bob+x"));
}

pub(crate) fn up() -> LabSite {
    let settings = [
        ("global", "allow-password-change", "yes"),
        ("operators", "group", "x2gobroker-operators"),
        ("operators", "bind", "0.0.0.0"),
    ];
    up_with_settings(2, PROFILES, &settings, |_| {})
}

pub(crate) fn log_in(site: &LabSite, user: &User<'_>) {
    user.does("resize(1000, 700)");
    with_push(site, user);
    for broker in site.lab.brokers() {
        ask_for_codes(site, broker);
    }
    let phone = Phone::default();
    with_expired_password(site, user, &phone);
    let operator = "begin_login('https://broker1:7469/', 'alice', 'pw-alice')";
    user.does(&format!(
        "{operator}, reply('Verification code', '{}'), see('Find')",
        phone.code(site)
    ));
    with_code(site, user, &phone);
}

fn with_push(site: &LabSite, user: &User<'_>) {
    let _duo = start_duo(&site.lab, BROKER, PUSH_SECONDS);
    ask_duo(site, BROKER);
    let without_answer =
        "curl -s -d 'task=listsessions&user=alice&password=pw-alice' broker1:8080/plain/";
    assert!(
        !site
            .script(CLIENT_HOST, without_answer)
            .contains("Access granted")
    );
    user.does(&format!(
        "begin_login('{FIRST}', 'bob', 'wrong'), see('User or password is wrong')"
    ));
    user.does("type_in('pw-bob'), asked('1. Duo Push to'), click('Cancel')");
    site.wait_until_logged(BROKER, &["user=bob", "a prompt got no answer"]);
    user.does("type_in('pw-bob'), reply('Passcode or option', '000000'), see('Incorrect passcode'), asked('Passcode')");
    user.pictures("duo-menu");
    user.does("reply('Passcode or option', '1'), see('Pushed a login request')");
    user.pictures("duo-push");
    user.does("see('Log out'), click('Log out'), see('Password')");
}

fn with_expired_password(site: &LabSite, user: &User<'_>, phone: &Phone) {
    site.script(BROKER, "chage --lastday 0 carol");
    let code = phone.code(site);
    user.does(&format!(
        "begin_login('{FIRST}', 'carol', 'pw-carol'), reply('Verification code', '{code}')"
    ));
    user.does("see('required to change your password'), reply('New password', 'abc'), reply('Retype', 'abc')");
    user.does("see('longer password'), asked('New password')");
    user.pictures("new-password");
    assert_eq!(
        user.does("js('return document.activeElement.getAttribute(`autocomplete`)')"),
        "new-password"
    );
    user.does(
        "reply('New password', 'An0ther-one'), reply('Retype', 'An0ther-one'), see('was changed'), click('Continue'), see('Log out')",
    );
    let from_inside = format!(
        "curl -s -d 'task=listsessions&user=carol&password=An0ther-one' {}:8080/plain/",
        Lab::address(BROKER)
    );
    assert!(site.script(BROKER, &from_inside).contains("Access granted"));
    assert!(
        !site
            .script(CLIENT_HOST, &from_inside)
            .contains("Access granted")
    );
}

/// sshd asks all others for a code, too.
fn with_code(site: &LabSite, user: &User<'_>, phone: &Phone) {
    let addresses = site.lab.brokers().into_iter().map(Lab::address);
    let addresses = Vec::from_iter(addresses.map(|address| address.to_string())).join(",");
    let settings = from_manual("Match Address").replace("10.20.0.11,10.20.0.12", &addresses);
    set_sshd(site, &settings, "auth required pam_google_authenticator.so");

    let code = phone.code(site);
    let begin =
        format!("begin_login('{FRONT_DOOR}', 'alice', 'pw-alice'), asked('Verification code')");
    user.does(&begin);
    user.pictures("code");
    assert_eq!(
        user.does("js('return document.activeElement.getAttribute(`autocomplete`)')"),
        "one-time-code"
    );
    user.does(&format!(
        "reply('Verification code', '{code}'), see('Log out'), click('Log out'), see('Password')"
    ));
    for refused in [&code, "000000", ""] {
        user.does(&format!(
            "{begin}, reply('Verification code', '{refused}'), see('A code works only once')"
        ));
        assert_eq!(user.does(IS_LOGGED_IN), "False");
    }
    user.pictures("wrong-code");

    user.does(&begin);
    let on_brokers = |script| {
        for broker in site.lab.brokers() {
            site.script(broker, script);
        }
    };
    on_brokers("passwd --lock alice");
    user.does(&format!(
        "reply('Verification code', '{}'), see('is wrong')",
        phone.code(site)
    ));
    assert_eq!(user.does(IS_LOGGED_IN), "False");
    on_brokers("passwd --unlock alice");

    let n_checks = |broker| site.logged(broker, &["PAM request finished"]).len();
    let before = n_checks(BROKER);
    user.does(&format!(
        "{begin}, reply('Verification code', '{}'), see('Log out')",
        phone.code(site)
    ));
    assert_eq!(user.does(IS_LOGGED_IN), "True");
    let (used, other) = if n_checks(BROKER) > before {
        (BROKER, SECOND)
    } else {
        (SECOND, BROKER)
    };
    site.script(
        used,
        "pkill -KILL -x x2gobroker-daem; pkill -KILL -x x2gobroker-auth",
    );
    user.does("click('Office'), desktop()");
    site.wait_until_logged(other, &["a browser shows a desktop"]);
}

const FIRST: &str = "https://broker1:8443/";
const SECOND: HostName = HostName::broker(2);
const IS_LOGGED_IN: &str = "'Log out' in js('return fetch(`./`).then((it) => it.text())')";
