//! Sends what a desktop plays to the page, in packets of 20 ms.

use std::io::{self, Read};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::thread;
use std::time::Duration;

use anyhow::Result;
use pulseaudio::protocol::ChannelMap;
use serde::Deserialize;

use super::frames::{Channel, Output};
use super::opus::{self, Encoder};
use super::sound::Monitor;

/// The best form that the page can play.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize))]
#[serde(rename_all = "lowercase")]
pub(super) enum Codec {
    Opus,
    /// One channel of 16 bits at 24 kHz, little-endian. That needs six times the bandwidth of Opus.
    Pcm,
}

/// Dropping it stops the sound.
pub(super) struct Recorder {
    _stop: SyncSender<()>,
}

impl Recorder {
    /// Sends PCM if this server lacks libopus.
    pub(super) fn start(socket: PathBuf, codec: Codec, output: Output) -> Self {
        let (stop, stopped) = sync_channel(0);
        thread::spawn(move || {
            let connection = connect(&socket, &stopped)?;
            let for_thread = connection.try_clone()?;
            thread::spawn(move || record(for_thread, codec, &output));
            let _dropped = stopped.recv();
            connection.shutdown(Shutdown::Both)
        });
        Self { _stop: stop }
    }
}

/// Waits for a server that is starting.
fn connect(socket: &Path, stopped: &Receiver<()>) -> io::Result<UnixStream> {
    for _ in 0..MAX_ATTEMPTS {
        if let Ok(connection) = UnixStream::connect(socket) {
            return Ok(connection);
        }
        if stopped.recv_timeout(CONNECT_PAUSE) != Err(RecvTimeoutError::Timeout) {
            break;
        }
    }
    Err(io::ErrorKind::NotConnected.into())
}

fn record(connection: UnixStream, codec: Codec, output: &Output) -> Result<()> {
    if let Some(mut encoder) = (codec == Codec::Opus).then(Encoder::new).flatten() {
        let samples = Monitor::open(connection, 48_000, ChannelMap::stereo(), opus::INPUT_BYTES)?;
        for_each_audible(samples, |packet| {
            output.send(Channel::Opus, &encoder.encode(packet)?)
        })?;
    } else {
        let samples = Monitor::open(connection, 24_000, ChannelMap::mono(), PCM_BYTES)?;
        for_each_audible::<PCM_BYTES>(samples, |packet| output.send(Channel::Pcm, packet))?;
    }
    Ok(())
}

/// Leaves out silence, except its first packet, which pushes the end of a sound out of the encoder.
fn for_each_audible<const N: usize>(
    mut samples: impl Read,
    mut send: impl FnMut(&[u8; N]) -> io::Result<()>,
) -> io::Result<()> {
    let mut packet = [0; N];
    let mut was_audible = false;
    loop {
        samples.read_exact(&mut packet)?;
        let is_audible = packet != [0; N];
        if is_audible || was_audible {
            send(&packet)?;
        }
        was_audible = is_audible;
    }
}

const MAX_ATTEMPTS: u32 = 200;
const CONNECT_PAUSE: Duration = Duration::from_millis(100);
const PCM_BYTES: usize = 960;

#[cfg(test)]
mod tests {
    use super::for_each_audible;

    #[test]
    fn silence_is_left_out() {
        let mut sent = Vec::new();
        let samples = [0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 2, 0];
        let _ended = for_each_audible(&samples[..], |packet: &[u8; 2]| {
            sent.push(*packet);
            Ok(())
        });
        assert_eq!(sent, [[0, 1], [0, 0], [2, 0]]);
    }
}
