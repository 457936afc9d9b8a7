//! What the provider says about a user, and what the site requires of it.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, ensure};
use logins::sign_on::{ClaimLookup, SignOnSettings};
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

    /// Returns whether [`Self::unmet_requirement`] would look at UserInfo.
    pub(crate) fn lacks_required(&self, settings: &SignOnSettings) -> bool {
        let mut claims = settings.required_claims().into_keys();
        claims.any(|claim| is_extended(settings, claim) && nested(&self.0, claim).is_none())
    }

    /// Returns the refusal of an ID token that lacks what the site requires.
    pub(crate) fn unmet_requirement(
        &self,
        user_info: Option<&Self>,
        settings: &SignOnSettings,
    ) -> Option<SignOnAnswer> {
        if let Err(error) = self.check_acr(&settings.acr) {
            return Some(SignOnAnswer::refusal(SignOnResult::TooWeak, error));
        }
        let mut required = settings.required_claims().into_iter();
        required.find_map(|(claim, values)| {
            let is_extended = is_extended(settings, claim);
            let (source, found) = match nested(&self.0, claim) {
                _ if !is_extended => ("the ID token", self.get(claim)),
                Some(found) => ("the ID token", Some(found)),
                None => (
                    "the ID token or UserInfo",
                    user_info.and_then(|it| nested(&it.0, claim)),
                ),
            };
            // CILogon joins the values.
            let separator = (is_extended && claim == "affiliation").then_some(';');
            if found.is_some_and(|found| has_any(found, &values, separator)) {
                return None;
            }
            let result = match claim {
                "acr" | "amr" => SignOnResult::TooWeak,
                _ => SignOnResult::AccountRefused,
            };
            let missing = match self.get("_claim_names").and_then(|names| names.get(claim)) {
                Some(_) => "only a reference to it, as Entra ID sends for more than 200 groups; use app roles, or send \
                            only the groups that are assigned to the application",
                None => "no such claim",
            };
            let found = found.map_or_else(|| missing.to_owned(), Value::to_string);
            let reason = format!(
                "{source} needs {claim}={}, but has {found}",
                values.join(" or ")
            );
            Some(SignOnAnswer::refusal(result, reason))
        })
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

fn is_extended(settings: &SignOnSettings, claim: &str) -> bool {
    !settings.claim_lookup.is_literal() && !ClaimLookup::widest_for(claim).is_literal()
}

/// Follows the dots in a path. Names can have dots, too, so the longest one that exists wins.
fn nested<'a>(object: &'a Map<String, Value>, path: &str) -> Option<&'a Value> {
    if let Some(value) = object.get(path) {
        return Some(value).filter(|value| !value.is_null());
    }
    let mut splits = path.rmatch_indices('.').filter_map(|(dot, _)| {
        let (name, rest) = path.split_at(dot);
        Some((object.get(name)?, rest.strip_prefix('.')?))
    });
    let (inner, rest) = splits.next()?;
    nested(inner.as_object()?, rest)
}

fn has_any(found: &Value, wanted: &[&str], separator: Option<char>) -> bool {
    match found {
        Value::String(text) => {
            let mut parts = text.split(|c| Some(c) == separator);
            wanted.contains(&text.as_str()) || parts.any(|part| wanted.contains(&part))
        }
        Value::Bool(_) | Value::Number(_) => wanted.contains(&found.to_string().as_str()),
        Value::Array(list) => list.iter().any(|entry| has_any(entry, wanted, separator)),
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
