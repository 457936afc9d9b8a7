//! Where a server that joins for the first time keeps temporary keys.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use proto::KeyFile;
use runtime::files::{read_text, write_file};

use super::KeysMode;
use super::sshd_settings::{SshdSetup, can_ask_agent};

/// Sets `keys = "command"`, which works with any home, unless the operator has chosen or sshd does not accept it. Returns
/// what was done.
pub(crate) async fn keep_keys_outside_homes(
    config: &Path,
    sshd: SshdSetup,
) -> anyhow::Result<String> {
    let Some(text) = with_command(&read_text(config)?) else {
        return Ok(String::new());
    };
    if !can_ask_agent().await {
        return Ok(String::new());
    }
    let sshd = SshdSetup {
        mode: KeysMode::Command,
        ..sshd
    };
    let report = sshd.set_up(&[KeyFile::default()]).await?;
    let file = config.canonicalize()?;
    write_file(&file, text, file.metadata()?.mode() & 0o777)?;
    Ok(format!(
        "{report}Set {LINE} in {}, so that temporary keys stay outside the homes\n",
        config.display()
    ))
}

/// Puts the line first, where it is in no table. None if the configuration has this key.
fn with_command(config: &str) -> Option<String> {
    let text = format!("{LINE}\n{}", config.trim_start_matches('\u{feff}'));
    text.parse::<toml::Table>().is_ok().then_some(text)
}

const LINE: &str = r#"keys = "command""#;

#[cfg(test)]
mod tests {
    use super::with_command;

    #[test]
    fn choice_of_the_operator_stays() {
        assert_eq!(with_command("\"keys\" = 'files'\n"), None);
        assert_eq!(
            with_command("\u{feff}#keys = 'off'\n[labels]\nkeys = 'a'").unwrap(),
            "keys = \"command\"\n#keys = 'off'\n[labels]\nkeys = 'a'"
        );
    }
}
