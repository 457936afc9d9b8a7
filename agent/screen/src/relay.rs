//! The threads that carry the picture, the keys, the sound and the files of one browser.

use std::fs::File;
use std::io::{self, Read, Write as _};
use std::os::fd::AsFd as _;
use std::os::unix::net::UnixStream;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread;

use anyhow::Result;
use proto::SessionId;
use proto::screen::{Keyboard, Report, ScreenRequest};
use serde::{Deserialize, Serialize};
use tokio::runtime::Handle;
use tokio::sync::watch;

use super::applications::Applications;
use super::clipboard::Clipboard;
use super::files::{self, Leftover};
use super::frames::{Channel, Output, VncReader};
use super::idle::TransferActivity;
use super::input::{self, Action};
use super::keymap::Keymap;
use super::link::Endpoints;
use super::recorder::{Codec, Recorder};
use super::screen_lock::{LockWatch, ScreenLock};
use super::session::allowed_clipboard;
use super::startup::StartupWatch;
use super::umask::desktop_umask;
use super::window::size_of;
use super::workarounds::long_copy::forget_last_copy;

/// The threads of a connection, which end with the process.
pub(super) struct Relay {
    /// Changes with each message of the browser, and closes with the connection.
    pub(super) heard: watch::Receiver<()>,
    _leftover: Leftover,
    _startup: StartupWatch,
}

/// The channels beside VNC.
struct Extras {
    endpoints: Endpoints,
    output: Output,
    echoes: SyncSender<Vec<u8>>,
    files: SyncSender<(Channel, Vec<u8>)>,
    recorder: Option<Recorder>,
    /// None for a desktop.
    applications: Option<Applications>,
    runtime: Handle,
}

/// What the page may use.
#[derive(Serialize)]
struct Capabilities {
    sound: bool,
    upload: bool,
    download: bool,
    folders: bool,
    paste: bool,
    copy: bool,
}

/// A message of the page on [`Channel::Control`].
#[derive(Deserialize)]
#[cfg_attr(test, derive(Serialize))]
#[serde(rename_all = "lowercase", tag = "do")]
enum ControlCommand {
    /// Without a codec, the sound stops.
    Listen {
        codec: Option<Codec>,
    },
    Layout {
        name: String,
    },
    Activate {
        window: u32,
    },
    /// With a position in the menu of published applications.
    Launch {
        entry: usize,
    },
}

impl Relay {
    /// Announces the session, and starts the threads. Blocks.
    pub(super) fn start(endpoints: Endpoints, mut request: ScreenRequest) -> Result<Self> {
        let session = SessionId::parse(&endpoints.session)?;
        request.clipboard = allowed_clipboard(&session, request.clipboard);
        let display = endpoints.display.clone();
        let mut keymap = Keymap::new(&display, &endpoints.screen.display)?;
        let clipboard = Clipboard::start(display.connect()?)?;
        if request.session.kind().is_kdrive() && request.clipboard.allows_copy {
            Clipboard::start(endpoints.screen.display.connect()?)?.mirror(display.connect()?)?;
        }
        let startup = StartupWatch::start(display.connect()?);
        let allows_paste = request.clipboard.allows_paste;
        let screen = endpoints.screen.display.connect()?;
        // The screen may have been made for another browser.
        let is_resized = size_of(&screen)? != request.size;
        let new_size = is_resized.then_some(request.size);
        let to_vnc = endpoints.screen.connect_vnc()?;
        let from_vnc = to_vnc.try_clone()?;
        // Unlike standard output, a file has no line buffer.
        let output = Output::new(File::from(io::stdout().as_fd().try_clone_to_owned()?));
        let leftover = Leftover::default();
        let lock = ScreenLock::default();
        let lock_watch = (!request.session.kind().is_rootless())
            .then(|| LockWatch::new(display.connect()?, lock.clone()))
            .transpose()?;
        if lock.is_locked() {
            output.send_plain(format!("{}\n", Report::Locked).as_bytes())?;
        }
        let page = output.clone();
        let activity = TransferActivity::new(display.connect()?)?;
        output.send_plain(format!("{}\n", Report::Frames(session)).as_bytes())?;
        let mut extras = Extras::start(endpoints, &request, &output, activity, &leftover, &lock)?;
        copy_picture(from_vnc, move |bytes| output.send(Channel::Vnc, bytes));
        let from_page = VncReader::new(io::stdin(), move |channel, content| {
            extras.receive(channel, content);
        });
        if let Some(lock_watch) = lock_watch {
            lock_watch.start(move |is_locked| report_lock(is_locked, &page));
        }
        let (hearing, heard) = watch::channel(());
        thread::spawn(move || {
            input::forward(from_page, to_vnc, new_size, &lock, |action| {
                hearing.send_replace(());
                // Without a change of the map, the keys of the layout still arrive.
                let _failed = match action {
                    Action::Key(keysym) => keymap.provide(keysym),
                    Action::Shortcut { modifiers, key } => keymap.press_in_session(&modifiers, key),
                    Action::Paste(text) if allows_paste => clipboard.set(text),
                    Action::Fetch => forget_last_copy(&screen),
                    Action::Paste(_) | Action::Other => Ok(()),
                };
            })
        });
        Ok(Self {
            heard,
            _leftover: leftover,
            _startup: startup,
        })
    }
}

impl Extras {
    fn start(
        endpoints: Endpoints,
        request: &ScreenRequest,
        output: &Output,
        activity: TransferActivity,
        leftover: &Leftover,
        lock: &ScreenLock,
    ) -> Result<Self> {
        let session = SessionId::parse(&endpoints.session)?;
        let offer = Capabilities {
            sound: endpoints.sound.is_some(),
            upload: request.files.allows_upload,
            download: request.files.allows_download,
            folders: crate::previous_release::HAS_FOLDERS,
            paste: request.clipboard.allows_paste,
            copy: request.clipboard.allows_copy,
        };
        output.send_json(Channel::Lock, &lock.is_locked())?;
        output.send_json(Channel::Control, &offer)?;
        // The thread that reads keys must not wait for the output.
        let (echoes, to_echo) = sync_channel::<Vec<u8>>(MAX_ECHOES);
        let for_thread = output.clone();
        thread::spawn(move || {
            to_echo
                .iter()
                .try_for_each(|echo| for_thread.send(Channel::Echo, &echo))
        });
        let mut applications = None;
        if request.session.kind().is_rootless() {
            let display = endpoints.display.clone();
            let started = applications.insert(Applications::start(
                &endpoints.screen.display,
                &display,
                output.clone(),
            )?);
            if request.session.is_published() {
                started.offer_menu(
                    session.clone(),
                    display.number,
                    request.locales.clone(),
                    output.clone(),
                );
            }
        }
        Ok(Self {
            endpoints,
            applications,
            output: output.clone(),
            echoes,
            files: files::serve(
                request.files,
                output.clone(),
                activity,
                leftover,
                lock.clone(),
                move || desktop_umask(&session),
            ),
            recorder: None,
            runtime: Handle::current(),
        })
    }

    fn receive(&mut self, channel: Channel, content: Vec<u8>) {
        match channel {
            Channel::Echo => drop(self.echoes.try_send(content)),
            Channel::FileCommand | Channel::FileData => drop(self.files.send((channel, content))),
            Channel::Control => {
                if let Ok(control) = serde_json::from_slice(&content) {
                    self.handle(control);
                }
            }
            Channel::Vnc | Channel::Opus | Channel::Pcm | Channel::Applications | Channel::Lock => {
            }
        }
    }

    fn handle(&mut self, control: ControlCommand) {
        match control {
            ControlCommand::Listen { codec } => {
                self.recorder = None;
                if let (Some(codec), Some(socket)) = (codec, &self.endpoints.sound) {
                    self.recorder =
                        Some(Recorder::start(socket.clone(), codec, self.output.clone()));
                }
            }
            ControlCommand::Layout { name } => {
                let keyboard = Keyboard::parse(&name).unwrap_or_default();
                // With the old layout, all characters still arrive.
                let _failed = self
                    .runtime
                    .block_on(self.endpoints.display.set_layout(&keyboard));
            }
            ControlCommand::Activate { window } => self
                .applications
                .iter()
                .for_each(|all| all.activate(window)),
            ControlCommand::Launch { entry } => {
                self.applications.iter().for_each(|all| all.launch(entry));
            }
        }
    }
}

/// Tells the broker and the page.
fn report_lock(is_locked: bool, page: &Output) {
    let report = if is_locked {
        Report::Locked
    } else {
        Report::Unlocked
    };
    // If either is gone, the connection ends anyway.
    let _ = io::stderr().write_all(format!("{report}\n").as_bytes());
    let _ = page.send_json(Channel::Lock, &is_locked);
}

fn copy_picture(mut from_vnc: UnixStream, send: impl Fn(&[u8]) -> io::Result<()> + Send + 'static) {
    thread::spawn(move || {
        // Not `io::copy`: splice(2) locks the pipe while it waits, so that sshd can't read what is in it.
        let mut buffer = vec![0; 64 * 1024];
        while let n_read @ 1.. = from_vnc.read(&mut buffer)? {
            send(buffer.get(..n_read).unwrap_or_default())?;
        }
        io::Result::Ok(())
    });
}

/// The page sends ten each second.
const MAX_ECHOES: usize = 32;

#[cfg(test)]
mod tests {
    use super::{Capabilities, Codec, ControlCommand};
    use crate::samples;

    #[test]
    fn samples_for_the_page() {
        let capabilities = Capabilities {
            sound: true,
            upload: true,
            download: false,
            folders: true,
            paste: true,
            copy: false,
        };
        samples::expect("Capabilities", [capabilities]);
        let listen = [Some(Codec::Opus), Some(Codec::Pcm), None]
            .map(|codec| ControlCommand::Listen { codec });
        let layout = ControlCommand::Layout {
            name: "de".to_owned(),
        };
        let others = [
            layout,
            ControlCommand::Activate { window: 7 },
            ControlCommand::Launch { entry: 0 },
        ];
        samples::expect("ControlCommand", listen.into_iter().chain(others));
    }
}
