//! The ways into a broker, as their clients use them.

use tests::lab::{CLIENT_HOST, HostName, Lab};

use crate::mesh::program;

/// A front end that lets users in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Way {
    Plain,
    Json,
    Uccs,
    Ssh,
    UserPage,
    OperatorPage,
    Gateway,
}

/// What alice sends.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sent<'a> {
    pub(super) password: &'a str,
    pub(super) authid: &'a str,
}

/// What stands for alice's password after a login: an AUTHID or a cookie.
#[derive(Clone, Debug)]
pub(super) struct Held(pub(super) String);

impl Way {
    /// In the order of the columns of the table.
    pub(super) const ALL: [Self; 7] = [
        Self::Plain,
        Self::Json,
        Self::Uccs,
        Self::Ssh,
        Self::UserPage,
        Self::OperatorPage,
        Self::Gateway,
    ];

    /// Its module in `broker/src/frontend`.
    pub(super) fn module(self) -> Option<&'static str> {
        Some(match self {
            Self::Plain => "plain",
            Self::Json => "json",
            Self::Uccs => "uccs",
            Self::Ssh => "ssh",
            Self::UserPage => "user_page",
            Self::OperatorPage => "operator_page",
            Self::Gateway => return None,
        })
    }

    /// Logs alice in. Returns what she holds then, if she is shown her profile, her session or the farm.
    pub(super) fn log_in(self, lab: &Lab, broker: HostName, sent: Sent<'_>) -> Option<Held> {
        let Sent { password, authid } = sent;
        let form = format!("task=listsessions&user=alice&password={password}&authid={authid}");
        let basic = format!("alice:{password}");
        let url = self.url(broker);
        let answer = match self {
            Self::Plain | Self::Json => curl(lab, &["-d", &form, &url]),
            Self::Uccs | Self::Gateway => curl(lab, &["-u", &basic, &url]),
            Self::Ssh => over_ssh(lab, broker, authid),
            Self::UserPage | Self::OperatorPage => {
                let answer = post_to_page(lab, &format!("{url}login"), &form);
                let cookie = Held(between(&answer, "Set-Cookie: ", ';')?.to_owned());
                return self.resume(lab, broker, &cookie);
            }
        };
        self.held_after(&answer)
    }

    /// Like [`Self::log_in`], with what an earlier login has left, and without a password.
    pub(super) fn resume(self, lab: &Lab, broker: HostName, held: &Held) -> Option<Held> {
        if let Self::UserPage | Self::OperatorPage = self {
            let page = curl(lab, &["-b", &held.0, &self.url(broker)]);
            return self.held_after(&page).map(|_| held.clone());
        }
        let sent = Sent {
            password: "",
            authid: &held.0,
        };
        self.log_in(lab, broker, sent)
    }

    fn url(self, broker: HostName) -> String {
        match self {
            Self::Plain | Self::Ssh => format!("http://{broker}:8080/plain/"),
            Self::Json => format!("http://{broker}:8080/json/"),
            Self::Uccs => format!("http://{broker}:8080/uccs/inifile/api/5"),
            Self::UserPage => format!("http://{broker}:8080/sessions/"),
            Self::OperatorPage => format!("https://{broker}:7469/"),
            Self::Gateway => format!("https://{broker}:14500/Sessions"),
        }
    }

    fn held_after(self, answer: &str) -> Option<Held> {
        let (sign, authid) = match self {
            Self::Plain | Self::Ssh => ("[farm]", between(answer, "AUTHID:", '\n')),
            Self::Json => ("\"farm\"", between(answer, "\"next-authid\": \"", '"')),
            Self::Uccs => ("Farm", None),
            Self::UserPage => ("xpra:50:", None),
            Self::OperatorPage => ("/server/s1", None),
            Self::Gateway => ("s1:50", None),
        };
        answer
            .contains(sign)
            .then(|| Held(authid.unwrap_or_default().trim().to_owned()))
    }
}

/// Posts a form as a browser does. Returns the head and the body of the answer.
fn post_to_page(lab: &Lab, url: &str, form: &str) -> String {
    curl(lab, &["-H", "Sec-Fetch-Site: same-origin", "-d", form, url])
}

/// Returns the head and the body of the answer; an empty text if there is none.
fn curl(lab: &Lab, arguments: &[&str]) -> String {
    let argv = [&["curl", "--silent", "--insecure", "--include"], arguments].concat();
    lab.exec(CLIENT_HOST, "alice", &argv).unwrap_or_default()
}

/// Runs the command of X2Go Client, as sshd does after its login.
fn over_ssh(lab: &Lab, broker: HostName, authid: &str) -> String {
    let program = program("x2gobroker-ssh");
    let mut argv = vec![program.as_str(), "--task", "listsessions"];
    if !authid.is_empty() {
        argv.extend(["--authid", authid]);
    }
    lab.exec(broker, "alice", &argv).unwrap_or_default()
}

fn between<'a>(text: &'a str, start: &str, end: char) -> Option<&'a str> {
    text.split_once(start)?.1.split(end).next()
}
