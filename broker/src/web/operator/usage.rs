//! The plot of the sessions in the last week.

use askama::Template;
use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use proto::NodeId;
use proto::operator::Server;
use proto::v1::{UsageRequest, UsageResponse, UsageSeries};
use tokio::task::spawn_blocking;

use super::commands::text_of;
use super::pages::Frame;
use super::sessions::Operator;
use super::state::PageState;
use crate::operator_service::Overview;
use crate::operator_service::usage::{Archive, Call, Collector, TIMEOUT};
use crate::web::common::render;

#[derive(Template)]
#[template(path = "operator_page/usage.html")]
struct UsagePage {
    frame: Frame,
    /// The dates without their year.
    days: Vec<String>,
    /// Of all days, in steps.
    width: u64,
    /// The most sessions that ran at once, in each step up to now.
    peaks: Vec<i32>,
    /// What the plot lacks.
    problem: Option<String>,
}

/// By how much the number of running sessions changes in each second. Its size does not depend on the farm.
struct Changes(Vec<i32>);

pub(super) async fn show(
    State(page): PageState,
    Extension(operator): Extension<Operator>,
) -> Response {
    let frame = page.frame(&operator);
    let days = times::local_days(N_DAYS, frame.now);
    let from = days.first().map_or(frame.now, |(_, day)| day.start);
    let view = page.sources.farm.feed.view();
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
    let farm = &page.sources.farm;
    let now = frame.now;
    let mut changes = Changes(vec![0; (now - from).try_into().unwrap_or_default()]);
    let problem = match collector(farm, now).await {
        Ok(collector) => {
            let add = |_: &str, answer| changes.add(&answer);
            let servers = farm.all_servers();
            let report = collector.report(&servers, |_| true, from..now, &ask, add);
            report.await.problem()
        }
        Err(error) => Some(format!("The usage is missing: {error:#}")),
    };
    render(&UsagePage {
        frame,
        width: days.iter().map(|(_, day)| day.end - day.start).sum::<u64>() / u64::from(STEP),
        days: days
            .iter()
            .filter_map(|(date, _)| Some(date.split_once('-')?.1.to_owned()))
            .collect(),
        peaks: changes.peaks(),
        problem,
    })
}

/// A broker can't read the saved usage, but it learns there which servers the plot lacks.
async fn collector(farm: &Overview, now: u64) -> anyhow::Result<Collector> {
    let dir = Archive::directory_for(&farm.identity_directory);
    let dir = dir.unwrap_or_else(|| Archive::DIRECTORY.into());
    let removed = farm.clients.identity.borrow().removed_servers();
    spawn_blocking(move || Collector::without_saved_usage(&dir, removed, now)).await?
}

impl Changes {
    fn add(&mut self, answer: &UsageResponse) {
        for [start, end] in answer.series.iter().flat_map(UsageSeries::pairs) {
            for (second, change) in [(start, 1), (end, -1)] {
                if let Some(sum) = self.0.get_mut(second as usize) {
                    *sum = sum.saturating_add(change);
                }
            }
        }
    }

    fn peaks(mut self) -> Vec<i32> {
        let mut n_running = 0_i32;
        for change in &mut self.0 {
            n_running = n_running.saturating_add(*change);
            *change = n_running;
        }
        self.0
            .chunks(STEP.into())
            .filter_map(|step| step.iter().copied().max())
            .collect()
    }
}

impl UsagePage {
    fn peak(&self) -> i32 {
        self.peaks.iter().copied().max().unwrap_or_default()
    }
}

/// A full week, and today.
const N_DAYS: u64 = 8;
/// In seconds.
const STEP: u16 = 900;
