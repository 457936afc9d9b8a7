//! Choice among several sessions of a user.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use broker::config::{SessionAddress, SessionUrl};
use runtime::printable;
use tokio::time::timeout;
use tracing::{debug, warn};

use crate::codec::Value;
use crate::hello::Hello;
use crate::refusal::Refusal;
use crate::session::{Connector, Session};

/// A session and its names.
#[derive(Clone, Debug)]
struct Described {
    session: Session,
    display: String,
    name: String,
    uuid: String,
    is_proxy: bool,
}

/// Returns the session that the client has named, or the only one.
pub(crate) async fn select(
    connector: &Arc<Connector>,
    sessions: Vec<Session>,
    hello: &Hello,
    wanted: Option<&str>,
) -> Result<Session, Refusal> {
    let sessions = expand_directories(sessions).await;
    // These need not be asked for their names: the only session, and the one in a link on our page.
    let known = match wanted {
        Some(wanted) => sessions.iter().find(|known| known.to_string() == wanted),
        None if sessions.len() == 1 => sessions.first(),
        None => None,
    };
    if let Some(session) = known {
        return Ok(session.clone());
    }
    let (with_known_display, at_urls): (Vec<Session>, Vec<Session>) = sessions
        .into_iter()
        .partition(|session| !matches!(session, Session::At(_)));
    let questions = at_urls.into_iter().take(MAX_SESSIONS).map(|session| {
        let connector = Arc::clone(connector);
        let hello = hello.clone();
        let address = session.to_string();
        let names = async move { ask_for_names(&connector, session, &hello).await };
        (address, names)
    });
    let (answered, mut late) = connector.patience.ask(questions).await;
    let mut described: Vec<Described> = with_known_display
        .iter()
        .map(|session| Described::new(session.clone(), None))
        .collect();
    described.extend(answered);
    let mut chosen = choose(described.clone(), wanted);
    if let Err(Refusal::NotFound { .. } | Refusal::NoSession) = chosen {
        while let Some(answer) = late.join_next().await {
            described.extend(answer.ok().flatten());
        }
        chosen = choose(described.clone(), wanted);
    }
    // The other questions continue, so that `patience` notices hosts that are back.
    late.detach_all();
    if let Err(Refusal::NotFound { .. }) = chosen
        && !with_known_display.is_empty()
    {
        // They are asked for their names one after the other, because agents and the authservice open few
        // sessions of a user at the same time.
        let asked = async {
            for session in with_known_display {
                described.extend(ask_for_names(connector, session, hello).await);
            }
        };
        let _incomplete = timeout(NAMES_TIMEOUT, asked).await;
        chosen = choose(described, wanted);
    }
    chosen
}

/// Asks a session for its names.
async fn ask_for_names(
    connector: &Connector,
    session: Session,
    hello: &Hello,
) -> Option<Described> {
    let answer = connector
        .describe(&session, hello)
        .await
        .inspect_err(|error| debug!(%error, %session, "session skipped"))
        .ok()?;
    answer.read(|parts| Some(Described::new(session, Some(*parts.get(1)?))))
}

/// Replaces each directory by the sockets in it.
pub(crate) async fn expand_directories(sessions: Vec<Session>) -> Vec<Session> {
    let expanded = tokio::task::spawn_blocking(move || {
        sessions
            .into_iter()
            .flat_map(|session| match &session {
                Session::At(SessionUrl {
                    address: SessionAddress::Local(path),
                    ..
                }) if path.is_dir() => sockets(path),
                _ => vec![session],
            })
            .collect()
    });
    // Fails only when the process stops.
    expanded.await.unwrap_or_default()
}

/// Returns the sockets in a directory, or nothing if it can't be read.
fn sockets(folder: &Path) -> Vec<Session> {
    use std::os::unix::fs::FileTypeExt as _;
    std::fs::read_dir(folder)
        .inspect_err(|error| {
            warn!(%error, path = %folder.display(), "a directory of sessions can't be read");
        })
        .into_iter()
        .flatten()
        .flatten()
        .filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_socket()))
        .map(|entry| {
            Session::At(SessionUrl {
                address: SessionAddress::Local(entry.path()),
                username: None,
                password: None,
            })
        })
        .take(MAX_SESSIONS)
        .collect()
}

/// Returns the session that is called `wanted`; without it, the only session.
fn choose(mut all: Vec<Described>, wanted: Option<&str>) -> Result<Session, Refusal> {
    all.retain(|session| !session.is_proxy);
    // A session can have a socket in each of several directories.
    all.sort_by(|a, b| (&a.display, &a.uuid).cmp(&(&b.display, &b.uuid)));
    all.dedup_by(|a, b| !a.uuid.is_empty() && a.uuid == b.uuid);
    if all.is_empty() {
        return Err(Refusal::NoSession);
    }
    let found: Vec<&Described> = match wanted {
        Some(wanted) => all.iter().filter(|own| own.is_called(wanted)).collect(),
        None => all.iter().collect(),
    };
    match found.as_slice() {
        [only] => Ok(only.session.clone()),
        [] => Err(Refusal::NotFound {
            wanted: shortened(wanted.unwrap_or_default()),
            available: list(&all),
        }),
        _ => Err(Refusal::Several(list(&all))),
    }
}

/// Lists sessions for the user, each by a name that selects it.
fn list(sessions: &[Described]) -> String {
    let name_of = |described: &Described| {
        let address = described.session.to_string();
        if !matches!(described.session, Session::At(_)) {
            return address;
        }
        let is_unique = |name: &String| {
            let mut called = sessions.iter().filter(|other| other.is_called(name));
            called.next().is_some() && called.next().is_none()
        };
        let names = [
            described.display.clone(),
            format!("{}{}", described.session.host(), described.display),
            described.name.clone(),
            described.place().unwrap_or_default(),
            described.uuid.clone(),
        ];
        names.into_iter().find(is_unique).unwrap_or(address)
    };
    // A set, since sessions with a known display are there twice if they were asked for their names.
    let names: BTreeSet<String> = sessions.iter().map(name_of).collect();
    Vec::from_iter(names).join(", ")
}

impl Described {
    /// Describes a session with its answer, if it was asked.
    fn new(session: Session, answer: Option<Value<'_>>) -> Self {
        let text = |key| {
            let value = answer.and_then(|answer| answer.get(key));
            shortened(value.and_then(Value::text).unwrap_or_default())
        };
        Self {
            display: match &session {
                Session::At(_) => text("display"),
                Session::On(found) => format!(":{}", found.display),
                Session::Here(found) => found.to_string(),
            },
            name: text("session-name"),
            uuid: text("uuid"),
            is_proxy: text("session-type") == "proxy",
            session,
        }
    }

    /// Returns `HOST:PORT`, or the name of its socket. A session with a password of its own tells nothing else.
    fn place(&self) -> Option<String> {
        let Session::At(url) = &self.session else {
            return None;
        };
        match &url.address {
            SessionAddress::Tcp(host) | SessionAddress::Tls(host) => Some(host.to_string()),
            SessionAddress::Local(path) => Some(shortened(&path.file_name()?.to_string_lossy())),
            SessionAddress::Display { .. } => None,
        }
    }

    /// Returns whether `wanted` means this session: by its name, its UUID, its place, or its display, which can be
    /// written like `50`, `:50`, `s1:50` and `s1/50`.
    fn is_called(&self, wanted: &str) -> bool {
        if wanted.is_empty() {
            return false;
        }
        if wanted == self.name || wanted == self.uuid || self.place().is_some_and(|it| it == wanted)
        {
            return true;
        }
        let display = self.display.trim_start_matches(':');
        if display.is_empty() {
            return false;
        }
        let wanted = wanted.trim_start_matches(':');
        if wanted == display {
            return true;
        }
        match wanted.split_once(['/', ':']) {
            Some((host, number)) => {
                host == self.session.host() && number.trim_start_matches(':') == display
            }
            None => false,
        }
    }
}

/// Makes a text of a client or session fit for messages and the log.
fn shortened(text: &str) -> String {
    printable(text).chars().take(MAX_TEXT).collect()
}

/// Time to ask all sessions with a known display for their names.
const NAMES_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum number of sessions that are asked for their names, and of sockets that count in a directory.
const MAX_SESSIONS: usize = 64;

/// Characters of a name that are shown.
const MAX_TEXT: usize = 100;

#[cfg(test)]
mod tests {
    use super::{Described, Session, choose};
    use crate::packet::parts;
    use crate::recorded::{self, content};
    use crate::refusal::Refusal;
    use broker::config::SessionUrl;

    fn session(url: &str, display: &str, name: &str) -> Described {
        Described {
            session: Session::At(SessionUrl::parse(url).unwrap()),
            display: display.to_owned(),
            name: name.to_owned(),
            uuid: format!("uuid{display}"),
            is_proxy: name == "proxy",
        }
    }

    #[test]
    fn sessions_are_found_by_each_of_their_names() {
        let all = vec![
            session("tcp://s1:14501/", ":7101", "blue"),
            session("tcp://s2:14502/", ":7102", "red"),
            session("/run/proxy", ":14500", "proxy"),
            // The same session as the second one.
            session("/run/7102", ":7102", "red"),
        ];
        for (wanted, expected) in [
            ("7101", "tcp://s1:14501"),
            (":7101", "tcp://s1:14501"),
            ("blue", "tcp://s1:14501"),
            ("uuid:7102", "tcp://s2:14502"),
            ("s2:7102", "tcp://s2:14502"),
            ("s2/7102", "tcp://s2:14502"),
            (":s2/7102", "tcp://s2:14502"),
        ] {
            let found = choose(all.clone(), Some(wanted)).unwrap();
            assert_eq!(found.to_string(), expected, "{wanted}");
        }
        let path = "/run/user/1002/xpra/s2-7103";
        for wanted in ["7", "s1/7102", "14500", "proxy", path, ""] {
            let error = choose(all.clone(), Some(wanted)).unwrap_err();
            assert!(
                matches!(error, Refusal::NotFound { .. }),
                "{wanted}: {error}"
            );
        }
        let error = choose(all.clone(), Some("x\nforged")).unwrap_err();
        assert!(error.to_string().contains("no session xforged"), "{error}");
        let several = choose(all.clone(), None).unwrap_err();
        assert_eq!(
            several.to_string(),
            "please specify a session, you have :7101, :7102"
        );
        let only = choose(vec![all[0].clone(), all[2].clone()], None).unwrap();
        assert_eq!(only.to_string(), "tcp://s1:14501");
        assert!(matches!(choose(Vec::new(), None), Err(Refusal::NoSession)));
    }

    #[test]
    fn each_listed_name_selects_one_session() {
        let with_password =
            |url| Described::new(Session::At(SessionUrl::parse(url).unwrap()), None);
        let mut all = vec![
            session("tcp://s1:14501/", ":100", "blue"),
            session("tcp://s2:14501/", ":100", "blue"),
            session("tcp://s2:14502/", ":100", "red"),
            session("tcp://s2:14503/", ":7", "red"),
            with_password("tcp://s3:14501/"),
            with_password("/run/xpra/s1-50"),
        ];
        for described in all.iter_mut().take(4) {
            described.uuid = described.session.to_string().replace(['/', ':'], "");
        }
        let Err(Refusal::Several(listed)) = choose(all.clone(), None) else {
            panic!("one session was chosen");
        };
        assert_eq!(listed, ":7, s1-50, s1:100, s2:14501, s2:14502, s3:14501");
        let chosen = listed
            .split(", ")
            .map(|name| choose(all.clone(), Some(name)).unwrap());
        let chosen = std::collections::BTreeSet::from_iter(chosen.map(|it| it.to_string()));
        assert_eq!(chosen.len(), all.len());
    }

    #[test]
    fn recorded_description_is_read() {
        let (encoding, content) = content(recorded::ID_6);
        let parts = parts(encoding, &content).unwrap();
        let session = Session::At(SessionUrl::parse("tcp://s1/").unwrap());
        let session = Described::new(session, Some(parts[1]));
        assert!(
            !session.uuid.is_empty() && !session.display.is_empty(),
            "{session:?}"
        );
    }
}
