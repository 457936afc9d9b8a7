//! The version of the programs.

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
