//! The language of a request.

use std::ops::Deref;
use std::sync::Arc;

use http::{HeaderMap, header};
use languages::{Catalogue, Languages};
use proto::text;

use super::render::cookie_value;
use crate::config::Branding;

/// The default is English without a choice, as on the operator page.
#[derive(Clone, Debug, Default)]
pub struct Language {
    catalogue: Arc<Catalogue>,
    /// None if the user has no choice.
    offered: Option<Arc<Languages>>,
}

impl Language {
    /// The user's own choice counts most, then the browser's, then the site's default.
    pub(in crate::web) fn of_request(
        all: Arc<Languages>,
        site: &Branding,
        headers: &HeaderMap,
    ) -> Self {
        let chosen = cookie_value(headers, COOKIE).and_then(|tag| all.find(tag));
        let accepted = headers
            .get(header::ACCEPT_LANGUAGE)
            .and_then(|it| it.to_str().ok());
        let wanted = chosen.or_else(|| all.for_browser(accepted?));
        let wanted = wanted.filter(|_| !site.is_language_fixed);
        let found = wanted.or(all.find(&site.language)).or(all.find("en"));
        Self {
            catalogue: found.cloned().unwrap_or_default(),
            offered: (!site.is_language_fixed).then_some(all),
        }
    }

    /// Returns the tags and the names of the languages that the user can switch to.
    pub(in crate::web) fn others(&self) -> Vec<(&str, String)> {
        let all = self.offered.iter().flat_map(|all| all.iter());
        let others = all.filter(|other| other.tag() != self.tag());
        others.map(|other| (other.tag(), other.name())).collect()
    }

    /// Returns the cookie that stores a choice, unless that language is not offered.
    pub(in crate::web) fn cookie_for(&self, tag: &str) -> Option<String> {
        let tag = self.offered.as_ref()?.find(tag)?.tag();
        Some(format!(
            "{COOKIE}={tag}; Max-Age={COOKIE_SECONDS}; HttpOnly; SameSite=Lax"
        ))
    }

    pub(in crate::web) fn title_of(&self, site: &Branding) -> String {
        let default = || self.render(&text!("My X2Go sessions"));
        site.title.clone().unwrap_or_else(default)
    }
}

impl Deref for Language {
    type Target = Catalogue;

    fn deref(&self) -> &Catalogue {
        &self.catalogue
    }
}

const COOKIE: &str = "x2go-language";
const COOKIE_SECONDS: u32 = 365 * 24 * 60 * 60;

#[cfg(test)]
mod tests {
    use super::{Branding, HeaderMap, Language, Languages, header};

    #[test]
    fn choice_wins_over_the_browser_and_a_fixed_language_over_both() {
        for (default, is_fixed, accepted, chosen, expected) in [
            ("en", false, "de", "", "de"),
            ("en", false, "de", "fr", "fr"),
            ("en", false, "de", "xx", "de"),
            ("es", false, "pl", "", "es"),
            ("es", false, "en", "", "en"),
            ("es", true, "de", "fr", "es"),
            ("xx", true, "de", "", "en"),
        ] {
            let site = Branding {
                language: default.to_owned(),
                is_language_fixed: is_fixed,
                ..Branding::default()
            };
            let headers = HeaderMap::from_iter([
                (header::ACCEPT_LANGUAGE, accepted.parse().unwrap()),
                (
                    header::COOKIE,
                    format!("x2go-language={chosen}").parse().unwrap(),
                ),
            ]);
            let language = Language::of_request(Languages::shipped(), &site, &headers);
            assert_eq!(language.tag(), expected, "{default} {accepted} {chosen}");
            assert_eq!(language.others().len(), if is_fixed { 0 } else { 3 });
        }
    }
}
