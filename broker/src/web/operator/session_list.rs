//! The list of all sessions, a page at a time.

use std::cmp::Ordering;

use askama::Template;
use axum::Extension;
use axum::extract::{RawQuery, State};
use axum::response::Response;
use proto::operator::{Session, SessionsRequest};

use super::pages::Frame;
use super::sessions::Operator;
use super::state::PageState;
use crate::frontend::form::field;
use crate::operator_service::text::{ago, client, is_found_by, user_load};
use crate::web::common::render;

#[derive(Template)]
#[template(path = "operator_page/session_list.html")]
struct ListPage {
    frame: Frame,
    query: Query,
    n_found: usize,
    sessions: Vec<Session>,
}

struct Query {
    search: String,
    /// The title of a column, after a minus sign for the reverse order.
    sort: String,
    skip: usize,
}

struct Column {
    title: &'static str,
    class: &'static str,
    compare: fn(&Session, &Session) -> Ordering,
}

pub(super) async fn show(
    State(page): PageState,
    Extension(operator): Extension<Operator>,
    RawQuery(query): RawQuery,
) -> Response {
    let mut query = Query::parse(&query.unwrap_or_default());
    let (mut sessions, n_found) = query.select(page.sessions(&SessionsRequest::default()));
    page.sources.farm.add_load(&mut sessions, &[]).await;
    render(&ListPage {
        frame: page.frame(&operator),
        query,
        n_found,
        sessions,
    })
}

impl Query {
    fn parse(text: &str) -> Self {
        let [search, sort, skip] =
            ["search", "sort", "skip"].map(|name| field(text.as_bytes(), name));
        Self {
            search: search.chars().take(MAX_SEARCH_CHARS).collect(),
            sort: if sort.is_empty() {
                "User".to_owned()
            } else {
                sort
            },
            skip: skip.parse().unwrap_or_default(),
        }
    }

    /// Returns the rows of the page, and the number of all that were found. Beyond the end, it turns to the last page.
    fn select(&mut self, mut sessions: Vec<Session>) -> (Vec<Session>, usize) {
        sessions.retain(|session| is_found_by(session, &self.search));
        if let Some(column) = COLUMNS
            .iter()
            .find(|column| column.title == self.sort.trim_start_matches('-'))
        {
            sessions.sort_by(column.compare);
        }
        if self.sort.starts_with('-') {
            sessions.reverse();
        }
        let n_found = sessions.len();
        self.skip = self.skip.min(n_found.saturating_sub(1)) / N_ROWS * N_ROWS;
        (
            sessions.into_iter().skip(self.skip).take(N_ROWS).collect(),
            n_found,
        )
    }

    fn direction(&self, title: &str) -> &'static str {
        match self.sort.strip_suffix(title) {
            Some("") => "ascending",
            Some("-") => "descending",
            _ => "none",
        }
    }
}

impl ListPage {
    fn neighbours(&self) -> Vec<(&'static str, usize)> {
        let skip = self.query.skip;
        let previous = skip.checked_sub(N_ROWS).map(|skip| ("Previous", skip));
        let next = (skip + N_ROWS < self.n_found).then_some(("Next", skip + N_ROWS));
        previous.into_iter().chain(next).collect()
    }
}

const COLUMNS: [Column; 6] = [
    Column {
        title: "User",
        class: "",
        compare: |a, b| a.user.cmp(&b.user),
    },
    Column {
        title: "Server",
        class: "",
        compare: |a, b| a.node.cmp(&b.node),
    },
    Column {
        title: "State",
        class: "",
        compare: |a, b| (&a.state, b.since).cmp(&(&b.state, a.since)),
    },
    Column {
        title: "Profile",
        class: "wide",
        compare: |a, b| a.profile.cmp(&b.profile),
    },
    Column {
        title: "Client",
        class: "wide",
        compare: |a, b| (&a.client, &a.address).cmp(&(&b.client, &b.address)),
    },
    Column {
        title: "Age",
        class: "number wide",
        compare: |a, b| b.started.cmp(&a.started),
    },
];
/// Each row may be on another server, which is asked for its load.
const N_ROWS: usize = 50;
const MAX_SEARCH_CHARS: usize = 200;

#[cfg(test)]
mod tests {
    use super::{Query, Session};

    #[test]
    fn page_is_cut_after_searching_and_sorting() {
        let session = |number: u64| Session {
            user: format!("u{number:03}"),
            client: if number < 10 {
                "browser"
            } else {
                "X2Go Client"
            }
            .to_owned(),
            started: number,
            ..Session::default()
        };
        for (query, expected) in [
            ("", ("u000", 50, 120)),
            ("sort=Age&skip=50", ("u069", 50, 120)),
            ("sort=-User&skip=9999", ("u019", 20, 120)),
            ("search=BROW+7&sort=nothing&skip=x", ("u007", 1, 1)),
        ] {
            let (rows, n_found) = Query::parse(query).select((0..120).map(session).collect());
            assert_eq!(
                (rows[0].user.as_str(), rows.len(), n_found),
                expected,
                "{query}"
            );
        }
    }
}
