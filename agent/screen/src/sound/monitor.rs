//! The samples that a session's sound server plays, read with the protocol of PulseAudio.
//!
//! Unlike parec, it lets the server sleep while no program plays. It stays connected meanwhile, so it misses no short sound.

use std::io::{self, BufReader, Read, Take};
use std::os::unix::net::UnixStream;

use anyhow::Result;
use pulseaudio::protocol::stream::{BufferAttr, StreamFlags};
use pulseaudio::protocol::{
    AuthParams, AuthReply, ChannelMap, Command, CommandReply, CreateRecordStreamReply, MAX_VERSION,
    Prop, Props, RecordStreamParams, SampleFormat, SampleSpec, SetClientNameReply, read_descriptor,
    read_reply_message, write_command_message,
};
use rustix::net::sockopt::set_socket_passcred;

/// A stream of little-endian samples of 16 bits. Reading blocks while nothing plays.
pub(crate) struct Monitor {
    /// Limited to the rest of the current message.
    input: Take<BufReader<UnixStream>>,
    version: u16,
}

impl Monitor {
    /// The server sends about `packet_bytes` at a time.
    pub(crate) fn open(
        socket: UnixStream,
        sample_rate: u32,
        channel_map: ChannelMap,
        packet_bytes: usize,
    ) -> Result<Self> {
        // The kernel then names the user, who needs no cookie.
        set_socket_passcred(&socket, true)?;
        let mut monitor = Self {
            input: BufReader::new(socket).take(0),
            version: MAX_VERSION,
        };
        let server: AuthReply = monitor.call(&Command::Auth(AuthParams {
            version: MAX_VERSION,
            supports_shm: false,
            supports_memfd: false,
            cookie: vec![0; COOKIE_BYTES],
        }))?;
        monitor.version = server.version.min(MAX_VERSION);

        let mut props = Props::new();
        props.set(Prop::ApplicationName, c"x2gobroker-screen");
        monitor.call::<SetClientNameReply>(&Command::SetClientName(props.clone()))?;

        props.set(Prop::MediaName, c"Browser");
        // PipeWire's name for `no_inhibit_auto_suspend`.
        props.set_bytes(c"node.passive", c"true".to_bytes_with_nul());
        let stream = RecordStreamParams {
            source_name: Some(c"browser.monitor".into()),
            sample_spec: SampleSpec {
                format: SampleFormat::S16Le,
                channels: channel_map.num_channels(),
                sample_rate,
            },
            channel_map,
            buffer_attr: BufferAttr {
                fragment_size: packet_bytes.try_into()?,
                ..BufferAttr::default()
            },
            flags: StreamFlags {
                adjust_latency: true,
                no_inhibit_auto_suspend: true,
                ..StreamFlags::default()
            },
            props,
            ..RecordStreamParams::default()
        };
        monitor.call::<CreateRecordStreamReply>(&Command::CreateRecordStream(stream))?;
        Ok(monitor)
    }

    fn call<R: CommandReply>(&mut self, command: &Command) -> Result<R> {
        let input = self.input.get_mut();
        write_command_message(input.get_mut(), 0, command, self.version)?;
        Ok(read_reply_message(input, self.version)?.1)
    }
}

impl Read for Monitor {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.input.limit() == 0 {
            let message = read_descriptor(self.input.get_mut()).map_err(io::Error::other)?;
            self.input.set_limit(message.length.into());
            if message.channel == EVENT_CHANNEL {
                io::copy(&mut self.input, &mut io::sink())?;
            }
        }
        self.input.read(buffer)
    }
}

const COOKIE_BYTES: usize = 256;
/// It reports, for example, that the output has been suspended.
const EVENT_CHANNEL: u32 = u32::MAX;
