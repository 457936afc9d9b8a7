//! How the clients of a profile can authenticate at the sshd of its servers.

use proto::v1::SshMethods;

use crate::config::AutologinConfig;
use crate::profiles::{BrowserLogin, SessionProfile};

/// None if the client does not use SSH.
pub(crate) fn of_x2go_client(
    profile: &SessionProfile,
    config: &AutologinConfig,
) -> Option<SshMethods> {
    let gets_key = profile.keys.wanted.unwrap_or(config.enabled);
    profile.uses_ssh().then(|| SshMethods {
        key_file: gets_key.then(|| key_file(profile, config)),
        has_own_key: profile.uses_own_key(),
        // It asks for one whenever a key is refused.
        has_password: true,
        has_kerberos: profile.uses_kerberos(),
    })
}

/// None if browsers do not get the profile.
pub(crate) fn of_browser(profile: &SessionProfile, config: &AutologinConfig) -> Option<SshMethods> {
    let login = profile.browser.as_ref().ok()?.login;
    Some(SshMethods {
        key_file: (login != BrowserLogin::Password).then(|| key_file(profile, config)),
        has_password: login != BrowserLogin::Key,
        ..SshMethods::default()
    })
}

fn key_file(profile: &SessionProfile, config: &AutologinConfig) -> String {
    profile
        .keys
        .file
        .as_ref()
        .unwrap_or(&config.file)
        .to_string()
}
