//! The workaround for rootless sessions that keep the size of their first screen.
//!
//! Symptom: after the browser's window has grown, clicks and menus are confined to the old area. Affects x2goagent 3.5.99.

use std::thread;

use anyhow::{Context as _, Result, ensure};
use proto::screen::Size;
use tokio::sync::watch;
use x11rb::connection::Connection as _;
use x11rb::protocol::Event;
use x11rb::protocol::randr::{ConnectionExt as _, ModeInfo, Rotation};
use x11rb::protocol::xproto::{ChangeWindowAttributesAux, ConnectionExt as _, EventMask};
use x11rb::rust_connection::RustConnection;
use x11rb::{CURRENT_TIME, NONE};

use crate::window::Fit;
use crate::x11::{Display, root_of};

/// Starts a thread that gives the session each new size of the screen, for as long as the result has a receiver.
/// `attached` is the size at which the session was started or resumed.
pub(crate) fn follow(screen: Display, session: Display, attached: Size) -> watch::Receiver<Fit> {
    let (report, fit) = watch::channel(Fit::Fits);
    thread::spawn(move || -> Result<()> {
        let screen = screen.connect()?;
        let root = root_of(&screen)?;
        screen.change_window_attributes(
            root,
            &ChangeWindowAttributesAux::new().event_mask(EventMask::STRUCTURE_NOTIFY),
        )?;
        let mut last = attached.sides();
        while !report.is_closed() {
            let now = screen.get_geometry(root)?.reply()?;
            if [now.width, now.height] != last {
                last = [now.width, now.height];
                let resized = session.connect().and_then(|session| resize(&session, last));
                report.send_replace(resized.map_or(Fit::WrongSize, |()| Fit::Fits));
            }
            while !matches!(screen.wait_for_event()?, Event::ConfigureNotify(_)) {}
        }
        Ok(())
    });
    fit
}

/// Gives the display one monitor of this size. x2goagent allows at most 1920 × 1200, or the size of its first screen.
fn resize(x: &RustConnection, [width, height]: [u16; 2]) -> Result<()> {
    let root = root_of(x)?;
    x.randr_query_version(1, 2)?.reply()?;
    let range = x.randr_get_screen_size_range(root)?.reply()?;
    ensure!(
        (range.min_width..=range.max_width).contains(&width)
            && (range.min_height..=range.max_height).contains(&height),
        "the size is out of range"
    );
    let found = x.randr_get_screen_resources(root)?.reply()?;
    let (&output, &first) = found
        .outputs
        .first()
        .zip(found.crtcs.first())
        .context("no monitor")?;
    let show = |crtc, mode, outputs: &[u32]| {
        x.randr_set_crtc_config(
            crtc,
            CURRENT_TIME,
            found.config_timestamp,
            0,
            0,
            mode,
            Rotation::ROTATE0,
            outputs,
        )?
        .reply()?;
        anyhow::Ok(())
    };
    // Each mode needs a name of its own.
    let name = format!("browser-{}", fastrand::u32(..));
    let info = ModeInfo {
        width,
        height,
        htotal: width,
        vtotal: height,
        dot_clock: u32::from(width).saturating_mul(u32::from(height) * REFRESH_RATE),
        name_len: name.len().try_into()?,
        ..ModeInfo::default()
    };
    let mode = x
        .randr_create_mode(root, info, name.as_bytes())?
        .reply()?
        .mode;
    x.randr_add_output_mode(output, mode)?.check()?;
    for crtc in &found.crtcs {
        show(*crtc, NONE, &[])?;
    }
    let millimetres = |pixels: u16| u32::from(pixels) * 254 / (10 * DOTS_PER_INCH);
    x.randr_set_screen_size(root, width, height, millimetres(width), millimetres(height))?
        .check()?;
    show(first, mode, &[output])?;

    let mut names = found.names.as_slice();
    for old in &found.modes {
        let (name, rest) = names
            .split_at_checked(old.name_len.into())
            .unwrap_or_default();
        names = rest;
        if name.starts_with(b"browser-") {
            x.randr_delete_output_mode(output, old.id)?.ignore_error();
            x.randr_destroy_mode(old.id)?.ignore_error();
        }
    }
    x.get_input_focus()?.reply()?;
    Ok(())
}

const REFRESH_RATE: u32 = 60;
/// As on the VNC server.
const DOTS_PER_INCH: u32 = 96;
