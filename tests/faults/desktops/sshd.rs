//! An SSH server that asks for what the profile expects, and runs the model of the screen.

use std::sync::Arc;
use std::time::Duration;

use broker::profiles::BrowserLogin;
use russh::server::{
    Auth, ChannelOpenHandle, Config, Handler, Msg, Session, VerifiedPublicKey, run_stream,
};
use russh::{Channel, MethodKind, MethodSet};
use tests::lab::HostName;
use tokio::io::DuplexStream;
use tokio::sync::mpsc;
use tokio::time::sleep;

use super::scene::{Scene, Wait};
use super::screen::Screen;
use crate::agent::HOST_KEY;

struct Sshd {
    login: BrowserLogin,
    channels: mpsc::Sender<(Channel<Msg>, ChannelOpenHandle)>,
}

pub(super) async fn serve(
    scene: &Scene<'_>,
    server: HostName,
    number: usize,
    stream: DuplexStream,
) {
    let name = format!("connection {number} to {server}");
    scene.record(&name, "connected");
    let login = scene.script.login;
    let mut config = Config::default();
    config.keys = vec![HOST_KEY.clone()];
    config.methods = only(match login {
        BrowserLogin::Password => MethodKind::Password,
        BrowserLogin::Key | BrowserLogin::KeyAndPrompts => MethodKind::PublicKey,
    });
    config.auth_rejection_time = Duration::ZERO;
    let (channels, mut requested) = mpsc::channel(1);
    let _running = run_stream(Arc::new(config), stream, Sshd { login, channels }).await;
    if let Some((channel, reply)) = requested.recv().await {
        scene.begin(Wait::Channel);
        // PAM opens the session.
        sleep(Duration::from_millis(600)).await;
        reply.accept().await;
        Screen {
            scene,
            server,
            number,
            name,
            channel,
        }
        .run()
        .await;
    }
}

fn only(method: MethodKind) -> MethodSet {
    MethodSet::from(&[method][..])
}

impl Handler for Sshd {
    type Error = russh::Error;

    async fn auth_publickey(
        &mut self,
        _: &str,
        _: VerifiedPublicKey<'_>,
    ) -> Result<Auth, Self::Error> {
        Ok(match self.login {
            BrowserLogin::Key => Auth::Accept,
            BrowserLogin::KeyAndPrompts | BrowserLogin::Password => Auth::Reject {
                proceed_with_methods: Some(only(MethodKind::Password)),
                partial_success: true,
            },
        })
    }

    async fn auth_password(&mut self, _: &str, password: &str) -> Result<Auth, Self::Error> {
        Ok(if password == "s3cret" {
            Auth::Accept
        } else {
            Auth::reject()
        })
    }

    async fn channel_open_session(
        &mut self,
        channel: Channel<Msg>,
        reply: ChannelOpenHandle,
        _: &mut Session,
    ) -> Result<(), Self::Error> {
        self.channels
            .try_send((channel, reply))
            .or(Err(russh::Error::SendError))
    }
}
