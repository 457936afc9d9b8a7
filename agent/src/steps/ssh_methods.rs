//! Whether sshd accepts any of the authentication methods that a client has.

use proto::sshd::{SshdSettings, value_of};
use proto::v1::SshMethods;
use proto::{Code, KeyFile};

use super::sshd_rules::{ClientKeys, Conditions, NO_CLIENT_KEYS};
use crate::keys::{KeysMode, sshd_settings};

/// How a client can authenticate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Methods {
    temporary_key: TemporaryKey,
    has_own_key: bool,
    has_password: bool,
    has_kerberos: bool,
    /// Its temporary key has a type that the agent has chosen.
    pub(super) is_browser: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum TemporaryKey {
    Unused,
    In(KeyFile),
    /// The home of this user can't hold it.
    Unusable,
}

impl Methods {
    /// None if a newer broker names a key file that this agent does not understand.
    pub(crate) fn from_wire(wire: &SshMethods) -> Option<Self> {
        Some(Self {
            temporary_key: match &wire.key_file {
                Some(file) => TemporaryKey::In(KeyFile::parse(file).ok()?),
                None => TemporaryKey::Unused,
            },
            has_own_key: wire.has_own_key,
            has_password: wire.has_password,
            has_kerberos: wire.has_kerberos,
            is_browser: false,
        })
    }

    pub(super) fn has_temporary_key(&self) -> bool {
        self.temporary_key != TemporaryKey::Unused
    }

    pub(super) fn lose_key_in_home(&mut self) {
        if self.temporary_key == TemporaryKey::In(KeyFile::default()) {
            self.temporary_key = TemporaryKey::Unusable;
        }
    }

    /// Returns why no method is left. In doubt, a method counts as accepted.
    pub(super) fn refusal(&self, settings: &SshdSettings, keys: KeysMode) -> Option<String> {
        let is_on = |keyword| settings.is_on(keyword);
        let against_key = self.against_key(settings, keys);
        let by_password = self.has_password && is_on("PasswordAuthentication");
        let by_prompt = self.has_password && is_on("UsePAM") && PROMPTS.into_iter().any(is_on);
        let by_kerberos = self.has_kerberos && is_on("GSSAPIAuthentication");
        let is_accepted = |method: &str| match method.split(':').next() {
            Some("any") => against_key.is_none() || by_password || by_prompt || by_kerberos,
            Some("publickey") => against_key.is_none(),
            Some("password") => by_password,
            Some("keyboard-interactive") => by_prompt,
            Some("gssapi-with-mic" | "gssapi-keyex") => by_kerberos,
            Some("hostbased") => false,
            _ => true,
        };
        let lists = settings.value(METHODS).unwrap_or("any");
        if lists
            .split(' ')
            .any(|list| list.split(',').all(is_accepted))
        {
            return None;
        }
        let reasons = [
            (lists != "any").then(|| format!("sshd has \"{METHODS} {lists}\"")),
            (self.has_password && !by_password && !by_prompt)
                .then(|| "sshd takes no passwords".to_owned()),
            (self.has_kerberos && !by_kerberos)
                .then(|| "sshd takes no Kerberos tickets".to_owned()),
            against_key.map(str::to_owned),
        ];
        Some(Vec::from_iter(reasons.into_iter().flatten()).join(", and "))
    }

    fn against_key(&self, settings: &SshdSettings, keys: KeysMode) -> Option<&'static str> {
        match &self.temporary_key {
            TemporaryKey::Unused if !self.has_own_key => Some("the profile uses no keys"),
            _ if !settings.is_on("PubkeyAuthentication") => Some("sshd takes no keys"),
            _ if self.has_own_key => None,
            _ if keys == KeysMode::Off => Some("the agent installs no temporary keys"),
            _ if !self.is_browser && !ClientKeys::of(settings).any() => Some(NO_CLIENT_KEYS),
            TemporaryKey::In(file) => {
                let unfound =
                    sshd_settings::unfound_keys(settings, keys, std::slice::from_ref(file));
                let is_unread = unfound.is_some_and(|problem| problem.code == Code::KeysUnread);
                is_unread.then_some("sshd does not find temporary keys")
            }
            TemporaryKey::Unused | TemporaryKey::Unusable => {
                Some("temporary keys don't work in the user's home")
            }
        }
    }
}

/// Returns what the methods depend on. `written` is the content of all files of sshd.
pub(super) fn conditions(written: &str) -> Conditions {
    let has = |line: &str, keyword| value_of(line, keyword).is_some();
    let lines = written.lines().map(str::trim);
    let lines = Vec::from_iter(lines.filter(|line| !line.is_empty() && !line.starts_with('#')));
    let is_about_methods = |line: &&str| {
        let line = line.to_ascii_lowercase();
        line.contains("authentication") || line.starts_with("authorizedkeys")
    };
    // The lines of a block are missing if only root can read its file.
    let may_matter = |block: &&[&str]| {
        let mut settings = block.iter().filter(|line| !has(line, "Match")).peekable();
        settings.peek().is_none() || settings.any(is_about_methods)
    };
    let blocks = lines.chunk_by(|_, next| !has(next, "Match"));
    let first_lines = blocks.filter(may_matter).filter_map(<[&str]>::first);
    let includes = lines.iter().filter(|line| has(line, "Include"));
    let conditions = first_lines.chain(includes).map(|line| Conditions::of(line));
    conditions.max().unwrap_or(Conditions::None)
}

const METHODS: &str = "AuthenticationMethods";
/// The second is the name before OpenSSH 8.7.
const PROMPTS: [&str; 2] = [
    "KbdInteractiveAuthentication",
    "ChallengeResponseAuthentication",
];

#[cfg(test)]
mod tests {
    use super::{Conditions, KeyFile, KeysMode, Methods, SshMethods, SshdSettings, conditions};

    const DEBIAN: &str = "usepam yes\npasswordauthentication yes\nkbdinteractiveauthentication no\n\
        pubkeyauthentication yes\ngssapiauthentication no\nauthenticationmethods any\n\
        authorizedkeysfile .ssh/authorized_keys .x2go/authorized_keys\n";

    #[test]
    fn login_is_refused_only_if_no_list_of_methods_is_left() {
        let cloud = "passwordauthentication no";
        let unprepared = "passwordauthentication no\nauthorizedkeysfile .ssh/authorized_keys";
        for (lines, client, expected) in [
            ("", "password", None),
            (
                cloud,
                "password",
                Some("sshd takes no passwords, and the profile uses no keys"),
            ),
            (cloud, "password temporary", None),
            (cloud, "password own", None),
            (cloud, "password temporary home", Some("user's home")),
            (cloud, "password kerberos", Some("no Kerberos tickets")),
            (
                &format!("{cloud}\ngssapiauthentication yes"),
                "password kerberos",
                None,
            ),
            (
                &format!("{cloud}\nkbdinteractiveauthentication yes"),
                "password",
                None,
            ),
            (
                &format!("{cloud}\nkbdinteractiveauthentication yes\nusepam no"),
                "password",
                Some("no passwords"),
            ),
            (
                unprepared,
                "password temporary",
                Some("does not find temporary keys"),
            ),
            (unprepared, "password temporary own", None),
            ("pubkeyauthentication no", "password temporary", None),
            (
                "pubkeyauthentication no",
                "temporary",
                Some("sshd takes no keys"),
            ),
            (
                "authenticationmethods publickey",
                "password",
                Some("AuthenticationMethods publickey"),
            ),
            ("authenticationmethods publickey password", "password", None),
            (
                "authenticationmethods publickey,password",
                "temporary",
                Some("publickey,password"),
            ),
            (
                "authenticationmethods publickey,password",
                "password temporary",
                None,
            ),
            ("authenticationmethods of-a-later-version", "password", None),
        ] {
            let is_replaced = |line: &&str| lines.contains(line.split(' ').next().unwrap());
            let others = DEBIAN.lines().filter(|line| !is_replaced(line));
            let settings = SshdSettings::parse(&Vec::from_iter(others.chain([lines])).join("\n"));
            let wire = SshMethods {
                key_file: client
                    .contains("temporary")
                    .then(|| KeyFile::default().to_string()),
                has_own_key: client.contains("own"),
                has_password: client.contains("password"),
                has_kerberos: client.contains("kerberos"),
            };
            let mut methods = Methods::from_wire(&wire).unwrap();
            if client.contains("home") {
                methods.lose_key_in_home();
            }
            let found = methods.refusal(&settings, KeysMode::Files);
            let is_right = match (&found, expected) {
                (Some(found), Some(expected)) => found.contains(expected),
                (found, expected) => found.is_none() && expected.is_none(),
            };
            assert!(is_right, "{lines}, {client}: {found:?}");
        }
    }

    #[test]
    fn only_blocks_about_authentication_are_conditions() {
        for (lines, expected) in [
            ("", Conditions::None),
            ("Match Address 10.*\nX11Forwarding no", Conditions::None),
            (
                "Match Group staff\nPasswordAuthentication yes",
                Conditions::OfUser,
            ),
            (
                "Match Address 10.*\nPasswordAuthentication yes",
                Conditions::OfConnection,
            ),
            ("Match User a\nAuthorizedKeysFile /keys", Conditions::OfUser),
            ("Match Address 10.*", Conditions::OfConnection),
            ("Include /etc/site/sshd", Conditions::OfConnection),
        ] {
            let written = format!("PasswordAuthentication no\n{lines}");
            assert_eq!(conditions(&written), expected, "{lines}");
        }
    }
}
