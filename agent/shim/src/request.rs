//! Parser of the program's requests.
//!
//! This is the only module that reads input from the caller. It makes no system calls.

mod command;
mod key_line;
mod operand;

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::path::PathBuf;

use crate::Refusal;
pub use key_line::KeyLine;
pub use operand::{Display, KeyFile, Message, SessionId, UserName};

/// A parsed command line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// Answers OK. The user need not exist.
    Ping,
    /// Lists the tasks that this server supports.
    AvailableTasks,
    /// Prints the load of this server.
    CheckLoad,
    /// Prints the state of each folder, as the caller sees it. x2gobroker does not have this task.
    CheckFolders(Vec<PathBuf>),
    /// Starts and stops a sound server for browsers, as the caller. x2gobroker does not have this task.
    CheckSound,
    /// Does a task as a user of this server.
    AsUser(UserName, Task),
}

/// A task that runs as the target user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Task {
    /// Lists the user's sessions.
    ListSessions,
    /// Lists the desktops that the user may watch. x2gobroker does not have this task.
    ListDesktops,
    /// Prints each server's share of all sessions.
    FindBusyServers,
    /// Lists the servers of the session database.
    GetServers,
    /// Suspends a session of the user.
    SuspendSession(SessionId),
    /// Ends a session of the user.
    TerminateSession(SessionId),
    /// Kills the processes of a session of the user that hangs. x2gobroker does not have this task.
    KillSession(SessionId),
    /// Prints whether a session of the user has crashed, and frees its display. x2gobroker does not have this task.
    CheckCrash(SessionId),
    /// Prints the locales of a session of the user, the preferred one first. x2gobroker does not have this task.
    ListLocales(SessionId),
    /// Has x2goserver record that a session has suspended itself.
    RecordSuspension(SessionId),
    /// Ends an xpra session of the user. x2gobroker does not have this task.
    TerminateXpra(Display),
    /// Shows a text in a session of the user. x2gobroker does not have this task.
    ShowMessage(SessionId, Message),
    /// Closes what [`Self::ShowMessage`] has shown. x2gobroker does not have this task.
    CloseMessage(SessionId, Message),
    /// Prints the milliseconds since the last input at a display of the user. x2gobroker does not have this task.
    IdleTime(Display),
    /// Adds a line to the user's authorized-keys file.
    AddKey(KeyLine, KeyFile),
    /// Removes exactly this line from the user's authorized-keys file.
    RemoveKey(KeyLine, KeyFile),
    /// Lists the displays of the user's xpra sessions. x2gobroker does not have this task.
    ListXpra,
    /// Connects to an xpra session of the user, and passes the connection to the caller through the
    /// Unix socket that is its standard input. x2gobroker does not have this task.
    ConnectXpra(Display),
    /// Starts an xpra session of the user with these programs. xpra splits each line into words, and
    /// uses no shell. The agent decides who may start sessions. A check here would protect nothing,
    /// because the agent can also add keys for each user. x2gobroker does not have this task.
    StartXpra(Display, Vec<Message>),
    /// Like [`Self::StartXpra`], as a login of the user with PAM and logind.
    StartXpraLogin(Display, Vec<Message>),
    /// Prints when the user's account expires, as chage(1) tells each user. x2gobroker does not have this task.
    CheckAccount,
    /// Prints the state of the user's home. x2gobroker does not have this task.
    CheckHome,
    /// Prints which of the user's files would stop a login.
    CheckFiles,
    /// Prints whether the user's login files let a command of X2Go Client run.
    CheckLogin,
    /// Prints whether the user has a password for x2goserver's PostgreSQL database.
    CheckPgsqlpass,
    /// Opens and closes a PAM session of sshd, which may create the home, and prints the state of that. x2gobroker does
    /// not have this task.
    CreateHome,
    /// An unknown task name. Prints nothing and succeeds if the user exists, as x2gobroker does.
    Unknown,
}

impl Request {
    /// Parses the operands of the program. Without operands, as in a forced command of sshd,
    /// parses `ssh_command`, the command that the SSH client requested.
    pub fn read(operands: &[&OsStr], ssh_command: Option<&OsStr>) -> Result<Self, Refusal> {
        if operands.is_empty()
            && let Some(text) = ssh_command
        {
            let words = command::operands(text.as_bytes())?;
            let operands: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
            return Self::parse(&operands);
        }
        let operands: Vec<&[u8]> = operands.iter().map(|word| word.as_bytes()).collect();
        Self::parse(&operands)
    }

    /// Parses `USER TASK [ARGS]`.
    pub fn parse(operands: &[&[u8]]) -> Result<Self, Refusal> {
        let (user, task, rest) = match operands {
            [user, task, rest @ ..] => (UserName::parse(user)?, *task, rest),
            _ => return Err(Refusal::invalid("usage: x2gobroker-agent USER TASK [ARGS]")),
        };
        let request = match task {
            b"ping" => without_operands(Self::Ping, rest)?,
            b"availabletasks" => without_operands(Self::AvailableTasks, rest)?,
            b"checkload" => without_operands(Self::CheckLoad, rest)?,
            b"checksound" => without_operands(Self::CheckSound, rest)?,
            b"checkfolders" => Self::CheckFolders(folders(rest)?),
            _ => {
                let task = Task::parse(&user, task, rest)?;
                Self::AsUser(user, task)
            }
        };
        Ok(request)
    }
}

impl Task {
    fn parse(user: &UserName, name: &[u8], rest: &[&[u8]]) -> Result<Self, Refusal> {
        match name {
            b"listsessions" => without_operands(Self::ListSessions, rest),
            b"listdesktops" => without_operands(Self::ListDesktops, rest),
            // x2gobroker has two names for it.
            b"findbusyservers" | b"findbusyservers_by_sessionstats" => {
                without_operands(Self::FindBusyServers, rest)
            }
            b"getservers" => without_operands(Self::GetServers, rest),
            b"suspendsession" => {
                let [id] = exactly(rest)?;
                Ok(Self::SuspendSession(SessionId::parse(user, id)?))
            }
            b"terminatesession" => {
                let [id] = exactly(rest)?;
                match Display::of_xpra(id) {
                    Some(display) => Ok(Self::TerminateXpra(display)),
                    None => Ok(Self::TerminateSession(SessionId::parse(user, id)?)),
                }
            }
            b"killsession" => {
                let [id] = exactly(rest)?;
                Ok(Self::KillSession(SessionId::parse(user, id)?))
            }
            b"checkcrash" => {
                let [id] = exactly(rest)?;
                Ok(Self::CheckCrash(SessionId::parse(user, id)?))
            }
            b"listlocales" => {
                let [id] = exactly(rest)?;
                Ok(Self::ListLocales(SessionId::parse(user, id)?))
            }
            b"recordsuspension" => {
                let [id] = exactly(rest)?;
                Ok(Self::RecordSuspension(SessionId::parse(user, id)?))
            }
            b"showmessage" => with_message(Self::ShowMessage, user, rest),
            b"closemessage" => with_message(Self::CloseMessage, user, rest),
            b"idletime" => {
                let [display] = exactly(rest)?;
                Ok(Self::IdleTime(Display::parse(display)?))
            }
            b"addauthkey" => {
                let [line, file] = exactly(rest)?;
                Ok(Self::AddKey(KeyLine::parse(line)?, KeyFile::parse(file)?))
            }
            b"delauthkey" => {
                let [line, file] = exactly(rest)?;
                Ok(Self::RemoveKey(
                    KeyLine::parse(line)?,
                    KeyFile::parse(file)?,
                ))
            }
            b"listxpra" => without_operands(Self::ListXpra, rest),
            b"connectxpra" => {
                let [display] = exactly(rest)?;
                Ok(Self::ConnectXpra(Display::parse(display)?))
            }
            b"startxpra" => new_session(Self::StartXpra, rest),
            b"startxpralogin" => new_session(Self::StartXpraLogin, rest),
            b"checkaccount" => without_operands(Self::CheckAccount, rest),
            b"checkfiles" => without_operands(Self::CheckFiles, rest),
            b"checklogin" => without_operands(Self::CheckLogin, rest),
            b"checkhome" => without_operands(Self::CheckHome, rest),
            b"checkpgsqlpass" => without_operands(Self::CheckPgsqlpass, rest),
            b"createhome" => without_operands(Self::CreateHome, rest),
            _ => Ok(Self::Unknown),
        }
    }
}

fn folders(rest: &[&[u8]]) -> Result<Vec<PathBuf>, Refusal> {
    let folder = |path: &&[u8]| {
        if path.starts_with(b"/") && !path.contains(&0) {
            Ok(OsStr::from_bytes(path).into())
        } else {
            Err(Refusal::invalid("a folder must have an absolute path"))
        }
    };
    rest.iter().map(folder).collect()
}

/// Parses the operands of a task about a message.
fn with_message(
    task: fn(SessionId, Message) -> Task,
    user: &UserName,
    rest: &[&[u8]],
) -> Result<Task, Refusal> {
    let [id, text] = exactly(rest)?;
    Ok(task(SessionId::parse(user, id)?, Message::parse(text)?))
}

/// Parses the operands of a task that starts an xpra session.
fn new_session(task: fn(Display, Vec<Message>) -> Task, rest: &[&[u8]]) -> Result<Task, Refusal> {
    let (display, commands) = rest.split_first().ok_or_else(too_few)?;
    let display = Display::parse(display)?;
    let commands: Result<_, _> = commands
        .iter()
        .map(|command| Message::parse(command))
        .collect();
    Ok(task(display, commands?))
}

/// Returns `task` if there are no operands, since it has none.
fn without_operands<T>(task: T, rest: &[&[u8]]) -> Result<T, Refusal> {
    let [] = exactly(rest)?;
    Ok(task)
}

/// Returns the operands of a task that has `N` of them.
fn exactly<'a, const N: usize>(rest: &[&'a [u8]]) -> Result<[&'a [u8]; N], Refusal> {
    <[&[u8]; N]>::try_from(rest).map_err(|_mismatch| {
        if rest.len() < N {
            too_few()
        } else {
            Refusal::invalid("too many operands for this task")
        }
    })
}

fn too_few() -> Refusal {
    Refusal::invalid("too few operands for this task")
}

#[cfg(test)]
mod tests;
