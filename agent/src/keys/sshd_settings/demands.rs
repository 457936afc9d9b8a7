//! What sshd asks for beyond a password, and whether a temporary key gets around that.
//!
//! A login with a key skips the auth stack of PAM. So whoever gets a key from a broker needs only what the broker asks for.

use std::collections::BTreeSet;

use logins::pam_stack::is_known_factor;
use proto::sshd::{SshdSettings, value_of};

#[derive(Debug)]
pub(crate) struct Demands {
    /// The modules with which PAM asks for more than a password.
    factors: BTreeSet<String>,
    /// The general value of `AuthenticationMethods`, unless a key is enough with it.
    methods: Option<String>,
    /// Whether a key is enough from some hosts, which may be the brokers.
    has_exception: bool,
    /// Whether a right password reaches one of `factors` that certainly is a second factor.
    has_known_factor: bool,
    /// Whether sshd takes keys, and no password without them.
    needs_key: bool,
}

/// Who gets no temporary key after a login with a password alone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Withheld {
    Nobody,
    /// sshd takes no passwords, so theirs are meant for sudo. Other users often have no key of their own.
    Admins,
    /// sshd asks for a second factor.
    Everybody,
}

impl Demands {
    /// `written` is the content of sshd's files, `factors` those of its PAM service, and `reached` the ones that follow a
    /// right password.
    pub(crate) fn of(
        settings: &SshdSettings,
        written: &str,
        factors: &BTreeSet<String>,
        reached: &BTreeSet<String>,
    ) -> Self {
        let is_on = |keyword| settings.is_on(keyword);
        let has_keys = is_on("PubkeyAuthentication");
        let uses_pam = is_on("UsePAM") && WITH_PAM.into_iter().any(is_on);
        let factors = factors.iter().filter(|_| has_keys && uses_pam);
        let methods = settings
            .value(METHODS)
            .filter(|methods| has_keys && !allows_key_alone(methods));
        Self {
            factors: factors.cloned().collect(),
            methods: methods.map(str::to_owned),
            has_exception: has_exception(written),
            has_known_factor: has_keys
                && uses_pam
                && reached.iter().any(|module| is_known_factor(module)),
            needs_key: has_keys && !takes_password_alone(settings, false),
        }
    }

    pub(crate) fn withheld(&self) -> Withheld {
        let is_certain = self.has_known_factor || self.factors.is_empty();
        if is_certain && self.skipped(&BTreeSet::new()).is_some() {
            Withheld::Everybody
        } else if self.needs_key && self.beyond_key().is_none() {
            Withheld::Admins
        } else {
            Withheld::Nobody
        }
    }

    /// Describes what keys get around, if brokers ask only with these modules for more than a password.
    pub(crate) fn skipped(&self, of_brokers: &BTreeSet<String>) -> Option<String> {
        if self.factors.is_empty() {
            let methods = self.methods.as_ref().filter(|_| of_brokers.is_empty())?;
            let needs_key = methods.split(' ').all(|list| list.contains("publickey"));
            return needs_key.then(|| {
                format!("sshd has \"{METHODS} {methods}\", but brokers ask only for a password")
            });
        }
        let missing = Vec::from_iter(self.factors.difference(of_brokers).map(String::as_str));
        let is_skipped = !missing.is_empty() && self.beyond_key().is_none();
        is_skipped.then(|| {
            format!(
                "temporary keys skip the second factor of sshd, unless the brokers ask for it: {}",
                missing.join(", ")
            )
        })
    }

    /// Returns the line because of which a key alone is not enough.
    pub(crate) fn beyond_key(&self) -> Option<String> {
        let methods = self.methods.as_ref().filter(|_| !self.has_exception)?;
        Some(format!("{METHODS} {methods}"))
    }
}

/// Returns whether a password is enough to log in.
pub(super) fn takes_password_alone(settings: &SshdSettings, pam_asks_for_factor: bool) -> bool {
    let is_on = |keyword| settings.is_on(keyword);
    if is_on("UsePAM") && pam_asks_for_factor {
        return false;
    }
    let by_password = is_on("PasswordAuthentication");
    let by_prompt = is_on("UsePAM") && is_on("KbdInteractiveAuthentication");
    let takes_password = |method: &str| match method {
        "any" => by_password || by_prompt,
        "password" => by_password,
        "keyboard-interactive" | "keyboard-interactive:pam" => by_prompt,
        _ => false,
    };
    let mut lists = settings.value(METHODS).unwrap_or("any").split(' ');
    lists.any(|list| list.split(',').all(takes_password))
}

fn allows_key_alone(methods: &str) -> bool {
    let mut lists = methods.split([' ', '\t', '"']);
    lists.any(|list| list == "any" || list == "publickey")
}

fn has_exception(written: &str) -> bool {
    let mut is_for_hosts = false;
    written.lines().any(|line| {
        if let Some(conditions) = value_of(line, "Match") {
            let conditions = conditions.to_ascii_lowercase();
            let mut words = conditions.split([' ', '\t', '=']);
            is_for_hosts =
                words.any(|word| ["address", "host", "localaddress", "localport"].contains(&word));
        }
        is_for_hosts && value_of(line, METHODS).is_some_and(allows_key_alone)
    })
}

const METHODS: &str = "AuthenticationMethods";
/// The methods that run the auth stack. The last is the name before OpenSSH 8.7.
const WITH_PAM: [&str; 3] = [
    "PasswordAuthentication",
    "KbdInteractiveAuthentication",
    "ChallengeResponseAuthentication",
];

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::{Demands, SshdSettings, Withheld, takes_password_alone};

    #[test]
    fn password_alone_gets_no_key_where_sshd_certainly_asks_for_more() {
        use Withheld::{Admins, Everybody, Nobody};
        let both = "publickey,keyboard-interactive";
        let for_brokers = "Match Address 10.0.0.1\n  AuthenticationMethods publickey";
        for (passwords, methods, written, module, is_reached, expected) in [
            ("yes", "any", "", "", false, Nobody),
            ("yes", "any", "", "pam_duo", true, Everybody),
            ("yes", "any", "", "pam_radius_auth", true, Everybody),
            ("yes", "any", "", "pam_duo", false, Nobody),
            ("yes", "any", "", "pam_exec", true, Nobody),
            ("no", "any", "", "", false, Admins),
            ("no", "any", "", "pam_duo", true, Admins),
            ("yes", "publickey", "", "", false, Admins),
            // sshd still asks for the code.
            ("yes", both, "", "pam_duo", true, Nobody),
            ("yes", both, for_brokers, "pam_duo", true, Everybody),
            ("yes", both, for_brokers, "pam_exec", true, Admins),
            ("yes", "publickey,password", "", "", false, Everybody),
        ] {
            let printed = format!(
                "usepam yes\npubkeyauthentication yes\npasswordauthentication {passwords}\nkbdinteractiveauthentication {passwords}\nauthenticationmethods {methods}\n"
            );
            let factors = BTreeSet::from_iter(module.split_terminator(' ').map(str::to_owned));
            let reached = factors.iter().filter(|_| is_reached).cloned().collect();
            let demands = Demands::of(&SshdSettings::parse(&printed), written, &factors, &reached);
            assert_eq!(demands.withheld(), expected, "{printed}{written} {module}");
        }
        let unknown = Demands::of(
            &SshdSettings::default(),
            "",
            &BTreeSet::new(),
            &BTreeSet::new(),
        );
        assert_eq!(unknown.withheld(), Nobody);
    }

    #[test]
    fn password_is_enough_if_one_list_of_methods_needs_nothing_else() {
        for (pam, password, prompts, methods, has_factor, expected) in [
            ("yes", "yes", "no", "any", false, true),
            ("yes", "no", "yes", "any", false, true),
            ("yes", "no", "no", "any", false, false),
            ("no", "no", "yes", "any", false, false),
            ("yes", "yes", "yes", "any", true, false),
            ("no", "yes", "yes", "any", true, true),
            ("yes", "yes", "yes", "publickey", false, false),
            ("yes", "yes", "no", "publickey,password", false, false),
            ("yes", "yes", "no", "publickey password", false, true),
            ("yes", "no", "yes", "keyboard-interactive:pam", false, true),
        ] {
            let printed = format!(
                "usepam {pam}\npasswordauthentication {password}\nkbdinteractiveauthentication {prompts}\nauthenticationmethods {methods}\n"
            );
            let found = takes_password_alone(&SshdSettings::parse(&printed), has_factor);
            assert_eq!(found, expected, "{printed}{has_factor}");
        }
    }

    #[test]
    fn keys_are_reported_where_they_skip_a_factor_or_are_not_enough() {
        let both = "publickey,keyboard-interactive";
        let code = "pam_duo";
        let for_brokers = "Match Address 10.0.0.1\n  AuthenticationMethods publickey";
        let for_git = "Match User git\n  AuthenticationMethods publickey";
        for (methods, written, of_sshd, of_brokers, expected) in [
            ("any", "", "", "", [false, false]),
            ("publickey", "", "", "", [false, false]),
            ("any", "", code, "", [true, false]),
            ("any", "", code, "pam_oath", [true, false]),
            ("any", "", code, code, [false, false]),
            (both, "", code, "", [false, true]),
            (both, for_git, code, "", [false, true]),
            (both, for_brokers, code, "", [true, false]),
            (both, for_brokers, code, code, [false, false]),
            ("publickey,password", "", "", "", [true, true]),
            ("publickey,password", for_brokers, "", code, [false, false]),
        ] {
            let set =
                |name: &str| BTreeSet::from_iter(name.split_terminator(' ').map(str::to_owned));
            let printed = format!(
                "usepam yes\npubkeyauthentication yes\nkbdinteractiveauthentication yes\nauthenticationmethods {methods}\n"
            );
            let demands = Demands::of(
                &SshdSettings::parse(&printed),
                written,
                &set(of_sshd),
                &set(of_sshd),
            );
            let found = [demands.skipped(&set(of_brokers)), demands.beyond_key()];
            assert_eq!(
                found.map(|it| it.is_some()),
                expected,
                "{methods}, {written}, {of_sshd}, {of_brokers}"
            );
        }
    }
}
