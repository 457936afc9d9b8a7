//! `x2gobrokerctl usage`.

use std::collections::BTreeMap;
use std::ops::Range;

use anyhow::{Context as _, Result, bail, ensure};
use broker::cli::terminal::{note, print};
use broker::operator_service::text::OLD_AGENT;
use broker::operator_service::usage::collect;
use clap::Args;
use proto::operator::Server;
use proto::usage::{KEPT_DAYS, Key, MAX_ANSWER_BYTES, Report, Row};
use proto::v1::{UsageRequest, UsageResponse};
use runtime::Clock;
use serde_json::json;
use time::Date;
use tonic::Code;

use crate::agent::{Agent, explain};
use crate::farm::{Replicas, Selection};
use crate::output::{PROGRAM, columns};

#[derive(Clone, Debug, Args)]
pub(crate) struct Options {
    /// Comma-separated list of what a row is for: user, profile, server or day.
    #[arg(long, value_name = "KEYS", value_delimiter = ',', default_value = "user", value_parser = key)]
    by: Vec<Key>,
    /// First day: a date such as 2026-12-01, or a number of days before today, such as 7 or 7d.
    #[arg(long, value_name = "DAY", default_value = "29")]
    since: String,
    /// Last day, in the same form.
    #[arg(long, value_name = "DAY", default_value = "0")]
    until: String,
    /// Print CSV. A name that a spreadsheet would not keep as text begins with an apostrophe.
    #[arg(long)]
    csv: bool,
    #[command(flatten)]
    servers: Selection,
}

/// Prints the report. Fails afterwards if a server is missing in it, or has gaps.
pub(crate) async fn run(replicas: &Replicas, options: &Options, json: bool) -> Result<()> {
    ensure!(!(json && options.csv), "use --csv or --json, not both");
    let mut report = Report::new(&options.by, options.days()?);
    let time = report.time();
    let servers = replicas.status(&options.servers).await?.servers;
    // A large report takes seconds of CPU time, often on a broker, whose logins must not wait for it.
    runtime::process::lower_priority();
    let ask = |server| async {
        ask(replicas, server, &time)
            .await
            .map_err(|error| format!("{error:#}"))
    };
    let omissions = collect(servers, ask, |server, answer| report.add(server, &answer)).await;
    print(&if options.csv {
        report.to_csv()
    } else if json {
        let rows = Vec::from_iter(report.rows().iter().map(|row| to_json(&options.by, row)));
        let gaps = omissions.gaps.iter().map(|(server, gaps)| {
            let times = gaps
                .iter()
                .map(|gap| json!({"from": gap.from, "until": gap.until}));
            (server, Vec::from_iter(times))
        });
        format!(
            "{:#}\n",
            json!({
                "from": time.start, "until": time.end, "rows": rows,
                "missing": omissions.missing, "gaps": BTreeMap::from_iter(gaps), "begins": omissions.begins,
            })
        )
    } else {
        to_table(&options.by, &report.rows())
    })?;
    if let Some(text) = omissions.note() {
        note(PROGRAM, &text);
    }
    match omissions.problem() {
        Some(text) => bail!(text),
        None => Ok(()),
    }
}

async fn ask(replicas: &Replicas, server: Server, time: &Range<u64>) -> Result<UsageResponse> {
    let agent = Agent::new(
        &server.node,
        server.agent.parse()?,
        &replicas.clients.identity,
    )?;
    let request = UsageRequest {
        from: time.start,
        until: time.end,
        proof: None,
    };
    match agent
        .client
        .max_decoding_message_size(MAX_ANSWER_BYTES)
        .usage(request)
        .await
    {
        Err(status) if status.code() == Code::Unimplemented => bail!(OLD_AGENT),
        answer => Ok(answer.map_err(explain)?.into_inner()),
    }
}

impl Options {
    fn days(&self) -> Result<Vec<(String, Range<u64>)>> {
        let mut days = runtime::local_days(KEPT_DAYS, Clock::system().now().as_secs());
        let today = days
            .last()
            .and_then(|(date, _)| parse_date(date))
            .context("today's date is unknown")?;
        let wanted = parse_day(&self.since, today)?..=parse_day(&self.until, today)?;
        ensure!(!wanted.is_empty(), "--since is later than --until");
        days.retain(|(date, _)| parse_date(date).is_some_and(|date| wanted.contains(&date)));
        let (first, _) = days
            .first()
            .with_context(|| format!("the history has only the last {KEPT_DAYS} days"))?;
        if parse_date(first).as_ref() != Some(wanted.start()) {
            note(
                PROGRAM,
                &format!(
                    "the history has only the last {KEPT_DAYS} days, so this report begins on {first}"
                ),
            );
        }
        Ok(days)
    }
}

/// Parses a date, or a time before today in whole days.
fn parse_day(text: &str, today: Date) -> Result<Date> {
    let span = proto::parse_duration(text).or_else(|| proto::parse_duration(&format!("{text}d")));
    let whole_days = span.filter(|span| span.as_secs() % runtime::DAY.as_secs() == 0);
    parse_date(text)
        .or_else(|| today.checked_sub(whole_days?.try_into().ok()?))
        .with_context(|| {
            format!("{text:?} is not a day; write a date such as 2026-12-01, or 7d for a week ago")
        })
}

fn parse_date(text: &str) -> Option<Date> {
    let [year, month, day] = Vec::from_iter(text.trim().split('-'))[..] else {
        return None;
    };
    let year = year.parse().ok().filter(|year| *year >= 1970)?;
    Date::from_calendar_date(
        year,
        month.parse::<u8>().ok()?.try_into().ok()?,
        day.parse().ok()?,
    )
    .ok()
}

fn to_json(keys: &[Key], row: &Row) -> BTreeMap<&'static str, serde_json::Value> {
    let names = keys
        .iter()
        .zip(&row.names)
        .map(|(key, name)| (key.name(), json!(name)));
    names
        .chain([
            ("hours", json!(row.hours())),
            ("seconds", json!(row.seconds)),
            ("peak", json!(row.peak)),
        ])
        .collect()
}

fn to_table(keys: &[Key], rows: &[Row]) -> String {
    let heading = keys
        .iter()
        .map(|key| key.name())
        .chain(["hours", "peak"])
        .map(str::to_uppercase);
    let mut lines = vec![Vec::from_iter(heading)];
    lines.extend(rows.iter().map(|row| {
        let names = row
            .names
            .iter()
            .map(|name| if name.is_empty() { "-" } else { name }.to_owned());
        names
            .chain([format!("{:.2}", row.hours()), row.peak.to_string()])
            .collect()
    }));
    columns(&lines)
}

fn key(text: &str) -> Result<Key, &'static str> {
    Key::ALL
        .into_iter()
        .find(|key| key.name() == text)
        .ok_or("expected user, profile, server or day")
}

#[cfg(test)]
mod tests {
    use super::{parse_date, parse_day};

    #[test]
    fn days_are_read_as_people_write_them() {
        let today = parse_date("2026-12-08").unwrap();
        for text in ["7", "7d", "1w", "7 days", "2026-12-01", "2026-12-1"] {
            assert_eq!(
                parse_day(text, today).unwrap().to_string(),
                "2026-12-01",
                "{text}"
            );
        }
        assert_eq!(parse_day("0", today).unwrap(), today);
        for text in ["", "5h", "-1", "1-12-26", "2026-02-30", "99999999999"] {
            parse_day(text, today).unwrap_err();
        }
    }
}
