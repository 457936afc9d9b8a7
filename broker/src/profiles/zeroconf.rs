//! The session profile of the backend `zeroconf`.

use super::file::SessionProfiles;
use super::options::BUILT_IN;
use super::reference::default_of;

/// Returns the only profile, which starts `desktop` on localhost. It has all options in the order of
/// the original, with the name last.
pub fn zeroconf(desktop: &str) -> SessionProfiles {
    let value_of = |key| match key {
        "command" => desktop,
        "rootless" => "0",
        "user" => "",
        _ => default_of(key),
    };
    let options: String = BUILT_IN
        .iter()
        .map(|key| format!("{key}={}\n", value_of(key)))
        .collect();
    // This can't fail: a test parses the text.
    SessionProfiles::parse("zeroconf", &format!("[{ID}]\n{options}name=LOCALHOST\n"))
        .map(|(profiles, _)| profiles)
        .unwrap_or_default()
}

/// A fixed ID. The original generates a new one for each answer, so no client depends on it.
const ID: &str = "7b0b9d4e-55c6-4c0f-9b39-6c2f0a1d8e57";

#[cfg(test)]
mod tests {
    use super::zeroconf;

    #[test]
    fn zeroconf_has_one_profile_on_localhost() {
        let profiles = zeroconf("MATE");
        let profile = profiles.iter().next().unwrap();
        assert_eq!(profiles.len(), 1);
        assert_eq!((profile.command.as_str(), profile.sshport), ("MATE", 22));
        assert_eq!(&*profile.host_names, "localhost");
        assert_eq!(profile.options().len(), 36);
    }
}
