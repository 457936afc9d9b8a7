//! What a report lacks, and the words for that.

use std::collections::BTreeMap;

use proto::usage::describe_gaps;
use proto::v1::UsageGap;
use times::local_time;

use crate::farm::names::first_names;

/// By server.
#[derive(Debug, Default)]
pub struct Omissions {
    /// Why a server has given no answer.
    pub missing: BTreeMap<String, String>,
    pub gaps: BTreeMap<String, Vec<UsageGap>>,
    /// When a history begins, if that is later than the report.
    pub begins: BTreeMap<String, u64>,
    /// Why the saved usage could not be used.
    pub(super) obstacle: Option<String>,
}

impl Omissions {
    /// Names the servers whose usage is missing, or has gaps.
    pub fn problem(&self) -> Option<String> {
        let missing = self.missing.first_key_value().map(|(first, why)| {
            format!(
                "The usage of {} is missing ({first}: {why})",
                names(&self.missing)
            )
        });
        let gaps = self.gaps.first_key_value().map(|(first, gaps)| {
            let times = describe_gaps(gaps, local_time);
            format!(
                "The usage of {} is incomplete ({first}: {times})",
                names(&self.gaps)
            )
        });
        let mut sentences = Vec::from_iter(missing.into_iter().chain(gaps));
        sentences.first()?;
        sentences.extend(self.obstacle.clone());
        Some(sentences.join(". "))
    }

    /// Returns a line for each server, unless [`Self::problem`] says it all.
    pub fn details(&self) -> Vec<String> {
        if self.missing.len() <= 1 && self.gaps.len() <= 1 {
            return Vec::new();
        }
        let missing = self.missing.iter();
        let missing = missing.map(|(server, why)| format!("{server} is missing: {why}"));
        let gaps = self.gaps.iter().map(|(server, gaps)| {
            format!("{server} is incomplete {}", describe_gaps(gaps, local_time))
        });
        missing.chain(gaps).collect()
    }

    /// Names the servers whose history begins late.
    pub fn note(&self) -> Option<String> {
        let (newest, time) = self.begins.iter().max_by_key(|(_, time)| **time)?;
        Some(format!(
            "The history of {} begins later than this report ({newest}: {})",
            names(&self.begins),
            local_time(*time)
        ))
    }
}

fn names<T>(by_server: &BTreeMap<String, T>) -> String {
    first_names(by_server.keys().map(String::as_str))
}
