//! The umask and the clipboard rule of a server, in new and resumed desktops.

use tests::lab::CLIENT_HOST;

use super::files::wait_until_equal;
use super::user::User;
use super::{FRONT_DOOR, PROFILES, SERVER, in_session, only_session, up, wait_until_typed};

#[test]
#[ignore = "needs root and X2Go software; all"]
fn browser_follows_the_umask_and_the_clipboard_rule_of_the_server() {
    let profiles = PROFILES.replace("name=Office", "name=Office\nbroker-browser-files=both");
    let site = up(1, &profiles);
    let user = User::with_chromium(&site.lab);
    user.does(&format!(
        "devices.watch_sockets(), resize(1000, 600), log_in('{FRONT_DOOR}', 'alice')"
    ));
    let mut found = Vec::new();
    for (rule, umask) in [("client", "027"), ("server", "002")] {
        let settings = format!(
            "echo umask {umask} >/etc/profile.d/site.sh
             echo 'X2GO_NXAGENT_DEFAULT_OPTIONS+=\" -clipboard {rule}\"' >>/etc/x2go/x2goagent.options"
        );
        site.script(SERVER, &settings);
        for (button, typed) in [("Office", ""), ("Resume", "\n\n")] {
            let name = format!("{rule}-{button}");
            user.does(&format!(
                "devices.see_in_list('{button}'), click('{button}'), desktop()"
            ));
            wait_until_typed(&site, typed);

            // The key follows the text on the same connection.
            user.does(&format!(
                "devices.send_cut_text('in {name}'), click_desktop(50, 50), press('Return')"
            ));
            wait_until_typed(&site, &format!("{typed}\n"));
            let pastes = in_session(&site, "timeout 9 xclip -o -selection clipboard")
                == format!("in {name}");
            let is_offered =
                user.does("js('return !document.querySelector(`#clipboard`).readOnly')");

            user.does("copy('local')");
            user.allow_clipboard();
            in_session(
                &site,
                &format!("printf 'out {name}' | xclip -selection clipboard >/dev/null 2>&1"),
            );
            user.does("press('Return')");
            wait_until_typed(&site, &format!("{typed}\n\n"));
            site.script(CLIENT_HOST, &format!("echo text >/tmp/{name}"));
            user.does(&format!("devices.drop('{name}'), see('Uploaded')"));
            wait_until_equal(&site, &format!("/tmp/{name}"), &name);
            let mode = in_session(&site, &format!("stat --printf %a ~/{name}"));
            if rule == "server" {
                user.does(&format!("wait_for_clipboard('out {name}')"));
            }
            let copies = user.does("clipboard()") == format!("out {name}");
            found.push(format!(
                "{name}: {mode}, paste {pastes}, offered {is_offered}, copy {copies}"
            ));
            user.does("js('document.querySelector(`#leave`).click()'), see('If a session hangs')");
            only_session(&site, "S");
        }
        in_session(
            &site,
            &format!("x2goterminate-session {}", only_session(&site, "S")),
        );
        user.does("devices.see_in_list('You have no sessions')");
    }
    let expected = [
        "client-Office: 640, paste true, offered True, copy false",
        "client-Resume: 640, paste true, offered True, copy false",
        "server-Office: 664, paste false, offered False, copy true",
        "server-Resume: 664, paste false, offered False, copy true",
    ];
    assert_eq!(found, expected);
}
