//! Single sign-on with LemonLDAP::NG and Chromium. Each callback reaches another broker than the first request.

pub(crate) mod provider;

use tests::lab::{CLIENT_HOST, HostName, Lab, password};
use tests::wait::{Progress, wait_until};

use crate::browser_desktop::user::User;
use crate::browser_desktop::{PROFILES, in_session, up_with_settings, wait_until_typed};
use crate::mesh::{PROFILES_PATH, STATE, operate_farm};
use crate::second_factor::at_sshd::{set_sshd, wait_for_ctl};
use crate::site::{BROKER, CONFIG, LabSite};
use provider::{LEMONLDAP, PAGE, SECRET, add_names, setup_command, sign_on};

const SECOND: HostName = HostName::broker(2);

#[test]
#[ignore = "needs root and X2Go software"]
fn provider_lets_only_ordinary_users_reach_their_desktops() {
    let branding = [
        ("http", "page-title", "Institute of Physics"),
        (
            "http",
            "page-logo",
            "/usr/share/icons/hicolor/128x128/apps/x2goclient.png",
        ),
        (
            "http",
            "login-notice",
            "For members of the institute only.\n  Maintenance is on Fridays at 18:00.",
        ),
        ("http", "help-url", "mailto:help@desk.test"),
    ];
    let profiles = format!(
        "{PROFILES}[lab]\nname=Courses/Optics\ndescription=With the tools for the lab course\n"
    );
    let site = &up_with_settings(2, &profiles, &branding, |_| {});
    let mut provider = provider::start(&site.lab);
    set_up(site);
    check_account_of_helper(site);
    check_recipe_against_passwords(site);

    let user = &User::with_chromium(&site.lab);
    user.does(&format!("resize(1000, 700), visit('{PAGE}')"));
    user.pictures("sign-on");
    site.script(SECOND, "passwd --lock carol");
    for (name, reason) in [
        ("root", "there is no user account"),
        ("carol", "this account has no access"),
        ("stranger", "there is no user account"),
    ] {
        sign_on(user, name);
        user.does(&format!("see('“{name}”, but {reason}')"));
        user.picture("sign-on-refused");
        user.does(&format!("visit('{LEMONLDAP}?logout=1'), visit('{PAGE}')"));
    }
    let explained = operate_farm(&site.lab, &["explain", "stranger"]);
    assert!(explained.contains("finds no such account"), "{explained}");

    sign_on(user, "alice");
    user.does("see('Courses')");
    check_account_of_helper(site);
    user.pictures("sign-on-list");
    user.does("click('Log out'), see('Log in with single sign-on')");
    check_second_factor(site, user);
    check_group(site, user);

    user.does("use_tab('desktop')");
    sign_on_anew(user, "desktop?profile=office");
    user.does("desktop()");
    check_screen_lock(site, user);
    assert!(site.logged(BROKER, &["sign-on finished"]).is_empty());
    provider.kill().unwrap();
    wait_until(|| {
        let said = as_root(site, BROKER, "x2gobroker check-config 2>&1 || true");
        Progress::when(said.contains("502 Bad Gateway"), || said)
    });
    user.does("click_desktop(50, 50), press('a', 'Return')");
    wait_until_typed(site, "a\n");
    check_leaving_the_group(site, user);
    operate_farm(&site.lab, &["end-logins", "alice"]);
    user.does(&format!(
        "visit('{PAGE}'), click('Log in with single sign-on'), see('does not work at the moment')"
    ));
    assert!(
        site.programs()
            .all(|program| program.log_lines(&[SECRET]).is_empty())
    );
}

#[test]
#[ignore = "needs root and X2Go software; all"]
fn doctor_names_the_ways_around_the_factor_of_a_provider() {
    let site = &up_with_settings(2, PROFILES, &[], |_| {});
    let _provider = provider::start(&site.lab);
    set_up(site);
    let on_brokers = |script: &str| {
        for broker in [BROKER, SECOND] {
            as_root(site, broker, script);
        }
    };
    let set = |key: &str, value: &str| {
        on_brokers(&format!("sed -i 's/^{key} *=.*/{key} = {value}/' {CONFIG}"));
    };

    let skipped = "temporary keys skip the second factor of sshd";
    set("default-session-autologin", "no");
    set("sign-on", "only");
    set_sshd(
        site,
        "KbdInteractiveAuthentication yes",
        "auth required pam_duo.so",
    );
    wait_for_ctl(site, "doctor", skipped, true);
    on_brokers(&format!(
        "{} --acr loa-4 --hide-password-form",
        setup_command(LEMONLDAP)
    ));
    wait_for_ctl(site, "doctor", skipped, false);
    // With either of these, a password is enough to get a key.
    for (key, safe) in [("sign-on", "only"), ("default-session-autologin", "no")] {
        set(key, "yes");
        wait_for_ctl(site, "doctor", skipped, true);
        set(key, safe);
        wait_for_ctl(site, "doctor", skipped, false);
    }
    set_sshd(site, "PasswordAuthentication yes", "");
    on_brokers(&format!(
        "printf '[outside]\\nhost=s1 (192.0.2.1:2201)\\n' >>{PROFILES_PATH}"
    ));
    wait_for_ctl(site, "doctor", "accepts the password alone", true);
}

fn set_up(site: &LabSite) {
    let setup = setup_command(LEMONLDAP);
    for broker in [BROKER, SECOND] {
        as_root(site, broker, &format!("{}; {INSTALL}", add_names()));
    }
    for (right, wrong, expected) in [
        (SECRET, "wrong", "the client secret"),
        (LEMONLDAP, "https://lemon.test", "calls itself"),
        ("--provider-ca /lab/providers.crt", "", "--provider-ca"),
    ] {
        let said = as_root(
            site,
            BROKER,
            &format!(
                "! {} 2>&1 && test ! -e {SETTINGS}",
                setup.replace(right, wrong)
            ),
        );
        assert!(said.contains(expected), "{said}");
    }
    for broker in [BROKER, SECOND] {
        let said = as_root(
            site,
            broker,
            &format!("{setup}; stat -c '%a %U' {SETTINGS}"),
        );
        assert!(
            said.contains(&format!("{PAGE}callback\n")) && said.ends_with("600 root\n"),
            "{said}"
        );
        wait_until(|| {
            let page = site.script(broker, "curl -s http://localhost:8080/sessions/");
            Progress::when(page.contains("single sign-on"), || page)
        });
    }
}

/// `x2gobroker-oidc` has run since the last check, and always with only its own user and group.
fn check_account_of_helper(site: &LabSite) {
    let expected = site.script(SECOND, "id x2gobroker-oidc");
    let found = site.script(SECOND, "sort -u /run/oidc-ids; : >/run/oidc-ids");
    assert_eq!(found, expected);
}

/// Returns the code block that contains this text.
pub(crate) fn block_in_manual(part: &str) -> &'static str {
    let mut blocks = include_str!("../../docs/single-sign-on.md")
        .split("```")
        .skip(1)
        .step_by(2);
    blocks.find(|block| block.contains(part)).unwrap()
}

/// The recipe stays in place, so the sign-ons that follow come from outside. alice is an operator.
fn check_recipe_against_passwords(site: &LabSite) {
    let rules = block_in_manual("-:ALL:ALL")
        .replace("10.20.0.0/16", &format!("{}/32", Lab::address(BROKER)));
    let line = block_in_manual("pam_access.so").trim();
    site.script(SECOND, &format!("echo '{rules}' >/etc/x2go/broker/passwords.access; sed -i '1i {line}' /etc/pam.d/x2gobroker"));
    let forged = &format!("X-Forwarded-For: {}", Lab::address(BROKER));
    for (from, header, user, expected) in [
        (BROKER, "", "bob", "granted"),
        (CLIENT_HOST, "", "alice", "granted"),
        (CLIENT_HOST, "", "bob", "denied"),
        (CLIENT_HOST, forged, "bob", "denied"),
        // As from a proxy inside that is not trusted.
        (BROKER, "X-Forwarded-For: 192.0.2.7", "bob", "denied"),
    ] {
        let request = format!(
            "curl -s -H '{header}' -d 'task=listsessions&user={user}&password={}' http://{SECOND}:8080/plain/",
            password(user)
        );
        let answer = site.script(from, &request);
        assert!(
            answer.contains(&format!("Access {expected}")),
            "{user} at {from} with {header}: {answer}"
        );
    }
    site.script(SECOND, "gpasswd --delete alice x2gobroker-operators");
}

/// A factor that is added later stops sign-ons until an acr is required. This provider's level for passwords is `loa-2`.
fn check_second_factor(site: &LabSite, user: &User<'_>) {
    let setup = setup_command(LEMONLDAP);
    // For a well-known module, the first broker would step aside.
    site.script(
        SECOND,
        "echo 'auth required pam_exec.so /usr/bin/true' >>/etc/pam.d/x2gobroker",
    );
    sign_on_anew(user, "");
    user.does("see('does not work at the moment')");
    let said = as_root(site, SECOND, &format!("! {setup} 2>&1"));
    assert!(said.contains("--acr or --waive-second-factor"), "{said}");
    as_root(site, SECOND, &format!("{setup} --acr loa-4"));
    sign_on_anew(user, "");
    user.does("see('needs a stronger sign-on')");
    let said = as_root(
        site,
        SECOND,
        &format!("! {setup} --waive-second-factor 2>&1"),
    );
    assert!(said.contains("settings have --acr loa-4"), "{said}");
    as_root(site, SECOND, &format!("{setup} --acr loa-4 --acr loa-2"));
}

/// Without a group, an account as cloud images have it is refused. A rule in an `auth` line stops the setup.
fn check_group(site: &LabSite, user: &User<'_>) {
    let setup = format!("{} --acr loa-2", setup_command(LEMONLDAP));
    site.script(
        SECOND,
        "usermod --password '*' alice; echo 'alice ALL=(ALL) NOPASSWD:ALL' >>/etc/sudoers; groupadd desktops",
    );
    sign_on_anew(user, "");
    user.does("see('this account has no access')");
    wait_for_ctl(site, "explain alice", "has sudo and no password", true);
    let rule = "required pam_succeed_if.so user != bob";
    let add = |kind| format!("echo '{kind} {rule}' >>/etc/pam.d/x2gobroker");
    let skipped = "skips the access rule pam_succeed_if";
    for (command, expected) in [
        (format!("{}; ! {setup}", add("auth")), skipped),
        ("! x2gobroker check-config".to_owned(), skipped),
        (format!("{setup} --waive-access-rules"), "screen lock"),
        (format!("{}; {setup}", add("account")), "screen lock"),
        (
            setup.replace("desk.test", "desk.test:1"),
            "desk.test:1/sessions/ can't be reached",
        ),
        (format!("! {setup} --group desktop"), "no group desktop;"),
        (
            format!("{setup} --group desktops --require aud=x2go"),
            "screen lock",
        ),
        (
            format!("! {setup}"),
            "settings have --group desktops --require aud=x2go",
        ),
    ] {
        let said = as_root(site, SECOND, &format!("{command} 2>&1"));
        assert!(said.contains(expected), "{command}: {said}");
    }
    sign_on_anew(user, "");
    user.does("see('this account has no access')");
    wait_for_ctl(
        site,
        "check-login alice",
        "is not in the group desktops",
        true,
    );
    site.script(SECOND, "usermod --append --groups desktops alice");
    // The proxy sends only callbacks to the second broker.
    site.script(
        BROKER,
        "groupadd desktops; usermod --append --groups desktops alice",
    );
    as_root(site, BROKER, &format!("{setup} --group desktops"));
}

/// The next person at the browser deletes our cookies, so that nothing asks the provider for a new login.
fn check_screen_lock(site: &LabSite, user: &User<'_>) {
    let locker = site.lab.shared().join("locker.py");
    std::fs::write(locker, include_str!("week/locker.py")).unwrap();
    user.does("see('Clipboard')");
    in_session(site, "setsid --fork python3 /lab/locker.py >/dev/null 2>&1");
    user.does("wait(lambda: 'Clipboard' not in text(), 'the lock')");
    user.does(&format!(
        "use_tab('next person'), visit('{PAGE}'), see('was locked'), browser.call(DELETE_COOKIES), visit('{PAGE}')"
    ));
    user.does("click('Log in with single sign-on'), see('log in at the sign-on service again')");
    sign_on_anew(user, "");
    user.does("see('Courses'), use_tab('desktop')");
    in_session(site, "pkill -f locker.py");
    user.does("see('Clipboard')");
}

fn check_leaving_the_group(site: &LabSite, user: &User<'_>) {
    site.script(BROKER, "gpasswd --delete alice desktops");
    wait_until(|| {
        let shown = user.does(&format!("visit('{PAGE}'), text()"));
        Progress::when(!shown.contains("Courses"), || shown)
    });
    assert!(
        !site
            .logged(BROKER, &["has left the groups of single sign-on"])
            .is_empty()
    );
}

/// Signs alice on at this page, without a session at the provider. With one, LemonLDAP::NG's pages would depend on its age.
fn sign_on_anew(user: &User<'_>, page: &str) {
    user.does(&format!(
        "visit('{LEMONLDAP}?logout=1'), visit('{PAGE}{page}')"
    ));
    sign_on(user, "alice");
}

fn as_root(site: &LabSite, broker: HostName, script: &str) -> String {
    site.script(
        broker,
        &format!(
            "export PATH={}:$PATH X2GOBROKER_CONFIG={CONFIG} X2GOBROKER_SSL_CERTFILE={STATE}/web.crt \
             X2GOBROKER_SSL_KEYFILE={STATE}/web.key; {script}",
            Lab::TOOLS
        ),
    )
}

const SETTINGS: &str = logins::sign_on::SETTINGS_FILE;
/// What the package does. A wrapper records the account under which the program runs.
const INSTALL: &str = r#"
    useradd --system x2gobroker-oidc
    install -d -o root -m 755 /etc/x2go /etc/x2go/broker /usr/lib/x2gobroker
    install -o root -m 666 /dev/null /run/oidc-ids
    printf '#!/bin/sh\nid >>/run/oidc-ids\nexec %s\n' "$(command -v x2gobroker-oidc)" >/usr/lib/x2gobroker/x2gobroker-oidc
    chmod 755 /usr/lib/x2gobroker/x2gobroker-oidc"#;
