//! Login and logout of operators.

use std::sync::Arc;

use axum::Extension;
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Redirect, Response};
use bytes::Bytes;
use http::{HeaderMap, Method, StatusCode, Uri, header};
use proto::{BrokerUser, Permission, StaffRole, Text};
use tracing::info;

use super::private_path;
use super::sessions::Operator;
use super::state::{Page, PageState};
use crate::auth::{Credentials, Terms, WhyDenied};
use crate::config::{Branding, LoginMethods};
use crate::net::ClientAddress;
use crate::requests::PageLogin;
use crate::telemetry::audit::{Field, Record};
use crate::telemetry::history::Access;
use crate::web::common::{
    Language, LoginPage, cookie_value, credentials_of, is_encrypted, login_socket, render,
    unchecked, without_socket,
};

/// Passes requests of operators on, and sends all others to the login, also users who have left the
/// group, or whose login has ended since.
pub(super) async fn require(State(page): PageState, mut request: Request, next: Next) -> Response {
    let operator = page.operator_of(request.headers());
    // Only there does the form get the cookie of a login that is still valid.
    let mut form = format!("{}/login", root_of(operator.as_ref()));
    let wanted = request.uri().path_and_query().filter(|path| *path != "/");
    if let Some(wanted) = wanted.filter(|_| request.method() == Method::GET) {
        form += &format!("?{wanted}");
    }
    let Some(operator) = page.with_current_role(operator).await else {
        return Redirect::to(&form).into_response();
    };
    request.extensions_mut().insert(operator);
    next.run(request).await
}

/// Passes a request on only if the role of its sender has the permission.
pub(super) async fn require_permission(
    State((page, permission)): State<(Arc<Page>, Permission)>,
    Extension(operator): Extension<Operator>,
    request: Request,
    next: Next,
) -> Response {
    if !operator.role.allows(permission) {
        return page.forbidden(&operator);
    }
    next.run(request).await
}

pub(super) async fn form(State(page): PageState, uri: Uri, headers: HeaderMap) -> Response {
    page.login_page(Text::default(), &uri, &headers).await
}

pub(super) async fn log_in(
    State(page): PageState,
    Extension(client): Extension<ClientAddress>,
    uri: Uri,
    headers: HeaderMap,
    form: Bytes,
) -> Response {
    let since = runtime::milliseconds(page.sources.farm.clock.since_epoch());
    let (login, role) = match page.pass(credentials_of(&form), client).await {
        Ok(login) => login,
        Err(why) => {
            let problem = if why == WhyDenied::Unavailable {
                unchecked()
            } else {
                without_socket(&page.sources.gate, why).unwrap_or_else(|| REFUSED.into())
            };
            let form = page.login_page(problem, &uri, &headers).await;
            return (StatusCode::FORBIDDEN, form).into_response();
        }
    };
    info!(user = %login.user, %client, ?role, "operator logged in");
    let record = page
        .record(&login.user, client)
        .with(Field::Answer, "granted");
    page.sources
        .gate
        .audit(record.shown_as(Some(Access::LoggedIn)));
    let Some(root) = private_path::choose(&headers, page.has_tls(&headers)) else {
        return StatusCode::INTERNAL_SERVER_ERROR.into_response();
    };
    let operator = Operator {
        root: root.clone(),
        user: login.user,
        role,
        proof: login.granted.proof,
        client,
        since,
    };
    let Some(token) = page.sessions.begin(operator, login.timeout) else {
        return StatusCode::INTERNAL_SERVER_ERROR.into_response();
    };
    (
        [(header::SET_COOKIE, page.cookie(&token, &root, &headers))],
        Redirect::to(&format!("{root}{}", wanted_page(&uri).unwrap_or("/"))),
    )
        .into_response()
}

pub(super) async fn socket(
    State(page): PageState,
    Extension(client): Extension<ClientAddress>,
    request: Request,
) -> Response {
    login_socket(request, REFUSED.into(), move |credentials| async move {
        let (login, _) = page.pass(credentials, client).await?;
        login.granted.authid.ok_or(WhyDenied::Unavailable)
    })
}

/// Also ends a login that is refused at the moment.
pub(super) async fn log_out(State(page): PageState, headers: HeaderMap) -> Response {
    let operator = page.operator_of(&headers);
    if let Some(token) = page.token(&headers) {
        page.sessions.end(token);
    }
    let expired = page.cookie("", root_of(operator.as_ref()), &headers) + "; Max-Age=0";
    ([(header::SET_COOKIE, expired)], Redirect::to("/login")).into_response()
}

/// Returns the page that the query of the form names. A letter must follow its slash, so that it is on this site.
fn wanted_page(uri: &Uri) -> Option<&str> {
    let is_own = |page: &&str| {
        let rest = page.strip_prefix('/');
        page.is_ascii() && rest.is_some_and(|rest| rest.starts_with(char::is_alphabetic))
    };
    uri.query().filter(is_own)
}

fn root_of(operator: Option<&Operator>) -> &str {
    operator.map_or("", |operator| &operator.root)
}

impl Page {
    fn operator_of(&self, headers: &HeaderMap) -> Option<Operator> {
        self.sessions.find(self.token(headers)?)
    }

    /// Returns None if the login has ended, or the user has left the groups.
    async fn with_current_role(&self, operator: Option<Operator>) -> Option<Operator> {
        let operator = operator?;
        let gate = &self.sources.gate;
        let holds = gate.check_login(&operator.user, operator.client, operator.since);
        holds.await.ok()?;
        let role = self.role_of(&operator.user).await?;
        Some(Operator { role, ..operator })
    }

    async fn role_of(&self, user: &BrokerUser) -> Option<StaffRole> {
        let groups = &self.sources.groups;
        for role in StaffRole::ALL {
            if let Some(group) = self.config.group_of(role)
                && groups.is_member(user, group).await.unwrap_or(false)
            {
                return Some(role);
            }
        }
        None
    }

    /// The error does not tell whether the password was right.
    async fn pass(
        &self,
        credentials: Credentials,
        client: ClientAddress,
    ) -> Result<(PageLogin, StaffRole), WhyDenied> {
        let login = match self
            .sources
            .gate
            .pass(credentials, client, Terms::USUAL)
            .await
        {
            Err(WhyDenied::Expired) => Err(WhyDenied::Password),
            login => login,
        }?;
        let user = &login.user;
        let Some(role) = self.role_of(user).await else {
            info!(%user, %client, group = %self.config.group, "operator page refused: the user is not in the group");
            let gate = &self.sources.gate;
            gate.audit(self.record(user, client).denied(WhyDenied::NoRole));
            return Err(WhyDenied::Password);
        };
        Ok((login, role))
    }

    fn record(&self, user: &BrokerUser, client: ClientAddress) -> Record {
        let record = self.sources.gate.record(client);
        record
            .with(Field::Task, "operatorpage")
            .with(Field::User, user.as_str())
    }

    /// Returns the user of a cookie whose login has not ended, even if it is refused at the moment.
    async fn logged_in_as(&self, headers: &HeaderMap) -> Option<BrokerUser> {
        let operator = self.operator_of(headers)?;
        let gate = &self.sources.gate;
        let holds = gate.check_login(&operator.user, operator.client, operator.since);
        (holds.await != Err(WhyDenied::Ended)).then_some(operator.user)
    }

    async fn login_page(&self, problem: Text, uri: &Uri, headers: &HeaderMap) -> Response {
        let user = self.logged_in_as(headers).await;
        render(&LoginPage {
            site: &Branding {
                title: Some("X2Go farm".to_owned()),
                ..Branding::default()
            },
            language: &Language::default(),
            methods: LoginMethods::Password,
            logged_in_as: user.as_ref().map(BrokerUser::as_str),
            sessions: Vec::new(),
            purpose: format!("For operators, on {}.", self.sources.farm.replica).into(),
            problem,
            user: String::new(),
            query: wanted_page(uri)
                .map(|page| format!("?{page}"))
                .unwrap_or_default(),
            needs_cookie: self.sources.gate.needs_cookie(),
        })
    }

    /// Returns the cookie for a new session. With `SameSite=Lax`, other sites can link to the page, but not
    /// change anything.
    fn cookie(&self, token: &str, root: &str, headers: &HeaderMap) -> String {
        let name = self.cookie_name();
        let secure = if self.has_tls(headers) {
            "; Secure"
        } else {
            ""
        };
        format!("{name}={token}; Path={root}/; HttpOnly; SameSite=Lax{secure}")
    }

    fn has_tls(&self, headers: &HeaderMap) -> bool {
        self.is_encrypted || is_encrypted(headers)
    }

    /// Browsers accept a cookie with the prefix only from this host and with HTTPS. The name of the
    /// replica keeps logins apart if SSH tunnels lead to several: cookies ignore the port.
    fn cookie_name(&self) -> String {
        let prefix = if self.is_encrypted { "__Host-" } else { "" };
        format!("{prefix}operator-{}", self.sources.farm.replica)
    }

    /// Returns the token in the cookies of a request.
    fn token<'a>(&self, headers: &'a HeaderMap) -> Option<&'a str> {
        cookie_value(headers, &self.cookie_name())
    }
}

const REFUSED: &str = "User or password is wrong, or the user is not an operator.";
