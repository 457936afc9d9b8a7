//! What the provider says about a user, and what the site requires of it.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, ensure};
use logins::sign_on::SignOnSettings;
use proto::v1::{SignOnAnswer, SignOnResult};
use serde::Deserialize;
use serde_json::{Map, Value};

/// The content of an ID token, or an answer of the UserInfo endpoint.
#[derive(Deserialize)]
pub(crate) struct Claims(Map<String, Value>);

impl Claims {
    pub(crate) fn get(&self, claim: &str) -> Option<&Value> {
        self.0.get(claim).filter(|value| !value.is_null())
    }

    /// Returns None for an empty text, and for a value of another type.
    pub(crate) fn text(&self, claim: &str) -> Option<&str> {
        self.get(claim)?.as_str().filter(|text| !text.is_empty())
    }

    /// Returns whether [`name_in`] needs no further claims. A `upn` only looks like a mail address: administrators assign it.
    pub(crate) fn suffice_for(&self, claim: &str) -> bool {
        self.text(claim).is_some_and(|name| {
            claim == "upn"
                || !(claim == "email" || name.contains('@'))
                || self.get("email_verified").is_some()
        })
    }

    /// Returns None unless these claims say whether this mail address is verified.
    fn verifies(&self, address: &str) -> Option<bool> {
        self.text("email")
            .filter(|found| found.eq_ignore_ascii_case(address))?;
        self.get("email_verified")
            .map(|flag| flag == true || flag == "true")
    }

    /// Returns the refusal of an ID token that lacks what the site requires.
    pub(crate) fn unmet_requirement(&self, settings: &SignOnSettings) -> Option<SignOnAnswer> {
        if let Err(error) = self.check_acr(&settings.acr) {
            return Some(SignOnAnswer::refusal(SignOnResult::TooWeak, error));
        }
        let (claim, values) = settings
            .required_claims()
            .into_iter()
            .find(|(claim, values)| !self.get(claim).is_some_and(|found| has_any(found, values)))?;
        let result = match claim {
            "acr" | "amr" => SignOnResult::TooWeak,
            _ => SignOnResult::AccountRefused,
        };
        let found = self
            .get(claim)
            .map_or_else(|| "no such claim".to_owned(), Value::to_string);
        let reason = format!(
            "the ID token needs {claim}={}, but has {found}",
            values.join(" or ")
        );
        Some(SignOnAnswer::refusal(result, reason))
    }

    /// A provider may ignore the `acr_values` in the request, so only its answer counts.
    fn check_acr(&self, accepted: &[String]) -> Result<()> {
        let acr = self.text("acr").unwrap_or_default();
        ensure!(
            accepted.is_empty() || accepted.iter().any(|value| value == acr),
            "the ID token has the acr {acr:?}, not {}",
            accepted.join(" or ")
        );
        Ok(())
    }
}

fn has_any(found: &Value, wanted: &[&str]) -> bool {
    match found {
        Value::String(text) => wanted.contains(&text.as_str()),
        Value::Bool(_) | Value::Number(_) => wanted.contains(&found.to_string().as_str()),
        Value::Array(list) => list.iter().any(|entry| has_any(entry, wanted)),
        Value::Null | Value::Object(_) => false,
    }
}

/// Returns the user's name from the first of the `sources` that has the claim.
pub(crate) fn name_in<'a>(sources: &[&'a Claims], claim: &str) -> Result<&'a str> {
    let name = sources
        .iter()
        .find_map(|claims| claims.text(claim))
        .with_context(|| {
            let sent = BTreeSet::from_iter(
                sources
                    .iter()
                    .flat_map(|claims| claims.0.keys().map(String::as_str)),
            );
            format!(
                "the provider sends no text in the claim {claim}; it sends: {}",
                Vec::from_iter(sent).join(", ")
            )
        })?;
    ensure!(
        name.len() <= MAX_NAME_BYTES,
        "the claim {claim} is too long"
    );
    // Some providers use the mail address as the user name.
    let is_verified = sources
        .iter()
        .filter_map(|claims| claims.verifies(name))
        .min();
    ensure!(
        is_verified.unwrap_or(claim != "email"),
        "the provider has not verified the mail address {name:?}"
    );
    Ok(name)
}

/// The longest mail address.
const MAX_NAME_BYTES: usize = 254;
