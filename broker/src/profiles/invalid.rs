//! Profiles with errors, and what is in effect instead of them.
//!
//! A rule that can't be read may deny anybody, so nobody gets its profile. Neither does anybody get a profile whose
//! name can't be read, or whose rules may be those of another. After other errors, a profile keeps its last good
//! form, but follows its new rules.

use super::broker_keys;
use super::profile::SessionProfile;
use super::section_reader::SectionReader;
use crate::access::acl::Acl;
use crate::ini::{MAX_ERRORS_IN_SECTION, Problem, Section};

/// A profile that can't be used as it is written.
#[derive(Clone, Debug)]
pub(super) struct InvalidProfile {
    /// Its rules; None if nobody gets the profile.
    pub(super) acl: Option<Box<Acl>>,
    /// A warning about the section, still without a text.
    pub(super) place: Problem,
}

impl InvalidProfile {
    /// Returns the profile that is in effect instead, if it was in use `earlier`, and what to tell the operator.
    pub(super) fn in_effect(
        &self,
        earlier: Option<&SessionProfile>,
    ) -> (Option<SessionProfile>, Problem) {
        match (&self.acl, earlier) {
            (None, _) => (None, self.remark(HIDDEN)),
            (Some(_), None) => {
                let text = "until its errors are corrected, this profile is left out";
                (None, self.remark(text))
            }
            (Some(acl), Some(earlier)) => {
                let text = "until its errors are corrected, this profile stays as it was, but with the \
                            acl-* keys of this file";
                (Some(earlier.with_acl(Acl::clone(acl))), self.remark(text))
            }
        }
    }

    /// Whether nobody gets the profile, not even as it was before.
    pub(super) fn is_hidden(&self) -> bool {
        self.acl.is_none()
    }

    /// Returns what a daemon does with the profile, for callers that don't know whether it was in use before.
    pub(super) fn effect(&self) -> Problem {
        self.remark(match self.acl {
            None => HIDDEN,
            Some(_) => {
                "until its errors are corrected, a running daemon keeps this profile as it was, but \
                 with the acl-* keys of this file; a new profile is left out"
            }
        })
    }

    fn remark(&self, text: &str) -> Problem {
        Problem {
            text: text.to_owned(),
            ..self.place.clone()
        }
    }
}

/// Returns the rules of a section with unreadable lines; None if they are doubtful, or the name of the section is.
/// `errors` are those of all sections with this name, and `lines` are the lines of the file.
pub(super) fn readable_rules(
    reader: &mut SectionReader<'_>,
    errors: &[&Problem],
    lines: &[&str],
) -> Option<Box<Acl>> {
    if !reader.section.is_named {
        return None;
    }
    let acl = broker_keys::acl(reader);
    let is_certain = !reader.is_broken() && !has_doubtful_rules(reader.section, errors, lines);
    is_certain.then(|| Box::new(acl))
}

/// Whether a rule may be missing or that of another profile.
fn has_doubtful_rules(section: &Section, errors: &[&Problem], lines: &[&str]) -> bool {
    let is_rule = |text: &str| {
        let key = text.split(['=', ':']).next().unwrap_or_default();
        text.to_ascii_lowercase().contains("acl") || broker_keys::looks_like_rule(key)
    };
    let header = format!("[{}]", section.name);
    let makes_doubtful = |error: &&Problem| {
        let line = error.line.unwrap_or_default();
        let Some(written) = (line as usize)
            .checked_sub(1)
            .and_then(|idx| lines.get(idx))
        else {
            return true;
        };
        // A file that ends within a line may be incomplete.
        if line as usize == lines.len() {
            return true;
        }
        let written = written.trim();
        let is_header = line == section.line || written == header;
        let repeats_key = written
            .split_once(['=', ':'])
            .is_some_and(|(key, _)| section.get(key.trim()).is_some());
        if is_header || repeats_key {
            // These may be two profiles: with the same name, or without the header between them.
            return section.entries().any(|entry| is_rule(&entry.key));
        }
        // The line may continue the list above it, and only lack its indent.
        let above = section.entries().take_while(|entry| entry.line < line);
        // Or it is the name of another profile, without brackets, and the rules below belong to that one.
        // With spaces, it is rather a comment without its #.
        let may_be_name = written.ends_with(']') || !written.contains(['=', ':', ' ']);
        let mut below = section.entries().filter(|entry| entry.line > line);
        is_rule(written)
            || above.last().is_some_and(|entry| is_rule(&entry.key))
            || may_be_name && below.any(|entry| is_rule(&entry.key))
    };
    // Errors above this number are not reported, so there may be more.
    errors.len() >= MAX_ERRORS_IN_SECTION || errors.iter().any(makes_doubtful)
}

const HIDDEN: &str =
    "its name or one of its acl-* keys can't be read, so nobody gets this profile; correct it";
