//! The authorization code flow of OpenID Connect, from discovery to the user's name.

use std::iter;
use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Context as _, anyhow, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::{HeaderMap, Response, StatusCode, header};
use hyper::body::Bytes;
use logins::sign_on::{SignOnAttempt, SignOnSettings};
use proto::v1::{SignOnAnswer, SignOnCallback, SignOnResult};
use runtime::Clock;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::claims::{Claims, name_in};
use crate::client::{HttpsClient, encode, encode_fields, https_url, origin_of};
use crate::token::{self, KeySet};

/// The error is the answer that refuses the sign-on.
type Result<T> = std::result::Result<T, SignOnAnswer>;

pub(crate) struct Provider<'a> {
    settings: &'a SignOnSettings,
    client: HttpsClient,
    metadata: Metadata,
    clock_difference_seconds: u64,
}

/// The discovery document.
#[derive(Deserialize)]
struct Metadata {
    issuer: String,
    authorization_endpoint: String,
    token_endpoint: String,
    jwks_uri: String,
    userinfo_endpoint: Option<String>,
    id_token_signing_alg_values_supported: Option<Vec<String>>,
    token_endpoint_auth_methods_supported: Option<Vec<String>>,
    authorization_response_iss_parameter_supported: Option<bool>,
    claims_supported: Option<Vec<String>>,
}

impl Metadata {
    fn has_auth_time(&self) -> bool {
        let mut claims = self.claims_supported.iter().flatten();
        claims.any(|claim| claim == "auth_time")
    }
}

#[derive(Deserialize)]
struct Tokens {
    id_token: String,
    access_token: String,
}

/// Without `error_description`, which can quote the code or the secret.
#[derive(Deserialize)]
struct TokenError {
    error: String,
}

impl<'a> Provider<'a> {
    pub(crate) async fn discover(settings: &'a SignOnSettings) -> Result<Self> {
        let discovery = async {
            let client = HttpsClient::new(settings)?;
            let url = format!(
                "{}/.well-known/openid-configuration",
                settings.issuer.trim_end_matches('/')
            );
            let response = client.get_public(&url).await?;
            let metadata: Metadata = parse(&response).context(url)?;
            ensure!(
                metadata.issuer == settings.issuer,
                "the provider calls itself {:?}; the issuer must be exactly the same, also in a slash at its end",
                metadata.issuer
            );
            https_url(&metadata.authorization_endpoint).context("the authorization endpoint")?;
            Ok(Self {
                settings,
                client,
                metadata,
                clock_difference_seconds: clock_difference(response.headers()).unwrap_or(0),
            })
        };
        discovery.await.map_err(SignOnAnswer::unavailable)
    }

    /// Checks that tokens could be verified, and returns where a sign-on begins. A reason in that answer is a warning.
    pub(crate) async fn check(&self) -> Result<SignOnAnswer> {
        let keys: KeySet = self.get(&self.metadata.jwks_uri, None).await?;
        if keys.signing_keys(None).next().is_none() {
            return Err(SignOnAnswer::unavailable(format!(
                "the provider publishes no key for signatures that can be checked; {CHOOSE_ALGORITHM}"
            )));
        }
        // Only a warning, because the discovery document may be wrong.
        let algorithms = self.metadata.id_token_signing_alg_values_supported.iter();
        let algorithms = Vec::from_iter(
            algorithms
                .flatten()
                .map(String::as_str)
                .take(MAX_ALGORITHMS),
        );
        let mut reason = String::new();
        if !algorithms.is_empty() && !algorithms.iter().any(|name| token::is_supported(name)) {
            let names = runtime::log_name(&algorithms.join(", "));
            reason = format!(
                "the provider offers only signatures that can't be checked ({names}); {CHOOSE_ALGORITHM}"
            );
        }
        let endpoint = &self.metadata.token_endpoint;
        if origin_of(endpoint).ok() != origin_of(&self.settings.issuer).ok() {
            // A proxy or a firewall may allow only the issuer's host. Any answer will do.
            self.client
                .request(endpoint, None, None)
                .await
                .map_err(SignOnAnswer::unavailable)?;
        }
        Ok(SignOnAnswer {
            result: SignOnResult::Accepted.into(),
            reason,
            authorization_url: self.authorization_url(),
            clock_difference_seconds: self.clock_difference_seconds,
            ..SignOnAnswer::default()
        })
    }

    /// Returns the name of the user who has got this callback.
    pub(crate) async fn identify(&self, callback: &SignOnCallback) -> Result<SignOnAnswer> {
        let Self {
            settings, metadata, ..
        } = self;
        let secret = callback.secret.as_slice().try_into();
        let attempt =
            SignOnAttempt(secret.map_err(|_length| invalid("the callback has no secret"))?);
        let names_issuer = metadata.authorization_response_iss_parameter_supported == Some(true)
            || !callback.issuer.is_empty();
        if names_issuer && callback.issuer != settings.issuer {
            return Err(invalid("the callback does not name this issuer"));
        }
        let tokens = self.redeem(&callback.code, &attempt).await?;
        let token = self.verify(&tokens.id_token).await.map_err(affecting_all)?;
        if token.text("nonce") != Some(&attempt.nonce()) {
            return Err(invalid("the ID token is not valid: it has another nonce"));
        }
        let user_info = self.user_info(&token, &tokens.access_token).await;
        let user_info = user_info.map_err(affecting_all)?;
        // Whether the name counts must not depend on the other claims that are needed.
        let for_name = user_info
            .iter()
            .filter(|_| !token.suffice_for(&settings.claim));
        let name = name_in(
            &Vec::from_iter(iter::once(&token).chain(for_name)),
            &settings.claim,
        )
        .map_err(|error| SignOnAnswer::refusal(SignOnResult::NoName, error))?
        .to_owned();
        match token.unmet_requirement(user_info.as_ref(), settings) {
            Some(refusal) => Err(SignOnAnswer { name, ..refusal }),
            None => Ok(SignOnAnswer {
                result: SignOnResult::Accepted.into(),
                name,
                login_age_seconds: self.login_age_seconds(&token),
                ..SignOnAnswer::default()
            }),
        }
    }

    /// Both times come from the provider's clock. Whoever sits at the browser can remove `max_age` from the request, so a
    /// time that is left out must not count as new.
    fn login_age_seconds(&self, token: &Claims) -> u64 {
        let time = |claim| Duration::try_from_secs_f64(token.get(claim)?.as_f64()?).ok();
        match time("iat").zip(time("auth_time")) {
            Some((issued, logged_in)) => issued.saturating_sub(logged_in).as_secs(),
            None if self.metadata.has_auth_time() => u64::MAX,
            None => 0,
        }
    }

    async fn verify(&self, id_token: &str) -> Result<Claims> {
        // Only now, so that they include a key that is as new as the token.
        let keys = self.get(&self.metadata.jwks_uri, None).await?;
        token::verify(id_token, &keys, self.settings).map_err(|error| {
            let seconds = self.clock_difference_seconds;
            invalid(&format!(
                "the ID token is not valid: {error} (the clocks differ by {seconds} s)"
            ))
        })
    }

    fn authorization_url(&self) -> String {
        let settings = self.settings;
        let scope = match settings.scope.as_slice() {
            [] => "openid profile email".to_owned(),
            scopes => format!("openid {}", scopes.join(" ")),
        };
        let redirect_uri = settings.redirect_uri();
        let acr = settings.acr.join(" ");
        let mut fields = vec![
            ("response_type", "code"),
            ("client_id", &settings.client_id),
            ("redirect_uri", &redirect_uri),
            ("scope", &scope),
        ];
        if !acr.is_empty() {
            fields.push(("acr_values", &acr));
        }
        if self.metadata.has_auth_time() {
            fields.push(("max_age", MAX_AGE_SECONDS));
        }
        let endpoint = &self.metadata.authorization_endpoint;
        let separator = if endpoint.contains('?') { '&' } else { '?' };
        format!("{endpoint}{separator}{}", encode_fields(&fields))
    }

    /// The provider accepts each code once, so there is no need for a list of used ones.
    async fn redeem(&self, code: &str, attempt: &SignOnAttempt) -> Result<Tokens> {
        let SignOnSettings {
            client_id,
            client_secret,
            ..
        } = self.settings;
        let redirect_uri = self.settings.redirect_uri();
        let verifier = attempt.code_verifier();
        let mut fields = vec![
            ("grant_type", "authorization_code"),
            ("code", code),
            ("redirect_uri", &redirect_uri),
            ("code_verifier", &verifier),
        ];
        let methods = self.metadata.token_endpoint_auth_methods_supported.as_ref();
        let authorization = if !self.settings.secret_in_form
            && methods.is_none_or(|all| all.iter().any(|method| method == "client_secret_basic"))
        {
            let credentials = format!("{}:{}", encode(client_id), encode(client_secret));
            Some(format!("Basic {}", STANDARD.encode(credentials)))
        } else {
            fields.extend([
                ("client_id", client_id.as_str()),
                ("client_secret", client_secret),
            ]);
            None
        };
        let url = &self.metadata.token_endpoint;
        let response = self
            .client
            .request(url, authorization.as_deref(), Some(encode_fields(&fields)))
            .await;
        let response = response.map_err(SignOnAnswer::unavailable)?;
        if response.status().is_client_error()
            && let Ok(TokenError { error }) = serde_json::from_slice(response.body())
        {
            return Err(match error.as_str() {
                "invalid_client" | "unauthorized_client" => client_refused(&error),
                _ => invalid(&format!("the provider refuses the code: {error}")),
            });
        }
        if response.status() == StatusCode::UNAUTHORIZED {
            return Err(client_refused(response.status().as_str()));
        }
        parse(&response)
            .with_context(|| url.clone())
            .map_err(SignOnAnswer::unavailable)
    }

    /// Returns None if the token is enough, or if the provider has no such endpoint.
    async fn user_info(&self, token: &Claims, access_token: &str) -> Result<Option<Claims>> {
        let url = self.metadata.userinfo_endpoint.as_ref();
        let is_needed =
            !token.suffice_for(&self.settings.claim) || token.lacks_required(self.settings);
        let Some(url) = url.filter(|_| is_needed) else {
            return Ok(None);
        };
        let claims: Claims = self
            .get(url, Some(&format!("Bearer {access_token}")))
            .await?;
        if claims.text("sub") != token.text("sub") {
            return Err(invalid("UserInfo is about another user than the ID token"));
        }
        Ok(Some(claims))
    }

    async fn get<T: DeserializeOwned>(&self, url: &str, authorization: Option<&str>) -> Result<T> {
        let response = match authorization {
            Some(_) => self.client.request(url, authorization, None).await,
            None => self.client.get_public(url).await,
        };
        response
            .and_then(|response| parse(&response).with_context(|| url.to_owned()))
            .map_err(SignOnAnswer::unavailable)
    }
}

fn affecting_all(refusal: SignOnAnswer) -> SignOnAnswer {
    SignOnAnswer {
        may_affect_all: true,
        ..refusal
    }
}

fn client_refused(error: &str) -> SignOnAnswer {
    let reason = format!(
        "the provider refuses the client ID, the client secret, or the way it is sent: {error}"
    );
    affecting_all(SignOnAnswer::refusal(SignOnResult::ClientRefused, reason))
}

fn invalid(reason: &str) -> SignOnAnswer {
    SignOnAnswer::refusal(SignOnResult::Invalid, reason)
}

fn parse<T: DeserializeOwned>(response: &Response<Bytes>) -> anyhow::Result<T> {
    ensure!(
        response.status() == StatusCode::OK,
        "the answer is {}",
        response.status()
    );
    // The error of the parser could quote a token.
    serde_json::from_slice(response.body())
        .map_err(|_quoting| anyhow!("the answer is not the JSON document of an OpenID provider"))
}

/// Returns the seconds between our clock and the time in an answer, which may come from a cache.
fn clock_difference(headers: &HeaderMap) -> Option<u64> {
    let text = |name| headers.get(name)?.to_str().ok();
    let date = httpdate::parse_http_date(text(header::DATE)?).ok()?;
    let earliest = date.duration_since(UNIX_EPOCH).ok()?.as_secs();
    // Some caches keep the date of the original answer, and others replace it.
    let age = text(header::AGE)
        .and_then(|age| age.parse().ok())
        .unwrap_or(0);
    let now = Clock::system().since_epoch().as_secs();
    Some(now.abs_diff(now.clamp(earliest, earliest.saturating_add(age))))
}

const CHOOSE_ALGORITHM: &str = "at the provider, choose RS256 or ES256";
/// With `max_age`, an ID token must have `auth_time`. A year leaves the length of sessions to the provider.
const MAX_AGE_SECONDS: &str = "31536000";
/// More than are registered.
const MAX_ALGORITHMS: usize = 50;
