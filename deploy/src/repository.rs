//! Signed repositories for apt and dnf.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::steps::run_with_input;

/// The options for a repository.
#[derive(Debug, clap::Args)]
#[group(requires_all = ["key", "url"])]
pub(crate) struct Signing {
    /// Create a repository, and sign it with the RSA key in this file, from `gpg --export-secret-keys`.
    #[arg(long, value_name = "FILE", required = false)]
    key: PathBuf,
    /// The file whose first line is the passphrase of the key.
    #[arg(long, value_name = "FILE")]
    passphrase_file: Option<PathBuf>,
    /// The address at which a web server will serve the repository.
    #[arg(long, value_parser = parse_url, required = false)]
    url: String,
}

/// The key and the address of a repository.
pub(crate) struct Signer {
    /// As `repository.sh` reads them.
    passphrase_and_key: Vec<u8>,
    url: String,
}

impl Signing {
    pub(crate) fn read(&self) -> Result<Signer> {
        let read = |path: &PathBuf| {
            fs::read(path).with_context(|| format!("can't read {}", path.display()))
        };
        let passphrase = self.passphrase_file.as_ref().map(read).transpose()?;
        let passphrase = passphrase
            .into_iter()
            .flatten()
            .take_while(|byte| !b"\r\n".contains(byte));
        Ok(Signer {
            passphrase_and_key: passphrase.chain(*b"\n").chain(read(&self.key)?).collect(),
            url: self.url.clone(),
        })
    }
}

impl Signer {
    /// Turns the packages in a folder into a repository. Both paths are as `shell` sees them.
    pub(crate) fn create_repository(
        &self,
        mut shell: Command,
        sources: &Path,
        folder: &Path,
    ) -> Result<()> {
        shell
            .arg("-e")
            .arg(sources.join("deploy/release/repository.sh"));
        shell.arg(folder).arg(&self.url);
        run_with_input("repository", &shell, &self.passphrase_and_key)
    }
}

/// The address becomes part of a shell script, so it may only have characters that mean nothing there.
fn parse_url(text: &str) -> Result<String> {
    let has_scheme = ["https://", "http://"]
        .iter()
        .any(|scheme| text.starts_with(scheme));
    ensure!(has_scheme, "it must begin with https:// or http://");
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "-._~:/%+".contains(letter);
    ensure!(
        text.chars().all(is_plain),
        "it may only contain letters, digits and -._~:/%+"
    );
    Ok(text.trim_end_matches('/').to_owned())
}

#[cfg(test)]
mod tests {
    use super::parse_url;

    #[test]
    fn address_means_nothing_to_a_shell() {
        let url = parse_url("https://example.org:8443/x2go/0.2.0+1/").unwrap();
        assert_eq!(url, "https://example.org:8443/x2go/0.2.0+1");
        for wrong in [
            "example.org",
            "http://a/$b",
            "http://a b",
            "http://a|b",
            "http://a/}",
            "http://a&b",
        ] {
            parse_url(wrong).unwrap_err();
        }
    }
}
