//! Reads the files of PAM services, see pam.conf(5).

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use crate::files;

/// Returns the modules of a service that may ask for more than a password. Any unknown one counts.
pub fn further_factors(service: &str) -> BTreeSet<String> {
    Walk::of(&SERVICES.map(PathBuf::from), service).all
}

/// Like [`further_factors`], without the modules before which a right password ends the stack.
pub fn reached_factors(service: &str) -> BTreeSet<String> {
    Walk::of(&SERVICES.map(PathBuf::from), service).reached
}

/// Returns a well-known module for second factors that a right password never reaches.
pub fn unreached_factor(directories: &[PathBuf], service: &str) -> Option<String> {
    let Walk { all, reached, .. } = Walk::of(directories, service);
    let mut unreached = all.difference(&reached);
    unreached
        .find(|name| KNOWN_FACTORS.contains(&name.as_str()))
        .cloned()
}

/// Returns whether a service creates a missing home directory when it opens a session.
pub fn creates_homes(directories: &[PathBuf], service: &str) -> bool {
    let mut names = vec![service.to_owned()];
    for _ in 0..MAX_FILES {
        let Some(name) = names.pop() else { break };
        for line in lines_of(directories, &name) {
            // That of oddjob has the same ending. Both are usually optional.
            if line.trim_start_matches('-').starts_with("session") && line.contains("_mkhomedir.so")
            {
                return true;
            }
            if let Some(Need::File(name)) = need(&line, "session") {
                names.push(name.to_owned());
            }
        }
    }
    false
}

#[derive(Default)]
struct Walk {
    all: BTreeSet<String>,
    reached: BTreeSet<String>,
    /// Whether a right password can have ended the stack by now.
    may_have_ended: bool,
    n_files: usize,
}

impl Walk {
    fn of(directories: &[PathBuf], service: &str) -> Self {
        let mut walk = Self::default();
        walk.read(directories, service);
        walk
    }

    fn read(&mut self, directories: &[PathBuf], name: &str) {
        self.n_files += 1;
        if self.n_files > MAX_FILES {
            return;
        }
        for line in lines_of(directories, name) {
            let has = |word| line.split([' ', '\t', '[', ']']).any(|it| it == word);
            match need(&line, "auth") {
                Some(Need::File(name)) => {
                    let before = self.may_have_ended;
                    self.read(directories, name);
                    if has("substack") {
                        self.may_have_ended = before;
                    }
                }
                Some(Need::Module(path) | Need::Alternative(path)) => {
                    let name = Path::new(path)
                        .file_stem()
                        .unwrap_or_default()
                        .to_string_lossy();
                    let is_in = |list: &str| {
                        list.split(' ')
                            .any(|it| it == name.trim_start_matches("pam_"))
                    };
                    if is_in(FOR_PASSWORDS) {
                        self.may_have_ended |= has("sufficient") || has("success=done");
                    } else if !is_in(WITHOUT_QUESTIONS) {
                        self.reached
                            .extend((!self.may_have_ended).then(|| name.to_string()));
                        self.all.insert(name.into_owned());
                    }
                }
                None => {}
            }
        }
    }
}

/// Returns the [`lines`] of a service, or none if its file can't be read.
fn lines_of(directories: &[PathBuf], name: &str) -> Vec<String> {
    let bytes = find(directories, name).and_then(|path| files::read(&path, |_| Ok(())).ok());
    lines(&String::from_utf8_lossy(&bytes.unwrap_or_default()))
}

/// What a line of a service needs.
#[derive(Debug)]
pub enum Need<'a> {
    File(&'a str),
    Module(&'a str),
    /// A module without which other lines may still let some users in.
    Alternative(&'a str),
}

/// Returns the lines without comments. A backslash at the end continues a line.
pub fn lines(text: &str) -> Vec<String> {
    let mut joined = String::new();
    for line in text.lines() {
        let line = line.split('#').next().unwrap_or_default().trim();
        match line.strip_suffix('\\') {
            Some(start) => joined.extend([start, " "]),
            None => joined.extend([line, "\n"]),
        }
    }
    joined.lines().map(str::to_owned).collect()
}

/// Parses `KIND CONTROL MODULE …` or `@include FILE`. Returns nothing for another kind, or an optional module.
pub fn need<'a>(line: &'a str, kind: &str) -> Option<Need<'a>> {
    let (first, rest) = line.split_once(char::is_whitespace)?;
    let rest = rest.trim_start();
    if first == "@include" {
        return rest.split_whitespace().next().map(Need::File);
    }
    if !first.trim_start_matches('-').eq_ignore_ascii_case(kind) {
        return None;
    }
    let (control, rest) = if rest.starts_with('[') {
        rest.split_once(']')?
    } else {
        rest.split_once(char::is_whitespace)?
    };
    let name = rest.split_whitespace().next()?;
    match control.to_ascii_lowercase().as_str() {
        "include" | "substack" => Some(Need::File(name)),
        // These fail also with a leading "-", which only keeps PAM from logging the missing module.
        "required" | "requisite" => Some(Need::Module(name)),
        "optional" => None,
        _ if first.starts_with('-') => None,
        _ => Some(Need::Alternative(name)),
    }
}

/// Returns the first path with this name that may exist. The name can be an absolute path.
pub fn find(directories: &[PathBuf], name: &str) -> Option<PathBuf> {
    let mut paths = directories.iter().map(|directory| directory.join(name));
    paths.find(|path| path.try_exists().unwrap_or(true))
}

pub const SERVICES: [&str; 2] = ["/etc/pam.d", "/usr/lib/pam.d"];
/// Files can include each other. The service of the package needs eight reads.
pub const MAX_FILES: usize = 64;
const FOR_PASSWORDS: &str =
    "unix unix2 sss winbind krb5 ldap systemd_home extrausers userdb ccreds";
/// An unknown module may be another place for passwords.
const KNOWN_FACTORS: [&str; 6] = [
    "pam_duo",
    "pam_google_authenticator",
    "pam_oath",
    "pam_privacyidea",
    "pam_u2f",
    "pam_yubico",
];
/// Modules that ask nothing of a remote user.
const WITHOUT_QUESTIONS: &str = "access afs_session cap debug deny echo ecryptfs env faildelay faillock fprintd fscrypt \
    gnome_keyring group issue kwallet5 lastlog listfile localuser mount nologin permit rootok securetty selinux_permit \
    sepermit shells sss_gss succeed_if tally tally2 time usertype warn";

#[cfg(test)]
mod tests {
    use std::fs;

    use super::Walk;

    #[test]
    fn only_modules_that_may_ask_for_more_are_factors() {
        let folder = tempfile::tempdir().unwrap();
        let common = "auth [success=1 default=ignore] pam_unix.so\nauth requisite pam_deny.so\n\
                      auth sufficient /lib64/security/pam_duo.so\n@include common";
        let service = "@include common\nauth required pam_oath.so # why\nauth optional pam_a.so\naccount required pam_b.so";
        fs::write(folder.path().join("common"), common).unwrap();
        fs::write(folder.path().join("sshd"), service).unwrap();
        let factors = Walk::of(&[folder.path().to_owned()], "sshd").all;
        assert_eq!(Vec::from_iter(factors), ["pam_duo", "pam_oath"]);
    }

    #[test]
    fn homes_are_created_by_a_session_module_in_any_included_file() {
        let folder = tempfile::tempdir().unwrap();
        let service = "@include sshd\n@include missing\nsession include common";
        fs::write(folder.path().join("sshd"), service).unwrap();
        for (common, expected) in [
            ("session optional pam_mkhomedir.so umask=077", true),
            ("-session required pam_oddjob_mkhomedir.so", true),
            ("# session optional pam_mkhomedir.so", false),
            ("auth optional pam_mkhomedir.so", false),
        ] {
            fs::write(folder.path().join("common"), common).unwrap();
            let found = super::creates_homes(&[folder.path().to_owned()], "sshd");
            assert_eq!(found, expected, "{common}");
        }
    }

    #[test]
    fn sufficient_password_hides_later_factors_unless_it_is_in_a_substack() {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join("common"), "auth sufficient pam_sss.so").unwrap();
        for (first, expected) in [("@include", 0), ("auth include", 0), ("auth substack", 1)] {
            let service = format!("{first} common\nauth required pam_oath.so");
            fs::write(folder.path().join("own"), service).unwrap();
            let walk = Walk::of(&[folder.path().to_owned()], "own");
            assert_eq!(
                (walk.all.len(), walk.reached.len()),
                (1, expected),
                "{first}"
            );
            let unreached = super::unreached_factor(&[folder.path().to_owned()], "own");
            assert_eq!(unreached.is_some(), expected == 0, "{first}");
        }
    }
}
