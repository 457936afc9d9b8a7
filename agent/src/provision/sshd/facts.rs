//! What the plans for sshd need to know. Reading it changes nothing.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use anyhow::{Result, ensure};
use logins::pam_stack::reached_factors;
use proto::sshd::{SshdSettings, value_of};
use proto::{Code, KeyFile, Problem};
use provision::{ChangeTime, Host, sshd};
use tokio::net::lookup_host;
use tokio::time::timeout;

use super::drop_ins::{BROKERS_FILE, DropIns, EXEMPT_LIST, KEYWORDS};
use super::trial::settings_with;
use crate::config::{RawConfig, with_port};
use crate::keys::KeysMode;
use crate::keys::requested::requested_files;
use crate::keys::socket::HELPER_ACCOUNT;
use crate::keys::sshd_settings::printed::{OWN_FILE, find_value};
use crate::keys::sshd_settings::written::Written;
use crate::keys::sshd_settings::{Revision, Withheld};

pub(crate) struct SshdFacts {
    pub(super) drop_ins: DropIns,
    /// The operator's settings, without our lines.
    pub(super) settings: SshdSettings,
    /// The keywords for which sshd would take the value in our files.
    pub(super) decided: Vec<&'static str>,
    pub(super) written: Written,
    /// The operator's list of exempt addresses, if it is in a file whose changes we follow.
    pub(super) followed_exemptions: String,
    pub(super) hides_setting: bool,
    pub(super) has_block_with_command: bool,
    /// When the operator has last changed a file.
    pub(super) edited_at: Option<ChangeTime>,
    pub(super) has_unit: bool,
    pub(super) has_helper_account: bool,
    /// The files in which the agent has installed keys.
    pub(super) requested: Vec<KeyFile>,
    pub(super) brokers: BTreeSet<IpAddr>,
    pub(super) note_on_factors: Option<String>,
}

impl SshdFacts {
    /// Needs only a few of the agent's settings, so that sshd can be set up before the others are right.
    pub(crate) async fn read(host: &Host, config: &RawConfig) -> Result<Self> {
        ensure!(host.is_privileged(), "run this as root");
        let written = Written::read(&host.path(OWN_FILE));
        let edited_at = written
            .paths()
            .filter_map(|path| host.changed_at(host.name_of(path)))
            .max();
        let drop_ins = DropIns::read(host)?;
        let texts = drop_ins.files().map(|file| file.without_own_lines.as_str());
        let settings = settings_with(host, texts).await?;
        let beside_brokers = Written::read(&host.path(BROKERS_FILE));
        let exemptions = beside_brokers
            .of_operator(EXEMPT_LIST)
            .and_then(|(_, line)| value_of(line, EXEMPT_LIST));
        Ok(Self {
            decided: decided_keywords(host, &drop_ins, &settings).await?,
            followed_exemptions: exemptions.unwrap_or_default().to_owned(),
            hides_setting: written.hidden().is_some(),
            has_block_with_command: written.block_without_keys(KeysMode::Command, &[]).is_some(),
            edited_at,
            has_unit: sshd::find_unit(host).await.is_some(),
            has_helper_account: host.account(HELPER_ACCOUNT)?.is_some(),
            requested: requested_files(&host.path(&config.state_directory)),
            brokers: brokers(host, config).await,
            note_on_factors: note_on_factors(&settings).filter(|_| host.is_local()),
            drop_ins,
            written,
            settings,
        })
    }

    /// Says who gets no temporary key on this server, if brokers have asked for keys here.
    pub(crate) fn note_on_withheld_keys(&self) -> Option<String> {
        let whom = match Revision::read().demands(&self.settings).withheld() {
            _ if self.requested.is_empty() => return None,
            Withheld::Nobody => return None,
            Withheld::Admins => "takes no passwords, so members of sudo, wheel and admin",
            Withheld::Everybody => "asks for a second factor, so users",
        };
        Some(format!(
            "sshd {whom} get no browser desktop and no autologin here, unless the brokers ask for a second factor or have \
             keys-may-skip-factors = yes"
        ))
    }

    /// Returns whether these lines would be in force in our files.
    pub(super) fn can_decide(&self, lines: &str) -> bool {
        KEYWORDS
            .iter()
            .all(|keyword| find_value(lines, keyword).is_none() || self.decided.contains(keyword))
    }
}

/// Returns false if there is certainly nothing to adapt.
pub(crate) fn needs_following(host: &Host) -> bool {
    host.exists(BROKERS_FILE) || Written::read(&host.path(OWN_FILE)).hidden().is_some()
}

/// sshd may not read our directory, or find a keyword in an earlier file.
async fn decided_keywords(
    host: &Host,
    drop_ins: &DropIns,
    settings: &SshdSettings,
) -> Result<Vec<&'static str>> {
    let keys = format!(
        "AuthorizedKeysFile /{PROBE}\nAuthorizedKeysCommand /{PROBE}\nAuthorizedKeysCommandUser nobody\n"
    );
    let brokers = settings
        .value(EXEMPT_LIST)
        .map(|_| format!("{EXEMPT_LIST} {PROBE}\n"));
    let keys = keys + &drop_ins.keys.operator_lines;
    let brokers = brokers.unwrap_or_default() + &drop_ins.brokers.operator_lines;
    let probed = settings_with(host, [&keys, &brokers]).await?;
    let is_decided = |keyword: &&str| {
        probed
            .value(keyword)
            .is_some_and(|value| value.ends_with(PROBE))
    };
    Ok(KEYWORDS.into_iter().filter(is_decided).collect())
}

/// Returns the addresses of the brokers that the CA lists, or else the addresses of the seeds.
async fn brokers(host: &Host, config: &RawConfig) -> BTreeSet<IpAddr> {
    let listed = pki::listed_brokers(&host.path(&config.identity));
    let mut addresses: BTreeSet<_> = listed.iter().map(|broker| broker.address).collect();
    let mut names: Vec<_> = listed.iter().map(pki::ListedBroker::seed).collect();
    if names.is_empty() {
        names = config
            .seeds
            .iter()
            .flat_map(|seed| with_port(seed))
            .collect();
    }
    for name in names {
        if let Ok(Ok(found)) = timeout(LOOKUP_TIMEOUT, lookup_host(name)).await {
            addresses.extend(found.map(|address| address.ip()));
        }
    }
    addresses
}

fn note_on_factors(settings: &SshdSettings) -> Option<String> {
    // This host may be a broker, too.
    let text = Revision::read()
        .demands(settings)
        .skipped(&reached_factors("x2gobroker"))?;
    let remedy = Problem::new(Code::FactorSkipped, "").remedy;
    Some(format!(
        "Note: {text}. Logins with a password alone get no temporary key here. If x2gobrokerctl doctor reports that, {remedy}\n"
    ))
}

/// A value that no site has: it is reserved for documentation (RFC 5737).
const PROBE: &str = "198.51.100.202";
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);
