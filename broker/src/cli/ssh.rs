//! `x2gobroker-ssh`, and `x2gobroker` in SSH mode: sends one client request to the daemon on this
//! host, and prints the answer.
//!
//! sshd starts this program with the account of the user, without further privileges. The daemon
//! gets the identity of the user from the kernel. The program reads only those environment
//! variables that sshd sets.

mod ask;
mod failure;
mod options;
mod original_command;

use std::ffi::OsString;
use std::io::{self, Read, Write};
use std::path::Path;
use std::process::ExitCode;

use clap::CommandFactory as _;
use nix::unistd::{User, geteuid};
use proto::Secret;
use zeroize::Zeroizing;

pub use options::Options;
pub use original_command::Frame;
use original_command::Requested;

use crate::auth::LONGEST_PASSWORD;
use crate::config::SSH_SOCKET;
use crate::frontend::ssh::message::LocalAnswer;
use failure::{ANSWERED, FAILED, Failure, NO_TASK, NOT_ALLOWED, REFUSED, TRY_AGAIN, WRONG_OPTIONS};

#[derive(Clone, Debug)]
pub enum Command {
    /// Answer the first command of X2Go Client, which checks that the SSH login works.
    Greeting,
    /// Answer the first command of X2Go Client with Kerberos.
    PrintAccount(Frame),
    /// Send a request to the daemon, if there is a task.
    Ask {
        options: Box<Options>,
        /// The lines around the answer, if the client expects them.
        frame: Option<Frame>,
    },
}

impl Command {
    /// Parses the command line. If it names no task and no event, the options of the client's own
    /// command in `SSH_ORIGINAL_COMMAND` are added. Clients can't request another program.
    pub fn read(args: &[String], original: Option<&str>) -> Result<Self, clap::Error> {
        let args = before_dashes(args);
        let options = Options::read(args)?;
        match original {
            Some(original) if !options.has_task_or_event() => Self::read_original(original, args),
            _ => Ok(Self::Ask {
                options: Box::new(options),
                frame: None,
            }),
        }
    }

    /// Parses the client's own command. `args` are the options of the administrator.
    fn read_original(original: &str, args: &[String]) -> Result<Self, clap::Error> {
        match original_command::parse(original) {
            None => Err(options::error("only the session broker can be run here")),
            Some(Requested::Greeting) => Ok(Self::Greeting),
            Some(Requested::AccountName(frame)) => Ok(Self::PrintAccount(frame)),
            Some(Requested::Broker(client_args, frame)) => {
                let client_args = before_dashes(&client_args);
                if Options::read(client_args)?.socket.is_some() {
                    return Err(options::error("clients can't set the socket"));
                }
                // The last option counts, so those of the administrator follow.
                let options = Options::read(&[client_args, args].concat())?;
                Ok(Self::Ask {
                    options: Box::new(options),
                    frame,
                })
            }
        }
    }
}

/// Returns the arguments before `--`. x2gobroker 0.0.4.3 ignores the others, too.
pub(super) fn before_dashes(args: &[String]) -> &[String] {
    args.split(|arg| arg == "--").next().unwrap_or_default()
}

/// Returns the arguments of this process, without the program name.
pub(super) fn args() -> Result<Vec<String>, OsString> {
    std::env::args_os()
        .skip(1)
        .map(OsString::into_string)
        .collect()
}

/// Runs `x2gobroker-ssh`, or `x2gobroker` in SSH mode.
pub fn ssh() -> ExitCode {
    let original = std::env::var_os("SSH_ORIGINAL_COMMAND")
        .map(OsString::into_string)
        .transpose();
    let command = match (args(), original) {
        (Ok(args), Ok(original)) => Command::read(&args, original.as_deref()),
        (Err(_), _) | (_, Err(_)) => Err(options::error("the arguments are not UTF-8")),
    };
    match command {
        Ok(command) => perform(command, &client_address()).print(),
        Err(error) => error.exit(),
    }
}

/// Returns the address of the client, which is the first word in both variables; see sshd(8).
fn client_address() -> String {
    std::env::var("SSH_CLIENT")
        .or_else(|_| std::env::var("SSH_CONNECTION"))
        .unwrap_or_default()
        .split(' ')
        .next()
        .unwrap_or_default()
        .to_owned()
}

/// The output and exit code of this program.
#[derive(Default)]
struct Output {
    stdout: String,
    stderr: String,
    code: u8,
}

impl Output {
    /// Creates an output with this message for the user; without one if it is empty.
    fn with_message(message: &str, code: u8) -> Self {
        let stderr = match message {
            "" => String::new(),
            message => format!("{PROGRAM}: {message}\n"),
        };
        Self {
            stdout: String::new(),
            stderr,
            code,
        }
    }

    fn print(self) -> ExitCode {
        // There is no other way to report an error.
        let _ = io::stderr().write_all(self.stderr.as_bytes());
        let mut out = io::stdout();
        let printed = out
            .write_all(self.stdout.as_bytes())
            .and_then(|()| out.flush());
        match printed {
            Ok(()) => ExitCode::from(self.code),
            Err(_closed) => ExitCode::FAILURE,
        }
    }
}

fn perform(command: Command, client_address: &str) -> Output {
    match command {
        Command::Greeting => Output {
            stdout: "LOGIN OK\n".to_owned(),
            ..Output::default()
        },
        Command::PrintAccount(frame) => match User::from_uid(geteuid()) {
            Ok(Some(account)) => Output {
                stdout: framed(&frame, &format!("{}\n", account.name)),
                ..Output::default()
            },
            Ok(None) | Err(_) => Output::with_message("your account has no name", FAILED),
        },
        Command::Ask { options, .. } if !options.has_task_or_event() => {
            let usage = Options::command().render_usage();
            Output {
                stdout: format!("\n{usage}\nNo task specified, doing nothing...\n\n"),
                code: NO_TASK,
                ..Output::default()
            }
        }
        // As in x2gobroker 0.0.4.3, an event without a task has no effect.
        Command::Ask { options, .. } if !options.has_task() => Output::default(),
        Command::Ask { options, frame } => {
            let mut output = match ask(&options, client_address) {
                Ok(answer) => output_of(answer),
                Err(failure) => Output::with_message(&failure.message, failure.exit_code),
            };
            if let Some(frame) = frame {
                output.stdout = framed(&frame, &output.stdout);
            }
            output
        }
    }
}

/// Puts the lines of the frame around a text.
fn framed([begin, end]: &Frame, text: &str) -> String {
    format!("{begin}\n{text}{end}\n")
}

fn ask(options: &Options, client_address: &str) -> Result<LocalAnswer, Failure> {
    let mut request = options.request(client_address);
    if request.new_password.expose() == FROM_INPUT {
        request.new_password = read_new_password(io::stdin())?;
    }
    let socket = options.socket.as_deref().unwrap_or(SSH_SOCKET);
    ask::ask(Path::new(socket), &request)
}

/// Returns what this program prints for an answer of the daemon.
fn output_of(answer: LocalAnswer) -> Output {
    match answer {
        LocalAnswer::Answered { text, notice } => Output {
            // x2gobroker 0.0.4.3 also adds a line feed.
            stdout: format!("{}\n", text.expose()),
            ..Output::with_message(&notice, ANSWERED)
        },
        LocalAnswer::Refused { notice } if notice.is_empty() => {
            Output::with_message("access denied", REFUSED)
        }
        LocalAnswer::Refused { notice } => {
            Output::with_message(&format!("access denied; {notice}"), REFUSED)
        }
        LocalAnswer::BackendOff => Output::with_message("this backend is disabled", REFUSED),
        LocalAnswer::UnknownBackend => Output::with_message("there is no such backend", FAILED),
        LocalAnswer::NoAccount => Output::with_message(
            "your account is not allowed to use this session broker",
            NOT_ALLOWED,
        ),
        LocalAnswer::CutOff => Output::with_message(
            "the session broker on this host reaches no X2Go server, can't check logins, or its certificate has expired; use another broker",
            failure::UNAVAILABLE,
        ),
        LocalAnswer::Busy => {
            Output::with_message("the session broker is busy; try again", TRY_AGAIN)
        }
        LocalAnswer::Unavailable => Output::with_message(
            "the session broker is temporarily unavailable; try again",
            TRY_AGAIN,
        ),
    }
}

/// Reads the new password: one line.
fn read_new_password(input: impl Read) -> Result<Secret, Failure> {
    let failure = |why: String| Failure::new(why, WRONG_OPTIONS);
    // One more byte for the line feed, and one that shows that the password is too long.
    let most = LONGEST_PASSWORD + 2;
    let mut read = Zeroizing::new(Vec::with_capacity(most));
    input
        .take(most as u64)
        .read_to_end(&mut read)
        .map_err(|error| failure(format!("the new password can't be read: {error}")))?;
    let line = read.trim_suffix(b"\n");
    if line.len() > LONGEST_PASSWORD {
        let why = format!("the new password is longer than {LONGEST_PASSWORD} bytes");
        return Err(failure(why));
    }
    let line = std::str::from_utf8(line)
        .map_err(|error| failure(format!("the new password is not UTF-8: {error}")))?;
    Ok(Secret::new(line.to_owned()))
}

const PROGRAM: &str = "x2gobroker-ssh";

/// With this value, the new password is read from standard input. This keeps it out of the process
/// list, which all users on the host can read.
const FROM_INPUT: &str = "-";

#[cfg(test)]
mod tests;
