//! Messages in a stream. Each has two bytes with its length, in network order, and can contain secrets.

use std::io::{self, Read};

use tokio::io::{AsyncRead, AsyncReadExt as _};
use zeroize::Zeroizing;

/// Returns the bytes to write for a message.
pub fn frame(message: &[u8]) -> io::Result<Zeroizing<Vec<u8>>> {
    let length = u16::try_from(message.len()).map_err(io::Error::other)?;
    Ok(Zeroizing::new([&length.to_be_bytes(), message].concat()))
}

/// Reads a message of at most `max` bytes. If the call is cancelled, the stream is unusable.
pub async fn read_frame(
    stream: &mut (impl AsyncRead + Unpin),
    max: usize,
) -> io::Result<Zeroizing<Vec<u8>>> {
    let mut message = buffer(stream.read_u16().await?, max)?;
    stream.read_exact(&mut message).await?;
    Ok(message)
}

/// Like [`read_frame`], without a runtime.
pub fn read_frame_blocking(stream: &mut impl Read, max: usize) -> io::Result<Zeroizing<Vec<u8>>> {
    let mut length = [0; 2];
    stream.read_exact(&mut length)?;
    let mut message = buffer(u16::from_be_bytes(length), max)?;
    stream.read_exact(&mut message)?;
    Ok(message)
}

fn buffer(length: u16, max: usize) -> io::Result<Zeroizing<Vec<u8>>> {
    if usize::from(length) > max {
        return Err(io::Error::new(
            io::ErrorKind::InvalidData,
            "a message is too long",
        ));
    }
    Ok(Zeroizing::new(vec![0; length.into()]))
}
