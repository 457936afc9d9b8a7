//! The route that opens the WebSocket of a desktop.

use axum::Extension;
use axum::extract::{Request, State};
use axum::response::{IntoResponse as _, Response};
use http::StatusCode;
use hyper_util::rt::TokioIo;
use proto::SessionId;
use proto::screen::{Keyboard, Locales, Size, Tab};

use super::login::credentials_in;
use super::state::PageState;
use crate::frontend::form::field;
use crate::frontend::https::{Upgrade, failure};
use crate::net::ClientAddress;
use crate::net::connection_limits::ConnectionPermit;
use crate::net::websocket;
use crate::requests::WantedDesktop;
use crate::web::desktop::DesktopRequest;

pub(super) async fn upgrade(
    State(page): PageState,
    Extension(client): Extension<ClientAddress>,
    Extension(upgrade): Extension<Upgrade>,
    Extension(connection): Extension<ConnectionPermit>,
    mut request: Request,
) -> Response {
    if page.gate.settings().frontends.novnc.is_none() {
        return failure(StatusCode::NOT_FOUND).into_response();
    }
    let Some(wanted) = parse(&request, client) else {
        return failure(StatusCode::BAD_REQUEST).into_response();
    };
    let response = websocket::handshake(request.headers());
    if response.status() == StatusCode::SWITCHING_PROTOCOLS {
        let stream = hyper::upgrade::on(&mut request);
        // The login is checked afterwards, because a script can't read why a WebSocket was refused.
        upgrade.continue_with(async move {
            let _processing = connection.process();
            let Ok(stream) = stream.await else { return };
            // Desktops have limits of their own. Those of a class must not keep its last pupil from logging in.
            let on_admission = || connection.exempt_from_client_limit();
            page.desktops
                .serve(TokioIo::new(stream), &wanted, on_admission)
                .await;
        });
    }
    response
}

/// Parses the field `session` of a query.
pub(super) fn wanted_desktop(session: &str) -> Option<WantedDesktop> {
    match session {
        "" => Some(WantedDesktop::Any),
        id => SessionId::parse(id).ok().map(WantedDesktop::Only),
    }
}

fn parse(request: &Request, client: ClientAddress) -> Option<DesktopRequest> {
    let field = |name| field(request.uri().query().unwrap_or_default().as_bytes(), name);
    Some(DesktopRequest {
        credentials: credentials_in(request.headers()),
        client,
        language: request.extensions().get().cloned().unwrap_or_default(),
        profile: field("profile"),
        wanted: wanted_desktop(&field("session"))?,
        size: Size::nearest(field("width").parse().ok()?, field("height").parse().ok()?),
        keyboard: Keyboard::parse(&field("keyboard"))?,
        locales: Locales::from_names(field("locales").split(',')),
        tab: Tab {
            id: field("tab").parse().unwrap_or_default(),
            reconnects: !field("reconnects").is_empty(),
        },
    })
}
