//! A connection of the mesh, and the identity of its peer.

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsFd, BorrowedFd};
use std::pin::Pin;
use std::task::{Context, Poll};

use runtime::rfc3339;
use rustls_pki_types::{CertificateDer, UnixTime};
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::OwnedSemaphorePermit;
use tokio_rustls::TlsStream;
use tonic::transport::server::Connected;

use super::end_of_trust::EndOfTrust;
use super::failure::HandshakeFailure;
use crate::certificate::{CertificateFacts, Issuance};
use crate::identity::{Identity, IdentityWatch};
use crate::name::Subject;

/// The identity of the peer, from its verified certificate. Always a member of our farm.
///
/// Tonic handlers find it in the extensions of the request.
#[derive(Clone, PartialEq, Eq)]
pub struct PeerIdentity {
    /// The member.
    pub subject: Subject,
    /// The serial number of its leaf in hexadecimal.
    pub serial: String,
    /// Start of the leaf's validity period.
    pub not_before: UnixTime,
    /// End of the leaf's validity period.
    pub not_after: UnixTime,
    /// How the leaf was issued.
    pub issuance: Issuance,
    /// The remote address.
    pub address: SocketAddr,
}

/// A TLS connection to a verified member, or to another peer that the listener admits. Reading fails
/// when the certificate of the peer is revoked, and half a minute after the start if it has none.
pub struct MeshStream<P = PeerIdentity, S = TcpStream> {
    tls: TlsStream<S>,
    peer: P,
    end_of_trust: EndOfTrust,
    /// Count the connection towards the limits of the listener while it is open.
    _permits: Vec<OwnedSemaphorePermit>,
}

impl PeerIdentity {
    /// Parses the identity from a chain that TLS has verified. `us` is our own identity.
    pub(crate) fn of_verified(
        chain: Option<&[CertificateDer<'_>]>,
        address: SocketAddr,
        us: &Identity,
    ) -> Result<Self, HandshakeFailure> {
        let Some(leaf) = chain.and_then(<[_]>::first) else {
            return Err(HandshakeFailure::NoCertificate);
        };
        let facts = CertificateFacts::read(leaf).map_err(HandshakeFailure::Nameless)?;
        let subject = facts.subject().map_err(HandshakeFailure::Nameless)?;
        let ours = &us.subject().farm;
        if subject.farm != *ours {
            let found = Box::new(subject);
            return Err(HandshakeFailure::WrongFarm {
                found,
                ours: ours.clone(),
            });
        }
        if us
            .revocations()
            .refuses(&subject, &facts.serial, facts.issuance.generation)
        {
            return Err(HandshakeFailure::Revoked);
        }
        Ok(Self {
            subject,
            serial: facts.serial,
            not_before: facts.not_before,
            not_after: facts.not_after,
            issuance: facts.issuance,
            address,
        })
    }

    /// Starts to wait for the revocation of this peer in our identity `us`.
    pub(super) fn end_of_trust(&self, us: &IdentityWatch) -> EndOfTrust {
        let (serial, subject) = (self.serial.clone(), self.subject.clone());
        EndOfTrust::by_revocation(
            serial,
            subject,
            self.issuance.generation,
            self.not_after,
            us.clone(),
        )
    }
}

impl fmt::Debug for PeerIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PeerIdentity")
            .field("subject", &self.subject.to_uri())
            .field("serial", &self.serial)
            .field("not_after", &rfc3339(self.not_after))
            .field("issuance", &self.issuance)
            .field("address", &self.address)
            .finish()
    }
}

impl<P, S: AsyncRead + AsyncWrite + Unpin> MeshStream<P, S> {
    pub(super) fn new(
        tls: TlsStream<S>,
        peer: P,
        end_of_trust: EndOfTrust,
        permits: Vec<OwnedSemaphorePermit>,
    ) -> Self {
        Self {
            tls,
            peer,
            end_of_trust,
            _permits: permits,
        }
    }

    /// The identity of the peer.
    pub fn peer(&self) -> &P {
        &self.peer
    }

    /// Sends a message with a length prefix, for protocols without HTTP.
    pub async fn send_message(&mut self, message: &[u8]) -> io::Result<()> {
        let length = u32::try_from(message.len()).map_err(io::Error::other)?;
        self.tls.write_u32(length).await?;
        self.tls.write_all(message).await?;
        self.tls.flush().await
    }

    /// Receives a message with a length prefix.
    pub async fn receive_message(&mut self, max: usize) -> io::Result<Vec<u8>> {
        let length = usize::try_from(self.tls.read_u32().await?).map_err(io::Error::other)?;
        if length > max {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                "the message is too long",
            ));
        }
        let mut message = vec![0; length];
        self.tls.read_exact(&mut message).await?;
        Ok(message)
    }

    /// Waits for data without consuming it. Returns false at the end of the stream.
    pub(crate) async fn has_data(&mut self) -> io::Result<bool> {
        Ok(!self.tls.fill_buf().await?.is_empty())
    }
}

impl<P: fmt::Debug, S> fmt::Debug for MeshStream<P, S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MeshStream")
            .field("peer", &self.peer)
            .finish_non_exhaustive()
    }
}

impl<P> AsFd for MeshStream<P> {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.tls.get_ref().0.as_fd()
    }
}

impl<P: Clone + Send + Sync + 'static> Connected for MeshStream<P> {
    type ConnectInfo = P;

    fn connect_info(&self) -> P {
        self.peer.clone()
    }
}

impl<P: Unpin, S: AsyncRead + AsyncWrite + Unpin> AsyncRead for MeshStream<P, S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if let Poll::Ready(reason) = self.end_of_trust.poll(cx) {
            let error = io::Error::new(io::ErrorKind::ConnectionAborted, reason);
            return Poll::Ready(Err(error));
        }
        Pin::new(&mut self.tls).poll_read(cx, buf)
    }
}

impl<P: Unpin, S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for MeshStream<P, S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.tls).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.tls).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.tls).poll_shutdown(cx)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.tls).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.tls.is_write_vectored()
    }
}
