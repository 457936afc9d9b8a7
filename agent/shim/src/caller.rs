//! Authorisation of the caller: only root and the agent's account.

/// Proof that the caller is authorised.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AllowedCaller(());

/// The account that the agent runs as. Brokers of x2gobroker 0.0.4.3 log in as this user.
pub const ACCOUNT: &str = "x2gobroker";
/// Replaces [`ACCOUNT`] on a host that has [`OWN_ACCOUNT_DROP_IN`].
pub const OWN_ACCOUNT: &str = "x2gobroker-agent";
/// Written by `x2gobroker-setup --separate-accounts`.
pub const OWN_ACCOUNT_DROP_IN: &str =
    "/etc/systemd/system/x2gobroker-task@.service.d/10-own-account.conf";

/// Checks the real user ID of the process. `broker` returns the user ID of the agent, if its
/// account exists; it is called only if the caller is not root. Returns None for all other users.
pub fn authorise(real_user: u32, broker: impl FnOnce() -> Option<u32>) -> Option<AllowedCaller> {
    let allowed = real_user == 0 || broker() == Some(real_user);
    allowed.then_some(AllowedCaller(()))
}

#[cfg(test)]
mod tests {
    use super::authorise;

    #[test]
    fn only_root_and_broker_account_are_authorised() {
        let cases = [
            (0, None, true),
            (0, Some(990), true),
            (990, Some(990), true),
            (991, Some(990), false),
            (1000, None, false),
            (u32::MAX, None, false),
        ];
        for (real_user, broker, allowed) in cases {
            let found = authorise(real_user, || broker);
            assert_eq!(found.is_some(), allowed, "{real_user}, broker {broker:?}");
        }
    }
}
