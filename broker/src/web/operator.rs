//! The page where operators see the farm and drain servers.
//!
//! It shows the same data as `x2gobrokerctl`, from `operator_service`. Operators log in with the password
//! that the broker accepts, and must be in the group of a role. An agent accepts an order only with the proof
//! of this login, and checks the role itself, so a replica can't drain servers by itself.

mod commands;
mod farm_map;
mod login;
mod orders;
mod pages;
mod private_path;
mod session_list;
mod sessions;
mod state;
mod usage;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Path, RawQuery, State};
use axum::response::Response;
use axum::routing::{get, post};
use axum::{Extension, Router, middleware};
use http::{StatusCode, header};
use proto::Permission;
use proto::operator::{CheckLoginRequest, EventsRequest, SessionsRequest};
use tokio_rustls::rustls::ServerConfig;
use tokio_util::sync::CancellationToken;
use tracing::warn;

use crate::config::{Location, OperatorsConfig};
use crate::frontend::form;
use crate::frontend::https::sites::{Site, Sites};
use crate::frontend::https::{ConnectionLimits, HttpServer};
use crate::net::TrustedProxies;
use crate::net::socket::Socket;
use crate::operator_service::Reader;
use crate::operator_service::{LoginReport, capacity};
use crate::web::common::{STYLE, login_scripts, protect, render};
use pages::{AllProblemsPage, CheckPage, DrainPage, FarmPage, ServerPage, SessionPage, UserPage};
use sessions::{Operator, Sessions};
pub use state::PageSources;
use state::{Page, PageState};

#[derive(Debug)]
pub struct OperatorPage {
    address: SocketAddr,
    tls: Option<Arc<ServerConfig>>,
    server: HttpServer,
}

impl OperatorPage {
    /// Creates the page. `tls` is not used if only this host can reach it.
    pub fn new(
        config: OperatorsConfig,
        sources: PageSources,
        tls: Option<Arc<ServerConfig>>,
        proxies: TrustedProxies,
    ) -> Self {
        let address = config.bind;
        let tls = if address.ip().is_loopback() {
            None
        } else {
            tls
        };
        let page = Page {
            sources,
            config,
            sessions: Sessions::default(),
            orders: orders::Orders::default(),
            reporting: tokio::sync::Semaphore::new(1),
            is_encrypted: tls.is_some(),
        };
        let site = Site {
            location: Location::default(),
            app: private_path::serve_below(router(Arc::new(page))),
        };
        Self {
            address,
            tls,
            server: HttpServer {
                sites: Sites::new(vec![site]),
                connections: ConnectionLimits::new(MAX_CONNECTIONS, MAX_CONNECTIONS_PER_CLIENT),
                idle_timeout: IDLE_TIMEOUT,
                proxies: Arc::new(proxies),
            },
        }
    }

    /// Listens, and returns the task that serves the page until `stop` is cancelled. Returns None if the
    /// address is in use: clients do not need the page.
    pub fn serve(
        self,
        stop: CancellationToken,
        grace: Duration,
    ) -> Option<impl Future<Output = ()> + Send + 'static> {
        let socket = Socket::bind_tcp(self.address)
            .inspect_err(|error| {
                warn!(
                    error = runtime::chain_text(error),
                    "there is no operator page; set another address for it"
                );
            })
            .ok()?;
        socket.announce("operators");
        Some(self.server.serve(socket, self.tls, stop, grace))
    }
}

fn router(page: Arc<Page>) -> Router {
    let needs = |permission| {
        middleware::from_fn_with_state((Arc::clone(&page), permission), login::require_permission)
    };
    let for_operators = Router::new()
        .route("/", get(farm))
        .route("/problems", get(problems))
        .route("/sessions", get(session_list::show))
        .route(
            "/usage",
            get(usage::show).route_layer(needs(Permission::ReadUsage)),
        )
        .route("/user", get(user))
        .route(
            "/check",
            get(check_login).route_layer(needs(Permission::CheckLogin)),
        )
        .route("/server/{node}", get(server))
        .route(
            "/server/{node}/drain",
            get(ask_about_drain)
                .post(commands::drain)
                .route_layer(needs(Permission::Drain)),
        )
        .route(
            "/server/{node}/undrain",
            post(commands::undrain).route_layer(needs(Permission::Drain)),
        )
        .route(
            "/server/{node}/session/{id}",
            get(ask_about_session).post(commands::act),
        )
        .route_layer(middleware::from_fn_with_state(
            Arc::clone(&page),
            login::require,
        ));
    Router::new()
        .merge(for_operators)
        .route("/logout", post(login::log_out))
        .route("/login", get(login::form).post(login::log_in))
        .route("/login-socket", get(login::socket))
        .merge(login_scripts(""))
        .route(
            "/style.css",
            get(([(header::CONTENT_TYPE, "text/css")], STYLE)),
        )
        .route(
            "/live.js",
            get(([(header::CONTENT_TYPE, "text/javascript")], SCRIPT)),
        )
        .layer(middleware::from_fn(protect))
        .with_state(page)
}

async fn farm(
    State(page): PageState,
    Extension(operator): Extension<Operator>,
    RawQuery(query): RawQuery,
) -> Response {
    let query = query.unwrap_or_default();
    let field = |name| form::field(query.as_bytes(), name).trim().to_owned();
    let (events, mut problems) = tokio::join!(
        page.events(EventsRequest::default(), &query),
        page.problems()
    );
    problems.retain(|problem| !problem.is_note());
    let farm = &page.sources.farm;
    render(&FarmPage {
        frame: page.frame(&operator),
        servers: farm.all_servers(),
        choice: farm_map::Choice {
            filter: field("filter"),
            label: field("label"),
        },
        replicas: farm.replicas(),
        profiles: capacity::of_profiles(&farm.feed.view(), &page.sources.logins.profiles()),
        problems,
        events,
    })
}

async fn problems(State(page): PageState, Extension(operator): Extension<Operator>) -> Response {
    let problems = page.problems().await;
    render(&AllProblemsPage {
        frame: page.frame(&operator),
        problems,
    })
}

async fn server(
    State(page): PageState,
    Extension(operator): Extension<Operator>,
    Path(node): Path<String>,
    RawQuery(query): RawQuery,
) -> Response {
    let Some(server) = page.server(&node) else {
        return page.unknown_server(&operator, &node);
    };
    let query = query.unwrap_or_default();
    let wanted = EventsRequest {
        node: node.clone(),
        ..EventsRequest::default()
    };
    let (events, mut problems, rules) = tokio::join!(
        page.events(wanted, &query),
        page.problems(),
        page.rules_of(&node)
    );
    problems.retain(|problem| problem.host == node);
    let sessions = page
        .sessions_with_load(&SessionsRequest {
            server: node,
            ..SessionsRequest::default()
        })
        .await;
    render(&ServerPage {
        frame: page.frame(&operator),
        server,
        rules,
        problems,
        sessions,
        events,
    })
}

async fn user(
    State(page): PageState,
    Extension(operator): Extension<Operator>,
    RawQuery(query): RawQuery,
) -> Response {
    let query = query.unwrap_or_default();
    let name = form::field(query.as_bytes(), "name").trim().to_owned();
    // An empty name would select all users.
    if name.is_empty() {
        let problem = "Enter the name of a user.".to_owned();
        return page.problem(&operator, StatusCode::BAD_REQUEST, problem);
    }
    let events = page
        .events(
            EventsRequest {
                user: name.clone(),
                ..EventsRequest::default()
            },
            &query,
        )
        .await;
    let sessions = page
        .sessions_with_load(&SessionsRequest {
            user: name.clone(),
            ..SessionsRequest::default()
        })
        .await;
    let account = page.sources.farm.accounts.of_user(&name).await;
    render(&UserPage {
        frame: page.frame(&operator),
        lacks_account: matches!(account, Ok(None)),
        name,
        sessions,
        events,
    })
}

async fn check_login(
    State(page): PageState,
    Extension(operator): Extension<Operator>,
    RawQuery(query): RawQuery,
) -> Response {
    let query = query.unwrap_or_default();
    let field = |name| form::field(query.as_bytes(), name).trim().to_owned();
    let request = CheckLoginRequest {
        user: field("name"),
        client: field("client"),
        profile: field("profile"),
        proof: operator.proof.clone(),
        only_here: false,
        client_kind: field("client_kind"),
        // The form always sends a kind, and its empty address means any.
        uses_last_attempt: field("client_kind").is_empty(),
    };
    match page
        .sources
        .farm
        .check_login(&*page.sources.logins, &request, Reader::Person)
        .await
    {
        Ok(check) => render(&CheckPage {
            frame: page.frame(&operator),
            report: LoginReport::new(&check),
            profile: request.profile,
            check,
        }),
        Err(error) => page.problem(&operator, StatusCode::BAD_REQUEST, error.to_string()),
    }
}

async fn ask_about_drain(
    State(page): PageState,
    Extension(operator): Extension<Operator>,
    Path(node): Path<String>,
) -> Response {
    match page.server(&node) {
        Some(server) => render(&DrainPage {
            frame: page.frame(&operator),
            drained_at: page.drained_at(&node),
            closed_profiles: page.profiles_only_on(&node),
            server,
        }),
        None => page.unknown_server(&operator, &node),
    }
}

async fn ask_about_session(
    State(page): PageState,
    Extension(operator): Extension<Operator>,
    Path((node, id)): Path<(String, String)>,
) -> Response {
    match page.session(&node, &id) {
        Some(session) => render(&SessionPage {
            frame: page.frame(&operator),
            session,
        }),
        None => page.unknown_session(&operator, &id),
    }
}

const SCRIPT: &str = include_str!("../../templates/operator_page/live.js");

/// A browser opens up to six connections. Operators behind one proxy or tunnel share an address.
const MAX_CONNECTIONS: usize = 512;
const MAX_CONNECTIONS_PER_CLIENT: usize = 128;

/// Open pages send a request every few seconds.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
