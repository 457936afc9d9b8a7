//! `x2gobroker-screen`: shows an X2Go session to a browser. A broker starts it through sshd, as the user.
//!
//! It takes the part of X2Go Client on the server itself, in two processes. The `owner` of a desktop starts or
//! resumes the session, and runs nxproxy on the display of a private VNC server. A `connection` carries VNC, sound and
//! files for one browser, see [`proto::screen`]. The owner outlives its connections by some seconds, so that a
//! reload starts and resumes nothing. The session of a single application also has a `supervisor`, which decides when it ends.

mod applications;
mod clipboard;
mod commands;
mod connection;
mod crash;
mod files;
mod frames;
mod idle;
mod input;
mod keymap;
mod link;
mod login;
mod openbox;
mod opus;
mod owner;
mod presentation;
mod previous_release;
mod processes;
mod proxy;
mod published;
mod recorder;
mod relay;
mod runtime_dir;
#[cfg(test)]
#[path = "../../../tests/page/samples.rs"]
mod samples;
mod screen_lock;
mod session;
mod session_id;
mod sound;
mod startup;
mod supervised_command;
mod supervisor;
mod umask;
mod viewer;
mod vnc_server;
mod window;
mod window_list;
mod workarounds;
mod x11;

use std::ffi::OsString;
use std::process::ExitCode;

use clap::Parser;
use proto::SessionId;

use workarounds::{defer, drawing, focus, hook, screen_saver, start};

/// Connect an X2Go session to a browser. Brokers start this program over SSH; it is not intended to
/// be run manually.
#[derive(Debug, Parser)]
#[command(name = NAME, version = runtime::version())]
#[group(multiple = false)]
struct Options {
    /// Run as the owner of a desktop. The program starts itself with this option.
    #[arg(long)]
    own: bool,
    /// Run a program, and wait until it has ended and its session has no windows. An application's session runs this.
    #[arg(long, value_name = "COMMAND", num_args = 1.., allow_hyphen_values = true)]
    supervise: Option<Vec<OsString>>,
    /// Print a command of X2Go Client with the supervisor, if its session should have one. The script client-commands uses this option.
    #[arg(long, value_name = "COMMAND", allow_hyphen_values = true)]
    add_supervisor: Option<String>,
    /// Wait until a session that is being started or resumed accepts a client. A hook of x2goserver uses this option.
    #[arg(long, value_name = "SESSION", value_parser = SessionId::parse)]
    wake: Option<SessionId>,
    /// Print a line when this x2gostartagent may start its session, and keep its turn until it ends.
    #[arg(long, value_name = "PID")]
    hold_turn: Option<u32>,
    /// Wait until x2goserver has finished with the suspension of a session. The hook also uses this option.
    #[arg(long, value_name = "SESSION", value_parser = SessionId::parse)]
    await_cleaner: Option<SessionId>,
    /// Stop x2gocleansessions from suspending a session that was just resumed. The hook also uses this option.
    #[arg(long, value_name = "SESSION", value_parser = SessionId::parse)]
    keep_resumed: Option<SessionId>,
    /// Keep a session of KDrive from drawing until it is suspended. The hook also uses this option.
    #[arg(long, value_name = "SESSION", value_parser = SessionId::parse)]
    stop_drawing: Option<SessionId>,
    /// Keep a resume from waiting for its keyboard layout. The hook also uses this option.
    #[arg(long, value_name = "SESSION", value_parser = SessionId::parse)]
    defer_keymap: Option<SessionId>,
    /// Keep a resume from using the setting that can crash x2goagent. The hook also uses this option.
    #[arg(long, value_name = "SESSION", value_parser = SessionId::parse)]
    raise_defer_level: Option<SessionId>,
    /// Store a session's cookie for the current host name, if it is missing. The hook also uses this option.
    #[arg(long, value_name = "SESSION", value_parser = SessionId::parse)]
    restore_cookie: Option<SessionId>,
    /// Give the input focus back to the active window after a resume. The hook also uses this option.
    #[arg(long, value_name = "SESSION", value_parser = SessionId::parse)]
    restore_focus: Option<SessionId>,
    /// Remove x2goagent's logo when a new desktop has its first window. The hook also uses this option.
    #[arg(long, value_name = "SESSION", value_parser = SessionId::parse)]
    remove_splash: Option<SessionId>,
    /// For two minutes, keep a screen saver's stopped animation from blocking this session's display.
    #[arg(long, value_name = "SESSION", value_parser = SessionId::parse)]
    continue_animation: Option<SessionId>,
    /// Run the sound server of a session. The program starts itself with this option.
    #[arg(long, value_name = "SESSION", value_parser = SessionId::parse)]
    serve_sound: Option<SessionId>,
    /// Print where a session's programs find PipeWire. /etc/profile.d/x2gobroker.sh uses this option.
    #[arg(long, value_name = "SESSION", value_parser = SessionId::parse)]
    pipewire_remote: Option<SessionId>,
    /// Print the milliseconds since the last input or file transfer at a display. The agent uses this option for its idle limit.
    #[arg(long, value_name = "DISPLAY")]
    idle_time: Option<String>,
    /// Print a position for a window at this display that is away from the pointer. The script show-message uses this option.
    #[arg(long, value_name = "DISPLAY")]
    avoid_pointer: Option<String>,
    /// Print "crashed" if a session's X server has crashed, end what is left of it, and free its display. The agent uses this option.
    #[arg(long, value_name = "SESSION", value_parser = SessionId::parse)]
    check_crash: Option<SessionId>,
    /// Check that a sound server for browsers starts on this host, and print its log if it does not.
    #[arg(long)]
    check_sound: bool,
}

fn main() -> ExitCode {
    let ended = match Options::parse() {
        Options {
            wake: Some(session),
            ..
        } => runtime::process::block_on(hook::wake(&session)),
        Options {
            hold_turn: Some(script),
            ..
        } => runtime::process::block_on(start::hold_turn(script)),
        Options {
            await_cleaner: Some(session),
            ..
        } => runtime::process::block_on(hook::await_cleaner(&session)),
        Options {
            keep_resumed: Some(session),
            ..
        } => runtime::process::block_on(hook::keep_resumed(&session)),
        Options {
            stop_drawing: Some(session),
            ..
        } => runtime::process::block_on(drawing::stop_until_suspended(&session)),
        Options {
            raise_defer_level: Some(session),
            ..
        } => defer::raise_level(&session),
        Options {
            restore_cookie: Some(session),
            ..
        } => runtime::process::block_on(hook::restore_cookie(&session)),
        Options {
            restore_focus: Some(session),
            ..
        } => focus::restore(&session),
        Options {
            remove_splash: Some(session),
            ..
        } => startup::remove_splash_of(&session),
        Options {
            continue_animation: Some(session),
            ..
        } => runtime::process::block_on(screen_saver::continue_animation(&session)),
        Options {
            serve_sound: Some(session),
            ..
        } => runtime::process::block_on(sound::serve(&session, session::agent_of(&session))),
        Options {
            pipewire_remote: Some(session),
            ..
        } => return runtime::process::finish(NAME, sound::pipewire_remote(&session)),
        Options {
            check_sound: true, ..
        } => runtime::process::block_on(sound::check()),
        Options {
            defer_keymap: Some(session),
            ..
        } => runtime::process::block_on(hook::defer_keymap(&session)),
        Options {
            idle_time: Some(display),
            ..
        } => return runtime::process::finish(NAME, idle::time(display)),
        Options {
            avoid_pointer: Some(display),
            ..
        } => return runtime::process::finish(NAME, idle::position_away_from_pointer(display)),
        Options {
            check_crash: Some(session),
            ..
        } => return runtime::process::finish(NAME, Ok(crash::clean_up(&session))),
        Options {
            supervise: Some(command),
            ..
        } => supervisor::run(&command),
        Options {
            add_supervisor: Some(command),
            ..
        } => return runtime::process::finish(NAME, supervised_command::for_x2go_client(&command)),
        Options { own: true, .. } => runtime::process::run(owner::run),
        Options { own: false, .. } => runtime::process::run(connection::run),
    };
    runtime::process::finish(NAME, ended.map(|()| String::new()))
}

const NAME: &str = "x2gobroker-screen";

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::{NAME, Options};

    #[test]
    fn all_arguments_of_a_supervised_program_are_its_own() {
        let command = ["editor", "--help", "--own", "-V", "--", "--supervise", "a"];
        let options = Options::try_parse_from([NAME, "--supervise"].iter().chain(&command));
        assert_eq!(options.unwrap().supervise.unwrap(), command);
    }
}
