//! The page's controls for a rootless session: its list of windows, and the menu of published applications.

use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread;

use anyhow::Result;
use proto::SessionId;
use proto::screen::Locales;
use proto::{Text, text};
use serde::Serialize;
use tokio::runtime::Handle;

use super::frames::{Channel, Output};
use super::openbox::Openbox;
use super::published::{self, Application};
use super::runtime_dir::RuntimeDir;
use super::window_list::{self, ListedWindow};
use super::x11::Display;

pub(super) struct Applications {
    openbox: Openbox,
    /// Takes positions in the menu. None if the session has no menu.
    launches: Option<SyncSender<usize>>,
}

/// To the page, on [`Channel::Applications`].
#[derive(Serialize)]
#[serde(rename_all = "lowercase", tag = "is")]
enum ApplicationMessage<'a> {
    Windows {
        windows: Vec<ListedWindow>,
    },
    /// Begins the menu. Each entry has a frame of its own, so that the picture is not held up.
    Menu {
        n_entries: usize,
    },
    Entry(&'a Application),
    Failed {
        message: Text,
    },
}

impl Applications {
    /// Starts a thread that reports the windows on this screen.
    pub(super) fn start(screen: &Display, session: &Display, output: Output) -> Result<Self> {
        let watched = Openbox::connect(screen)?;
        let session = session.clone();
        thread::spawn(move || {
            window_list::watch(&watched, &session.connect()?, |windows| {
                send(&output, &ApplicationMessage::Windows { windows })
            })
        });
        Ok(Self {
            openbox: Openbox::connect(screen)?,
            launches: None,
        })
    }

    /// Starts a thread that sends the menu, and then launches its entries.
    pub(super) fn offer_menu(
        &mut self,
        session: SessionId,
        display: u32,
        locales: Locales,
        output: Output,
    ) {
        let (launches, wanted) = sync_channel(MAX_LAUNCHES);
        self.launches = Some(launches);
        let runtime = Handle::current();
        thread::spawn(move || {
            serve_menu(&runtime, &session, display, &locales, &wanted, &output)
                .or_else(|error| send(&output, &failure(&error)))
        });
    }

    pub(super) fn activate(&self, window: u32) {
        let _has_gone = self.openbox.activate(window);
    }

    pub(super) fn launch(&self, position: usize) {
        let _too_many = self
            .launches
            .as_ref()
            .map(|launches| launches.try_send(position));
    }
}

fn serve_menu(
    runtime: &Handle,
    session: &SessionId,
    display: u32,
    locales: &Locales,
    wanted: &Receiver<usize>,
    output: &Output,
) -> Result<()> {
    let runtime_dir = RuntimeDir::open()?;
    let menu = runtime.block_on(published::list(locales, runtime_dir.new_folder()?.path()));
    let menu = menu.map_err(|error| {
        let details = text!("Details: {details}.", details = format!("{error:#}"));
        text!("The applications can't be listed.").then(details)
    })?;
    send(
        output,
        &ApplicationMessage::Menu {
            n_entries: menu.len(),
        },
    )?;
    for application in &menu {
        send(output, &ApplicationMessage::Entry(application))?;
    }
    for application in wanted.iter().filter_map(|position| menu.get(position)) {
        let folder = runtime_dir.new_folder()?;
        if let Err(error) = runtime.block_on(application.launch(session, display, folder.path())) {
            send(output, &failure(&error))?;
        }
    }
    Ok(())
}

fn failure(error: &anyhow::Error) -> ApplicationMessage<'static> {
    let message = error.downcast_ref::<Text>().cloned();
    let message = message.unwrap_or_else(|| format!("{error:#}.").into());
    ApplicationMessage::Failed { message }
}

fn send(output: &Output, message: &ApplicationMessage<'_>) -> Result<()> {
    Ok(output.send_json(Channel::Applications, message)?)
}

/// Each takes a second. Nobody picks more entries that quickly.
const MAX_LAUNCHES: usize = 8;

#[cfg(test)]
mod tests {
    use super::{Application, ApplicationMessage, ListedWindow, failure};
    use crate::samples;

    #[test]
    fn samples_for_the_page() {
        let window = ListedWindow {
            id: 7,
            title: "notes.txt".to_owned(),
            is_active: true,
        };
        let application = Application {
            name: "Editor".to_owned(),
            comment: "Edits text".to_owned(),
            aliases: vec!["mousepad".to_owned()],
            keywords: "notepad".to_owned(),
            icon: None,
            command: "mousepad".to_owned(),
        };
        let messages = [
            ApplicationMessage::Windows {
                windows: vec![window],
            },
            ApplicationMessage::Menu { n_entries: 1 },
            ApplicationMessage::Entry(&application),
            failure(&anyhow::anyhow!("Editor can't be started")),
        ];
        samples::expect("ApplicationMessage", messages);
    }
}
