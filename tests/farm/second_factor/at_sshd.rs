//! The page of a desktop carries the prompts of sshd, and operators learn where keys get around them.

use tests::lab::{CLIENT_HOST, Lab, SERVICE};
use tests::wait::{Progress, wait_until};

use super::{PUSH_SECONDS, Phone, ask_for_codes, enrol, from_manual, start_duo};
use crate::browser_desktop::tab::Tab;
use crate::browser_desktop::user::User;
use crate::browser_desktop::{FRONT_DOOR, PROFILES, SERVER, up_with};
use crate::mesh::{OPERATOR, program};
use crate::site::{AGENT_CONFIG, BROKER, CONFIG, LabSite};

#[test]
#[ignore = "needs root and X2Go software"]
fn desktop_page_asks_for_codes_pushes_and_the_password_for_kerberos() {
    let site = up();
    log_in(&site, &User::with_chromium(&site.lab));
}

#[test]
#[ignore = "needs root and X2Go software"]
fn password_alone_gets_no_key_that_sshd_would_refuse() {
    let site = &up_with(1, PROFILES, |_| {});
    let open = |user| Tab::open(&site.lab, BROKER, user, "profile=office");
    let refused = "s1 does not let your account in with a password alone";
    let gets_key = |user: &str| {
        let form = format!("task=selectsession&sid=office&user={user}&password=pw-{user}");
        site.script(BROKER, &format!("curl -sS -d '{form}' broker1:8080/plain/"))
            .contains("PRIVATE KEY")
    };
    let wait_for_key = |user| wait_until(|| Progress::when(gets_key(user), String::new));

    site.script(
        SERVER,
        "groupadd --force wheel; usermod --append --groups wheel alice",
    );
    let only_keys = "PasswordAuthentication no\nKbdInteractiveAuthentication no";
    for settings in [
        only_keys.to_owned(),
        format!("PasswordAuthentication yes\nMatch Group wheel\n{only_keys}"),
    ] {
        set_sshd(site, "PasswordAuthentication yes", "");
        wait_for_key("alice");
        set_sshd(site, &settings, "");
        wait_for_ctl(
            site,
            "check-login alice 2>&1",
            "is in the group wheel",
            true,
        );
        assert!(!gets_key("alice") && gets_key("bob"), "{settings}");
    }
    open("alice").wait_for(refused);

    set_sshd(
        site,
        "KbdInteractiveAuthentication yes",
        "auth required pam_duo.so",
    );
    wait_for_ctl(
        site,
        "doctor 2>&1",
        "logins with a password get no temporary key",
        true,
    );
    assert!(!gets_key("bob"));
    open("bob").wait_for(refused);

    let consent = "sed -i 's/^.global.$/&\\nkeys-may-skip-factors = yes/'";
    site.script(BROKER, &format!("{consent} {CONFIG}"));
    wait_for_key("bob");
    site.script(BROKER, &format!("sed -i /keys-may-skip-factors/d {CONFIG}"));
    wait_until(|| Progress::when(!gets_key("bob"), String::new));

    ask_for_codes(site, BROKER);
    wait_for_key("alice");
    // The recipe counts this host as inside, so a client that only claims to be there must give a code.
    for (from, header) in [
        (CLIENT_HOST, Lab::address(BROKER).to_string()),
        (BROKER, "192.0.2.7".to_owned()),
    ] {
        let form = "task=listsessions&user=alice&password=pw-alice";
        let said = site.script(
            from,
            &format!("curl -sS -H 'X-Forwarded-For: {header}' -d '{form}' broker1:8080/plain/"),
        );
        assert!(said.contains("Access denied"), "{from}: {said}");
    }
}

#[test]
#[ignore = "needs root and X2Go software; all"]
fn operators_learn_where_keys_skip_a_factor_or_are_not_enough() {
    let site = up_with(1, PROFILES, |_| {});
    let wait_for = |text: &str, is_expected: bool| {
        for command in ["doctor 2>&1", "check-login alice 2>&1"] {
            wait_for_ctl(&site, command, text, is_expected);
        }
    };
    let skipped =
        "temporary keys skip the second factor of sshd, unless the brokers ask for it: pam_duo";
    set_sshd(
        &site,
        "KbdInteractiveAuthentication yes",
        "auth required pam_duo.so",
    );
    wait_for(skipped, true);
    let set_up = format!(
        "{} --config {AGENT_CONFIG} --set-up-sshd",
        program("x2gobroker-agentd")
    );
    let said = site.script(SERVER, &set_up);
    assert!(
        said.contains(skipped) && said.contains("keys-may-skip-factors"),
        "{said}"
    );

    site.script(
        BROKER,
        "echo 'auth required pam_duo.so' >>/etc/pam.d/x2gobroker; chmod 644 /etc/pam.d/x2gobroker",
    );
    wait_for(skipped, false);
    site.script(BROKER, "sed -i /pam_duo/d /etc/pam.d/x2gobroker");
    wait_for(skipped, true);
    site.script(
        BROKER,
        &format!("sed -i 's/^.global.$/&\\nkeys-may-skip-factors = yes/' {CONFIG}"),
    );
    wait_for(skipped, false);

    set_sshd(&site, KEY_AND_CODE, "auth required pam_duo.so");
    wait_for(
        "\"AuthenticationMethods publickey,keyboard-interactive\"",
        true,
    );
}

#[test]
#[ignore = "needs root and X2Go software; all"]
fn page_tells_wrong_answers_from_late_ones_when_sshd_hangs_up() {
    let site = up();
    let user = User::with_chromium(&site.lab);
    let stack = "auth required pam_unix.so nodelay";
    set_sshd(&site, &format!("{KEY_AND_CODE}\nMaxAuthTries 2"), stack);
    user.does(&format!(
        "resize(1000, 700), log_in('{FRONT_DOOR}', 'alice'), click('With code')"
    ));
    let failure = "see('All sessions'), failure()";
    user.does("reply('Password', 'wrong'), reply('Password', 'wrong')");
    assert_eq!(
        user.does(failure),
        "s1 has not accepted your password or code."
    );

    // As with a push that nobody confirms.
    let slow = format!("{stack}\nauth required pam_exec.so /bin/sleep 100");
    set_sshd(&site, &format!("{KEY_AND_CODE}\nLoginGraceTime 20"), &slow);
    user.does("click('Try again'), reply('Password', 'pw-alice')");
    assert_eq!(
        user.does(failure),
        "The login to s1 was not completed in time."
    );
}

pub(crate) fn up() -> LabSite {
    up_with(1, &format!("{PROFILES}{WITH_PROMPTS}"), |_| {})
}

pub(crate) fn log_in(site: &LabSite, user: &User<'_>) {
    user.does(&format!(
        "resize(1000, 700), log_in('{FRONT_DOOR}', 'alice')"
    ));
    let module = format!(
        "auth required pam_google_authenticator.so secret={}/${{USER}} user=root",
        enrol(site)
    );
    set_sshd(site, KEY_AND_CODE, &module);
    // This profile allows no prompts.
    let tab = Tab::open(&site.lab, BROKER, "carol", "profile=office");
    tab.wait_for("s1 asks for a password or a code");
    assert!(!tab.has_seen("\"prompt\""));

    let code = Phone::default().code(site);
    user.does("click('With code'), asked('Verification code'), see('From the server s1')");
    user.pictures("sshd-code");
    user.does(&format!("reply('Verification code', '{code}'), desktop()"));
    user.does("js('location.reload()')");
    for refused in [&code, "000000", ""] {
        user.does(&format!("reply('Verification code', '{refused}')"));
    }
    user.does("see('s1 has not accepted your password or code')");
    assert_eq!(site.logged(BROKER, &["a browser shows a desktop"]).len(), 1);
    site.wait_until_logged(BROKER, &[r#""task":"sshd login""#, r#""answer":"denied""#]);

    let _duo = start_duo(&site.lab, SERVER, PUSH_SECONDS);
    set_sshd(site, KEY_AND_CODE, "auth required pam_duo.so");
    user.does("click('Try again'), asked('1. Duo Push to')");
    user.pictures("sshd-duo-menu");
    user.does("reply('Passcode or option', '1'), desktop()");

    with_kerberos(site, user);
}

/// On a server that accepts no keys.
fn with_kerberos(site: &LabSite, user: &User<'_>) {
    site.script(SERVER, START_KDC);
    let settings = "PubkeyAuthentication no\nPasswordAuthentication yes";
    set_sshd(site, settings, from_manual("pam_krb5").trim());
    user.does(&format!(
        "visit('{FRONT_DOOR}'), click('Log out'), see('Password'), log_in('{FRONT_DOOR}', 'bob')"
    ));
    user.does("click('With ticket'), reply('Password', 'wrong'), see('That was not accepted')");
    user.pictures("sshd-password");
    user.does("reply('Password', 'of-kerberos'), desktop()");
    let lists_ticket = || {
        site.script(SERVER, "rm -f /home/bob/tickets");
        wait_until(|| {
            let listed = site.script(SERVER, "cat /home/bob/tickets || true");
            Progress::when(listed.contains("krbtgt/LAB@LAB"), || listed)
        });
    };
    lists_ticket();
    user.does("js('location.reload()'), reply('Password', 'of-kerberos'), desktop()");
    lists_ticket();
    let stored =
        user.does("js('return JSON.stringify([localStorage, sessionStorage, document.cookie])')");
    assert!(!stored.contains("of-kerberos"), "{stored}");
    assert_eq!(site.logged(BROKER, &["of-kerberos"]), [""; 0]);
}

/// Gives sshd these settings, and these lines in place of its auth stack.
/// Waits until the output of a command of x2gobrokerctl has this text, or lacks it.
#[track_caller]
pub(crate) fn wait_for_ctl(site: &LabSite, command: &str, text: &str, is_expected: bool) {
    let program = program("x2gobrokerctl");
    let script =
        format!("{program} --identity {OPERATOR} --replica broker1:7465 {command} || true");
    wait_until(|| {
        let said = site
            .lab
            .exec(BROKER, SERVICE, &["sh", "-c", &script])
            .unwrap();
        Progress::when(
            !said.is_empty() && said.contains(text) == is_expected,
            || said,
        )
    });
}

pub(crate) fn set_sshd(site: &LabSite, settings: &str, stack: &str) {
    let (general, block) = settings.split_at(settings.find("Match").unwrap_or(settings.len()));
    let argv = ["sh", "-ec", SET_SSHD, "sh", general, block, stack];
    site.lab.exec(SERVER, "root", &argv).unwrap();
    wait_until(|| {
        Progress::retry(
            site.lab
                .exec(SERVER, "root", &["test", "-s", "/run/sshd.pid"]),
        )
    });
}

pub(crate) const KEY_AND_CODE: &str =
    "KbdInteractiveAuthentication yes\nAuthenticationMethods publickey,keyboard-interactive";

const WITH_PROMPTS: &str = "\
[code]
name=With code
broker-browser-login=key-and-prompts
[ticket]
name=With ticket
broker-session-autologin=no
broker-browser-login=password
";

const SET_SSHD: &str = r#"
    [ -e /root/sshd ] || cp /etc/ssh/sshd_config /etc/pam.d/sshd /root
    { echo "$3"; grep -v common-auth /root/sshd; } >/etc/pam.d/sshd
    { echo "$1"; cat /root/sshd_config; echo "$2"; } >/etc/ssh/sshd_config
    sshd=$(cat /run/sshd.pid)
    rm /run/sshd.pid
    kill -HUP "$sshd""#;

/// The desktop runs klist whenever its last output is gone.
const START_KDC: &str = r#"
    printf '[libdefaults]\ndefault_realm=LAB\n[realms]\nLAB={\nkdc=localhost\n}\n' >/etc/krb5.conf
    kdb5_util create -r LAB -s -P master
    kadmin.local addprinc -pw of-kerberos bob
    krb5kdc
    sed -i '2i while sleep 0.5; do [ -e ~/tickets ] || klist >~/tickets 2>&1; done &' /usr/local/bin/desk"#;
