//! The time since a session's last activity: a key or pointer event, which x2goagent counts for all kinds of client, or
//! progress of a file transfer.
//!
//! A transfer leaves its time in a property of the root window. Simulated input would also keep the screen from locking.

use std::time::Duration;

use anyhow::Result;
use rustix::time::{ClockId, clock_gettime};
use x11rb::connection::Connection as _;
use x11rb::protocol::screensaver::query_info;
use x11rb::protocol::xproto::{Atom, AtomEnum, ConnectionExt as _, PropMode};
use x11rb::rust_connection::RustConnection;
use x11rb::wrapper::ConnectionExt as _;

use crate::x11::{root_of, with_display};

/// Records on a display when a transfer has last made progress.
pub(crate) struct TransferActivity {
    connection: RustConnection,
    property: Atom,
    recorded_at: u32,
}

impl TransferActivity {
    pub(crate) fn new(connection: RustConnection) -> Result<Self> {
        Ok(Self {
            property: property(&connection)?,
            connection,
            recorded_at: 0,
        })
    }

    /// Writes at most once a second, and waits for no answer.
    pub(crate) fn record(&mut self) -> Result<()> {
        let now = uptime_seconds()?;
        if now != self.recorded_at {
            self.recorded_at = now;
            let connection = &self.connection;
            connection.change_property32(
                PropMode::REPLACE,
                root_of(connection)?,
                self.property,
                AtomEnum::CARDINAL,
                &[now],
            )?;
            connection.flush()?;
        }
        Ok(())
    }
}

/// Returns a line with the milliseconds.
pub(crate) fn time(display: String) -> Result<String> {
    let milliseconds = with_display(display, TIMEOUT, ask)?;
    Ok(format!("{milliseconds}\n"))
}

/// Returns a line with the offsets for `-geometry`: the top or the bottom of the screen, whichever is farther away.
///
/// A rootless x2goagent counts it as input if a window opens or closes below the pointer.
pub(crate) fn position_away_from_pointer(display: String) -> Result<String> {
    with_display(display, TIMEOUT, |connection| {
        let root = root_of(connection)?;
        let height = connection.get_geometry(root)?.reply()?.height;
        let pointer = connection.query_pointer(root)?.reply()?;
        let is_in_upper_half = i32::from(pointer.root_y) < i32::from(height / 2);
        Ok(if is_in_upper_half { "+0-0\n" } else { "+0+0\n" }.to_owned())
    })
}

fn ask(connection: &RustConnection) -> Result<u32> {
    let root = root_of(connection)?;
    let since_input = query_info(connection, root)?.reply()?.ms_since_user_input;
    let stored = connection
        .get_property(false, root, property(connection)?, AtomEnum::CARDINAL, 0, 1)?
        .reply()?;
    let now = uptime_seconds()?;
    let since_transfer = stored
        .value32()
        .and_then(|mut values| now.checked_sub(values.next()?)?.checked_mul(1000));
    Ok(since_input.min(since_transfer.unwrap_or(u32::MAX)))
}

fn property(connection: &RustConnection) -> Result<Atom> {
    let name = b"_X2GOBROKER_LAST_TRANSFER";
    Ok(connection.intern_atom(false, name)?.reply()?.atom)
}

fn uptime_seconds() -> Result<u32> {
    Ok(clock_gettime(ClockId::Monotonic).tv_sec.try_into()?)
}

const TIMEOUT: Duration = Duration::from_secs(5);
