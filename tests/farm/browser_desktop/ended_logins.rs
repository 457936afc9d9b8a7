//! Each way to end a login, against each kind of access.

use tests::lab::{CLIENT_HOST, HostName};
use tests::wait::{Progress, wait_until};

use super::tab::Tab;
use super::{SERVER, up_with_settings};
use crate::mesh::operate_farm;
use crate::site::{BROKER, LabSite};

const KEPT: bool = true;
const ENDED: bool = false;

/// A user, what happens to them, and what becomes of their desktop, its cookie, another AUTHID, and the temporary key.
#[rustfmt::skip]
const TABLE: [(&str, Event, [bool; 4]); 7] = [
    ("user001", Event::Logout,        [ENDED, ENDED, KEPT,  KEPT]),
    ("user002", Event::NewPassword,   [ENDED, ENDED, ENDED, ENDED]),
    ("user003", Event::Operator,      [ENDED, ENDED, ENDED, ENDED]),
    ("user004", Event::Lock,          [ENDED, ENDED, ENDED, ENDED]),
    ("user005", Event::PamRefuses,    [ENDED, ENDED, KEPT,  KEPT]),
    ("user006", Event::DirectoryLoss, [KEPT,  KEPT,  KEPT,  KEPT]),
    ("user007", Event::PasswordReset, [ENDED, ENDED, ENDED, ENDED]),
];

#[derive(Clone, Copy, Debug)]
enum Event {
    Logout,
    NewPassword,
    /// By root, on the broker that gets no further request of the user.
    PasswordReset,
    Operator,
    Lock,
    /// A rule of the account step, which may be for one address.
    PamRefuses,
    /// The broker with the desktop can't resolve the account.
    DirectoryLoss,
}

/// It has the desktops, and so runs the rechecks. Logins are ended at the other broker, and from another address.
const B2: HostName = HostName::broker(2);

#[test]
#[ignore = "needs root and X2Go software"]
fn each_end_of_a_login_reaches_its_scope_and_survives_a_restart() {
    let settings = [
        ("global", "autologin-key-life", "600"),
        ("global", "allow-password-change", "yes"),
    ];
    let mut site = up_with_settings(2, PROFILES, &settings, |lab| {
        let lines = TABLE
            .map(|(user, ..)| format!("{user}:pw-{user}"))
            .join("\n");
        let script = format!("echo '{lines}' | chpasswd -c MD5");
        for broker in lab.brokers() {
            lab.exec(broker, "root", &["sh", "-ec", &script]).unwrap();
        }
    });
    site.script(B2, &format!("echo '{RULE}' >>/etc/pam.d/x2gobroker"));
    let tabs = TABLE.map(|(user, ..)| Tab::open(&site.lab, B2, user, "profile=office"));
    for tab in &tabs {
        tab.wait_for("picture");
    }
    let authids = TABLE.map(|(user, ..)| log_in(&site, user));

    for (user, event, _) in TABLE {
        event.apply(&site, user);
    }
    for ((_, _, [desktop, ..]), tab) in TABLE.iter().zip(&tabs) {
        if *desktop == ENDED {
            tab.wait_for("You are no longer logged in.");
        }
    }
    site.wait_until_logged(B2, &["an account was checked again", "user=user006 "]);
    for (user, _, [.., key]) in TABLE {
        wait_until(|| Progress::when(has_key(&site, user) == key, || format!("the key of {user}")));
    }
    let desktops = tabs.each_ref().map(|tab| !tab.is_closed());

    site.script(B2, REPAIR);
    for broker in [BROKER, B2] {
        site.replica(broker).terminate().unwrap();
        site.replica(broker).wait_exit().unwrap();
    }
    site.start_replica(B2);
    site.replica(B2)
        .wait_for_log(&["listening for HTTP"])
        .unwrap();
    for (((user, event, expected), desktop), authid) in TABLE.into_iter().zip(desktops).zip(authids)
    {
        let page = format!("curl -s -b \"$(cat /tmp/cookie-of-{user})\" {B2}:8080/sessions/");
        let found = [
            desktop,
            site.script(CLIENT_HOST, &page).contains("Log out"),
            ask(
                &site,
                B2,
                &format!("task=listsessions&user={user}&authid={authid}"),
            )
            .contains("[office]"),
            has_key(&site, user),
        ];
        assert_eq!(found, expected, "{event:?}");
        assert_eq!(
            site.lab.sessions(SERVER, user).unwrap().len(),
            1,
            "{event:?}"
        );
    }
}

impl Event {
    fn apply(self, site: &LabSite, user: &str) {
        match self {
            Self::Logout => {
                let cookie = site.script(CLIENT_HOST, &format!("cat /tmp/cookie-of-{user}"));
                let post = "curl -s -X POST -H 'Sec-Fetch-Site: same-origin'";
                site.script(
                    SERVER,
                    &format!("{post} -b '{cookie}' {BROKER}:8080/sessions/logout"),
                )
            }
            Self::NewPassword => {
                let form =
                    format!("task=setpass&user={user}&password=pw-{user}&newpass=An0ther-one");
                ask(site, BROKER, &form)
            }
            Self::PasswordReset => site.script(BROKER, &format!("echo {user}:other | chpasswd")),
            Self::Operator => operate_farm(&site.lab, &["end-logins", &user.to_uppercase()]),
            Self::Lock => site.script(B2, &format!("passwd -l {user}")),
            Self::PamRefuses => site.script(B2, &format!("echo {user} >/etc/refused")),
            Self::DirectoryLoss => site.script(B2, &format!("sed -i 's/^{user}:/#&/' /etc/passwd")),
        };
    }
}

/// Returns an AUTHID.
fn log_in(site: &LabSite, user: &str) -> String {
    let answer = ask(
        site,
        BROKER,
        &format!("task=listsessions&user={user}&password=pw-{user}"),
    );
    let authid = answer.lines().find_map(|line| line.strip_prefix("AUTHID:"));
    authid.unwrap_or_else(|| panic!("{answer}")).to_owned()
}

fn ask(site: &LabSite, broker: HostName, form: &str) -> String {
    site.script(
        CLIENT_HOST,
        &format!("curl -s -d '{form}' {broker}:8080/plain/"),
    )
}

fn has_key(site: &LabSite, user: &str) -> bool {
    let keys = site.script(
        SERVER,
        &format!("/usr/lib/x2go/x2gobroker-authorizedkeys {user}"),
    );
    keys.contains(" AAAA")
}

const PROFILES: &str = "[office]\nhost=s1\ncommand=/usr/local/bin/desk\nrootless=false\n";
const RULE: &str =
    "account required pam_listfile.so item=user sense=deny file=/etc/refused onerr=succeed";
const REPAIR: &str = "sed -i 's/^#user/user/' /etc/passwd; rm /etc/refused; passwd -u user004";
