//! Arguments, folders and sockets of xpra sessions.

use std::path::{Path, PathBuf};

use crate::request::{Display, Message};
use crate::target::Account;

/// Where packages install xpra.
pub const PROGRAM: &str = "/usr/bin/xpra";
/// The `PATH` of sessions, which is that of logins on Debian.
pub const LOGIN_PATH: &str = "/usr/local/bin:/usr/bin:/bin:/usr/local/games:/usr/games";

/// Returns the arguments with which xpra starts a session, without `--daemon`. Only a few options
/// pass among the commands: others could affect the server.
pub fn start_arguments(account: &Account, display: Display, commands: &[Message]) -> Vec<String> {
    let mut arguments = vec![
        "start".to_owned(),
        format!(":{}", display.number()),
        format!("--chdir={}", account.home.display()),
        "--attach=no".to_owned(),
        // Otherwise, xpra first asks its own proxy server and the user's systemd to start the session.
        "--start-via-proxy=no".to_owned(),
        "--systemd-run=no".to_owned(),
    ];
    for command in commands.iter().map(Message::as_str) {
        if OPTIONS.iter().any(|option| command.starts_with(option)) {
            arguments.push(command.to_owned());
        } else {
            arguments.push(format!("--start={command}"));
        }
    }
    arguments
}

/// Returns the folder for the sockets of a user's sessions that are not logins. It is not `/run/user/UID`,
/// which systemd removes when the user's last login ends: xpra would end with it.
pub fn folder_without_login(user: u32) -> String {
    format!("/tmp/runtime-{user}")
}

/// Returns the sockets of this user's xpra sessions among the `listening` ones, with their displays. Those outside the home
/// come first.
///
/// Those of xpra 3 end with `HOST-DISPLAY`, where any host will do, since it may have been renamed. Xpra 6 also listens at
/// `DISPLAY/socket`.
pub fn sockets<'a>(account: &Account, listening: &[&'a Path]) -> Vec<(Display, &'a Path)> {
    let folders = [
        PathBuf::from(format!("/run/user/{}/xpra", account.user)),
        Path::new(&folder_without_login(account.user)).join("xpra"),
        account.home.join(".xpra"),
    ];
    let in_folder = |folder: PathBuf| {
        listening.iter().filter_map(move |&path| {
            let display = display_at(path)?;
            let is_inside = path.parent() == Some(&folder)
                || path == folder.join(format!("{}/socket", display.number()));
            is_inside.then_some((display, path))
        })
    };
    folders.into_iter().flat_map(in_folder).collect()
}

/// Returns the display of the session that listens at this path.
pub fn display_at(path: &Path) -> Option<Display> {
    let (_, name) = path.to_str()?.rsplit_once("xpra/")?;
    let name = name.trim_suffix("/socket");
    // Clients listen, too: at `clients/HOST-PID`.
    if name.contains('/') {
        return None;
    }
    Display::parse(name.rsplit('-').next()?.as_bytes()).ok()
}

/// Returns the paths of listening sockets in the text of `/proc/net/unix`.
pub fn listening(text: &str) -> impl Iterator<Item = &Path> {
    text.lines().filter_map(|line| {
        let (facts, _) = line.split_once('/')?;
        let path = line.get(facts.len()..)?;
        let facts: Vec<&str> = facts.split_ascii_whitespace().collect();
        // An eighth one is the beginning of a name that is no path.
        let [_, _, _, flags, _, _, _] = facts[..] else {
            return None;
        };
        (flags == LISTENING).then(|| Path::new(path))
    })
}

const OPTIONS: [&str; 3] = ["--start-child=", "--exit-with-children=", "--session-name="];
/// The flag `__SO_ACCEPTCON` of the kernel.
const LISTENING: &str = "00010000";

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::{display_at, listening, sockets, start_arguments};
    use crate::request::{Display, Message};
    use crate::target::Account;

    fn alice() -> Account {
        Account {
            name: "alice".to_owned(),
            user: 2001,
            group: 100,
            home: "/home/alice".into(),
            shell: "/bin/sh".into(),
        }
    }

    #[test]
    fn other_options_are_only_commands() {
        let operands = ["--start-child=a b", "--session-name=c", "--bind-tcp=:1"];
        let operands = operands.map(|text| Message::parse(text.as_bytes()).unwrap());
        let arguments = start_arguments(&alice(), Display::parse(b"50").unwrap(), &operands);
        let end = "--start-child=a b|--session-name=c|--start=--bind-tcp=:1";
        assert!(arguments.join("|").ends_with(end), "{arguments:?}");
    }

    #[test]
    fn sockets_belong_to_the_user_under_any_host_name() {
        // The first five were found with xpra 3.1.3 and 6.5.5.
        let own = [
            "/run/user/2001/xpra/50/socket",
            "/run/user/2001/xpra/s1-50",
            "/tmp/runtime-2001/xpra/50/socket",
            "/tmp/runtime-2001/xpra/s1-50",
            "/home/alice/.xpra/s1-50",
            "/home/alice/.xpra/former-name-50",
        ];
        let others = [
            "/run/user/2002/xpra/s1-50",
            "/run/user/2001/xpra/clients/s1-50",
            "/home/alice/.xpra/../../bob/.xpra/s1-50",
            "/home/bob/.xpra/s1-50",
        ];
        let listening = Vec::from_iter(others.iter().chain(&own).map(Path::new));
        let display = Display::parse(b"50").unwrap();
        let expected = own.map(|path| (display, Path::new(path)));
        assert_eq!(sockets(&alice(), &listening), expected);
    }

    #[test]
    fn displays_are_found_in_the_paths_of_sockets() {
        // The first two were recorded with xpra 3.1.3, the third with xpra 6.
        let rows = [
            ("/run/user/1001/xpra/s1-7101", Some(7101)),
            ("/home/alice/.xpra/s1-7101", Some(7101)),
            ("/run/user/1001/xpra/51/socket", Some(51)),
            ("/home/alice/.xpra/web-1-50", Some(50)),
            ("/run/user/1001/xpra/51/agent", None),
            ("/run/user/1001/xpra/clients/s1-4711", None),
            ("/run/user/1001/pulse-50", None),
        ];
        for (path, expected) in rows {
            let found = display_at(Path::new(path)).map(Display::number);
            assert_eq!(found, expected, "{path}");
        }
    }

    #[test]
    fn only_listening_sockets_with_a_path_are_found() {
        let text = "\
Num       RefCount Protocol Flags    Type St Inode Path
0000000000000000: 00000002 00000000 00010000 0001 01 38023 /run/user/1001/xpra/a b-50
0000000000000000: 00000003 00000000 00000000 0001 03 38024 /run/user/1001/xpra/s1-51
0000000000000000: 00000002 00000000 00010000 0001 01 38025 @xpra/52
0000000000000000: 00000003 00000000 00000000 0001 03 38026
";
        let found: Vec<&Path> = listening(text).collect();
        assert_eq!(found, [Path::new("/run/user/1001/xpra/a b-50")]);
    }
}
