//! What SELinux is likely to refuse on an X2Go server. A site can have a policy that allows it, so these are notes.

use crate::keys::KeysMode;

/// Returns the notes for a server on which SELinux enforces its policy.
pub(super) fn notes(keys: KeysMode, starts_xpra: bool) -> impl Iterator<Item = String> {
    let of_keys = match keys {
        KeysMode::Files => Some(
            "keep sshd from reading temporary keys in homes on NFS; then run: setsebool -P use_nfs_home_dirs on",
        ),
        KeysMode::Command => Some(
            "keep sshd from asking the agent for temporary keys, unless you have run: semodule --install \
                  /usr/share/selinux/packages/x2gobroker-keys-command.cil",
        ),
        KeysMode::Off => None,
    };
    let of_xpra = starts_xpra.then_some("give xpra sessions the wrong context, unless the PAM service x2gobroker-xpra has pam_selinux");
    let effects = of_keys.into_iter().chain(of_xpra);
    effects.map(|effect| format!("SELinux is enforcing, and is likely to {effect}"))
}
