//! The encoder of the system's libopus. It is loaded when it is needed, so that servers without sound need not have it.

#![expect(unsafe_code, reason = "libopus is a C library")]

use std::ffi::c_int;
use std::io;

use libloading::Library;

/// 20 ms in two channels of 16 bits at 48 kHz, little-endian.
pub(super) const INPUT_BYTES: usize = 3840;

pub(super) struct Encoder {
    /// The memory of an `OpusEncoder`, which needs no destructor. It points only into the library.
    state: Vec<u128>,
    encode: Encode,
    _library: Library,
}

// As in opus.h.
type GetSize = unsafe extern "C" fn(channels: c_int) -> c_int;
type Init =
    unsafe extern "C" fn(state: *mut u128, rate: i32, channels: c_int, application: c_int) -> c_int;
type Control = unsafe extern "C" fn(state: *mut u128, request: c_int, ...) -> c_int;
type Encode = unsafe extern "C" fn(*mut u128, *const i16, c_int, *mut u8, i32) -> i32;

impl Encoder {
    /// Returns None if the library is missing.
    pub(super) fn new() -> Option<Self> {
        // SAFETY: libopus runs no code when it is loaded or unloaded.
        let library = unsafe { Library::new("libopus.so.0") }.ok()?;
        // SAFETY: the type is that of the function in opus.h.
        let get_size = *unsafe { library.get::<GetSize>("opus_encoder_get_size") }.ok()?;
        // SAFETY: likewise.
        let init = *unsafe { library.get::<Init>("opus_encoder_init") }.ok()?;
        // SAFETY: likewise.
        let control = *unsafe { library.get::<Control>("opus_encoder_ctl") }.ok()?;
        // SAFETY: likewise. The encoder keeps the library loaded.
        let encode = *unsafe { library.get::<Encode>("opus_encode") }.ok()?;
        // SAFETY: the function only calculates.
        let size = usize::try_from(unsafe { get_size(CHANNELS) }).ok()?;
        let mut state = vec![0; size.div_ceil(size_of::<u128>())];
        // SAFETY: the memory has the size that the library has asked for, and the alignment of malloc.
        if unsafe { init(state.as_mut_ptr(), RATE, CHANNELS, APPLICATION_AUDIO) } != 0 {
            return None;
        }
        // SAFETY: the state is initialised, and this request takes one integer.
        unsafe { control(state.as_mut_ptr(), SET_BITRATE, BITRATE) };
        Some(Self {
            state,
            encode,
            _library: library,
        })
    }

    pub(super) fn encode(&mut self, input: &[u8; INPUT_BYTES]) -> io::Result<Vec<u8>> {
        let samples = Vec::from_iter(input.as_chunks().0.iter().copied().map(i16::from_le_bytes));
        let mut packet = vec![0; MAX_PACKET_BYTES.into()];
        // SAFETY: the state is initialised, `samples` has `FRAMES` in each channel, and `packet` has the given size.
        let length = unsafe {
            (self.encode)(
                self.state.as_mut_ptr(),
                samples.as_ptr(),
                FRAMES,
                packet.as_mut_ptr(),
                MAX_PACKET_BYTES.into(),
            )
        };
        packet.truncate(usize::try_from(length).map_err(io::Error::other)?);
        Ok(packet)
    }
}

const RATE: i32 = 48_000;
const CHANNELS: c_int = 2;
const FRAMES: c_int = 960;
const BITRATE: i32 = 64_000;
const APPLICATION_AUDIO: c_int = 2049;
const SET_BITRATE: c_int = 4002;
/// See RFC 6716, 3.2.1.
const MAX_PACKET_BYTES: u16 = 1276;
