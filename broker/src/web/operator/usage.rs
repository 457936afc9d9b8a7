//! The plot of the sessions in the last week.

use askama::Template;
use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use proto::NodeId;
use proto::operator::Server;
use proto::v1::{UsageRequest, UsageResponse, UsageSeries};

use super::commands::text_of;
use super::pages::Frame;
use super::sessions::Operator;
use super::state::PageState;
use crate::operator_service::usage::{Omissions, TIMEOUT, collect};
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
    omissions: Omissions,
}

/// By how much the number of running sessions changes in each second. Its size does not depend on the farm.
struct Changes(Vec<i32>);

pub(super) async fn show(
    State(page): PageState,
    Extension(operator): Extension<Operator>,
) -> Response {
    let frame = page.frame(&operator);
    let days = runtime::local_days(N_DAYS, frame.now);
    let from = days.first().map_or(frame.now, |(_, day)| day.start);
    let view = page.sources.farm.feed.view();
    let ask = |server: Server| {
        let link = NodeId::parse(&server.node)
            .ok()
            .and_then(|node| view.link(&node).cloned());
        let request = UsageRequest {
            from,
            until: frame.now,
            proof: operator.proof.clone(),
        };
        async move {
            link.ok_or("down")?
                .usage(request, TIMEOUT)
                .await
                .map_err(|error| text_of(&error))
        }
    };
    let mut changes = Changes(vec![0; (frame.now - from).try_into().unwrap_or_default()]);
    let omissions = collect(page.sources.farm.all_servers(), ask, |_, answer| {
        changes.add(&answer);
    })
    .await;
    render(&UsagePage {
        frame,
        width: days.iter().map(|(_, day)| day.end - day.start).sum::<u64>() / u64::from(STEP),
        days: days
            .iter()
            .filter_map(|(date, _)| Some(date.split_once('-')?.1.to_owned()))
            .collect(),
        peaks: changes.peaks(),
        omissions,
    })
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
