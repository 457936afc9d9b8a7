//! A model of the desktop page, at the other end of a WebSocket.

use std::io;
use std::time::Duration;

use broker::auth::Credentials;
use broker::net::ClientAddress;
use broker::requests::WantedDesktop;
use broker::web::desktop::DesktopRequest;
use proto::screen::{Keyboard, Locales, Size, Tab};
use serde_json::Value;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::scene::{Scene, Services, Wait};

/// Opens a tab, and returns when the broker has finished with it.
pub(super) async fn open(services: &Services<'_>, id: u64, closed: CancellationToken) {
    let scene = services.gate;
    let request = DesktopRequest {
        language: broker::web::desktop::Language::default(),
        credentials: Some(Credentials::default()),
        client: ClientAddress::Known([192, 0, 2, 1].into()),
        profile: "farm".to_owned(),
        wanted: WantedDesktop::Any,
        size: Size::nearest(800, 600),
        keyboard: Keyboard::default(),
        locales: Locales::default(),
        tab: Tab {
            id,
            reconnects: false,
        },
    };
    let (ours, theirs) = tokio::io::duplex(1 << 16);
    let name = format!("page {id}");
    tokio::join!(biased;
        Box::pin(services.serve(theirs, &request, || {})),
        closed.run_until_cancelled(follow(scene, &name, ours)),
    );
}

async fn follow(scene: &Scene<'_>, name: &str, mut socket: DuplexStream) {
    let mut queue = Wait::Queue;
    let mut is_shown = false;
    let mut n_ends = 0;
    // After this silence, the real page connects again.
    while let Ok(Ok(text)) = timeout(Duration::from_secs(15), receive(&mut socket)).await {
        scene.check(n_ends == 0, "no message follows the end");
        let message: Value = serde_json::from_str(&text).unwrap_or_default();
        if message["is"] != "heartbeat" {
            scene.record(name, &text);
        }
        match message["is"].as_str().unwrap_or_default() {
            "heartbeat" if is_shown => send(&mut socket, b".").await,
            "progress" if text.contains("in line") => scene.begin(queue),
            "progress" if is_shown => scene.begin(Wait::Closing),
            "prompt" => {
                scene.begin(Wait::Prompt);
                queue = Wait::QueueAfterPrompt;
                sleep(Duration::from_millis(2500)).await;
                send(&mut socket, b"answer=s3cret\n").await;
            }
            "shown" => {
                is_shown = true;
                scene.begin(Wait::Shown);
                send(&mut socket, b"keys").await;
            }
            "end" => {
                n_ends += 1;
                scene.check(
                    message["next"] != "login" || scene.logout.is_cancelled(),
                    "only a logout leads to the login form",
                );
                let _or_closed = socket.shutdown().await;
            }
            _ => {}
        }
    }
    scene.check(n_ends == 1, "each end has one reason");
}

/// Reads a frame, see RFC 6455.
async fn receive(socket: &mut DuplexStream) -> io::Result<String> {
    let length = match socket.read_u16().await?.to_be_bytes() {
        [CLOSE, _] => return Err(io::ErrorKind::UnexpectedEof.into()),
        [_, 126] => socket.read_u16().await?,
        [_, length] => length.into(),
    };
    let mut content = vec![0; length.into()];
    socket.read_exact(&mut content).await?;
    Ok(String::from_utf8(content).unwrap())
}

/// Sends a short frame with a mask of zeros.
async fn send(socket: &mut DuplexStream, content: &[u8]) {
    let header = [
        BINARY,
        0x80 | u8::try_from(content.len()).unwrap(),
        0,
        0,
        0,
        0,
    ];
    let _or_closed = socket.write_all(&[&header, content].concat()).await;
}

const BINARY: u8 = 0x82;
const CLOSE: u8 = 0x88;
