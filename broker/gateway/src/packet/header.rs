//! The header of a frame, and how its content is compressed.

use std::io::Read as _;

use flate2::read::ZlibDecoder;

use crate::codec::Encoding;

/// The header of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Header {
    /// The bit field with the encoding.
    flags: u8,
    /// Method and level; 0 if the content is not compressed.
    compression: u8,
    /// The item that a chunk replaces; 0 for the packet itself.
    index: u8,
    /// Length of the content in bytes.
    pub size: u32,
}

/// Why a frame can't be read.
#[derive(Debug, thiserror::Error)]
pub enum PacketError {
    /// The peer does not speak the protocol of xpra.
    #[error("this is not a packet of xpra")]
    NoPacket,
    /// The packet is encrypted with AES.
    #[error("encryption is not supported, use ssl:// or wss://")]
    Encrypted,
    /// The packet is in YAML, or in a later encoding.
    #[error("packet encoder {0:#04x} is not supported, use --packet-encoders=rencode")]
    Encoder(u8),
    /// The compression method is unknown, or the data is damaged.
    #[error("the packet can't be decompressed, use --compressors=zlib,lz4")]
    Compression,
    /// The content is larger than allowed before the login.
    #[error("the packet is larger than {0} bytes")]
    TooLarge(usize),
    /// The content is malformed.
    #[error("the packet is malformed")]
    Malformed,
}

/// Size of a header in bytes.
pub const HEADER_BYTES: usize = 8;

impl Header {
    pub fn parse(bytes: [u8; HEADER_BYTES]) -> Result<Self, PacketError> {
        let [b'P', flags, compression, index, size @ ..] = bytes else {
            return Err(PacketError::NoPacket);
        };
        Ok(Self {
            flags,
            compression,
            index,
            size: u32::from_be_bytes(size),
        })
    }

    /// Returns whether this frame completes a packet.
    pub fn is_main(self) -> bool {
        self.index == 0
    }

    pub fn encoding(self) -> Result<Encoding, PacketError> {
        if self.flags & ENCRYPTED != 0 {
            return Err(PacketError::Encrypted);
        }
        match self.flags & !FLUSH {
            0 => Ok(Encoding::Bencode),
            1 => Ok(Encoding::Rencode),
            16 => Ok(Encoding::RencodePlus),
            other => Err(PacketError::Encoder(other)),
        }
    }

    /// Decompresses the content of this frame, up to [`MAX_UNPACKED`].
    pub fn unpack(self, content: &[u8]) -> Result<Vec<u8>, PacketError> {
        match self.compression {
            0 => Ok(content.to_vec()),
            // zlib.
            1..=15 => {
                let mut plain = Vec::new();
                let limit = MAX_UNPACKED as u64 + 1;
                ZlibDecoder::new(content)
                    .take(limit)
                    .read_to_end(&mut plain)
                    .map_err(|_damaged| PacketError::Compression)?;
                check_size(plain.len())?;
                Ok(plain)
            }
            // LZ4, after the size of the decompressed content.
            16..=31 => {
                let (size, block) = content
                    .split_first_chunk()
                    .ok_or(PacketError::Compression)?;
                let size = usize::try_from(u32::from_le_bytes(*size)).unwrap_or(usize::MAX);
                check_size(size)?;
                lz4_flex::block::decompress(block, size)
                    .map_err(|_damaged| PacketError::Compression)
            }
            _ => Err(PacketError::Compression),
        }
    }
}

fn check_size(size: usize) -> Result<(), PacketError> {
    if size > MAX_UNPACKED {
        return Err(PacketError::TooLarge(MAX_UNPACKED));
    }
    Ok(())
}

/// Limit of the decompressed content before the login, in bytes. Real packets have up to 85 kB. It is
/// kept while a password is checked, so all connections together must fit into the memory of the
/// gateway.
pub const MAX_UNPACKED: usize = 256 << 10;

/// Flag of packets that the client itself has encrypted.
const ENCRYPTED: u8 = 2;

/// Flag that asks the receiver to process the packet at once.
const FLUSH: u8 = 8;
