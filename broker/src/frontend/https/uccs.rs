//! URLs and authentication of the UCCS front end, `/uccs/`.

use http::request::Parts;
use http::{Method, StatusCode};
use time::OffsetDateTime;
use time::format_description::FormatItem;
use time::macros::format_description;

use super::context::{Frontend, client, processing};
use super::respond::{Answer, challenge, page, success};
use crate::auth::{Credentials, WhyDenied};
use crate::frontend::{form, plain, uccs};
use crate::live_config::Settings;
use crate::net::BasicLogin;
use crate::requests;

/// A URL of this front end.
#[derive(Debug, PartialEq, Eq)]
enum Route {
    /// `/uccs/BACKEND`: the current time, as an availability check.
    Time,
    /// `/uccs/BACKEND/api/N`: the profile list, in version N of the format.
    List { backend: String, api: u8 },
}

impl Route {
    /// Parses the path after `/uccs/`. Accepts extra slashes at the end and before `api`: Arctica
    /// Greeter appends `/api/5/` to a URL that ends with a slash in its manual.
    fn parse(path: &str) -> Option<Self> {
        let unescaped = form::unescaped(path);
        let path = unescaped.trim_end_matches('/');
        let (backend, rest) = path.split_once('/').unwrap_or((path, ""));
        if rest.is_empty() {
            return Some(Self::Time);
        }
        let version = rest.trim_start_matches('/').strip_prefix("api/")?;
        // Each version has one digit.
        if version.len() != 1 {
            return None;
        }
        Some(Self::List {
            backend: backend.to_owned(),
            api: version.parse().ok()?,
        })
    }
}

impl Frontend {
    /// Handles `/uccs/`. `path` is the rest of the path.
    pub(super) async fn uccs(&self, path: &str, head: &Parts) -> Result<Answer, StatusCode> {
        let settings = self.broker.settings();
        let route = Route::parse(path).ok_or(StatusCode::NOT_FOUND)?;
        if !matches!(head.method, Method::GET | Method::HEAD) {
            return Err(StatusCode::METHOD_NOT_ALLOWED);
        }
        match route {
            Route::Time if settings.frontends.uccs => {
                let now = OffsetDateTime::UNIX_EPOCH + self.clock.since_epoch();
                Ok(page(now.format(TIME).unwrap_or_default()))
            }
            Route::Time => Err(StatusCode::NOT_FOUND),
            Route::List { backend, api } => self.uccs_list(&settings, head, &backend, api).await,
        }
    }

    async fn uccs_list(
        &self,
        settings: &Settings,
        head: &Parts,
        backend_name: &str,
        api: u8,
    ) -> Result<Answer, StatusCode> {
        let frontends = &settings.frontends;
        let backend = settings
            .backend(backend_name)
            .ok_or(StatusCode::NOT_FOUND)?;
        // As in x2gobroker 0.0.4.3, a disabled front end asks for credentials, too.
        let credentials = credentials(head);
        if credentials.is_none() && backend.auth.requires_credentials() {
            return Ok(challenge());
        }
        // It does not check them: the answer would tell whether a password is right.
        if !frontends.uccs {
            return Err(StatusCode::NOT_FOUND);
        }
        let client = client(head)?;
        let _processing = processing(head);
        // Login screens ask for an e-mail address. Either this is the user name, or its first part is.
        let mut credentials = credentials.unwrap_or_default();
        let address = credentials.user.clone();
        let other_name = match self.broker.name_in_address(backend, &address).await {
            Some(name) => {
                name.clone_into(&mut credentials.user);
                Some(address.as_str())
            }
            None => address.split_once('@').map(|(name, _)| name),
        };
        let mut request = requests::request::Request::list_sessions(credentials);
        let mut reply = self.broker.answer(backend, &request, client).await;
        // Only the password tells for certain. The time must not tell why PAM has refused.
        if let Err(
            WhyDenied::Password
            | WhyDenied::AccountExpired
            | WhyDenied::AccountStep
            | WhyDenied::DirectoryDown
            | WhyDenied::NotEnrolled
            | WhyDenied::TooSoon,
        ) = reply
            && let Some(name) = other_name
        {
            name.clone_into(&mut request.credentials.user);
            // Boxed, because few requests need it.
            reply = Box::pin(self.broker.answer(backend, &request, client)).await;
        }
        let Ok(reply) = reply else {
            return Ok(challenge());
        };
        let requests::Answer::Profiles { profiles, .. } = &reply.answer else {
            return Err(StatusCode::INTERNAL_SERVER_ERROR);
        };
        let url = format!("{}uccs/{backend_name}/", frontends.uccs_url_base);
        let body = uccs::answer(profiles, reply.who.account(), api, &url);
        Ok(success(plain::CONTENT_TYPE, body))
    }
}

/// Returns user and password of the `Authorization` header.
fn credentials(head: &Parts) -> Option<Credentials> {
    let login = BasicLogin::read(&head.headers)?;
    Some(Credentials {
        user: login.name.trim().to_owned(),
        password: login.password,
        ..Credentials::default()
    })
}

/// `2026-11-22 05:31:38.392032`
const TIME: &[FormatItem<'_>] =
    format_description!("[year]-[month]-[day] [hour]:[minute]:[second].[subsecond digits:6]");

#[cfg(test)]
mod tests {
    use super::Route;

    #[test]
    fn paths_are_parsed() {
        let list = |backend: &str, api| {
            let backend = backend.to_owned();
            Some(Route::List { backend, api })
        };
        for (path, expected) in [
            ("inifile/", Some(Route::Time)),
            ("inifile/api/5/", list("inifile", 5)),
            ("/api/4/", list("", 4)),
            // As in x2gobroker 0.0.4.3, the number of slashes at the end does not matter.
            ("inifile", Some(Route::Time)),
            ("inifile///", Some(Route::Time)),
            ("", Some(Route::Time)),
            ("inifile/api/5", list("inifile", 5)),
            ("inifile//api/5/", list("inifile", 5)),
            ("inifile///api/5//", list("inifile", 5)),
            ("inifile/api", None),
            ("inifile/api///5/", None),
            ("inifile/api/5/x", None),
            ("inifile/api/10/", None),
            ("inifile/api/x/", None),
            ("inifile/api//", None),
            ("inifile/else/5/", None),
        ] {
            assert_eq!(Route::parse(path), expected, "{path}");
        }
    }
}
