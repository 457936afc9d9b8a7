//! `x2gobrokerctl usage`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::{Context as _, Result, bail, ensure};
use broker::access::groups::GroupsHandle;
use broker::cli::terminal::{note, print};
use broker::operator_service::text::OLD_AGENT;
use broker::operator_service::usage::{Archive, Ask, Call, Collector, Query};
use clap::Args;
use pki::IdentityWatch;
use proto::operator::Server;
use proto::usage::{Key, MAX_ANSWER_BYTES, Report, Row};
use proto::v1::UsageRequest;
use proto::{LabelCondition, Labels};
use runtime::Clock;
use serde_json::json;
use tonic::Code;

use crate::agent::{Agent, explain};
use crate::farm::{Replicas, Selection};
use crate::output::{PROGRAM, columns};

#[derive(Clone, Debug, Args)]
pub(crate) struct Options {
    /// Comma-separated list of what a row is for: user, group, profile, server, day or month.
    #[arg(
        long,
        value_name = "KEYS",
        value_delimiter = ',',
        default_value = "user"
    )]
    by: Vec<Key>,
    /// Comma-separated list of the groups for --by group. A user counts in the first one that has them today, on this host,
    /// and otherwise in a row without a name.
    #[arg(
        long,
        value_name = "GROUPS",
        default_value = "",
        hide_default_value = true
    )]
    groups: String,
    /// First day: a date such as 2026-12-01, or a number of days before today, such as 7 or 7d.
    #[arg(long, value_name = "DAY", default_value = "29")]
    since: String,
    /// Last day, in the same form.
    #[arg(long, value_name = "DAY", default_value = "0")]
    until: String,
    /// Print CSV. A name that a spreadsheet would not keep as text begins with an apostrophe.
    #[arg(long)]
    csv: bool,
    /// End the CSV with the total, as the table does.
    #[arg(long, requires = "csv")]
    total: bool,
    /// Print no report, and only save the new usage on this host. x2gobroker-usage.timer runs this.
    #[arg(long, conflicts_with_all = ["by", "groups", "since", "until", "csv", "servers", "labels"])]
    save: bool,
    #[command(flatten)]
    servers: Selection,
}

/// Prints the report. Fails afterwards if a server is missing in it, or has gaps. `identity` is the directory of the certificate.
pub(crate) async fn run(
    replicas: &Replicas,
    identity: &Path,
    options: &Options,
    json: bool,
) -> Result<()> {
    ensure!(!(json && options.csv), "use --csv or --json, not both");
    let dir = Archive::directory_for(identity);
    let removed = replicas.clients.identity.borrow().removed_servers();
    let now = Clock::system().now().as_secs();
    let ask = |server: &Server, request| ask(&replicas.clients.identity, server, request);
    if options.save {
        let dir = dir.context("only the certificate in /etc/x2go/pki/operator saves the usage")?;
        return save(replicas, Collector::saving(&dir, removed, now)?, &ask).await;
    }
    let query = Query::new(
        &options.by,
        &options.groups,
        [&options.since, &options.until],
        now,
    )?;
    let groups = GroupsHandle::from_system();
    let mut report = query.report(&groups).await?;
    let time = report.time();
    let collector = match dir {
        Some(dir) => Collector::saving(&dir, removed, now)?,
        None => Collector::without_saved_usage(Archive::DIRECTORY.as_ref(), removed, now)?,
    };
    let listed = replicas.status(&Selection::default()).await?.servers;
    let selected = select(replicas, &options.servers, &listed, &collector).await?;
    // A large report takes seconds of CPU time, often on a broker, whose logins must not wait for it.
    runtime::process::lower_priority();
    let is_selected = |name: &str| selected.contains(name);
    let add = |server: &str, answer| report.add(server, &answer);
    let omissions = collector
        .report(&listed, is_selected, time.clone(), &ask, add)
        .await;
    query.assign_groups(&mut report, &groups).await?;
    print(&if options.csv && options.total {
        report.to_csv(&report.rows_and_total())
    } else if options.csv {
        report.to_csv(&report.rows())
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
                "from": time.start, "until": time.end, "rows": rows, "total": to_json(&[], &report.total()),
                "missing": omissions.missing, "gaps": BTreeMap::from_iter(gaps), "begins": omissions.begins,
            })
        )
    } else {
        to_table(&report)
    })?;
    for text in query
        .note
        .into_iter()
        .chain(omissions.note())
        .chain(omissions.details())
    {
        note(PROGRAM, &text);
    }
    match omissions.problem() {
        Some(text) => bail!(text),
        None => Ok(()),
    }
}

/// Fails only if the usage can't be stored. `doctor` reports the members that do not answer.
async fn save(replicas: &Replicas, mut collector: Collector, ask: Ask<'_>) -> Result<()> {
    let expired = collector.expire();
    match replicas.status(&Selection::default()).await {
        Ok(status) => {
            let missing = collector.save(&status.servers, ask).await?;
            if let Some((server, why)) = missing.first_key_value() {
                note(
                    PROGRAM,
                    &format!("the usage of {server} is not saved yet: {why}"),
                );
            }
        }
        Err(error) => note(PROGRAM, &format!("no usage is saved now: {error:#}")),
    }
    expired
}

/// Returns the names of the selected servers, including those that the brokers no longer list.
async fn select(
    replicas: &Replicas,
    selection: &Selection,
    listed: &[Server],
    collector: &Collector,
) -> Result<BTreeSet<String>> {
    let is_called = |node: &str, name: &str| {
        [Some(node), node.split('.').next()]
            .into_iter()
            .flatten()
            .any(|it| it.eq_ignore_ascii_case(name))
    };
    let current = BTreeSet::from_iter(listed.iter().map(|server| server.node.as_str()));
    let mut former = collector.known_servers();
    former.retain(|node, _| !current.contains(node));
    let mut of_current = selection.clone();
    of_current.servers.retain(|name| {
        current.iter().any(|node| is_called(node, name))
            || !former.keys().any(|node| is_called(node, name))
    });
    let mut selected = BTreeSet::new();
    if selection.servers.is_empty() && selection.labels.is_empty() {
        selected.extend(listed.iter().map(|server| server.node.clone()));
    } else if selection.servers.is_empty() || !of_current.servers.is_empty() {
        let found = replicas.status(&of_current).await?.servers;
        selected.extend(found.into_iter().map(|server| server.node));
    }
    let conditions = selection
        .labels
        .iter()
        .map(|text| LabelCondition::parse(text));
    let conditions = conditions.collect::<Result<Vec<_>, _>>()?;
    for (node, labels) in former {
        let names = &selection.servers;
        let labels = labels.and_then(|text| Labels::parse(text).ok());
        if (names.is_empty() || names.iter().any(|name| is_called(node, name)))
            && labels.is_none_or(|labels| conditions.iter().all(|it| labels.fulfil(it)))
        {
            selected.insert(node.to_owned());
        }
    }
    Ok(selected)
}

fn ask(identity: &IdentityWatch, server: &Server, request: UsageRequest) -> Call {
    let address = server.agent.parse().context("its address is invalid");
    let agent = address.and_then(|address| Agent::new(&server.node, address, identity));
    let answer = async move {
        let mut client = agent?.client.max_decoding_message_size(MAX_ANSWER_BYTES);
        match client.usage(request).await {
            Err(status) if status.code() == Code::Unimplemented => bail!(OLD_AGENT),
            answer => Ok(answer.map_err(explain)?.into_inner()),
        }
    };
    Box::pin(async move { answer.await.map_err(|error| format!("{error:#}")) })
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
            ("users", json!(row.users)),
        ])
        .collect()
}

fn to_table(report: &Report) -> String {
    let heading = report.heading().into_iter().map(str::to_uppercase);
    let mut lines = vec![Vec::from_iter(heading)];
    lines.extend(report.rows_and_total().iter().map(Row::cells));
    columns(&lines)
}
