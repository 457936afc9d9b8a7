//! Reader of request bodies, with limits on the size of one body and the memory of all.

use std::sync::Arc;

use axum::body::{Body, HttpBody};
use bytes::{Bytes, BytesMut};
use http::StatusCode;
use http_body_util::BodyExt;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tracing::debug;

/// Reads request bodies. All clones share the permits for large ones.
#[derive(Clone, Debug)]
pub struct BodyReader {
    /// The permits for large bodies.
    large: Arc<Semaphore>,
}

/// A request body, with its permit if it is large.
#[derive(Debug)]
pub(super) struct ReadBody {
    pub(super) bytes: Bytes,
    _permit: Option<OwnedSemaphorePermit>,
}

impl Default for BodyReader {
    fn default() -> Self {
        Self {
            large: Arc::new(Semaphore::new(MAX_LARGE)),
        }
    }
}

impl BodyReader {
    pub(super) async fn read(&self, mut body: Body) -> Result<ReadBody, StatusCode> {
        // Reject a body by its Content-Length before reading it.
        let announced = usize::try_from(body.size_hint().lower()).unwrap_or(usize::MAX);
        check_size(announced)?;
        let mut permit = self.permit(announced)?;
        let mut bytes = BytesMut::new();
        while let Some(frame) = body.frame().await {
            let frame = frame.map_err(|error| {
                debug!(error = %error, "reading a request body failed");
                StatusCode::BAD_REQUEST
            })?;
            // Ignore trailers.
            let Ok(data) = frame.into_data() else {
                continue;
            };
            let length = bytes.len().saturating_add(data.len());
            check_size(length)?;
            if permit.is_none() {
                permit = self.permit(length)?;
            }
            bytes.extend_from_slice(&data);
        }
        Ok(ReadBody {
            bytes: bytes.freeze(),
            _permit: permit,
        })
    }

    /// Returns a permit for a large body; None for a small one, which needs no permit.
    fn permit(&self, length: usize) -> Result<Option<OwnedSemaphorePermit>, StatusCode> {
        if length <= SMALL_BYTES {
            return Ok(None);
        }
        match Arc::clone(&self.large).try_acquire_owned() {
            Ok(permit) => Ok(Some(permit)),
            Err(_full) => {
                debug!("request refused: too many large bodies");
                Err(StatusCode::SERVICE_UNAVAILABLE)
            }
        }
    }
}

fn check_size(length: usize) -> Result<(), StatusCode> {
    if length > MAX_BODY_BYTES {
        return Err(StatusCode::PAYLOAD_TOO_LARGE);
    }
    Ok(())
}

/// Maximum size of a body. Clients send a few KB. x2gobroker 0.0.4.3 accepts 100 MB.
pub const MAX_BODY_BYTES: usize = 1 << 20;

/// Maximum size of a body without a permit. Clients send a few hundred bytes, or a few KB with a
/// key. All connections together need up to 64 MB.
const SMALL_BYTES: usize = 16 << 10;

/// Maximum number of concurrent large bodies, which need up to 32 MB together. Further ones are refused;
/// small bodies are not affected.
const MAX_LARGE: usize = 32;

#[cfg(test)]
mod tests {
    use axum::body::Body;
    use http::StatusCode;

    use super::{BodyReader, MAX_BODY_BYTES, MAX_LARGE, ReadBody, SMALL_BYTES};

    async fn read(reader: &BodyReader, length: usize) -> Result<ReadBody, StatusCode> {
        reader.read(Body::from(vec![b'x'; length])).await
    }

    /// Reads a body without Content-Length.
    async fn read_in_parts(reader: &BodyReader, length: usize) -> Result<ReadBody, StatusCode> {
        let part = move |at: usize| Ok::<_, std::io::Error>(vec![b'x'; (length - at).min(1000)]);
        let parts = tokio_stream::iter((0..length).step_by(1000).map(part));
        reader.read(Body::from_stream(parts)).await
    }

    #[tokio::test]
    async fn bodies_are_read_up_to_the_size_limit() {
        let reader = BodyReader::default();
        for length in [0, 1, SMALL_BYTES, SMALL_BYTES + 1, MAX_BODY_BYTES] {
            for body in [
                read(&reader, length).await,
                read_in_parts(&reader, length).await,
            ] {
                assert_eq!(body.unwrap().bytes.len(), length);
            }
        }
        let length = MAX_BODY_BYTES + 1;
        for body in [
            read(&reader, length).await,
            read_in_parts(&reader, length).await,
        ] {
            assert_eq!(body.unwrap_err(), StatusCode::PAYLOAD_TOO_LARGE);
        }
    }

    #[tokio::test]
    async fn large_bodies_do_not_block_small_ones() {
        let reader = BodyReader::default();
        let mut held = Vec::new();
        for _ in 0..MAX_LARGE {
            held.push(read_in_parts(&reader, SMALL_BYTES + 1).await.unwrap());
        }
        for body in [
            read(&reader, SMALL_BYTES + 1).await,
            read_in_parts(&reader, SMALL_BYTES + 1).await,
        ] {
            assert_eq!(body.unwrap_err(), StatusCode::SERVICE_UNAVAILABLE);
        }
        assert!(read(&reader, SMALL_BYTES).await.is_ok());
        held.pop();
        assert!(read(&reader, SMALL_BYTES + 1).await.is_ok());
    }
}
