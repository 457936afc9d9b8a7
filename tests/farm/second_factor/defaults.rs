//! The PAM modules that the manual names, each with its own default options.

use tests::lab::{CLIENT_HOST, farm_user};
use tests::wait::{Progress, wait_until};

use super::{Phone, SEED, start_duo};
use crate::requests::give_passwords;
use crate::site::{BROKER, LabSite, Setup};

#[test]
#[ignore = "needs root and X2Go software"]
fn modules_with_default_options_admit_users_unless_locked_at_the_prompt() {
    let site = &LabSite::up(Setup {
        settings: &[("http", "user-page", "yes")],
        ..Setup::default()
    });
    let users = [1, 2].map(farm_user);
    let [user, locked] = &users;
    give_passwords(site, 2);
    site.script(
        BROKER,
        &format!("seed={SEED} code={RADIUS_CODE} users='{user} {locked}'; {SET_UP}"),
    );
    let _duo = start_duo(&site.lab, BROKER, 0);
    let argv = ["freeradius", "-f", "-l", "stdout"];
    let mut radius = site.lab.start(BROKER, "root", "radius", &argv).unwrap();
    radius.wait_for_log(&["Ready to process requests"]).unwrap();

    let code = Phone::default().code(site);
    for (rules, answer) in [
        (
            "auth required pam_google_authenticator.so",
            Some(code.as_str()),
        ),
        ("auth required pam_duo.so", Some("1")),
        ("auth required pam_radius_auth.so", Some(RADIUS_CODE)),
        (
            "auth required pam_krb5.so\naccount required pam_krb5.so",
            None,
        ),
        (
            "auth required pam_faillock.so preauth\naccount required pam_faillock.so",
            None,
        ),
        (
            "auth required pam_access.so\naccount required pam_access.so",
            None,
        ),
        ("account required pam_time.so", None),
    ] {
        println!("{rules}");
        let service = format!("@include common-auth\n{rules}\n@include common-account\n");
        site.lab
            .write(BROKER, "root", "/etc/pam.d/x2gobroker", &service)
            .unwrap();
        let Some(answer) = answer else {
            assert_eq!(log_in(site, user, "", || {}), ["is in"], "{rules}");
            continue;
        };
        assert_eq!(
            log_in(site, user, answer, || {}),
            ["is asked", "is in"],
            "{rules}"
        );

        let lock = || drop(site.script(BROKER, &format!("passwd --lock {locked}")));
        assert_eq!(
            log_in(site, locked, answer, lock),
            ["is asked", "is refused"],
            "{rules}"
        );
        site.script(BROKER, &format!("passwd --unlock {locked}"));
    }
}

/// Logs in at the user page, and returns what happens. The user answers only after `at_prompt`.
fn log_in(site: &LabSite, user: &str, answer: &str, at_prompt: impl FnOnce()) -> Vec<String> {
    site.script(CLIENT_HOST, &format!("rm -f {ANSWER}; mkfifo {ANSWER}"));
    let person = format!("{user}:{ANSWER}");
    let argv = [
        "/usr/bin/python3",
        "-c",
        include_str!("crowd.py"),
        "broker1",
        &person,
    ];
    let page = site.lab.start(CLIENT_HOST, "root", "page", &argv).unwrap();
    let prefix = format!("{user} ");
    let wait_for_events = |n_events| {
        wait_until(|| {
            let lines = page.log_lines(&[&prefix]);
            let events = lines
                .iter()
                .filter_map(|line| line.strip_prefix(&prefix)?.split(';').next());
            let events = Vec::from_iter(events.map(str::to_owned));
            if events.len() >= n_events {
                Progress::Ready(events)
            } else {
                Progress::NotYet(page.diagnostics())
            }
        })
    };
    let events = wait_for_events(1);
    if events != ["is asked"] {
        return events;
    }
    at_prompt();
    site.script(CLIENT_HOST, &format!("printf '{answer}' >{ANSWER}"));
    wait_for_events(2)
}

const ANSWER: &str = "/tmp/answer";
const RADIUS_CODE: &str = "314159";

/// The secrets are where the modules look by default. The RADIUS server answers the password with a challenge.
const SET_UP: &str = r#"
    printf '[libdefaults]\ndefault_realm=LAB\n[realms]\nLAB={\nkdc=localhost\n}\n' >/etc/krb5.conf
    kdb5_util create -r LAB -s -P master
    echo '127.0.0.1 testing123 30' >/etc/pam_radius_auth.conf
    cat >/etc/freeradius/3.0/sites-enabled/default <<END
server default {
    listen {
        type = auth
        ipaddr = 127.0.0.1
    }
    authorize {
        if (!&State) {
            update reply {
                &Reply-Message := "Code: "
                &State := 0x01
            }
            update control {
                &Response-Packet-Type := Access-Challenge
            }
            handled
        }
        if (&User-Password == "$code") {
            update control {
                &Auth-Type := Accept
            }
        }
    }
}
END
    rm /etc/freeradius/3.0/sites-enabled/inner-tunnel /etc/freeradius/3.0/mods-enabled/eap
    for user in $users; do
        kadmin.local addprinc -pw "pw-$user" "$user"
        home=$(getent passwd "$user" | cut -d: -f6)
        install -d -o "$user" "$home"
        printf '%s\n" TOTP_AUTH\n" DISALLOW_REUSE\n" WINDOW_SIZE 21\n' "$seed" |
            install -m 400 -o "$user" /dev/stdin "$home/.google_authenticator"
    done
    krb5kdc"#;
