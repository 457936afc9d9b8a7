//! Sends what a desktop plays to the page, in packets of 20 ms.

use std::io::{self, Read};
use std::path::Path;
use std::process::{Child, Stdio};
use std::thread;

use agent::host::browser_programs::RECORDER;
use anyhow::{Context as _, Result};
use serde::Deserialize;

use super::commands::command;
use super::frames::{Channel, Output};
use super::opus::{self, Encoder};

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
pub(super) struct Recorder(Child);

impl Recorder {
    /// Sends PCM if this server lacks libopus.
    pub(super) fn start(socket: &Path, codec: Codec, output: Output) -> Result<Self> {
        let encoder = (codec == Codec::Opus).then(Encoder::new).flatten();
        let mut parec = command("/bin/sh").into_std();
        parec.args(["-c", AWAIT_SERVER]).arg(socket).arg(RECORDER);
        parec.arg(format!("--server=unix:{}", socket.display()));
        parec.args([
            "--device=browser.monitor",
            "--format=s16le",
            "--latency-msec=20",
        ]);
        parec.args(match encoder {
            Some(_) => ["--rate=48000", "--channels=2"],
            None => ["--rate=24000", "--channels=1"],
        });
        let mut recorder = Self(parec.stdout(Stdio::piped()).spawn()?);
        let samples = recorder.0.stdout.take().context("parec has no output")?;
        thread::spawn(move || match encoder {
            Some(mut encoder) => for_each_audible(samples, |packet: &[u8; opus::INPUT_BYTES]| {
                output.send(Channel::Opus, &encoder.encode(packet)?)
            }),
            None => for_each_audible(samples, |packet: &[u8; PCM_BYTES]| {
                output.send(Channel::Pcm, packet)
            }),
        });
        Ok(recorder)
    }
}

impl Drop for Recorder {
    fn drop(&mut self) {
        let _has_ended = self.0.kill().and_then(|()| self.0.wait());
    }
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

/// The socket's folder is removed if the server does not start.
const AWAIT_SERVER: &str = r#"for _ in $(seq 200); do [ -d "${0%/*}" ] && [ ! -S "$0" ] || break; sleep 0.1; done; exec "$@""#;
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
