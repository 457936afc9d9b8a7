//! The files of a CA as one text, for another host. Tokens are left out, since their uses could not be counted.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use pem::Pem;
use runtime::files::{self, FileError, PRIVATE, directory_of};
use runtime::program;
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject as _;
use zeroize::Zeroizing;

use super::authority::{ISSUED, SERVICE};
use super::generation::GENERATION;
use super::lines::MAX_LIST_BYTES;
use super::serve::LIFE;
use super::trusted::{root_id, successor_dir, successors};
use crate::store::{self, ISSUING_CERTIFICATE, ISSUING_KEY, REVOCATIONS, ROOT_CERTIFICATE};

/// A copy of a CA, with its private keys.
pub struct CaCopy {
    /// By their paths in the directory of a CA.
    files: BTreeMap<String, Zeroizing<String>>,
}

impl CaCopy {
    /// The limit of its text.
    pub const MAX_BYTES: usize = 2 * MAX_LIST_BYTES;

    /// Has `x2gobroker-ca` copy the CA of this host. Root must not read in the directory of that service itself.
    pub async fn export(program: &Path) -> Result<Self> {
        Self::from_program(program, &["export"]).await
    }

    /// Like [`Self::export`], for a backup in `dir`, even if it has had a successor.
    pub async fn export_restored(program: &Path, dir: &Path) -> Result<Self> {
        let option = format!("--dir={}", dir.display());
        Self::from_program(program, &["export", "--restored", &option]).await
    }

    async fn from_program(program: &Path, arguments: &[&str]) -> Result<Self> {
        let program = program.to_string_lossy();
        let text = program::run(&program, arguments, Stdio::null(), EXPORT_TIMEOUT).await;
        Self::parse(&Zeroizing::new(text.context("the CA can't be copied")?))
    }

    pub fn of_directory(dir: &Path) -> Result<Self> {
        ensure!(
            files::exists(&dir.join(ISSUING_CERTIFICATE))?,
            "{} holds no CA",
            dir.display()
        );
        let _lock = store::lock(dir)?;
        let mut copied = BTreeMap::new();
        for name in file_names(successors(dir)?.len()) {
            // The lifetime that is in use here is the default there.
            let path = if name == LIFE {
                dir.join(SERVICE).join(LIFE)
            } else {
                dir.join(&name)
            };
            let content = Zeroizing::new(files::read_optional_up_to(&path, MAX_LIST_BYTES)?);
            if !content.is_empty() {
                copied.insert(name, content);
            }
        }
        Ok(Self { files: copied })
    }

    /// Returns a PEM block for each file. The last block shows that the text is complete.
    pub fn to_text(&self) -> String {
        let blocks = self
            .files
            .iter()
            .map(|(name, content)| Pem::new(format!("{TAG}{name}"), content.as_bytes()));
        pem::encode_many(&Vec::from_iter(blocks.chain([Pem::new(LAST_TAG, "end")])))
    }

    /// Finds a copy in the output of `x2gobroker-ca export`.
    pub fn parse(text: &str) -> Result<Self> {
        const DAMAGED: &str = "the copy of the CA is incomplete or damaged";
        // The error of the parser could quote a key.
        let mut blocks = pem::parse_many(text).ok().context(DAMAGED)?;
        ensure!(
            blocks.pop().is_some_and(|last| last.tag() == LAST_TAG),
            DAMAGED
        );
        let mut copy = Self {
            files: BTreeMap::new(),
        };
        for block in blocks {
            let name = block.tag().strip_prefix(TAG).context(DAMAGED)?.to_owned();
            let content = String::from_utf8(block.into_contents())
                .ok()
                .context(DAMAGED)?;
            copy.files.insert(name, content.into());
        }
        let n_successors = copy
            .of_each_ca(ROOT_CERTIFICATE)
            .count()
            .checked_sub(1)
            .context(DAMAGED)?;
        let known = file_names(n_successors);
        ensure!(
            copy.files.keys().all(|name| known.contains(name)),
            "the copy of the CA has unknown files; update this host"
        );
        Ok(copy)
    }

    /// Returns whether this is the CA of a member that trusts these roots, in PEM format.
    pub fn has_one_of(&self, roots: &str) -> bool {
        store::contains_any(roots, &self.certificates(ROOT_CERTIFICATE))
    }

    /// Returns the roots, or the issuing CAs.
    pub(super) fn certificates(&self, name: &str) -> Vec<CertificateDer<'static>> {
        let parse = |text: &str| CertificateDer::from_pem_slice(text.as_bytes()).ok();
        self.of_each_ca(name).filter_map(parse).collect()
    }

    pub(super) fn newest_root(&self) -> String {
        root_id(self.of_each_ca(ROOT_CERTIFICATE).last().unwrap_or_default())
    }

    /// Returns a file of the first CA and of each successor.
    fn of_each_ca(&self, name: &str) -> impl Iterator<Item = &str> {
        (0..MAX_CAS)
            .map_while(move |index| Some(self.files.get(&file_of_ca(index, name))?.as_str()))
    }

    pub(super) fn unpack(&self, dir: &Path) -> Result<(), FileError> {
        for (name, content) in &self.files {
            let path = dir.join(name);
            files::make_directory(directory_of(&path))?;
            files::write_file(&path, content, PRIVATE)?;
        }
        Ok(())
    }
}

impl fmt::Debug for CaCopy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.files.keys()).finish()
    }
}

fn file_names(n_successors: usize) -> Vec<String> {
    let of_ca = |index| {
        [ROOT_CERTIFICATE, ISSUING_CERTIFICATE, ISSUING_KEY].map(|name| file_of_ca(index, name))
    };
    let common = [
        ISSUED,
        GENERATION,
        LIFE,
        &format!("{SERVICE}/{REVOCATIONS}"),
    ]
    .map(str::to_owned);
    (0..=n_successors).flat_map(of_ca).chain(common).collect()
}

fn file_of_ca(index: usize, name: &str) -> String {
    let dir = index
        .checked_sub(1)
        .map(|n_earlier| successor_dir(Path::new(""), n_earlier));
    dir.unwrap_or_default().join(name).display().to_string()
}

const EXPORT_TIMEOUT: Duration = Duration::from_secs(60);
const TAG: &str = "X2GO CA FILE ";
const LAST_TAG: &str = "X2GO CA";
/// A rotation takes weeks.
const MAX_CAS: usize = 1000;
