//! The workaround for the property `WM_STATE` on the root window of a rootless x2goagent.
//!
//! x2goagent creates it whenever a program reads it and it is missing. Java then takes the root for a window of its own, and
//! its event thread waits for ever. It ignores a property of another type.
//!
//! Symptom: after a splash screen, a Swing program draws only a part of its window, and takes no keys. Affects x2goagent
//! 3.5.99 with OpenJDK 21.

use std::time::Duration;

use anyhow::Result;
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use x11rb::protocol::xproto::{AtomEnum, ConnectionExt as _, PropMode};
use x11rb::wrapper::ConnectionExt as _;

use crate::x11::{Display, root_of};

/// Gives the property another type. Call this before a program starts.
pub(crate) async fn replace(session: Display) {
    let change = spawn_blocking(move || -> Result<()> {
        let x = session.connect()?;
        let state = x.intern_atom(false, b"WM_STATE")?.reply()?.atom;
        Ok(x.change_property32(
            PropMode::REPLACE,
            root_of(&x)?,
            state,
            AtomEnum::CARDINAL,
            &[],
        )?
        .check()?)
    });
    let _or_only_java_fails = timeout(TIMEOUT, change).await;
}

/// A display answers within milliseconds, unless a program has grabbed it.
const TIMEOUT: Duration = Duration::from_secs(3);
