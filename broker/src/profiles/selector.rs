//! An entry that stands for servers: a name, or a label after `@`.

use proto::LabelCondition;

use super::host::ProfileHost;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Selector {
    Host(ProfileHost),
    Label(LabelCondition),
}

impl Selector {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        match text.strip_prefix('@') {
            Some(label) => LabelCondition::parse(label)
                .map(Self::Label)
                .map_err(|e| e.to_string()),
            None => ProfileHost::parse(text)
                .map(Self::Host)
                .map_err(|e| e.to_string()),
        }
    }

    /// Returns whether it has the name or the address with which a profile lists a host.
    pub(crate) fn names(&self, listed: &ProfileHost) -> bool {
        let (name, address) = listed.keys();
        matches!(self, Self::Host(host) if [Some(name), address].contains(&Some(host.keys().0)))
    }
}
