//! HTTPS requests to the provider, limited in time and size.

use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use http::header::{ACCEPT, CONTENT_TYPE, LOCATION};
use http::{Method, Response, Uri};
use http_body_util::{BodyExt as _, Limited};
use hyper::body::Bytes;
use logins::sign_on::{SETTINGS_FILE, SignOnSettings};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use pki::http_client::{HttpClient, request_for};
use runtime::distribution::system_roots;
use tokio::time::{Instant, timeout_at};
use tokio_rustls::rustls::{self, CertificateError};

pub(crate) struct HttpsClient {
    client: HttpClient,
    /// For all requests together.
    deadline: Instant,
}

impl HttpsClient {
    pub(crate) fn new(settings: &SignOnSettings) -> Result<Self> {
        let proxy = settings.proxy.as_deref().map(str::parse).transpose();
        let tls = match &settings.provider_ca {
            Some(text) => pki::https_client_config_from_pem(text, SETTINGS_FILE.as_ref())?,
            None => pki::https_client_config(system_roots())?,
        };
        Ok(Self {
            client: HttpClient {
                tls: Some(tls),
                proxy: proxy.context("the proxy is not a URL")?,
            },
            deadline: Instant::now() + TIMEOUT,
        })
    }

    /// Gets a public document. Only such a request follows redirects, and only on the same server.
    pub(crate) async fn get_public(&self, url: &str) -> Result<Response<Bytes>> {
        let mut response = self.request(url, None, None).await?;
        for _ in 0..MAX_REDIRECTS {
            let Some(next) = redirect_within(&origin_of(url)?, &response) else {
                break;
            };
            response = self.request(&next, None, None).await?;
        }
        Ok(response)
    }

    /// Posts a form, or gets the page if there is none. `authorization` is the value of that header.
    pub(crate) async fn request(
        &self,
        url: &str,
        authorization: Option<&str>,
        form: Option<String>,
    ) -> Result<Response<Bytes>> {
        timeout_at(
            self.deadline,
            Box::pin(self.exchange(url, authorization, form)),
        )
        .await
        .unwrap_or_else(|_elapsed| Err(anyhow!("no answer within {TIMEOUT:?}")))
        .with_context(|| url.to_owned())
    }

    async fn exchange(
        &self,
        url: &str,
        authorization: Option<&str>,
        form: Option<String>,
    ) -> Result<Response<Bytes>> {
        let url = https_url(url)?;
        let mut request =
            request_for(&url, authorization).header(ACCEPT, "application/json, */*;q=0.1");
        if form.is_some() {
            request = request
                .method(Method::POST)
                .header(CONTENT_TYPE, "application/x-www-form-urlencoded");
        }
        let request = request.body(form.unwrap_or_default())?;
        let answer = self.client.send(&url, request).await.map_err(with_advice)?;
        let (head, body) = answer.response.into_parts();
        let body = Limited::new(body, MAX_BODY_BYTES)
            .collect()
            .await
            .map_err(|error| anyhow!(error))?;
        Ok(Response::from_parts(head, body.to_bytes()))
    }
}

pub(crate) fn https_url(text: &str) -> Result<Uri> {
    let url: Uri = text.parse()?;
    ensure!(url.scheme_str() == Some("https"), "only HTTPS is allowed");
    Ok(url)
}

/// Encodes a form or a query.
pub(crate) fn encode_fields(fields: &[(&str, &str)]) -> String {
    Vec::from_iter(
        fields
            .iter()
            .map(|(name, value)| format!("{name}={}", encode(value))),
    )
    .join("&")
}

pub(crate) fn encode(value: &str) -> String {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC
        .remove(b'-')
        .remove(b'.')
        .remove(b'_')
        .remove(b'~');
    utf8_percent_encode(value, RESERVED).to_string()
}

/// Returns `https://HOST[:PORT]`.
pub(crate) fn origin_of(url: &str) -> Result<String> {
    let url = https_url(url)?;
    Ok(format!(
        "https://{}",
        url.authority().context("the URL has no host")?
    ))
}

fn redirect_within(origin: &str, response: &Response<Bytes>) -> Option<String> {
    let location = response.headers().get(LOCATION)?.to_str().ok()?;
    let path = location.trim_prefix(origin);
    let is_followed =
        response.status().is_redirection() && path.starts_with('/') && !path.starts_with("//");
    is_followed.then(|| format!("{origin}{path}"))
}

fn with_advice(error: std::io::Error) -> anyhow::Error {
    match error.get_ref().and_then(|cause| cause.downcast_ref()) {
        Some(rustls::Error::InvalidCertificate(
            CertificateError::UnknownIssuer | CertificateError::Other(_),
        )) => {
            anyhow!("{error}; name a private CA with --provider-ca")
        }
        _ => error.into(),
    }
}

const MAX_REDIRECTS: usize = 3;
const TIMEOUT: Duration = Duration::from_secs(10);
/// A token with 200 groups has about 15 KB.
const MAX_BODY_BYTES: usize = 256 << 10;
