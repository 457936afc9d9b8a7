//! The usage in a chosen period: a chart, a table and CSV.

use anyhow::{Result, anyhow, ensure};
use askama::Template;
use axum::Extension;
use axum::extract::{RawQuery, State};
use axum::response::{IntoResponse as _, Response};
use http::{StatusCode, header};
use proto::NodeId;
use proto::operator::Server;
use proto::usage::{Key, Report, Row};
use proto::v1::{UsageRequest, UsageResponse};
use tokio::task::spawn_blocking;

use super::commands::text_of;
use super::pages::Frame;
use super::sessions::Operator;
use super::state::{Page, PageState};
use crate::frontend::form::field;
use crate::operator_service::Overview;
use crate::operator_service::usage::{Archive, Call, Collector, Query, TIMEOUT};
use crate::web::common::render;

#[derive(Template)]
#[template(path = "operator_page/usage.html")]
struct UsagePage {
    frame: Frame,
    form: Form,
    /// What the figures lack, or why there are none.
    problem: Option<String>,
    figures: Option<Figures>,
}

/// The fields as they were sent.
struct Form {
    since: String,
    until: String,
    by: String,
    then_by: String,
    groups: String,
}

struct Figures {
    heading: Vec<&'static str>,
    /// The last one is the total.
    rows: Vec<Row>,
    /// The most sessions that ran at once, in each step of the chart.
    peaks: Vec<u64>,
    /// The dates at which equal parts of the chart begin.
    labels: Vec<String>,
    csv: String,
}

pub(super) async fn show(
    State(page): PageState,
    Extension(operator): Extension<Operator>,
    RawQuery(query): RawQuery,
) -> Response {
    let query = query.unwrap_or_default().into_bytes();
    let frame = page.frame(&operator);
    let form = Form::parse(&query, frame.now);
    let (status, figures, problem) = match page.figures(&operator, &form, frame.now).await {
        Ok((figures, problem)) => (StatusCode::OK, Some(figures), problem),
        Err(error) => (
            StatusCode::BAD_REQUEST,
            None,
            Some(format!("There is no report: {error:#}")),
        ),
    };
    match figures {
        Some(figures) if field(&query, "format") == "csv" => {
            let name = if problem.is_some() {
                "usage-incomplete"
            } else {
                "usage"
            };
            let headers = [
                (header::CONTENT_TYPE, "text/csv; charset=utf-8".to_owned()),
                (
                    header::CONTENT_DISPOSITION,
                    format!("attachment; filename={name}.csv"),
                ),
            ];
            (headers, figures.csv).into_response()
        }
        figures => (
            status,
            render(&UsagePage {
                frame,
                form,
                problem,
                figures,
            }),
        )
            .into_response(),
    }
}

impl Form {
    /// By default, it asks for each day of the last week, and today.
    fn parse(query: &[u8], now: u64) -> Self {
        let or = |name, default: &str| {
            let value = Some(field(query, name)).filter(|value| !value.is_empty());
            value.unwrap_or_else(|| default.to_owned())
        };
        let day = |text: String| times::parse_day(&text, now).unwrap_or(text);
        Self {
            since: day(or("since", "7")),
            until: day(or("until", "0")),
            by: or("by", Key::Day.name()),
            then_by: or("then_by", ""),
            groups: or("groups", ""),
        }
    }

    fn query(&self, now: u64) -> Result<Query> {
        let names = [&self.by, &self.then_by]
            .into_iter()
            .filter(|name| !name.is_empty());
        let keys = names.map(|name| name.parse().map_err(|why| anyhow!("{why}")));
        let mut keys = keys.collect::<Result<Vec<Key>>>()?;
        keys.dedup();
        // The field stays filled when the operator chooses other rows.
        let groups = if keys.contains(&Key::Group) {
            &*self.groups
        } else {
            ""
        };
        Query::new(&keys, groups, [&self.since, &self.until], now)
    }
}

impl Page {
    /// Also returns what the figures lack.
    async fn figures(
        &self,
        operator: &Operator,
        form: &Form,
        now: u64,
    ) -> Result<(Figures, Option<String>)> {
        let query = form.query(now)?;
        let _turn = self.reporting.acquire().await?;
        let mut report = query.report(&self.sources.groups).await?;
        let farm = &self.sources.farm;
        let view = farm.feed.view();
        let ask = |server: &Server, mut request: UsageRequest| -> Call {
            let link = NodeId::parse(&server.node)
                .ok()
                .and_then(|node| view.link(&node).cloned());
            request.proof = operator.proof.clone();
            Box::pin(async move {
                link.ok_or("down")?
                    .usage(request, TIMEOUT)
                    .await
                    .map_err(|error| text_of(&error))
            })
        };
        let (servers, time, mut n_periods) = (farm.all_servers(), report.time(), 0);
        let add = |server: &str, answer: UsageResponse| {
            n_periods += answer
                .series
                .iter()
                .map(|it| it.periods.len() / 2)
                .sum::<usize>();
            if n_periods <= MAX_PERIODS {
                report.add(server, &answer);
            }
        };
        let collector = collector(farm, now).await?;
        let omissions = collector.report(&servers, |_| true, time, &ask, add).await;
        ensure!(
            n_periods <= MAX_PERIODS,
            "it is too large for this page; choose fewer days, or run x2gobrokerctl usage"
        );
        query
            .assign_groups(&mut report, &self.sources.groups)
            .await?;
        let problem = omissions.problem().or(query.note.clone());
        Ok((
            spawn_blocking(move || Figures::new(&report, &query)).await?,
            problem,
        ))
    }
}

/// A broker can't read the saved usage, but it learns there which servers the report lacks.
async fn collector(farm: &Overview, now: u64) -> Result<Collector> {
    let dir = Archive::directory_for(&farm.identity_directory);
    let dir = dir.unwrap_or_else(|| Archive::DIRECTORY.into());
    let removed = farm.clients.identity.borrow().removed_servers();
    spawn_blocking(move || Collector::without_saved_usage(&dir, removed, now)).await?
}

impl Figures {
    fn new(report: &Report, query: &Query) -> Self {
        let (rows, time) = (report.rows_and_total(), report.time());
        let n_labels = query.days.len().min(MAX_LABELS);
        let days = (0..n_labels).filter_map(|n| query.days.get(n * query.days.len() / n_labels));
        Self {
            heading: report.heading(),
            peaks: report.peaks((time.end - time.start).div_ceil(N_STEPS).max(1)),
            labels: days
                .filter_map(|(date, _)| Some(date.split_once('-')?.1.to_owned()))
                .collect(),
            csv: report.to_csv(&rows),
            rows,
        }
    }

    fn peak(&self) -> u64 {
        self.rows.last().map_or(0, |total| total.peak)
    }

    /// Returns the first rows, and the total.
    fn shown(&self) -> impl Iterator<Item = &Row> {
        let (total, rows) = self.rows.split_last().unzip();
        rows.unwrap_or_default().iter().take(MAX_ROWS).chain(total)
    }

    fn n_hidden(&self) -> usize {
        self.rows.len().saturating_sub(MAX_ROWS + 1)
    }
}

/// In a week and a day, each is a quarter of an hour.
const N_STEPS: u64 = 768;
const MAX_LABELS: usize = 8;
/// The CSV file has all.
const MAX_ROWS: usize = 1000;
/// A year of 4,000 users who connect twice a day. These take about 100 MB.
const MAX_PERIODS: usize = 3_000_000;
