//! What this version refuses although version 0.6.0 allowed it. The packages print it during an update.

use std::path::Path;

use crate::config::load::Origin;
use crate::config::{Config, Mechanism};
use crate::profiles::SessionProfiles;

/// Returns nothing if the configuration can't be read: the update then stops with its errors.
pub(super) fn report(origin: &Origin, default_files: &Path) -> String {
    let (brokers, _problems) = origin.inspect(default_files);
    let mut lines = Vec::new();
    for line in brokers
        .iter()
        .flat_map(|(config, profiles)| refusals(config, profiles))
    {
        if !lines.contains(&line) {
            lines.push(line);
        }
    }
    if lines.is_empty() {
        return String::new();
    }
    let list = String::from_iter(
        lines
            .iter()
            .map(|line| format!("  - {}\n", runtime::printable(line))),
    );
    format!(
        "From this version on, the broker refuses:\n{list}For the remedies, see \"Before you update\" in the changelog of x2gobroker-common.\n"
    )
}

fn refusals(config: &Config, profiles: &SessionProfiles) -> Vec<String> {
    let uses_pam = config.auth.inifile.mechanism == Mechanism::Pam;
    let has_keys = config.frontends.novnc.is_some()
        || profiles
            .iter()
            .any(|profile| profile.keys.wanted.unwrap_or(config.autologin.enabled));
    let has_networks = profiles.iter().any(|profile| profile.acl.clients.is_some());
    let general = [
        (
            uses_pam,
            "the passwords of root and of local system accounts, except on the operator page",
        ),
        (
            has_keys && !config.autologin.may_skip_factors,
            "temporary keys for a password alone, on servers whose sshd asks for more",
        ),
        (
            uses_pam || has_networks,
            "what only an address grants, to clients behind a proxy that is not in trusted-proxies",
        ),
        (
            has_networks,
            "profiles for certain networks to clients over SSH, unless sshd runs pam_systemd and has UseDNS no",
        ),
        (
            config.frontends.login_methods.has_sign_on(),
            "single sign-on for local accounts with sudo and no password, unless they are in its --group",
        ),
        (
            uses_pam,
            "all clients, while another broker serves that asks for a further factor",
        ),
    ];
    let closed = profiles.iter().filter(|profile| profile.acl.is_emptied());
    let closed = closed.map(|profile| {
        format!(
            "all users of the profile {}, because its allow list is empty",
            profile.id
        )
    });
    let general = general
        .into_iter()
        .filter(|(applies, _)| *applies)
        .map(|(_, text)| text.to_owned());
    closed.chain(general).collect()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::{Origin, report};

    #[test]
    fn update_names_only_the_refusals_that_these_settings_allow_for() {
        let folder = tempfile::tempdir().unwrap();
        let [config_file, profiles] =
            ["x2gobroker.conf", "profiles"].map(|name| folder.path().join(name));
        let origin = Origin {
            config_file,
            defaults_file: folder.path().join("defaults.conf"),
            ..Origin::for_test()
        };
        let with_keys = "broker-session-autologin=yes";
        for (global, profile, text, expected) in [
            ("", "", "root", true),
            ("default-auth-mech=none", "", "refuses", false),
            ("", "", "temporary keys", false),
            ("", with_keys, "temporary keys", true),
            (
                "keys-may-skip-factors=yes",
                with_keys,
                "temporary keys",
                false,
            ),
            ("", "acl-users-allow=ann", "profile cad", false),
            ("", "acl-users-allow=", "profile cad", true),
            ("", "acl-clients-allow=", "profile cad", true),
        ] {
            let config = format!(
                "[global]\n{global}\n[broker_inifile]\nsession-profiles={}\n",
                profiles.display()
            );
            fs::write(&origin.config_file, config).unwrap();
            fs::write(&profiles, format!("[cad]\nhost=s1\n{profile}\n")).unwrap();
            let said = report(&origin, folder.path());
            assert_eq!(said.contains(text), expected, "{global} {profile}: {said}");
        }
    }
}
