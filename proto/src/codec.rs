//! Encodes messages for files, and for gRPC with small buffers: there are thousands of streams, and most messages are short.

use std::marker::PhantomData;

use prost::Message;
use tonic::codec::{BufferSettings, Codec};
use tonic_prost::{ProstCodec, ProstDecoder, ProstEncoder};

/// A protobuf codec whose buffers start small and grow with the messages.
#[derive(Debug, Clone)]
pub(crate) struct SmallBuffers<E, D>(PhantomData<(E, D)>);

impl<E, D> Default for SmallBuffers<E, D> {
    fn default() -> Self {
        Self(PhantomData)
    }
}

impl<E, D> Codec for SmallBuffers<E, D>
where
    E: Message + Send + 'static,
    D: Message + Default + Send + 'static,
{
    type Encode = E;
    type Decode = D;
    type Encoder = ProstEncoder<E>;
    type Decoder = ProstDecoder<D>;

    fn encoder(&mut self) -> Self::Encoder {
        ProstCodec::<E, D>::raw_encoder(BufferSettings::new(BUFFER_BYTES, YIELD_BYTES))
    }

    fn decoder(&mut self) -> Self::Decoder {
        ProstCodec::<E, D>::raw_decoder(BufferSettings::new(BUFFER_BYTES, YIELD_BYTES))
    }
}

/// A message that is the content of a file or a pipe.
pub trait Stored: Message + Default {
    fn to_bytes(&self) -> Vec<u8> {
        self.encode_to_vec()
    }

    /// None if the file is damaged.
    fn from_bytes(bytes: &[u8]) -> Option<Self> {
        Self::decode(bytes).ok()
    }
}

impl Stored for crate::v1::OidcRequest {}
impl Stored for crate::v1::PlannedDrain {}
impl Stored for crate::v1::Policy {}
impl Stored for crate::v1::Readiness {}
impl Stored for crate::v1::SignOnAnswer {}
impl Stored for crate::v1::SignedPolicy {}
impl Stored for crate::v1::StoredNotices {}
impl Stored for crate::v1::StoredPolicies {}
impl Stored for crate::v1::StoredSessions {}

/// Initial buffer size. Tonic's default of 8 KB takes 4 MB for the `Watch` streams of 500
/// servers. Changes and answers to logins are shorter than this.
const BUFFER_BYTES: usize = 512;
/// How much is encoded before it is sent. Tonic's default.
const YIELD_BYTES: usize = 32 * 1024;
