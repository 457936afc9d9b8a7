//! An OpenID provider on the loopback interface, whose answers a test chooses.

use std::sync::{Arc, LazyLock, Mutex};

use aws_lc_rs::hmac;
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::rsa::{self, KeySize, PublicKeyComponents};
use aws_lc_rs::signature::{
    ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair as _, RSA_PKCS1_SHA256,
};
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use http::{Request, Response};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use logins::sign_on::{SignOnAttempt, SignOnSettings};
use proto::v1::SignOnCallback;
use runtime::files::{PRIVATE, write_file};
use runtime::{Clock, locked};
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;

/// Everything that takes part in a sign-on. Unchanged, it lets alice in.
pub(crate) struct Scenario {
    pub(crate) settings: SignOnSettings,
    pub(crate) callback: Option<SignOnCallback>,
    pub(crate) metadata: Value,
    pub(crate) keys: Vec<Value>,
    /// Replace the keys when a token is signed.
    pub(crate) next_keys: Option<Vec<Value>>,
    pub(crate) header: Value,
    pub(crate) claims: Value,
    pub(crate) signer: Signer,
    pub(crate) user_info: Value,
    pub(crate) is_code_used: bool,
    pub(crate) delivery: Delivery,
}

#[derive(Clone, Copy)]
pub(crate) enum Signer {
    Rsa(usize),
    Ecdsa(usize),
    Hmac(&'static [u8]),
    Nobody,
}

/// How the provider sends its answers.
#[derive(Clone, Copy)]
pub(crate) enum Delivery {
    Normal,
    Never,
    Padded,
    /// A path, and its new location.
    Moved(&'static str, &'static str),
    /// For one path.
    BareStatus(&'static str, u16),
    WithHeaders(&'static [(&'static str, &'static str)]),
}

pub(crate) struct MockProvider {
    pub(crate) scenario: Arc<Mutex<Scenario>>,
    _serving: JoinSet<()>,
}

impl MockProvider {
    pub(crate) async fn start() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("tls.pem");
        let tls = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
        write_file(
            &file,
            tls.cert.pem() + &tls.signing_key.serialize_pem(),
            PRIVATE,
        )
        .unwrap();
        let acceptor = TlsAcceptor::from(pki::https_server_config(&file, &file).unwrap());
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let issuer = format!("https://{}", listener.local_addr().unwrap());
        let scenario = Arc::new(Mutex::new(Scenario::new(&issuer, tls.cert.pem())));
        let shared = Arc::clone(&scenario);
        let mut serving = JoinSet::new();
        serving.spawn(async move {
            let _folder = folder;
            while let Ok((stream, _)) = listener.accept().await {
                if let Ok(stream) = acceptor.accept(stream).await {
                    let service = service_fn(|request| respond(Arc::clone(&shared), request));
                    let _any_end = http1::Builder::new()
                        .keep_alive(false)
                        .serve_connection(TokioIo::new(stream), service)
                        .await;
                }
            }
        });
        Self {
            scenario,
            _serving: serving,
        }
    }
}

async fn respond(
    scenario: Arc<Mutex<Scenario>>,
    request: Request<Incoming>,
) -> Result<Response<String>, !> {
    let (head, form) = request.into_parts();
    let form = form.collect().await.unwrap().to_bytes();
    let authorization = head
        .headers
        .get("authorization")
        .map_or("", |value| value.to_str().unwrap());
    let content = locked(&scenario).answer(
        head.uri.path(),
        authorization,
        str::from_utf8(&form).unwrap(),
    );
    let mut response =
        Response::builder().status(if content["error"].is_null() { 200 } else { 400 });
    let mut body = content.to_string();
    let delivery = locked(&scenario).delivery;
    match delivery {
        Delivery::Never => std::future::pending().await,
        Delivery::Padded => body += &" ".repeat(1 << 20),
        Delivery::Moved(path, location) if head.uri == path => {
            response = response.status(307).header("location", location);
        }
        Delivery::BareStatus(path, status) if head.uri == path => {
            response = response.status(status);
            body.clear();
        }
        Delivery::WithHeaders(headers) => {
            for (name, value) in headers {
                response = response.header(*name, *value);
            }
        }
        Delivery::Normal | Delivery::Moved(..) | Delivery::BareStatus(..) => {}
    }
    Ok(response.body(body).unwrap())
}

impl Scenario {
    fn new(issuer: &str, certificate: String) -> Self {
        Self {
            settings: SignOnSettings {
                issuer: issuer.to_owned(),
                client_id: "x2go".to_owned(),
                client_secret: SECRET.to_owned(),
                public_url: "https://desk.example.org".to_owned(),
                claim: "preferred_username".to_owned(),
                provider_ca: Some(certificate),
                ..SignOnSettings::default()
            },
            callback: Some(SignOnCallback {
                secret: ATTEMPT.0.to_vec(),
                code: "the code".to_owned(),
                issuer: String::new(),
            }),
            metadata: json!({
                "issuer": issuer,
                "authorization_endpoint": format!("{issuer}/login?realm=a"),
                "token_endpoint": format!("{issuer}/token"),
                "jwks_uri": format!("{issuer}/keys"),
                "userinfo_endpoint": format!("{issuer}/user"),
            }),
            keys: vec![rsa_key(0)],
            next_keys: None,
            header: json!({"alg": "RS256", "kid": "rsa0"}),
            claims: json!({"iss": issuer, "sub": "17", "aud": "x2go", "iat": in_seconds(0), "exp": in_seconds(600), "nonce": ATTEMPT.nonce()}),
            signer: Signer::Rsa(0),
            user_info: json!({"sub": "17", "preferred_username": "alice"}),
            is_code_used: false,
            delivery: Delivery::Normal,
        }
    }

    pub(crate) fn remove_claim(&mut self, claim: &str) {
        self.claims.as_object_mut().unwrap().remove(claim).unwrap();
    }

    /// The header then names no key.
    pub(crate) fn sign_with(&mut self, algorithm: &str, signer: Signer) {
        self.header = json!({"alg": algorithm});
        self.signer = signer;
    }

    fn answer(&mut self, path: &str, authorization: &str, form: &str) -> Value {
        match path.trim_end_matches('/') {
            "/.well-known/openid-configuration" => self.metadata.clone(),
            "/keys" => json!({"keys": self.keys}),
            "/token" => self.redeem(authorization, form),
            "/user" if authorization == "Bearer access" => self.user_info.clone(),
            _ => json!({"error": "invalid_request"}),
        }
    }

    fn redeem(&mut self, authorization: &str, form: &str) -> Value {
        let has = |field: &str| form.split('&').any(|found| found == field);
        let is_client = match self.metadata["token_endpoint_auth_methods_supported"] {
            Value::Null if !self.settings.secret_in_form => {
                authorization
                    == format!(
                        "Basic {}",
                        STANDARD.encode(format!("x2go:{ENCODED_SECRET}"))
                    )
            }
            _ => has("client_id=x2go") && has(&format!("client_secret={ENCODED_SECRET}")),
        };
        if !is_client {
            return json!({"error": "invalid_client", "error_description": SECRET});
        }
        let is_right = has("code=the%20code")
            && has(&format!("code_verifier={}", ATTEMPT.code_verifier()))
            && has("redirect_uri=https%3A%2F%2Fdesk.example.org%2Fsessions%2Fcallback");
        if !is_right || std::mem::replace(&mut self.is_code_used, true) {
            return json!({"error": "invalid_grant"});
        }
        if let Some(keys) = self.next_keys.take() {
            self.keys = keys;
        }
        let message = [&self.header, &self.claims]
            .map(|part| base64(part.to_string()))
            .join(".");
        let signature = base64(self.signer.sign(message.as_bytes()));
        json!({"id_token": format!("{message}.{signature}"), "access_token": "access"})
    }
}

impl Signer {
    fn sign(self, message: &[u8]) -> Vec<u8> {
        let random = SystemRandom::new();
        match self {
            Self::Rsa(index) => {
                let mut signature = vec![0; RSA[index].public_modulus_len()];
                RSA[index]
                    .sign(&RSA_PKCS1_SHA256, &random, message, &mut signature)
                    .unwrap();
                signature
            }
            Self::Ecdsa(index) => ECDSA[index]
                .sign(&random, message)
                .unwrap()
                .as_ref()
                .to_vec(),
            Self::Hmac(key) => hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), message)
                .as_ref()
                .to_vec(),
            Self::Nobody => Vec::new(),
        }
    }
}

pub(crate) fn rsa_key(index: usize) -> Value {
    let PublicKeyComponents::<Vec<u8>> { n, e } = RSA[index].public_key().into();
    json!({"kty": "RSA", "kid": format!("rsa{index}"), "n": base64(n), "e": base64(e)})
}

pub(crate) fn rsa_key_bytes() -> &'static [u8] {
    RSA[0].public_key().as_ref()
}

pub(crate) fn ecdsa_key() -> Value {
    let (x, y) = ECDSA[0].public_key().as_ref()[1..].split_at(32);
    json!({"kty": "EC", "crv": "P-256", "x": base64(x), "y": base64(y)})
}

pub(crate) fn in_seconds(seconds: i64) -> Value {
    Clock::system()
        .since_epoch()
        .as_secs()
        .saturating_add_signed(seconds)
        .into()
}

fn base64(bytes: impl AsRef<[u8]>) -> String {
    URL_SAFE_NO_PAD.encode(bytes)
}

pub(crate) const SECRET: &str = "top~secret+:";
const ENCODED_SECRET: &str = "top~secret%2B%3A";
const ATTEMPT: SignOnAttempt = SignOnAttempt([7; 32]);
static RSA: LazyLock<[rsa::KeyPair; 2]> =
    LazyLock::new(|| [KeySize::Rsa2048; 2].map(|size| rsa::KeyPair::generate(size).unwrap()));
static ECDSA: LazyLock<[EcdsaKeyPair; 2]> = LazyLock::new(|| {
    [&ECDSA_P256_SHA256_FIXED_SIGNING; 2]
        .map(|algorithm| EcdsaKeyPair::generate(algorithm).unwrap())
});
