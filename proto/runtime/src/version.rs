//! The version of the programs, and the oldest one that can be in their farm.

use std::sync::LazyLock;

/// Returns the version, with the commit if the build was given one: `0.2.0+0b986489`.
///
/// `cargo xtask package` sets the variable. Other builds don't ask git, since each commit would then compile nearly all
/// crates again.
pub fn version() -> &'static str {
    static VERSION: LazyLock<String> = LazyLock::new(|| match option_env!("X2GOBROKER_COMMIT") {
        None | Some("") => env!("CARGO_PKG_VERSION").to_owned(),
        Some(commit) => format!("{}+{commit}", env!("CARGO_PKG_VERSION")),
    });
    &VERSION
}

/// The previous release. A farm works with it, and with no older one.
pub const OLDEST_MEMBER: &str = "0.6.0";

/// Returns whether a member with this [`version`] is older than [`OLDEST_MEMBER`]. False if its version is unknown.
pub fn is_too_old(version: &str) -> bool {
    let numbers = |text: &str| -> Option<Vec<u64>> {
        let release = text.split(['+', '-']).next()?;
        release.split('.').map(|part| part.parse().ok()).collect()
    };
    numbers(version).is_some_and(|found| Some(found) < numbers(OLDEST_MEMBER))
}

#[cfg(test)]
mod tests {
    use super::{OLDEST_MEMBER, is_too_old, version};

    #[test]
    fn only_versions_before_the_previous_release_are_too_old() {
        for old in ["0.1.0", "0.5.0+0b986489", "0.5.12"] {
            assert!(is_too_old(old), "{old}");
        }
        for other in [OLDEST_MEMBER, version(), "0.60.0+0b986489", "1.0.0", ""] {
            assert!(!is_too_old(other), "{other}");
        }
    }
}
