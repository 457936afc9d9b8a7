//! What an operator wants to know about the usage, on the command line or on the page.

use std::ops::Range;

use anyhow::{Context as _, Result, ensure};
use proto::BrokerUser;
use proto::usage::{KEPT_DAYS, Key, Report};

use crate::access::GroupName;
use crate::access::groups::GroupsHandle;

#[derive(Debug)]
pub struct Query {
    keys: Vec<Key>,
    groups: Vec<GroupName>,
    /// With their dates.
    pub days: Vec<(String, Range<u64>)>,
    /// Says so if the first days are too long ago.
    pub note: Option<String>,
}

impl Query {
    /// Takes the first and the last day, and the groups with commas between them. `now` is in seconds since 1970.
    pub fn new(keys: &[Key], groups: &str, [since, until]: [&str; 2], now: u64) -> Result<Self> {
        let names = groups
            .split(',')
            .map(str::trim)
            .filter(|name| !name.is_empty());
        let groups = names.map(GroupName::parse).collect::<Result<Vec<_>, _>>()?;
        ensure!(
            keys.contains(&Key::Group) != groups.is_empty(),
            "a report by group needs a list of groups, such as physics,chemistry, and other reports take none"
        );
        let day = |text: &str| {
            times::parse_day(text, now).with_context(|| {
                format!(
                    "{text:?} is not a day; write a date such as 2026-12-01, or 7d for a week ago"
                )
            })
        };
        let wanted = day(since)?..=day(until)?;
        ensure!(
            !wanted.is_empty(),
            "the first day is later than the last one"
        );
        let mut days = times::local_days(KEPT_DAYS, now);
        days.retain(|(date, _)| wanted.contains(date));
        let limit = format!("the history has only the last {KEPT_DAYS} days");
        let (first, _) = days.first().context(limit.clone())?;
        Ok(Self {
            keys: keys.to_vec(),
            groups,
            note: (first != wanted.start())
                .then(|| format!("{limit}, so this report begins on {first}")),
            days,
        })
    }

    /// Returns a report without usage. Fails if this host lacks a group.
    pub async fn report(&self, directory: &GroupsHandle) -> Result<Report> {
        for group in &self.groups {
            ensure!(
                directory.exists(group).await?,
                "this host knows no group {}",
                group.as_str()
            );
        }
        Ok(Report::new(&self.keys, self.days.clone()))
    }

    /// Counts each user of a complete report in the first group that has them today.
    pub async fn assign_groups(&self, report: &mut Report, directory: &GroupsHandle) -> Result<()> {
        for name in report.users() {
            let Ok(user) = BrokerUser::parse(&name) else {
                continue;
            };
            for group in &self.groups {
                let is_member = directory.is_member(&user, group).await;
                if is_member.with_context(|| format!("the groups of {name} are not known"))? {
                    report.groups.insert(name, group.as_str().to_owned());
                    break;
                }
            }
        }
        Ok(())
    }
}
