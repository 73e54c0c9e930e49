//! The socket of a client, below TLS and HTTP.

use std::io::{self, ErrorKind, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Sleep, sleep};

use super::STALL_MAX;

/// The socket of a client. It counts against the limit until its descriptor is closed, also after an upgrade to
/// WebSocket. Writing fails if the client accepts no bytes for [`STALL_MAX`].
pub(super) struct Client {
    socket: TcpStream,
    /// Bytes that [`Self::begins_with`] has taken from the socket.
    unread: Vec<u8>,
    stall: Option<Pin<Box<Sleep>>>,
    _place: OwnedSemaphorePermit,
}

impl Client {
    /// Returns a client that keeps `place` until it is dropped.
    pub(super) fn new(socket: TcpStream, place: OwnedSemaphorePermit) -> Self {
        // TLS and HTTP/2 write small records, which Nagle's algorithm would delay. This fails only on a closed socket.
        let _ = socket.set_nodelay(true);
        Self { socket, unread: Vec::new(), stall: None, _place: place }
    }

    /// Tells whether the first bytes from the client are `prefix`. Later reads still return these bytes.
    pub(super) async fn begins_with(&mut self, prefix: &[u8]) -> io::Result<bool> {
        while self.unread.len() < prefix.len() && prefix.starts_with(&self.unread) {
            if self.socket.read_buf(&mut self.unread).await? == 0 {
                break;
            }
        }
        Ok(self.unread.starts_with(prefix))
    }

    fn watch(&mut self, cx: &mut Context<'_>, written: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        if written.is_ready() {
            self.stall = None;
            return written;
        }
        let stall = self.stall.get_or_insert_with(|| Box::pin(sleep(STALL_MAX)));
        stall.as_mut().poll(cx).map(|()| Err(ErrorKind::TimedOut.into()))
    }
}

impl AsyncRead for Client {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if self.unread.is_empty() {
            return Pin::new(&mut self.socket).poll_read(cx, buffer);
        }
        let length = self.unread.len().min(buffer.remaining());
        buffer.put_slice(self.unread.drain(..length).as_slice());
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Client {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.socket).poll_write(cx, bytes);
        self.watch(cx, written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.socket).poll_write_vectored(cx, bytes);
        self.watch(cx, written)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}
