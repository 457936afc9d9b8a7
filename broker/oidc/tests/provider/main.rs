//! `x2gobroker-oidc` against a mock provider. The cases include the negative tests for clients in the conformance
//! suite of the OpenID Foundation.

#![expect(
    clippy::indexing_slicing,
    clippy::unwrap_used,
    reason = "a test fails by panicking"
)]

mod habits;
mod mock;

use std::time::Duration;

use logins::sign_on::helper::problem_in;
use proto::v1::{OidcRequest, SignOnAnswer, SignOnResult};
use proto::{Code, Stored as _};
use runtime::locked;
use runtime::program::{isolated, run_isolated};
use serde_json::json;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};

use mock::{
    Delivery, MockProvider, SECRET, Scenario, Signer, ecdsa_key, in_seconds, rsa_key, rsa_key_bytes,
};

type Change = fn(&mut Scenario);

async fn run(provider: &MockProvider, change: impl FnOnce(&mut Scenario)) -> SignOnAnswer {
    let request = {
        let mut scenario = locked(&provider.scenario);
        change(&mut scenario);
        OidcRequest {
            settings: scenario.settings.to_toml().unwrap(),
            callback: scenario.callback.clone(),
        }
    };
    let program = isolated(env!("CARGO_BIN_EXE_x2gobroker-oidc"));
    let output = run_isolated(program, &request.to_bytes(), Duration::from_secs(120))
        .await
        .unwrap();
    assert_eq!(output.stderr, "");
    let answer = SignOnAnswer::from_bytes(&output.stdout).unwrap();
    assert!(!answer.reason.contains(SECRET), "{answer:?}");
    answer
}

/// Each case has a part of the reason.
async fn assert_refused(expected: SignOnResult, cases: &[(&str, Change)]) {
    for (index, (reason, change)) in cases.iter().enumerate() {
        let answer = run(&MockProvider::start().await, change).await;
        assert!(
            answer.result() == expected && answer.reason.contains(reason),
            "case {index}, {reason}: {answer:?}"
        );
    }
}

#[tokio::test]
async fn valid_answers_name_the_user() {
    let cases: &[(&str, Change)] = &[
        ("name in UserInfo", |_| {}),
        ("name in the token", |it| {
            it.claims["preferred_username"] = json!("alice");
            it.user_info = json!({});
        }),
        ("no kid, one key", |it| {
            it.sign_with("RS256", Signer::Rsa(0));
        }),
        ("no kid, several keys", |it| {
            it.keys.extend([ecdsa_key(), rsa_key(1)]);
            it.sign_with("RS256", Signer::Rsa(1));
        }),
        ("key rotated just before signing", |it| {
            it.keys = vec![rsa_key(1)];
            it.next_keys = Some(vec![rsa_key(0)]);
        }),
        ("unparsable key", |it| {
            it.keys
                .insert(0, json!({"kty": "RSA", "kid": "rsa0", "n": 5}));
        }),
        ("ES256", |it| {
            it.keys.push(ecdsa_key());
            it.sign_with("ES256", Signer::Ecdsa(0));
        }),
        ("several audiences", |it| {
            it.claims["aud"] = json!(["x2go", "other"]);
            it.claims["azp"] = json!("x2go");
        }),
        ("clock slightly ahead", |it| {
            it.claims["iat"] = in_seconds(100);
        }),
        ("secret in the form", |it| {
            it.metadata["token_endpoint_auth_methods_supported"] = json!(["client_secret_post"]);
        }),
        ("required acr", |it| {
            it.settings.acr = vec!["key".into(), "mfa".into()];
            it.claims["acr"] = json!("mfa");
        }),
        ("verified mail address", |it| {
            it.settings.claim = "email".into();
            it.claims["email"] = json!("alice");
            it.user_info = json!({"sub": "17", "email": "alice", "email_verified": true});
        }),
    ];
    for (case, change) in cases {
        let answer = run(&MockProvider::start().await, change).await;
        assert!(
            answer.is_accepted() && answer.name == "alice",
            "{case}: {answer:?}"
        );
    }
}

#[tokio::test]
async fn age_of_the_login_is_withheld_only_by_a_provider_that_lacks_it() {
    for (is_listed, auth_time, expected) in [
        (true, json!(400), 600),
        (false, json!(400), 600),
        (true, json!(1010), 0),
        (true, json!(null), u64::MAX),
        (true, json!("1000"), u64::MAX),
        (false, json!(null), 0),
    ] {
        let provider = MockProvider::start().await;
        let answer = run(&provider, |it| {
            it.metadata["claims_supported"] = json!([if is_listed { "auth_time" } else { "sub" }]);
            it.claims["iat"] = json!(1000);
            it.claims["auth_time"] = auth_time;
        })
        .await;
        assert!(answer.is_accepted(), "{answer:?}");
        assert_eq!(answer.login_age_seconds, expected);
        let start = run(&provider, |it| it.callback = None).await;
        assert_eq!(start.authorization_url.contains("&max_age="), is_listed);
    }
}

#[tokio::test]
async fn code_works_once_and_keys_can_change_between_logins() {
    let provider = MockProvider::start().await;
    assert!(run(&provider, |_| {}).await.is_accepted());
    assert_eq!(run(&provider, |_| {}).await.result(), SignOnResult::Invalid);
    let rotate: Change = |it| {
        it.is_code_used = false;
        it.keys = vec![rsa_key(1)];
        it.header["kid"] = json!("rsa1");
        it.signer = Signer::Rsa(1);
    };
    assert!(run(&provider, rotate).await.is_accepted());
}

#[tokio::test]
async fn wrong_claims_and_callbacks_are_refused() {
    let cases: &[(&str, Change)] = &[
        ("another issuer", |it| {
            it.claims["iss"] = json!("https://other.example");
        }),
        ("another issuer", |it| it.remove_claim("iss")),
        ("no sub", |it| it.remove_claim("sub")),
        ("InvalidAudience", |it| it.claims["aud"] = json!("other")),
        ("aud", |it| it.remove_claim("aud")),
        ("another client", |it| {
            it.claims["aud"] = json!(["x2go", "other"]);
        }),
        ("another client", |it| it.claims["azp"] = json!("other")),
        ("no iat", |it| it.remove_claim("iat")),
        ("future", |it| it.claims["iat"] = in_seconds(500)),
        ("Immature", |it| it.claims["nbf"] = in_seconds(500)),
        ("Expired", |it| it.claims["exp"] = in_seconds(-130)),
        ("exp", |it| it.remove_claim("exp")),
        ("another nonce", |it| it.claims["nonce"] = json!("other")),
        ("another nonce", |it| it.remove_claim("nonce")),
        ("another user", |it| it.user_info["sub"] = json!("18")),
        ("invalid_grant", |it| {
            it.callback.as_mut().unwrap().secret[0] = 0;
        }),
        ("no secret", |it| {
            it.callback.as_mut().unwrap().secret.clear();
        }),
        ("this issuer", |it| {
            it.callback.as_mut().unwrap().issuer = "https://other.example".into();
        }),
        ("this issuer", |it| {
            it.metadata["authorization_response_iss_parameter_supported"] = json!(true);
        }),
    ];
    assert_refused(SignOnResult::Invalid, cases).await;
}

#[tokio::test]
async fn wrong_signatures_are_refused() {
    let cases: &[(&str, Change)] = &[
        ("none of", |it| it.signer = Signer::Rsa(1)),
        ("none of", |it| it.signer = Signer::Nobody),
        ("none of", |it| it.keys[0]["use"] = json!("enc")),
        ("none of", |it| {
            it.keys.push(ecdsa_key());
            it.sign_with("ES256", Signer::Ecdsa(1));
        }),
        ("none of", |it| {
            it.sign_with("RS256", Signer::Rsa(1));
            it.header["jwk"] = rsa_key(1);
        }),
        ("choose RS256", |it| it.sign_with("none", Signer::Nobody)),
        ("choose RS256", |it| {
            it.sign_with("HS256", Signer::Hmac(b"wrong"));
        }),
        ("choose RS256", |it| {
            it.sign_with("HS256", Signer::Hmac(SECRET.as_bytes()));
        }),
        ("choose RS256", |it| {
            it.sign_with("HS256", Signer::Hmac(rsa_key_bytes()));
        }),
    ];
    assert_refused(SignOnResult::Invalid, cases).await;
}

#[tokio::test]
async fn name_and_acr_must_be_as_the_site_requires() {
    let names: &[(&str, Change)] = &[
        ("nonce, preferred_username, sub", |it| {
            it.settings.claim = "uid".into();
        }),
        ("no text", |it| {
            it.user_info["preferred_username"] = json!(["alice", "bob"]);
        }),
        ("too long", |it| {
            it.user_info["preferred_username"] = json!("a".repeat(5000));
        }),
        ("not verified", |it| {
            it.claims["preferred_username"] = json!("alice@example.org");
            it.user_info =
                json!({"sub": "17", "email": "alice@example.org", "email_verified": false});
        }),
        ("not verified", |it| {
            it.settings.claim = "email".into();
            it.user_info["email"] = json!("alice@example.org");
        }),
        ("not verified", |it| {
            it.user_info["email"] = json!("Alice");
            it.user_info["email_verified"] = json!(false);
        }),
    ];
    assert_refused(SignOnResult::NoName, names).await;
    let levels: &[(&str, Change)] = &[
        ("not mfa", |it| {
            it.settings.acr = vec!["mfa".into()];
            it.claims["acr"] = json!("password");
        }),
        ("not mfa", |it| {
            it.settings.acr = vec!["mfa".into()];
            it.user_info["acr"] = json!("mfa");
        }),
    ];
    assert_refused(SignOnResult::TooWeak, levels).await;
}

#[tokio::test]
async fn faults_of_the_provider_are_named() {
    let cases: &[(&str, Change)] = &[
        ("calls itself", |it| {
            it.metadata["issuer"] = json!("https://other.example");
        }),
        ("calls itself", |it| it.settings.issuer.push('/')),
        ("only HTTPS", |it| {
            it.metadata["token_endpoint"] = json!(it.settings.issuer.replace("https", "http"));
        }),
        ("authorization endpoint", |it| {
            it.metadata["authorization_endpoint"] = json!("javascript:1");
        }),
        ("not the JSON", |it| it.metadata = json!({})),
        ("no key", |it| {
            it.callback = None;
            it.keys = vec![json!({"kty": "oct", "k": "AAAA"})];
        }),
        ("invalid peer certificate", |it| {
            let other = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
            it.settings.provider_ca = Some(other.cert.pem());
        }),
        ("length limit", |it| it.delivery = Delivery::Padded),
        ("127.0.0.1:0", |scenario| {
            scenario.callback = None;
            scenario.metadata["token_endpoint"] = json!("https://127.0.0.1:0/");
        }),
        ("no answer within", |it| it.delivery = Delivery::Never),
    ];
    assert_refused(SignOnResult::Unavailable, cases).await;
    let secrets: &[(&str, Change)] =
        &[("invalid_client", |it| it.settings.client_secret.push('x'))];
    assert_refused(SignOnResult::ClientRefused, secrets).await;
}

#[tokio::test]
async fn check_finds_the_login_page_and_a_wrong_clock() {
    const LONG_AGO: (&str, &str) = ("date", "Wed, 01 Jan 2020 00:00:00 GMT");
    let provider = MockProvider::start().await;
    let answer = run(&provider, |it| {
        it.callback = None;
        it.settings.acr = vec!["a".into(), "b".into()];
    })
    .await;
    let expected = "/login?realm=a&response_type=code&client_id=x2go\
        &redirect_uri=https%3A%2F%2Fdesk.example.org%2Fsessions%2Fcallback&scope=openid%20profile%20email&acr_values=a%20b";
    assert!(answer.authorization_url.ends_with(expected), "{answer:?}");
    assert_eq!(problem_in(&answer), None);
    let late = run(&provider, |it| {
        it.delivery = Delivery::WithHeaders(&[LONG_AGO]);
    })
    .await;
    assert_eq!(problem_in(&late).unwrap().code, Code::TimeWrong);
    let cached = run(&provider, |it| {
        it.delivery = Delivery::WithHeaders(&[LONG_AGO, ("age", "4000000000")]);
    })
    .await;
    assert_eq!(problem_in(&cached), None);
}

#[tokio::test]
async fn all_requests_go_through_the_proxy() {
    let provider = MockProvider::start().await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let mut n_tunnels = 0;
    let proxy = async {
        loop {
            let mut client = BufReader::new(listener.accept().await.unwrap().0);
            let mut head = String::new();
            while client.read_line(&mut head).await.unwrap() > 2 {}
            let (target, _) = head
                .strip_prefix("CONNECT ")
                .unwrap()
                .split_once(' ')
                .unwrap();
            let mut server = TcpStream::connect(target).await.unwrap();
            n_tunnels += 1;
            client.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await.unwrap();
            let _any_end = copy_bidirectional(&mut client, &mut server).await;
        }
    };
    let answer = tokio::select! {
        never = proxy => never,
        answer = run(&provider, |it| it.settings.proxy = Some(url)) => answer,
    };
    assert_eq!(answer.name, "alice", "{answer:?}");
    assert_eq!(n_tunnels, 4);
}
