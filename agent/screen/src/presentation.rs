//! How each kind of session gets onto its screen, and follows the screen's size.
//!
//! | kind | drawn by | managed by | resized by |
//! |---|---|---|---|
//! | desktop | nxproxy | [`window`] | x2goagent, with its window |
//! | rootless, published | nxproxy | Openbox | [`randr`] |
//! | KDrive | x2gokdriveclient | [`window`] | that client, with its window, through the [`resize_relay`] |
//! | KDrive, rootless | x2gokdriveclient | Openbox | that client, with the screen, through the [`resize_relay`] |
//!
//! Where that fails, the size is [`Fit::WrongSize`], and the owner resumes the session.
//!
//! [`randr`]: crate::workarounds::randr
//! [`resize_relay`]: crate::workarounds::resize_relay

use std::time::Duration;

use anyhow::{Context as _, Result};
use proto::SessionKind;
use proto::screen::ScreenRequest;
use tempfile::TempDir;
use tokio::process::Child;
use tokio::sync::watch;
use tokio::time::timeout;

use super::session::Session;
use super::vnc_server::VncServer;
use super::window::{self, Fit};
use super::{openbox, proxy};
use crate::workarounds::stacking::{OldOrder, follow_active_window};
use crate::workarounds::{kdrive, randr, root_state};

/// A screen that is ready for a session of this kind.
pub(super) struct Presentation {
    pub(super) kind: SessionKind,
    fit: watch::Receiver<Fit>,
    _openbox: Option<Child>,
    pub(super) vnc: VncServer,
}

impl Presentation {
    pub(super) async fn start(request: &ScreenRequest, folder: TempDir) -> Result<Self> {
        let kind = request.session.kind();
        let vnc = VncServer::start(request, folder).await?;
        let (fit, openbox) = if kind.is_rootless() {
            (
                watch::channel(Fit::NoWindow).1,
                Some(openbox::start(&vnc).await?),
            )
        } else {
            (
                window::keep_fitted(vnc.screen.display.connect()?, kind)?,
                None,
            )
        };
        Ok(Self {
            kind,
            fit,
            _openbox: openbox,
            vnc,
        })
    }

    /// Starts the proxy, and returns it when the session is on the screen.
    pub(super) async fn attach(&mut self, session: &Session) -> Result<Child> {
        let Self { kind, fit, vnc, .. } = self;
        let attached = async {
            let size = window::size_of(&vnc.screen.display.connect()?)?;
            if !kind.is_rootless() {
                fit.wait_for(|fit| *fit == Fit::NoWindow).await?;
            }
            let _until_attached = if kind.is_kdrive() {
                proxy::wait_until_listening(session).await;
                Some(kdrive::occupy_lowest_descriptor(session.display.clone()).await?)
            } else {
                None
            };
            let mut proxy = proxy::start(*kind, session, vnc)?;
            let shown = async {
                if *kind == SessionKind::Desktop {
                    fit.wait_for(|fit| *fit != Fit::NoWindow).await?;
                } else {
                    session.wait_until_running().await;
                }
                anyhow::Ok(())
            };
            tokio::select! {
                shown = shown => shown?,
                _ = proxy.wait() => return Err(proxy::error(*kind, vnc)),
            }
            if matches!(kind, SessionKind::Rootless | SessionKind::Published) {
                root_state::replace(session.display.clone()).await;
                *fit = randr::follow(vnc.screen.display.clone(), session.display.clone(), size);
            } else if kind.is_rootless() {
                follow_active_window(vnc.screen.display.clone(), session.display.clone());
            }
            Ok(proxy)
        };
        let attached = timeout(ATTACH_TIMEOUT, attached).await;
        attached.context("the session opens no window")?
    }

    /// Like [`Self::attach`], for a session that has windows already.
    pub(super) async fn reattach(&mut self, session: &Session) -> Result<Child> {
        if !self.kind.is_rootless() {
            return self.attach(session).await;
        }
        let order = OldOrder::read(self.kind, session.display.clone()).await;
        let proxy = self.attach(session).await?;
        if let Some(order) = order {
            order
                .restore(self.vnc.screen.display.clone(), session.display.clone())
                .await;
        }
        Ok(proxy)
    }

    /// Call this once, when the session's display answers.
    pub(super) fn verify_resizes(&self, session: &Session) {
        if self.kind == SessionKind::Desktop {
            window::verify_resizes(
                self.vnc.screen.display.clone(),
                session.display.clone(),
                self.fit.clone(),
            );
        }
    }

    /// Returns when only a resume can give the session the size of the screen.
    pub(super) async fn wait_for_size_mismatch(&mut self) {
        window::wait_for_size_mismatch(&mut self.fit).await;
    }
}

/// x2goagent waits as long for nxproxy.
const ATTACH_TIMEOUT: Duration = Duration::from_secs(60);
