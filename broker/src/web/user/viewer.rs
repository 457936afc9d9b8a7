//! The page that shows a desktop. Its script opens the socket of [`super::socket`].

use askama::Template;
use axum::Extension;
use axum::extract::State;
use axum::response::{IntoResponse as _, Redirect, Response};
use http::{HeaderMap, StatusCode, Uri, header};
use proto::SessionKind;
use proto::screen::Clipboard;

use super::card::name_of;
use super::locked::narrow;
use super::offers::Offers;
use super::scripts;
use super::socket::wanted_desktop;
use super::state::PageState;
use super::visitor::Visitor;
use crate::config::Branding;
use crate::frontend::form::field;
use crate::net::ClientAddress;
use crate::requests::NoDesktop;
use crate::web::common::{Language, is_from_other_site, render};

#[derive(Debug, Template)]
#[template(path = "user_page/desktop.html")]
struct DesktopPage<'a> {
    site: &'a Branding,
    language: &'a Language,
    name: &'a str,
    kind: SessionKind,
    is_published: bool,
    has_sign_on: bool,
    /// The layout of the profile; empty if it has none.
    keyboard: &'a str,
    clipboard: Clipboard,
    scripts_version: String,
}

impl DesktopPage<'_> {
    /// All of them, because the server also names texts.
    fn texts_of_script(&self) -> String {
        self.language.to_json(|_| true)
    }
}

pub(super) async fn page(
    State(page): PageState,
    visitor: Visitor,
    Extension(client): Extension<ClientAddress>,
    uri: Uri,
    headers: HeaderMap,
) -> Response {
    let user = match page.user(&headers, client).await {
        Ok(user) => user,
        Err(why) => return page.without_login(&visitor, why, &uri),
    };
    let field = |name| field(uri.query().unwrap_or_default().as_bytes(), name);
    let id = field("profile");
    if let Some(login) = user.restricted
        && wanted_desktop(&field("session"))
            .and_then(|wanted| narrow(&page.gate, (&user, login), (&id, &wanted), false))
            .is_none()
    {
        return page.locked_form(&visitor, &user, &uri);
    }
    // The page takes over a running session at once, so a link on another site must not open it.
    if is_from_other_site(&headers) {
        return Redirect::to("./").into_response();
    }
    let scripts_version = scripts::version(&page).await;
    let settings = page.gate.settings();
    let view = page.feed.view();
    let profile = Offers::new(&settings, &view, &user).profile(&id);
    let Some((profile, options)) = profile.and_then(|it| Some((it, it.browser.as_ref().ok()?)))
    else {
        let list = match user.restricted {
            Some(_) => page.locked_form(&visitor, &user, &uri),
            None => page.list(&visitor.language, &user, NoDesktop::NoSuchProfile.text()),
        };
        return (StatusCode::NOT_FOUND, list).into_response();
    };
    let page = render(&DesktopPage {
        site: &settings.frontends.branding,
        language: &visitor.language,
        has_sign_on: settings.frontends.login_methods.has_sign_on(),
        name: name_of(profile),
        kind: options.kind,
        is_published: profile.is_published(),
        keyboard: options.keyboard.as_ref().map_or("", |it| it.as_str()),
        clipboard: options.clipboard,
        scripts_version,
    });
    (
        [(header::CONTENT_SECURITY_POLICY, scripts::POLICY.as_str())],
        page,
    )
        .into_response()
}
