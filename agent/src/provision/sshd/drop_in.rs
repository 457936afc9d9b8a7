//! One of our files in sshd's directory. Every change of such a file is planned here, and keeps the operator's lines.

use anyhow::Result;
use proto::sshd::value_of;
use provision::{Change, Host};
use runtime::files::PUBLIC;

/// Our lines are those with our keywords outside of `Match` blocks, and the comments that we write.
pub(super) struct DropIn {
    pub(super) path: &'static str,
    pub(super) own_lines: String,
    pub(super) operator_lines: String,
    /// The text with empty lines in place of ours, so that errors of sshd have the right line numbers.
    pub(super) without_own_lines: String,
}

impl DropIn {
    /// A missing file has no lines.
    pub(super) fn read(host: &Host, path: &'static str, keywords: &[&str]) -> Result<Self> {
        Ok(Self::parse(path, &host.text(path)?, keywords))
    }

    fn parse(path: &'static str, text: &str, keywords: &[&str]) -> Self {
        let [mut own_lines, mut operator_lines, mut without_own_lines] =
            [const { String::new() }; 3];
        let mut is_in_block = false;
        for line in text.split_inclusive('\n') {
            is_in_block |= value_of(line, "Match").is_some();
            let is_own = OWN_COMMENTS.iter().any(|start| line.starts_with(start))
                || keywords
                    .iter()
                    .any(|keyword| value_of(line, keyword).is_some());
            if is_own && !is_in_block {
                own_lines.extend([line.trim_end_matches('\n'), "\n"]);
                without_own_lines.push('\n');
            } else {
                operator_lines += line;
                without_own_lines += line;
            }
        }
        if operator_lines.trim().is_empty() {
            operator_lines.clear();
        }
        Self {
            path,
            own_lines,
            operator_lines,
            without_own_lines,
        }
    }

    /// Returns None if the file has these lines already. Ours come first, so that they are in no `Match` block.
    pub(super) fn replace_own_lines(&self, lines: &str) -> Option<Change> {
        (lines != self.own_lines).then(|| match format!("{lines}{}", self.operator_lines) {
            text if text.is_empty() => Change::Remove(self.path.into()),
            text => Change::write(self.path, text, PUBLIC),
        })
    }
}

/// How the comments begin that any version has written.
const OWN_COMMENTS: [&str; 6] = [
    "# Written by x2gobroker-agentd ",
    "# sshd uses these values, not those of later files.",
    "# of your own list. While the agent runs,",
    "#Added ",
    "#Copied ",
    "#CommandCopied ",
];

#[cfg(test)]
mod tests {
    use super::super::drop_ins::KEYS_KEYWORDS;
    use super::DropIn;

    #[test]
    fn released_files_have_only_our_lines() {
        let data = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/data/released");
        for version in ["94f91527", "5f1e0168", "d12844eb", "5d7334f9"] {
            let path = format!("{data}/{version}/written-on-server/01-x2gobroker.conf");
            let text = std::fs::read_to_string(path).unwrap();
            assert_eq!(DropIn::parse("", &text, &KEYS_KEYWORDS).own_lines, text);
        }
    }
}
