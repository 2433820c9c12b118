//! The socket between two nodes. It begins without encryption.

use std::io::{self, IoSlice};
use std::os::fd::AsFd;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use chronik_auth::{Binding, LinkTls};
use chronik_base::FileRange;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::server::Acceptor;
use tokio_rustls::{LazyConfigAcceptor, TlsConnector, TlsStream};

use crate::file_copier::FileCopier;
use crate::file_sender::FileSender;
use crate::network::PeerStream;
use crate::read_ahead::ReadAhead;
use crate::socket_options;

/// A socket between two nodes.
pub(crate) enum LinkSocket {
    /// Plaintext: file ranges go from the page cache to the socket with zero copies.
    Plain(TcpStream, FileSender),
    /// TLS: file ranges are read and encrypted.
    Encrypted(Box<(TlsStream<ReadAhead<TcpStream>>, FileCopier)>),
    /// A connection of a [`PeerNetwork`](crate::PeerNetwork).
    Stream(Box<dyn PeerStream>),
    /// The TLS handshake failed, and the socket is unusable.
    Broken,
}

impl LinkSocket {
    pub(crate) fn new(stream: TcpStream) -> Self {
        socket_options::set(&stream);
        Self::Plain(stream, FileSender::default())
    }

    pub(crate) fn is_encrypted(&self) -> bool {
        matches!(self, Self::Encrypted(_))
    }

    /// Another handle of the socket, which does not block either. `None` for one that is encrypted.
    pub(crate) fn second_handle(&self) -> Option<std::net::TcpStream> {
        match self {
            Self::Plain(stream, _) => Some(stream.as_fd().try_clone_to_owned().ok()?.into()),
            Self::Encrypted(_) | Self::Stream(_) | Self::Broken => None,
        }
    }

    /// Performs the server side of the TLS handshake. Nearly all CPU time goes into the response to the ClientHello, so
    /// concurrent handshakes are serialized by `turns`. Otherwise they would starve all other tasks.
    pub(crate) async fn encrypt_accepted(&mut self, tls: &LinkTls, turns: &Semaphore) -> io::Result<Binding> {
        let begun = LazyConfigAcceptor::new(Acceptor::default(), ahead(self.take_plain()?)).await?;
        let turn = turns.acquire().await;
        let handshake = begun.into_stream(tls.server.clone());
        tokio::task::yield_now().await;
        drop(turn);
        let stream = handshake.await?;
        let binding = Binding::to(stream.get_ref().1).map_err(io::Error::other)?;
        *self = Self::encrypted(stream.into());
        Ok(binding)
    }

    /// Performs the client side of the TLS handshake.
    pub(crate) async fn encrypt_dialled(&mut self, tls: &LinkTls) -> io::Result<Binding> {
        let stream = self.take_plain()?;
        // The server name is required but never verified.
        let name = stream.peer_addr()?.ip().into();
        let stream = TlsConnector::from(tls.client.clone()).connect(name, ahead(stream)).await?;
        let binding = Binding::to(stream.get_ref().1).map_err(io::Error::other)?;
        *self = Self::encrypted(stream.into());
        Ok(binding)
    }

    /// Returns the peer's certificate chain.
    pub(crate) fn certificates(&self) -> &[CertificateDer<'static>] {
        let Self::Encrypted(encrypted) = self else { return &[] };
        encrypted.0.get_ref().1.peer_certificates().unwrap_or_default()
    }

    fn take_plain(&mut self) -> io::Result<TcpStream> {
        match std::mem::replace(self, Self::Broken) {
            Self::Plain(stream, _) => Ok(stream),
            Self::Encrypted(_) | Self::Stream(_) | Self::Broken => Err(broken()),
        }
    }

    fn encrypted(stream: TlsStream<ReadAhead<TcpStream>>) -> Self {
        Self::Encrypted(Box::new((stream, FileCopier::default())))
    }

    /// Sends as much of the start of `range` as the other side takes now, and returns the number of bytes.
    pub(crate) fn poll_send_file(
        &mut self,
        cx: &mut Context<'_>,
        range: &FileRange,
    ) -> Poll<io::Result<u64>> {
        match self {
            Self::Plain(stream, files) => files.poll_send(stream, cx, range),
            Self::Stream(_) => Poll::Ready(Err(io::ErrorKind::Unsupported.into())),
            Self::Encrypted(encrypted) => {
                let (stream, files) = &mut **encrypted;
                files.poll_send(stream, cx, range)
            }
            Self::Broken => Poll::Ready(Err(broken())),
        }
    }
}

impl AsyncRead for LinkSocket {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        target: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(stream, _) => Pin::new(stream).poll_read(cx, target),
            Self::Stream(stream) => Pin::new(stream).poll_read(cx, target),
            Self::Encrypted(encrypted) => match Pin::new(&mut encrypted.0).poll_read(cx, target) {
                // Nodes close without a TLS close_notify. Frames are length-prefixed, so truncation is always detected.
                Poll::Ready(Err(error)) if error.kind() == io::ErrorKind::UnexpectedEof => {
                    Poll::Ready(Ok(()))
                }
                read => read,
            },
            Self::Broken => Poll::Ready(Err(broken())),
        }
    }
}

impl AsyncWrite for LinkSocket {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Plain(stream, _) => Pin::new(stream).poll_write(cx, bytes),
            Self::Stream(stream) => Pin::new(stream).poll_write(cx, bytes),
            Self::Encrypted(encrypted) => Pin::new(&mut encrypted.0).poll_write(cx, bytes),
            Self::Broken => Poll::Ready(Err(broken())),
        }
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Plain(stream, _) => Pin::new(stream).poll_write_vectored(cx, slices),
            Self::Stream(stream) => Pin::new(stream).poll_write_vectored(cx, slices),
            Self::Encrypted(encrypted) => Pin::new(&mut encrypted.0).poll_write_vectored(cx, slices),
            Self::Broken => Poll::Ready(Err(broken())),
        }
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(stream, _) => Pin::new(stream).poll_flush(cx),
            Self::Stream(stream) => Pin::new(stream).poll_flush(cx),
            Self::Encrypted(encrypted) => Pin::new(&mut encrypted.0).poll_flush(cx),
            Self::Broken => Poll::Ready(Err(broken())),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(stream, _) => Pin::new(stream).poll_shutdown(cx),
            Self::Stream(stream) => Pin::new(stream).poll_shutdown(cx),
            Self::Encrypted(encrypted) => Pin::new(&mut encrypted.0).poll_shutdown(cx),
            Self::Broken => Poll::Ready(Err(broken())),
        }
    }
}

fn ahead(stream: TcpStream) -> ReadAhead<TcpStream> {
    ReadAhead::new(Bytes::new(), stream)
}

fn broken() -> io::Error {
    io::Error::new(io::ErrorKind::NotConnected, "the TLS handshake failed")
}
