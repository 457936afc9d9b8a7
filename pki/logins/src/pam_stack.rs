//! Reads the files of PAM services, see pam.conf(5).

mod access_rules;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use proto::PamFactor;

use runtime::files;
use runtime::sha256;

pub(crate) use access_rules::rule_only_for_passwords;

/// Returns the modules of a service that may ask for more than a password. Any unknown one counts.
pub fn further_factors(service: &str) -> BTreeSet<String> {
    Walk::new(&SERVICES.map(PathBuf::from), service).all
}

/// Like [`further_factors`], without the modules that a right password skips.
pub fn reached_factors(service: &str) -> BTreeSet<String> {
    Walk::new(&SERVICES.map(PathBuf::from), service).reached
}

/// Returns a well-known module for second factors that a right password never reaches.
pub fn unreached_factor(directories: &[PathBuf], service: &str) -> Option<String> {
    let Walk { all, reached, .. } = Walk::new(directories, service);
    let mut unreached = all.difference(&reached);
    unreached
        .find(|name| KNOWN_FACTORS.contains(&name.as_str()))
        .cloned()
}

/// Returns the second factors of a service, in a form that does not depend on the distribution or on included files.
pub fn factors(directories: &[PathBuf], service: &str) -> Vec<PamFactor> {
    let mut factors = Walk::new(directories, service).factors;
    factors.truncate(MAX_FACTORS);
    factors
}

/// Returns whether a service asks SSSD, whose directory can demand a factor that no file of PAM shows.
pub fn uses_sssd(directories: &[PathBuf], service: &str) -> bool {
    Walk::new(directories, service).uses_sssd
}

/// Returns whether a factor of a service needs a file for this user that does not exist. Homes are not searched.
pub fn lacks_enrolment(directories: &[PathBuf], service: &str, user: &str) -> bool {
    let is_missing = |pattern: &String| {
        matches!(
            Path::new(&pattern.replace(USER, user)).try_exists(),
            Ok(false)
        )
    };
    Walk::new(directories, service)
        .user_files
        .iter()
        .any(is_missing)
}

/// Returns the modules in `other` that `own` lacks, or has with further exemptions.
pub fn weaker_factors<'a>(own: &[PamFactor], other: &'a [PamFactor]) -> Vec<&'a str> {
    let is_matched = |theirs: &PamFactor| {
        own.iter().any(|ours| {
            let mut exemptions = ours.exemptions.iter();
            ours.module == theirs.module && exemptions.all(|rule| theirs.exemptions.contains(rule))
        })
    };
    let weaker = other.iter().filter(|theirs| !is_matched(theirs));
    weaker.map(|factor| factor.module.as_str()).collect()
}

/// Returns whether a module of [`factors`] is known to ask for more than a password. Any other may be just another
/// place for passwords, so it is no reason to refuse a login.
pub fn is_known_factor(module: &str) -> bool {
    KNOWN_FACTORS.contains(&module) || ["pam_radius_auth", "pam_sss"].contains(&module)
}

/// Returns whether the secrets of a factor certainly do not exist on this host.
pub fn lacks_secrets(factor: &PamFactor) -> bool {
    !factor.secrets.is_empty() && matches!(Path::new(&factor.secrets).try_exists(), Ok(false))
}

/// Returns whether a factor lets users in who have no secret.
pub fn admits_unenrolled(factor: &PamFactor) -> bool {
    factor.exemptions.contains(&digest(NULLOK))
}

/// Returns whether a service creates a missing home directory when it opens a session.
pub fn creates_homes(directories: &[PathBuf], service: &str) -> bool {
    // That of oddjob has the same ending. Both are usually optional.
    has_session_rule(directories, service, |line| line.contains("_mkhomedir.so"))
}

/// Returns whether a service applies the usual files of limits.conf(5).
pub fn sets_limits(directories: &[PathBuf], service: &str) -> bool {
    has_session_rule(directories, service, |line| {
        line.contains("pam_limits.so") && !line.contains("conf=")
    })
}

fn has_session_rule(directories: &[PathBuf], service: &str, is_wanted: fn(&str) -> bool) -> bool {
    let mut names = vec![service.to_owned()];
    for _ in 0..MAX_FILES {
        let Some(name) = names.pop() else { break };
        for line in lines_of(directories, &name) {
            if line.trim_start_matches('-').starts_with("session") && is_wanted(&line) {
                return true;
            }
            if let Some(Need::File(name)) = need(&line, "session") {
                names.push(name.to_owned());
            }
        }
    }
    false
}

/// One pass over the `auth` rules of a service.
#[derive(Default)]
struct Walk {
    all: BTreeSet<String>,
    reached: BTreeSet<String>,
    factors: Vec<PamFactor>,
    /// The paths of required secrets, with [`USER`].
    user_files: Vec<String>,
    /// The earlier rules that can skip the next one.
    jumps: Vec<Jump>,
    n_files: usize,
    uses_sssd: bool,
}

/// A rule that can skip later ones.
#[derive(Clone)]
struct Jump {
    /// [`PASSWORD`], or the rule without its numbers.
    condition: String,
    n_rules: usize,
}

/// A line `KIND CONTROL MODULE ARGUMENTS`, or `@include FILE`.
struct Rule<'a> {
    /// In lower case, and without brackets.
    control: String,
    target: &'a str,
    arguments: Vec<&'a str>,
}

impl Walk {
    fn new(directories: &[PathBuf], service: &str) -> Self {
        let mut walk = Self::default();
        walk.read(directories, service);
        walk
    }

    fn read(&mut self, directories: &[PathBuf], name: &str) {
        self.n_files += 1;
        if self.n_files > MAX_FILES {
            return;
        }
        let lines = lines_of(directories, name);
        let rules = lines
            .iter()
            .filter_map(|line| Some((line, Rule::parse(line, "auth")?)));
        let mut rules = rules.peekable();
        while let Some((line, rule)) = rules.next() {
            match rule.control.as_str() {
                "include" => self.read(directories, rule.target),
                // It counts as one rule, and no jump leaves it.
                "substack" => {
                    let outer = self.jumps.clone();
                    for jump in &mut self.jumps {
                        jump.n_rules = usize::MAX;
                    }
                    self.read(directories, rule.target);
                    self.jumps = outer;
                    self.advance();
                }
                _ => {
                    self.uses_sssd |= rule.is_in("sss");
                    let is_factor = rule.is_factor_of_sssd()
                        || !(rule.is_in(FOR_PASSWORDS) || rule.is_in(WITHOUT_QUESTIONS));
                    if is_factor && need(line, "auth").is_some() {
                        self.user_files.extend(rule.user_file().map(str::to_owned));
                        self.add_factor(&rule, rules.peek().map(|(_, next)| next));
                    }
                    self.advance();
                    self.jumps.extend(rule.jumps());
                }
            }
        }
    }

    fn advance(&mut self) {
        self.jumps.retain_mut(|jump| {
            jump.n_rules -= 1;
            jump.n_rules > 0
        });
    }

    fn add_factor(&mut self, rule: &Rule<'_>, next: Option<&Rule<'_>>) {
        let module = rule.module();
        let mut exemptions =
            BTreeSet::from_iter(self.jumps.iter().map(|jump| jump.condition.as_str()));
        if rule.is_factor_of_sssd() {
            // The modules before it know only local passwords.
            exemptions.remove(PASSWORD);
        }
        self.all.insert(module.to_owned());
        if !exemptions.contains(PASSWORD) {
            self.reached.insert(module.to_owned());
        } else if !KNOWN_FACTORS.contains(&module) {
            return;
        }
        if rule
            .arguments
            .iter()
            .any(|argument| [NULLOK, "nouserok"].contains(argument))
        {
            exemptions.insert(NULLOK);
        }
        if !rule.is_mandatory() && !next.is_some_and(|next| next.is_in("deny")) {
            exemptions.insert("a failure is ignored");
        }
        let mut exemptions = Vec::from_iter(exemptions);
        let surplus = exemptions
            .split_off(exemptions.len().min(MAX_EXEMPTIONS))
            .concat();
        exemptions.extend((!surplus.is_empty()).then_some(surplus.as_str()));
        self.factors.push(PamFactor {
            module: module.to_owned(),
            exemptions: exemptions.into_iter().map(digest).collect(),
            secrets: rule.secrets().unwrap_or_default().to_owned(),
        });
    }
}

impl<'a> Rule<'a> {
    /// Returns None for a line of another kind.
    fn parse(line: &'a str, kind: &str) -> Option<Self> {
        let (first, rest) = line.split_once(char::is_whitespace)?;
        let rest = rest.trim_start();
        let (control, rest) = match rest.strip_prefix('[') {
            _ if first == "@include" => ("include", rest),
            _ if !first.trim_start_matches('-').eq_ignore_ascii_case(kind) => return None,
            Some(rest) => rest.split_once(']')?,
            None => rest.split_once(char::is_whitespace)?,
        };
        let mut words = rest.split_whitespace();
        Some(Self {
            control: control.to_ascii_lowercase(),
            target: words.next()?,
            arguments: words.collect(),
        })
    }

    fn module(&self) -> &'a str {
        let file = self.target.rsplit('/').next().unwrap_or_default();
        file.trim_end_matches(".so")
    }

    fn is_in(&self, modules: &str) -> bool {
        let name = self.module().trim_start_matches("pam_");
        modules.split(' ').any(|listed| listed == name)
    }

    fn is_factor_of_sssd(&self) -> bool {
        self.is_in("sss")
            && ["use_2fa", "require_cert_auth"]
                .iter()
                .any(|option| self.arguments.contains(option))
    }

    /// Returns what PAM does for each result of the module.
    fn actions(&self) -> impl Iterator<Item = (&str, &str)> {
        let control = match self.control.as_str() {
            "sufficient" => "success=done default=ignore",
            other => other,
        };
        control
            .split_whitespace()
            .filter_map(|pair| pair.split_once('='))
    }

    /// Returns whether a wrong answer fails the login.
    fn is_mandatory(&self) -> bool {
        let action_for = |wanted| self.actions().find(|(result, _)| *result == wanted);
        let action = action_for("auth_err").or_else(|| action_for("default"));
        action.is_none_or(|(_, action)| ["bad", "die", "ok", "done"].contains(&action))
    }

    fn jumps(&self) -> impl Iterator<Item = Jump> {
        self.actions().filter_map(|(result, action)| {
            let n_rules = match action {
                "done" if result == "success" => usize::MAX,
                number => number.parse().ok().filter(|number| *number > 0)?,
            };
            let condition = if self.is_in(FOR_PASSWORDS) {
                (result == "success").then(|| PASSWORD.to_owned())?
            } else if self.is_in(WITHOUT_QUESTIONS) {
                let mut arguments = self.arguments.clone();
                arguments.retain(|word| !word.starts_with("quiet") && *word != "debug");
                format!("{result} {} {}", self.module(), arguments.join(" "))
            } else {
                // The arguments can contain keys.
                format!("{result} {}", self.module())
            };
            Some(Jump { condition, n_rules })
        })
    }

    fn user_file(&self) -> Option<&'a str> {
        let path = self
            .arguments
            .iter()
            .find_map(|word| word.strip_prefix("secret="))?;
        let is_required = self.secrets().is_some() && !self.arguments.contains(&"nullok");
        (is_required && path.contains(USER) && !path.contains("${HOME}")).then_some(path)
    }

    /// Returns the part of the secrets' path that is the same for all users.
    fn secrets(&self) -> Option<&'a str> {
        let mut options = self
            .arguments
            .iter()
            .filter_map(|word| word.split_once('='));
        let (_, path) =
            options.find(|(name, _)| ["secret", "usersfile", "authfile"].contains(name))?;
        let path = match path.split_once(['$', '%']) {
            Some((fixed, _)) => fixed.rsplit_once('/')?.0,
            None => path,
        };
        // For another module, the value may be the secret itself.
        let is_path = KNOWN_FACTORS.contains(&self.module()) && path.starts_with('/');
        (is_path && path.len() <= MAX_PATH_BYTES).then_some(path)
    }
}

const USER: &str = "${USER}";

fn digest(exemption: &str) -> u32 {
    u32::from_be_bytes(sha256(exemption.as_bytes()))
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
    let rule = Rule::parse(line, kind)?;
    let name = rule.target;
    match rule.control.as_str() {
        "include" | "substack" => Some(Need::File(name)),
        // These fail also with a leading "-", which only keeps PAM from logging the missing module.
        "required" | "requisite" => Some(Need::Module(name)),
        "optional" => None,
        _ if line.starts_with('-') => None,
        _ => Some(Need::Alternative(name)),
    }
}

/// Returns the first path with this name that may exist. The name can be an absolute path.
pub fn find(directories: &[PathBuf], name: &str) -> Option<PathBuf> {
    let mut paths = directories.iter().map(|directory| directory.join(name));
    paths.find(|path| path.try_exists().unwrap_or(true))
}

/// Splits at the last separator into password and code. None without one, or if a part is empty.
pub fn split_code(password: &[u8], separator: char) -> Option<(&[u8], &[u8])> {
    let mut utf8 = [0; 4];
    let separator = separator.encode_utf8(&mut utf8).as_bytes();
    let at = password
        .windows(separator.len())
        .rposition(|window| window == separator)?;
    let (before, rest) = password.split_at_checked(at)?;
    let code = rest.get(separator.len()..)?;
    if before.is_empty() || code.is_empty() {
        return None;
    }
    Some((before, code))
}

/// Holds the code separator of the authservice, unless an option names one.
pub const CODE_SEPARATOR_FILE: &str = "/etc/x2go/broker/code-separator";
pub const SERVICES: [&str; 2] = ["/etc/pam.d", "/usr/lib/pam.d"];
/// Files can include each other. The service of the package needs eight reads.
pub const MAX_FILES: usize = 64;
/// With these three limits, the factors fit into an answer of the authservice.
const MAX_FACTORS: usize = 8;
const MAX_EXEMPTIONS: usize = 64;
const MAX_PATH_BYTES: usize = 255;
/// Brokers of different versions compare the digests of exemptions, so their texts must not change.
const PASSWORD: &str = "a right password";
const NULLOK: &str = "nullok";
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

    use proto::PamFactor;

    use super::{Walk, weaker_factors};

    /// Semicolons separate the `auth` rules.
    fn factors(rules: &str) -> Vec<PamFactor> {
        let folder = tempfile::tempdir().unwrap();
        for (name, rules) in [
            (
                "debian",
                "[success=1 default=ignore] pam_unix.so nullok; requisite pam_deny.so; required pam_permit.so",
            ),
            (
                "redhat",
                "required pam_env.so; sufficient pam_unix.so; sufficient pam_sss.so; required pam_deny.so",
            ),
            ("with-code", "include debian; required pam_oath.so"),
            ("own", rules),
        ] {
            let rules = rules.replace("CODE", "required pam_oath.so").replace(
                "INSIDE",
                "[success=1 default=ignore] pam_succeed_if.so rhost =~ 10.",
            );
            let lines = rules.split(';').map(|rule| format!("auth {rule}\n"));
            fs::write(folder.path().join(name), String::from_iter(lines)).unwrap();
        }
        super::factors(&[folder.path().to_owned()], "own")
    }

    #[test]
    fn service_is_weaker_if_it_lacks_a_factor_or_exempts_more_users() {
        for (own, other, is_weaker) in [
            ("include debian", "include with-code", true),
            ("include with-code", "include debian", false),
            ("include debian; CODE", "include with-code", false),
            ("substack redhat; CODE", "include with-code", false),
            ("include redhat; CODE", "include with-code", true),
            ("[success=1 default=bad] pam_unix.so; CODE", "CODE", true),
            ("required pam_duo.so", "CODE", true),
            ("optional pam_oath.so", "CODE", true),
            ("sufficient pam_oath.so; include debian", "CODE", true),
            (
                "sufficient pam_oath.so; required pam_deny.so",
                "CODE",
                false,
            ),
            ("[success=ok default=die] /lib/pam_oath.so", "CODE", false),
            ("CODE nullok", "CODE", true),
            ("CODE", "CODE nullok", false),
            ("INSIDE*; CODE", "CODE", true),
            ("INSIDE*; CODE", "INSIDE20.*; CODE", true),
            ("INSIDE* quiet; CODE", "INSIDE*; CODE", false),
            ("INSIDE*; optional pam_cap.so; CODE", "CODE", false),
            ("INSIDE*; substack with-code", "CODE", true),
            ("INSIDE*; substack debian; CODE", "CODE", false),
            // Another place for passwords.
            (
                "include debian",
                "sufficient pam_unix.so; required pam_mysql.so",
                false,
            ),
        ] {
            let found = !weaker_factors(&factors(own), &factors(other)).is_empty();
            assert_eq!(found, is_weaker, "{own} | {other}");
        }
    }

    #[test]
    fn secrets_are_the_part_of_a_path_that_all_users_share() {
        for (rule, expected) in [
            ("CODE usersfile=/etc/users.oath", "/etc/users.oath"),
            ("CODE secret=/srv/codes/${USER} user=root", "/srv/codes"),
            ("CODE authfile=/srv/keys/of-%u/list", "/srv/keys"),
            ("CODE secret=${HOME}/.codes", ""),
            ("CODE secret=~/.codes", ""),
            ("required pam_tacplus.so secret=/s3cret", ""),
        ] {
            assert_eq!(factors(rule)[0].secrets, expected, "{rule}");
        }
    }

    #[test]
    fn only_modules_that_may_ask_for_more_are_factors() {
        let folder = tempfile::tempdir().unwrap();
        let common = "auth [success=1 default=ignore] pam_unix.so\nauth requisite pam_deny.so\n\
                      auth sufficient /lib64/security/pam_duo.so\n@include common";
        let service = "@include common\nauth required pam_oath.so # why\nauth optional pam_a.so\naccount required pam_b.so";
        fs::write(folder.path().join("common"), common).unwrap();
        fs::write(folder.path().join("sshd"), service).unwrap();
        let factors = Walk::new(&[folder.path().to_owned()], "sshd").all;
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
            let walk = Walk::new(&[folder.path().to_owned()], "own");
            assert_eq!(
                (walk.all.len(), walk.reached.len()),
                (1, expected),
                "{first}"
            );
            let unreached = super::unreached_factor(&[folder.path().to_owned()], "own");
            assert_eq!(unreached.is_some(), expected == 0, "{first}");
        }
    }

    #[test]
    fn sssd_is_a_factor_if_its_line_says_so() {
        let folder = tempfile::tempdir().unwrap();
        let directories = [folder.path().to_owned()];
        for (option, n_factors) in [
            ("use_first_pass", 0),
            ("use_2fa", 1),
            ("require_cert_auth", 1),
        ] {
            for before in [
                "auth required",
                "auth [success=2 default=ignore] pam_unix.so\nauth [success=1 default=ignore]",
            ] {
                fs::write(
                    folder.path().join("service"),
                    format!("{before} pam_sss.so {option}\n"),
                )
                .unwrap();
                assert_eq!(
                    super::factors(&directories, "service").len(),
                    n_factors,
                    "{before} {option}"
                );
                assert!(super::uses_sssd(&directories, "service"));
            }
        }
    }
}
