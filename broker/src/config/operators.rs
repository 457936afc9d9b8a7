//! Settings of the operator page.

use std::net::SocketAddr;

use proto::StaffRole;

use super::raw::{Key, RawConfig};
use crate::access::GroupName;

/// The page where operators see the farm.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OperatorsConfig {
    /// `[operators] group`: who may use the page. Without it, there is none.
    pub group: GroupName,
    /// `[operators] help-desk-group`.
    pub help_desk: Option<GroupName>,
    /// `[operators] bind`. Served with HTTPS, unless only this host can reach it.
    pub bind: SocketAddr,
}

impl OperatorsConfig {
    /// Returns `None` if there is no valid group.
    pub(super) fn build(raw: &mut RawConfig<'_>, has_certificate: bool) -> Option<Self> {
        let bind = raw.entry("operators", "bind");
        let help_desk = raw.entry("operators", "help-desk-group");
        let Some(group) = raw.entry("operators", "group") else {
            for key in bind.into_iter().chain(help_desk) {
                raw.warn(key, "without a group, there is no operator page");
            }
            return None;
        };
        let address = raw.address("operators", "bind");
        if let Some(bind) = bind
            && !address.ip().is_loopback()
            && !has_certificate
        {
            let text = "operators send passwords, so this needs X2GOBROKER_SSL_CERTFILE and \
                        X2GOBROKER_SSL_KEYFILE, or an address such as 127.0.0.1:7469";
            raw.error(bind, text);
        }
        let mut parse = |key: Key<'_>| {
            let group = GroupName::parse(key.value());
            group
                .map_err(|error| raw.error(key, error.to_string()))
                .ok()
        };
        let help_desk = help_desk.filter(|key| !key.value().is_empty());
        Some(Self {
            help_desk: help_desk.and_then(&mut parse),
            group: parse(group)?,
            bind: address,
        })
    }

    pub fn group_of(&self, role: StaffRole) -> Option<&GroupName> {
        match role {
            StaffRole::Operator => Some(&self.group),
            StaffRole::HelpDesk => self.help_desk.as_ref(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::OperatorsConfig;
    use crate::config::load::Origin;

    fn parse(operators: &str, defaults: &str) -> Result<Option<OperatorsConfig>, String> {
        let config = format!("[operators]\n{operators}");
        let parsed = Origin::for_test().parse(&config, defaults);
        let parsed = parsed.map_err(|problems| problems[0].to_string());
        parsed.map(|(config, _)| config.operators)
    }

    #[test]
    fn page_needs_a_group_and_https_unless_it_is_local() {
        assert_eq!(parse("", ""), Ok(None));
        assert_eq!(parse("bind=7469", ""), Ok(None));
        let local = parse("group=admins", "").unwrap().unwrap();
        assert_eq!(local.bind.to_string(), "127.0.0.1:7469");
        let public = "group=admins\nbind=0.0.0.0";
        let error = parse(public, "").unwrap_err();
        assert!(error.contains("X2GOBROKER_SSL_CERTFILE"), "{error}");
        let certificate = "[daemon]\nX2GOBROKER_SSL_CERTFILE=/c\nX2GOBROKER_SSL_KEYFILE=/k\n";
        let public = parse(public, certificate).unwrap().unwrap();
        assert_eq!(public.bind.to_string(), "0.0.0.0:7469");
    }
}
