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
use tonic::Code;

use crate::agent::{Agent, explain};
use crate::farm::{Replicas, Selection};
use crate::output::{PROGRAM, columns};

#[derive(Clone, Debug, Args)]
pub(crate) struct Options {
    /// Comma-separated list of what a row is for: user, profile, server or day.
    #[arg(long, value_name = "KEYS", value_delimiter = ',', default_value = "user", value_parser = key)]
    by: Vec<Key>,
    /// First day: a date such as 2026-12-01, or a number of days before today.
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
        let [first, last] = [&self.since, &self.until].map(|text| {
            let index = match text.parse() {
                Ok(n_days) => (0..days.len()).nth_back(n_days),
                Err(_) => days.iter().position(|(date, _)| date == text),
            };
            index.with_context(|| format!("{text:?} is none of the last {KEPT_DAYS} days; write a date such as 2026-12-01, or 1 for yesterday"))
        });
        let wanted = first?..=last?;
        ensure!(!wanted.is_empty(), "--since is later than --until");
        Ok(days.drain(wanted).collect())
    }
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
