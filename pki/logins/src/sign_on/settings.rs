//! The settings for single sign-on. Only root can read or change their file.

use std::collections::BTreeMap;
use std::fmt;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use nix::unistd::geteuid;
use proto::PamFactor;
use serde::{Deserialize, Serialize};

use runtime::files::{self, cannot};
use runtime::hex;
use runtime::sha256;
use runtime::untrusted_part;

use crate::pam_stack::rule_only_for_passwords;

/// The keys are named after the options of `x2gobroker-setup sign-on`.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct SignOnSettings {
    pub issuer: String,
    pub client_id: String,
    pub client_secret: String,
    /// The broker's address as browsers see it, with its base path.
    pub public_url: String,
    /// The claim that names the account.
    pub claim: String,
    /// Names must end in `@DOMAIN`, which is removed.
    pub domain: Option<String>,
    pub lowercase: bool,
    /// Requested besides `openid`.
    pub scope: Vec<String>,
    /// Unless this is empty, the ID token must have one of these.
    pub acr: Vec<String>,
    pub waive_second_factor: bool,
    pub proxy: Option<String>,
    /// Certificates in PEM format, which are trusted instead of the system's.
    pub provider_ca: Option<String>,
    // Version 0.4.0 refuses a file with any of the following keys, so they are written only when set.
    /// Unless this is empty, the account must be in one of these groups.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub group: Vec<String>,
    /// Each as `CLAIM=VALUE`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub require: Vec<String>,
    /// Use `client_secret_post`, even if the provider offers `client_secret_basic`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub secret_in_form: bool,
    /// Version 0.5.0 refuses a file with this key.
    #[serde(skip_serializing_if = "ClaimLookup::is_literal")]
    pub claim_lookup: ClaimLookup,
    /// Version 0.6.0 refuses a file with this key.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub waive_access_rules: bool,
}

/// Where the claims of `require` are looked for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ClaimLookup {
    /// At the top level of the ID token.
    #[default]
    Literal,
    /// Also in nested objects, in UserInfo, and in CILogon's list. `acr` and `amr` stay literal.
    Extended,
}

impl ClaimLookup {
    /// Returns the lookup that new settings need for this claim.
    pub fn widest_for(claim: &str) -> Self {
        match claim {
            "acr" | "amr" => Self::Literal,
            _ => Self::Extended,
        }
    }

    pub fn is_literal(&self) -> bool {
        *self == Self::Literal
    }
}

impl SignOnSettings {
    /// Returns None if the file is missing or has no keys.
    pub fn load(path: &Path) -> Result<Option<Self>> {
        if !files::exists(path)? {
            return Ok(None);
        }
        let shown = path.display();
        // Whoever chooses the provider can log in as anybody.
        if let Some(part) =
            untrusted_part(path, &[0, geteuid().as_raw()]).map_err(cannot("read", path))?
        {
            bail!(
                "other accounts than root can change {shown}; run: chown root {0} && chmod go-w {0}",
                part.display()
            );
        }
        let settings = Self::parse(&files::read_text(path)?).with_context(|| shown.to_string())?;
        let is_private = path.metadata().map_err(cannot("read", path))?.mode() & 0o077 == 0;
        ensure!(
            is_private || settings.is_none(),
            "other accounts than root can read the client secret; replace it, and run: chmod 600 {shown}"
        );
        Ok(settings)
    }

    /// Returns None if the text has no keys.
    pub fn parse(text: &str) -> Result<Option<Self>> {
        // The message of the parser could quote the secret.
        let settings: Self = toml::from_str(text).map_err(|error| {
            let before = text.bytes().take(error.span().map_or(0, |span| span.start));
            let line = before.filter(|byte| *byte == b'\n').count() + 1;
            anyhow!("line {line} has an unknown key or an invalid value; see x2gobroker-setup(8)")
        })?;
        if settings == Self::default() {
            return Ok(None);
        }
        settings.validate()?;
        Ok(Some(settings))
    }

    pub fn validate(&self) -> Result<()> {
        for (key, url) in [("issuer", &self.issuer), ("public-url", &self.public_url)] {
            ensure!(
                is_plain_url(url, "https://"),
                "{key} must have the form https://HOST[:PORT][/PATH]"
            );
        }
        ensure!(
            self.proxy.iter().all(|url| is_plain_url(url, "http://")),
            "proxy must have the form http://HOST:PORT, without a user or password"
        );
        for (key, value) in [
            ("client-id", &self.client_id),
            ("client-secret", &self.client_secret),
            ("claim", &self.claim),
        ] {
            ensure!(!value.is_empty(), "{key} is missing");
        }
        let is_word = |text: &String| !text.is_empty() && !text.contains(char::is_whitespace);
        ensure!(self.acr.iter().all(is_word), "each acr must be one word");
        ensure!(
            self.group.concat().len() <= MAX_GROUPS_BYTES,
            "there are too many groups; use one that contains the others"
        );
        let is_trimmed = |text: &str| !text.is_empty() && text == text.trim();
        ensure!(
            self.group.iter().all(|name| is_trimmed(name)),
            "each group must be a name"
        );
        ensure!(
            self.require.iter().all(|rule| rule
                .split_once('=')
                .is_some_and(|(claim, value)| is_trimmed(claim) && is_trimmed(value))),
            "each require must have the form CLAIM=VALUE"
        );
        ensure!(
            self.domain
                .iter()
                .all(|domain| is_word(domain) && !domain.contains('@')),
            "domain must be a name such as example.org"
        );
        Ok(())
    }

    /// Returns the accepted values of each claim that a user must have.
    pub fn required_claims(&self) -> BTreeMap<&str, Vec<&str>> {
        let mut claims = BTreeMap::<_, Vec<_>>::new();
        for rule in &self.require {
            let (claim, value) = rule.split_once('=').unwrap_or((rule, ""));
            claims.entry(claim).or_default().push(value);
        }
        claims
    }

    pub fn to_toml(&self) -> Result<String> {
        Ok(toml::to_string(self)?)
    }

    pub fn page_url(&self) -> String {
        format!("{}/sessions/", self.public_url.trim_end_matches('/'))
    }

    pub fn redirect_uri(&self) -> String {
        self.page_url() + "callback"
    }

    /// Returns whether the provider may take the place of second factors.
    pub fn replaces_factors(&self) -> bool {
        !self.acr.is_empty() || self.waive_second_factor
    }

    /// Returns whether these settings show that the provider asks for a second factor.
    pub fn has_second_factor(&self) -> bool {
        self.replaces_factors()
            || self
                .required_claims()
                .keys()
                .any(|claim| ["acr", "amr"].contains(claim))
    }

    /// Fails if sign-on would get around these factors of the broker's PAM service.
    pub fn check_factors(&self, factors: &[PamFactor]) -> Result<()> {
        match factors.first() {
            Some(PamFactor { module, .. }) if !self.replaces_factors() => bail!(
                "passwords need a second factor ({module}), which single sign-on would skip; run x2gobrokerctl \
                 sign-on with --acr or --waive-second-factor"
            ),
            _ => Ok(()),
        }
    }

    /// Describes an access rule of this PAM service that sign-on would get around.
    pub fn skipped_rule(&self, directories: &[PathBuf], service: &str) -> Option<String> {
        let module =
            rule_only_for_passwords(directories, service).filter(|_| !self.waive_access_rules)?;
        Some(format!(
            "single sign-on skips the access rule {module} in the auth lines of the PAM service {service}"
        ))
    }

    /// For comparing brokers. It omits the proxy, which may differ, and the secret, which could be guessed from it.
    pub fn digest(&self) -> String {
        let Self {
            issuer,
            client_id,
            client_secret: _,
            public_url,
            claim,
            domain,
            lowercase,
            scope,
            acr,
            waive_second_factor,
            proxy: _,
            provider_ca,
            group,
            require,
            secret_in_form: _,
            claim_lookup,
            waive_access_rules: _,
        } = self;
        // Brokers of different versions compare this text.
        let mut text = format!(
            "{issuer} {client_id} {public_url} {claim} {domain:?} {lowercase} {scope:?} {acr:?} {waive_second_factor} {provider_ca:?}"
        );
        if !group.is_empty() || !require.is_empty() {
            text += &format!(" {group:?} {require:?}");
        }
        if !claim_lookup.is_literal() {
            text += " extended";
        }
        hex(&sha256::<8>(text.as_bytes()))
    }
}

/// Omits the secret.
impl fmt::Debug for SignOnSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SignOnSettings")
            .field("issuer", &self.issuer)
            .finish_non_exhaustive()
    }
}

fn is_plain_url(url: &str, scheme: &str) -> bool {
    let is_plain = |c: char| c.is_ascii_graphic() && !"?#@\\".contains(c);
    url.strip_prefix(scheme).is_some_and(|rest| {
        (1..=MAX_URL_BYTES).contains(&rest.len())
            && !rest.starts_with('/')
            && rest.chars().all(is_plain)
    })
}

pub const SETTINGS_FILE: &str = "/etc/x2go/broker/sign-on.toml";
/// The names must fit into an answer of the authservice.
const MAX_GROUPS_BYTES: usize = 500;
const MAX_URL_BYTES: usize = 500;

#[cfg(test)]
mod tests {
    use super::*;
    use runtime::files::write_file;

    const VALID: &str = "issuer = 'https://id.example.org'\nclient-id = 'x2go'\nclient-secret = '4711'\n\
        public-url = 'https://desk.example.org/'\nclaim = 'uid'\n";

    fn with(lines: &str) -> SignOnSettings {
        SignOnSettings::parse(&format!("{VALID}{lines}"))
            .unwrap()
            .unwrap()
    }

    #[test]
    fn mistakes_are_refused_without_showing_the_secret() {
        for (old, new, expected) in [
            ("'4711'", "4711", "line 3 "),
            ("claim = 'uid'", "", "claim is missing"),
            ("claim", "arc = ['mfa']\nclaim", "line 5 "),
            ("claim", "acr = ['']\nclaim", "each acr"),
            ("claim", "group = ['']\nclaim", "each group"),
            ("claim", "require = ['hd']\nclaim", "each require"),
            (
                "claim",
                "require = ['hd = example.org']\nclaim",
                "each require",
            ),
            ("claim", "domain = ''\nclaim", "domain must"),
            (
                "claim",
                "proxy = 'http://me:4711@proxy'\nclaim",
                "proxy must",
            ),
            ("https://id", "http://id", "issuer must"),
            ("https://desk", "desk", "public-url must"),
        ] {
            let error = format!(
                "{:?}",
                SignOnSettings::parse(&VALID.replace(old, new)).unwrap_err()
            );
            assert!(
                error.contains(expected) && !error.contains("4711"),
                "{error}"
            );
        }
    }

    #[test]
    fn released_file_is_read_whole() {
        let text = include_str!("../../../../tests/data/released/5d7334f9/sign-on.toml");
        let settings = SignOnSettings::parse(text).unwrap().unwrap();
        assert_eq!(settings.acr, ["strong"]);
        let (_comment, values) = text.split_once('\n').unwrap();
        assert_eq!(settings.to_toml().unwrap(), values);

        let text = include_str!("../../../../tests/data/released/1fef7a42/sign-on.toml");
        let settings = SignOnSettings::parse(text).unwrap().unwrap();
        let (_comment, values) = text.split_once('\n').unwrap();
        assert_eq!(settings.to_toml().unwrap(), values);
    }

    #[test]
    fn brokers_compare_groups_and_required_claims() {
        for line in ["group = ['staff']", "require = ['hd=example.org']"] {
            assert_ne!(with(line).digest(), with("").digest());
        }
    }

    #[test]
    fn file_must_be_private() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("sign-on.toml");
        assert_eq!(SignOnSettings::load(&path).unwrap(), None);
        let load = |text: &str, mode| {
            write_file(&path, text, mode).unwrap();
            SignOnSettings::load(&path).map_err(|error| error.to_string())
        };
        assert_eq!(load("# off\n", 0o644), Ok(None));
        let from_windows = format!("\u{feff}{}", VALID.replace('\n', "\r\n"));
        assert_eq!(load(&from_windows, 0o600), Ok(Some(with(""))));
        assert!(load(VALID, 0o640).unwrap_err().contains("can read"));
        assert!(load(VALID, 0o620).unwrap_err().contains("can change"));
    }

    #[test]
    fn second_factor_needs_an_acr_or_a_waiver() {
        let factors = [PamFactor::default()];
        with("").check_factors(&[]).unwrap();
        with("").check_factors(&factors).unwrap_err();
        for line in ["acr = ['mfa']", "waive-second-factor = true"] {
            with(line).check_factors(&factors).unwrap();
            assert_ne!(with(line).digest(), with("").digest());
        }
    }
}
