//! Routing of requests to the brokers in one daemon.
//!
//! Each broker has its own host names, its own base path, or both, like virtual hosts and aliases
//! of a web server.

use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::response::{IntoResponse, Response};
use http::uri::{PathAndQuery, Uri};
use http::{Request, StatusCode, header};
use tower::ServiceExt;

use super::respond::failure;
use crate::config::Location;
use crate::net::without_port;

/// One broker in the daemon.
#[derive(Clone, Debug)]
pub struct Site {
    /// The host names and the base path at which the broker answers.
    pub location: Location,
    /// The broker's routes, without the base path.
    pub app: Router,
}

/// All brokers in a daemon. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Sites(Arc<[Site]>);

impl Sites {
    /// Sorts brokers by precedence, since the first match gets a request: brokers with host names come first, and
    /// within each group the longest base path comes first.
    pub fn new(mut sites: Vec<Site>) -> Self {
        sites.sort_by_key(|site| {
            let location = &site.location;
            let base_path_length = location.base_path.len();
            (
                location.host_names.is_empty(),
                std::cmp::Reverse(base_path_length),
            )
        });
        Self(sites.into())
    }

    /// Passes a request to the matching broker. Returns 404 if there is none.
    pub(super) async fn answer(&self, mut request: Request<Body>) -> Response {
        let host = host(&request).unwrap_or_default().to_ascii_lowercase();
        let path = request.uri().path();
        let Some(site) = self
            .0
            .iter()
            .find(|site| site.location.includes(&host, path))
        else {
            return failure(StatusCode::NOT_FOUND).into_response();
        };
        let base_path = &site.location.base_path;
        if !base_path.is_empty() {
            match without_base(request.uri(), base_path) {
                Some(uri) => *request.uri_mut() = uri,
                None => return failure(StatusCode::NOT_FOUND).into_response(),
            }
        }
        // The error type of a `Router` is `!`, so this pattern always matches.
        let Ok(response) = site.app.clone().oneshot(request).await;
        response
    }
}

/// Returns the requested host name without the port.
fn host(request: &Request<Body>) -> Option<&str> {
    if let Some(host) = request.uri().host() {
        return Some(host);
    }
    let value = request.headers().get(header::HOST)?.to_str().ok()?;
    Some(without_port(value))
}

/// Removes the base path of a broker from a URL.
fn without_base(uri: &Uri, base_path: &str) -> Option<Uri> {
    let rest = uri.path_and_query()?.as_str().strip_prefix(base_path)?;
    let slash = if rest.starts_with('/') { "" } else { "/" };
    let mut parts = uri.clone().into_parts();
    parts.path_and_query = Some(PathAndQuery::try_from(format!("{slash}{rest}")).ok()?);
    Uri::from_parts(parts).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::routing::get;
    use http_body_util::BodyExt;

    fn site(name: &'static str, hosts: &[&str], base_path: &str) -> Site {
        let app =
            Router::new().fallback(get(move |uri: Uri| async move { format!("{name} {uri}") }));
        Site {
            location: Location {
                host_names: hosts.iter().map(ToString::to_string).collect(),
                base_path: base_path.to_owned(),
            },
            app,
        }
    }

    async fn ask(sites: &Sites, host: &str, uri: &str) -> String {
        let request = Request::get(uri).header("host", host).body(Body::empty());
        let response = sites.answer(request.unwrap()).await;
        let body = response.into_body().collect().await.unwrap().to_bytes();
        String::from_utf8(body.to_vec()).unwrap()
    }

    #[tokio::test]
    async fn host_name_and_longest_path_select_the_broker() {
        let sites = Sites::new(vec![
            site("main", &[], ""),
            site("sales", &[], "/sales"),
            site("lab", &["lab.example.org"], ""),
            site("lab-x", &["lab.example.org"], "/x"),
        ]);
        let cases = [
            ("any", "/plain/?task=testcon", "main /plain/?task=testcon"),
            ("any", "/sales/plain/inifile", "sales /plain/inifile"),
            ("any", "/sales", "sales /"),
            ("any", "/sales?x", "sales /?x"),
            ("any", "/salesman", "main /salesman"),
            ("LAB.example.org:8443", "/plain/", "lab /plain/"),
            ("lab.example.org", "/x/json/", "lab-x /json/"),
            ("lab.example.org", "/sales/", "lab /sales/"),
            ("[::1]:8080", "/plain/", "main /plain/"),
        ];
        for (host, uri, expected) in cases {
            assert_eq!(ask(&sites, host, uri).await, expected, "{host} {uri}");
        }
        let only_sales = Sites::new(vec![site("sales", &[], "/sales")]);
        assert!(ask(&only_sales, "any", "/plain/").await.contains("404"));
    }
}
