//! Keeps the used AUTHIDs over a restart, since an update may stop all brokers at once.
//!
//! The file has a line `ISSUED FORGET NONCE` for each chain.

use std::path::Path;

use runtime::files::{self, FileError, PRIVATE};

use super::{Used, UsedAuthIds};

impl UsedAuthIds {
    /// Adds the AUTHIDs in a file. Blocks.
    pub fn load(&mut self, path: &Path, now: u64) -> Result<(), FileError> {
        let text = files::read_optional_up_to(path, self.most * MAX_LINE_BYTES)?;
        for line in text.lines() {
            match parse(line) {
                Some(used) => self.learn(used, now),
                None => {
                    tracing::warn!(path = %path.display(), line, "a line about a used AUTHID is not understood");
                }
            }
        }
        Ok(())
    }

    /// Replaces the file. Blocks.
    pub fn store(&self, path: &Path) -> Result<(), FileError> {
        let line = |Used {
                        issued,
                        nonce,
                        forget,
                    }| {
            let nonce = nonce
                .iter()
                .fold(0, |number, byte| number << 8 | u128::from(*byte));
            format!("{issued} {forget} {nonce:x}\n")
        };
        files::write_file(
            path,
            String::from_iter(self.all().into_iter().map(line)),
            PRIVATE,
        )
    }
}

fn parse(line: &str) -> Option<Used> {
    let (issued, rest) = line.split_once(' ')?;
    let (forget, nonce) = rest.split_once(' ')?;
    let [_, _, _, _, nonce @ ..] = u128::from_str_radix(nonce, 16).ok()?.to_be_bytes();
    Some(Used {
        issued: issued.parse().ok()?,
        nonce,
        forget: forget.parse().ok()?,
    })
}

const MAX_LINE_BYTES: usize = 80;
