//! Command line options of x2gobroker-ssh.
//!
//! Clients send more options than the daemon needs, and newer ones add others, such as `--os` of X2Go
//! Client 4.1.2.3. Unknown options in a request are ignored.

use std::fmt;
use std::iter::Peekable;

use clap::error::ErrorKind;
use clap::{CommandFactory as _, Parser};
use proto::Secret;

use crate::cli::options::{DaemonOptions, SourceOptions};
use crate::frontend::ssh::message::LocalRequest;
use crate::requests::request::EventFields;

/// Send a request to the local X2Go session broker.
///
/// X2Go clients run this program over SSH, using the broker URL
/// ssh://USER@HOST:PORT/usr/bin/x2gobroker-ssh.
///
/// The request is made on behalf of the calling user, who must be a member of the socket's group
/// (x2gobroker-users by default). No further password is required. Only the broker's own account
/// can send requests on behalf of other users. Unknown options in client requests are ignored.
#[derive(Clone, Parser)]
#[command(
    name = "x2gobroker-ssh",
    version = runtime::version(),
    after_help = AFTER_HELP,
    infer_long_args = true,
    args_override_self = true
)]
pub struct Options {
    /// Task to perform: listsessions, selectsession, setpass, testcon or clientevent.
    #[arg(long, value_name = "TASK", allow_hyphen_values = true)]
    task: Option<String>,
    /// User name on the broker.
    #[arg(long, value_name = "USER", allow_hyphen_values = true)]
    user: Option<String>,
    /// Account name on the X2Go servers.
    #[arg(long, value_name = "USER", allow_hyphen_values = true)]
    login: Option<String>,
    /// AUTHID from the previous response.
    #[arg(
        long,
        visible_aliases = ["auth-id", "auth-cookie", "next-authid"],
        value_name = "AUTHID",
        allow_hyphen_values = true
    )]
    authid: Option<String>,
    /// Session profile ID, or the session ID of an event.
    #[arg(
        long,
        visible_alias = "profile-id",
        value_name = "ID",
        allow_hyphen_values = true
    )]
    sid: Option<String>,
    /// Backend to use instead of the default backend.
    #[arg(long, value_name = "BACKEND", allow_hyphen_values = true)]
    backend: Option<String>,
    /// New password for the setpass task. Specify - to read it from standard input, because other
    /// users on this host can see command-line arguments.
    #[arg(long, value_name = "PASSWORD", allow_hyphen_values = true)]
    newpass: Option<String>,
    /// Session event to report with the clientevent task.
    #[arg(long, value_name = "EVENT", allow_hyphen_values = true)]
    event: Option<String>,
    /// X2Go server on which the event occurred.
    #[arg(long, value_name = "SERVER", allow_hyphen_values = true)]
    server: Option<String>,
    /// Session command to report with the event.
    #[arg(long, value_name = "COMMAND", allow_hyphen_values = true)]
    cmd: Option<String>,
    /// Time since the client connected to the session, in seconds.
    #[arg(long, value_name = "SECONDS", allow_hyphen_values = true)]
    elapsed: Option<String>,
    /// Path of the broker's socket [default: /run/x2gobroker-ssh/socket].
    #[arg(long, value_name = "FILE")]
    pub(super) socket: Option<String>,

    #[command(flatten, next_help_heading = "Ignored broker options")]
    pub(in crate::cli) sources: SourceOptions,
    #[command(flatten, next_help_heading = "Ignored broker options")]
    pub(in crate::cli) daemon: DaemonOptions,
}

impl Options {
    /// Parses the arguments, without the program name. The last one wins if an option is repeated.
    /// Unknown options are errors only without a task or an event.
    pub(in crate::cli) fn read(args: &[String]) -> Result<Self, clap::Error> {
        let (known, unknown) = without_unknown(args);
        let options = Self::try_parse_from(known)?;
        match unknown {
            Some(name) if !options.has_task_or_event() => {
                Err(error(&format!("unknown option --{name}")))
            }
            _ => Ok(options),
        }
    }

    /// Whether one of these options is set, even if it is empty.
    pub(super) fn has_task_or_event(&self) -> bool {
        self.task.is_some() || self.event.is_some()
    }

    /// Whether there is a task to request.
    pub(super) fn has_task(&self) -> bool {
        self.task.as_ref().is_some_and(|task| !task.is_empty())
    }

    /// Creates the request to the daemon.
    pub fn request(&self, client_address: &str) -> LocalRequest {
        let text = |option: &Option<String>| option.clone().unwrap_or_default();
        LocalRequest {
            task: text(&self.task),
            user: text(&self.user),
            login: text(&self.login),
            authid: Secret::new(text(&self.authid)),
            sid: text(&self.sid),
            backend: text(&self.backend),
            client_address: client_address.to_owned(),
            new_password: Secret::new(text(&self.newpass)),
            event: EventFields {
                event: text(&self.event),
                server: text(&self.server),
                command: text(&self.cmd),
                elapsed: text(&self.elapsed),
            },
        }
    }
}

/// Omits the values, which may include an AUTHID or a password.
impl fmt::Debug for Options {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Options").finish_non_exhaustive()
    }
}

/// Returns an error about the command line.
pub(super) fn error(text: &str) -> clap::Error {
    Options::command().error(ErrorKind::InvalidValue, text)
}

/// Returns the arguments with the program name but without unknown options and their values, and the
/// name of the last such option.
fn without_unknown(args: &[String]) -> (Vec<String>, Option<&str>) {
    let command = Options::command();
    let mut known = vec!["x2gobroker-ssh".to_owned()];
    let mut unknown = None;
    let mut args = args.iter().map(String::as_str).peekable();
    while let Some(arg) = args.next() {
        let Some(long) = arg.strip_prefix("--").filter(|long| !long.is_empty()) else {
            known.push(arg.to_owned());
            continue;
        };
        // A value follows after `=`, or as the next argument.
        let (name, has_equals_sign) = match long.split_once('=') {
            Some((name, _value)) => (name, true),
            None => (long, false),
        };
        let value_may_follow = args.peek().is_some_and(|next| !next.starts_with("--"));
        // As in clap, names can be abbreviated.
        let option = command.get_arguments().find(|option| {
            let names = option.get_long_and_visible_aliases().unwrap_or_default();
            names.iter().any(|full| full.starts_with(name))
        });
        let is_known = match name {
            "help" => true,
            // With a value, it is the version of the client.
            "version" => !has_equals_sign && !value_may_follow,
            _ => option.is_some(),
        };
        if !is_known {
            unknown = Some(name);
            if !has_equals_sign && value_may_follow {
                args.next();
            }
            continue;
        }
        known.push(arg.to_owned());
        if has_equals_sign {
            continue;
        }
        if matches!(name, "user" | "login") {
            known.push(account_name(&mut args));
        } else if option.is_some_and(|option| option.get_action().takes_values()) {
            known.extend(args.next().map(str::to_owned));
        }
    }
    (known, unknown)
}

/// Takes the words of a name, which may be none. X2Go Client does not quote names with spaces.
fn account_name<'a>(args: &mut Peekable<impl Iterator<Item = &'a str>>) -> String {
    let mut name = String::new();
    if let Some(word) = args.next_if(|next| !next.starts_with("--")) {
        name += word;
    }
    // After the first word, a hyphen begins a short option.
    while let Some(word) = args.next_if(|next| !next.starts_with('-')) {
        name += " ";
        name += word;
    }
    name
}

const AFTER_HELP: &str = "\
The client address is taken from the user's session in systemd-logind. That needs pam_systemd in \
sshd's PAM service, and sshd's default UseDNS no. Otherwise, the address is unknown: it is in no \
allowed network, and in every denied one. Only the broker's own account can name an address, in \
SSH_CLIENT or SSH_CONNECTION.

After a password change or `x2gobrokerctl end-logins`, requests over older SSH connections are refused.

When \
x2gobroker-ssh is a forced command (command=\"/usr/bin/x2gobroker-ssh\" in authorized_keys, or \
ForceCommand), it reads the client's command from SSH_ORIGINAL_COMMAND. That command must invoke \
x2gobroker-ssh, and is never passed to a shell. Options on the command line override the \
client's options.

Exit codes:
  0    The broker responded. If access is denied or the backend is disabled, stdout is empty.
  1    The backend does not exist, or the broker's version is incompatible.
  2    The command line is invalid.
  69   The broker is not running, or is cut off from the farm.
  75   The broker is busy or did not respond.
  126  The user is not in the required group, or is otherwise not allowed to use the broker.
  254  No task was specified.";

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::Options;

    fn read(line: &str) -> Result<Options, String> {
        let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
        Options::read(&words).map_err(|error| error.to_string())
    }

    #[test]
    fn values_can_look_like_options_and_the_last_one_wins() {
        let options =
            read("--task x --task --user --user=a=b --prof p --auth-cookie c -di").unwrap();
        let request = options.request("10.77.0.20");
        let texts = [
            request.task,
            request.user,
            request.sid,
            request.client_address,
        ];
        assert_eq!(texts, ["--user", "a=b", "p", "10.77.0.20"]);
        assert_eq!(request.authid.expose(), "c");
    }

    #[test]
    fn invalid_options_are_rejected() {
        for (line, text) in [
            ("--os=y --bogus x", "unknown option --bogus"),
            ("--task t x", "unexpected argument 'x'"),
            ("-x", "unexpected argument '-x'"),
            ("--task", "a value is required"),
        ] {
            let error = read(line).unwrap_err();
            assert!(error.contains(text), "{line}: {error}");
        }
    }

    #[test]
    fn unknown_options_of_newer_clients_are_ignored() {
        // X2Go Client 4.1.2.3 ends each event with --version and --os.
        let line =
            "--task clientevent --version 4.1.2.3 --os linux --sid s --quiet --fresh=1 --event e";
        let request = read(line).unwrap().request("");
        assert_eq!([request.sid, request.event.event], ["s", "e"]);
    }

    #[test]
    fn names_can_be_empty_or_contain_spaces() {
        for (line, user) in [
            ("--user --task t --login ann lee", ""),
            ("--user ann lee --task t --login ann lee", "ann lee"),
        ] {
            let request = read(line).unwrap().request("");
            assert_eq!([&*request.user, &request.login], [user, "ann lee"]);
        }
    }

    proptest! {
        #[test]
        fn arbitrary_values_round_trip(values in proptest::array::uniform3("\\PC{0,20}")) {
            let [user, sid, newpass] = values;
            let args = ["--user", &user, "--sid", &sid, "--newpass", &newpass].map(str::to_owned);
            let request = Options::read(&args).unwrap().request("");
            prop_assert_eq!([&request.user, &request.sid], [&user, &sid]);
            prop_assert_eq!(request.new_password.expose(), newpass);
        }

        #[test]
        fn arbitrary_arguments_do_not_panic(args in proptest::collection::vec("-{0,3}[a-zA-Z=]{0,6}", 0..8)) {
            let _ = Options::read(&args);
        }
    }
}
