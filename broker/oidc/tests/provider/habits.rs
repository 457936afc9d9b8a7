//! The habits of well-known providers, according to their documentation and to public reports.

use logins::sign_on::ClaimLookup;
use proto::v1::SignOnResult::{
    self, Accepted, AccountRefused, ClientRefused, Invalid, NoName, TooWeak, Unavailable,
};
use serde_json::json;

use crate::mock::{Delivery, MockProvider, Scenario, Signer, ecdsa_key};
use crate::{Change, run};

const MAIL: &str = "alice@example.org";

/// Lets the ID token name the user in this claim.
fn name_by(scenario: &mut Scenario, claim: &str) {
    scenario.settings.claim = claim.to_owned();
    scenario.claims[claim] = json!(MAIL);
}

fn google(scenario: &mut Scenario) {
    name_by(scenario, "email");
    scenario.claims["email_verified"] = json!(true);
    scenario.settings.require = vec!["hd=example.org".into()];
}

fn authentik(scenario: &mut Scenario, methods: &[&str]) {
    scenario.claims["amr"] = json!(methods);
    scenario.settings.require = vec!["amr=hwk".into(), "amr=mfa".into()];
}

#[tokio::test]
async fn each_habit_has_its_result() {
    let cases: &[(&str, SignOnResult, Change)] = &[
        ("AD FS: UserInfo refuses", Accepted, |scenario| {
            name_by(scenario, "upn");
            scenario.delivery = Delivery::BareStatus("/user", 401);
        }),
        (
            "Entra ID: UserInfo is on another host",
            Accepted,
            |scenario| {
                name_by(scenario, "upn");
                scenario.claims["groups"] = json!(vec!["0".repeat(36); 200]);
                scenario.metadata["userinfo_endpoint"] = json!("https://127.0.0.1:0/");
            },
        ),
        (
            "Keycloak: an unverified address beside the name",
            Accepted,
            |scenario| {
                scenario.claims["preferred_username"] = json!("alice");
                scenario.claims["email"] = json!(MAIL);
                scenario.claims["email_verified"] = json!(false);
            },
        ),
        (
            "Shibboleth and Authelia: the name only in UserInfo",
            Accepted,
            |scenario| scenario.claims["aud"] = json!(["x2go"]),
        ),
        (
            "Okta: the address is verified only in UserInfo",
            Accepted,
            |scenario| {
                name_by(scenario, "preferred_username");
                scenario.user_info = json!({"sub": "17", "email": MAIL, "email_verified": true});
            },
        ),
        (
            "an address that nobody can check",
            Unavailable,
            |scenario| {
                name_by(scenario, "preferred_username");
                scenario.delivery = Delivery::BareStatus("/user", 401);
            },
        ),
        (
            "Zitadel: the project is another audience",
            Accepted,
            |scenario| {
                scenario.claims["aud"] = json!(["x2go", "34"]);
                scenario.claims["azp"] = json!("x2go");
            },
        ),
        ("Kanidm: ES256", Accepted, |scenario| {
            scenario.keys = vec![ecdsa_key()];
            scenario.sign_with("ES256", Signer::Ecdsa(0));
        }),
        ("Dex with LDAP: no name", NoName, |scenario| {
            scenario.user_info = json!({"sub": "17"});
        }),
        ("CILogon: zeros before the modulus", Accepted, |scenario| {
            scenario.keys[0]["n"] =
                json!(format!("AAAA{}", scenario.keys[0]["n"].as_str().unwrap()));
        }),
        (
            "django-oauth-toolkit: a final slash",
            Accepted,
            |scenario| {
                scenario.delivery =
                    Delivery::Moved(DISCOVERY, "/.well-known/openid-configuration/");
            },
        ),
        (
            "Glewlwyd: the secret works only in the form",
            Accepted,
            |scenario| scenario.settings.secret_in_form = true,
        ),
        (
            "Google: an account of the organization",
            Accepted,
            |scenario| {
                google(scenario);
                scenario.claims["hd"] = json!("example.org");
            },
        ),
        ("Google: a private account", AccountRefused, google),
        (
            "Google: one of two requirements",
            AccountRefused,
            |scenario| {
                google(scenario);
                scenario.claims["hd"] = json!("example.org.test");
                scenario.settings.require.push("email_verified=true".into());
            },
        ),
        ("authentik: a second factor", Accepted, |scenario| {
            authentik(scenario, &["pwd", "mfa"]);
        }),
        ("authentik: only a password", TooWeak, |scenario| {
            authentik(scenario, &["pwd"]);
        }),
    ];
    for (case, expected, change) in cases {
        let answer = run(&MockProvider::start().await, change).await;
        assert_eq!(answer.result(), *expected, "{case}: {answer:?}");
    }
}

#[tokio::test]
async fn redirects_reach_no_other_server_and_carry_no_secret() {
    for delivery in [
        Delivery::Moved(DISCOVERY, "https://127.0.0.1:0/"),
        Delivery::Moved(DISCOVERY, "//127.0.0.1:0/"),
        Delivery::Moved(DISCOVERY, DISCOVERY),
        Delivery::Moved("/token", "/token/"),
        Delivery::Moved("/user", "/user/"),
    ] {
        let answer = run(&MockProvider::start().await, |scenario| {
            scenario.delivery = delivery;
        })
        .await;
        assert!(
            answer.result() == Unavailable && answer.reason.contains("307"),
            "{answer:?}"
        );
    }
}

#[tokio::test]
async fn only_failures_that_no_stranger_can_cause_count_against_the_site() {
    let cases: &[(SignOnResult, bool, Change)] = &[
        // Kanidm refuses a secret like this.
        (ClientRefused, true, |scenario| {
            scenario.delivery = Delivery::BareStatus("/token", 401);
        }),
        (Unavailable, true, |scenario| {
            scenario.delivery = Delivery::BareStatus("/user", 401);
        }),
        (Invalid, true, |scenario| {
            scenario.sign_with("HS256", Signer::Hmac(b"secret"));
        }),
        (NoName, false, |scenario| {
            scenario.settings.claim = "uid".into();
        }),
        // CILogon answers a made-up code like this.
        (Unavailable, false, |scenario| {
            scenario.delivery = Delivery::BareStatus("/token", 500);
        }),
        (Invalid, false, |scenario| scenario.is_code_used = true),
        (Invalid, false, |scenario| {
            scenario.claims["nonce"] = json!("other");
        }),
        (AccountRefused, false, google),
    ];
    for (result, counts, change) in cases {
        let answer = run(&MockProvider::start().await, change).await;
        assert_eq!(
            (answer.result(), answer.may_affect_all),
            (*result, *counts),
            "{answer:?}"
        );
    }
}

const DISCOVERY: &str = "/.well-known/openid-configuration";

#[tokio::test]
async fn required_claim_is_found_where_providers_send_it() {
    // The rule, further claims of the ID token and of UserInfo, and whether a literal and an extended lookup admit the user.
    for (rule, token, user_info, expected) in [
        (
            "groups=x",
            json!({"groups": ["x"]}),
            json!({"groups": []}),
            [true, true],
        ),
        (
            "groups=x",
            json!({}),
            json!({"groups": ["w", "x"]}),
            [false, true],
        ),
        (
            "groups=x",
            json!({}),
            json!({"groups": ["w"]}),
            [false, false],
        ),
        (
            "groups=x",
            json!({"groups": []}),
            json!({"groups": ["x"]}),
            [false, false],
        ),
        (
            "groups=x",
            json!({}),
            json!({"groups": ["x"], "sub": "18"}),
            [false, false],
        ),
        (
            "realm.roles=x",
            json!({"realm": {"roles": ["x"]}}),
            json!({}),
            [false, true],
        ),
        (
            "realm.roles=x",
            json!({}),
            json!({"realm": {"roles": ["x"]}}),
            [false, true],
        ),
        (
            "realm.roles=x",
            json!({"realm": {"roles": []}}),
            json!({"realm.roles": "x"}),
            [false, false],
        ),
        (
            "a.b=x",
            json!({"a.b": "w", "a": {"b": "x"}}),
            json!({}),
            [false, false],
        ),
        (
            "a.b=x",
            json!({"a.b": "x", "a": {"b": "w"}}),
            json!({}),
            [true, true],
        ),
        (
            "of.x2go.org.roles=x",
            json!({"of": {"x2go.org": {"roles": "x"}}}),
            json!({}),
            [false, true],
        ),
        (
            "affiliation=x",
            json!({"affiliation": "w;x"}),
            json!({}),
            [false, true],
        ),
        (
            "affiliation=x",
            json!({"affiliation": "w;xx"}),
            json!({}),
            [false, false],
        ),
        ("name=x", json!({"name": "w;x"}), json!({}), [false, false]),
        (
            "amr=mfa",
            json!({}),
            json!({"amr": ["mfa"]}),
            [false, false],
        ),
        ("acr=2", json!({}), json!({"acr": "2"}), [false, false]),
    ] {
        for (lookup, expected) in [ClaimLookup::Literal, ClaimLookup::Extended]
            .into_iter()
            .zip(expected)
        {
            let answer = run(&MockProvider::start().await, |scenario: &mut Scenario| {
                scenario.settings.require = vec![rule.to_owned()];
                scenario.settings.claim_lookup = lookup;
                scenario.claims["preferred_username"] = json!("alice");
                for (all, more) in [
                    (&mut scenario.claims, &token),
                    (&mut scenario.user_info, &user_info),
                ] {
                    all.as_object_mut()
                        .unwrap()
                        .extend(more.as_object().unwrap().clone());
                }
            })
            .await;
            assert_eq!(
                answer.is_accepted(),
                expected,
                "{rule} {lookup:?} {token} {user_info}: {answer:?}"
            );
        }
    }
}

#[tokio::test]
async fn check_names_signatures_that_are_not_supported() {
    let cases: [(&str, bool, Change); 3] = [
        ("", true, |it| {
            it.metadata[ALGORITHMS] = json!(["ES512", "RS256"]);
        }),
        ("ES512, HS256", true, |it| {
            it.metadata[ALGORITHMS] = json!(["ES512", "HS256"]);
        }),
        ("choose RS256", false, |it| {
            it.keys = vec![ecdsa_key()];
            it.keys[0]["crv"] = json!("P-521");
        }),
    ];
    for (expected, is_accepted, change) in cases {
        let answer = run(&MockProvider::start().await, |scenario: &mut Scenario| {
            scenario.callback = None;
            change(scenario);
        })
        .await;
        assert_eq!(answer.is_accepted(), is_accepted, "{answer:?}");
        assert!(
            answer.reason.contains(expected) && answer.reason.is_empty() == expected.is_empty(),
            "{answer:?}"
        );
    }
}

const ALGORITHMS: &str = "id_token_signing_alg_values_supported";
