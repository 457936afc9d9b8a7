//! The account that runs the agent of this host.

use std::path::Path;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AgentAccount {
    /// The account of the packages, which also runs the broker.
    Shared,
    /// After `x2gobroker-setup --separate-accounts`.
    Own,
}

impl AgentAccount {
    /// The name of the drop-in that selects [`Self::Own`] in each of the agent's units.
    pub const DROP_IN: &str = "10-own-account.conf";

    /// Does not ask whether the account exists, since a directory service could have any name. The setuid program
    /// decides in the same way.
    pub fn of_this_host() -> Self {
        Self::below(Path::new("/"))
    }

    /// `root` is `/`, except in tests.
    pub fn below(root: &Path) -> Self {
        let drop_ins = root.join("etc/systemd/system/x2gobroker-task@.service.d");
        if drop_ins.join(Self::DROP_IN).exists() {
            Self::Own
        } else {
            Self::Shared
        }
    }

    /// Returns the name of the user and of its group.
    pub fn name(self) -> &'static str {
        let [shared, own] = proto::remedies::AGENT_ACCOUNTS;
        match self {
            Self::Shared => shared,
            Self::Own => own,
        }
    }
}
