//! Receives messages over UDP. A queue holds them while earlier ones are being stored.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};

use bytes::Bytes;
use logmesh_ingest::gelf::Datagrams;
use logmesh_settings::config::listen::Protocol;
use socket2::SockRef;
use tokio::net::UdpSocket;
use tokio::sync::{Semaphore, SemaphorePermit, mpsc};
use tokio::time::{sleep, timeout};

use super::{Loss, Message, Session, Sink};

/// Binds a socket with a receive buffer for bursts.
pub(super) async fn bind(address: SocketAddr) -> io::Result<UdpSocket> {
    let socket = UdpSocket::bind(address).await?;
    _ = SockRef::from(&socket).set_recv_buffer_size(KERNEL_BUFFER_BYTES);
    Ok(socket)
}

/// Receives and stores datagrams until the node stops. `kernel_drops` is the kernel's count at the last look.
pub(super) async fn serve(sink: &Sink, socket: &UdpSocket, kernel_drops: &mut u32) {
    let memory = Semaphore::new(QUEUE_BYTES_MAX);
    let (queue, queued) = mpsc::channel(QUEUE_BYTES_MAX / MESSAGE_OVERHEAD_BYTES);
    let gelf = (sink.endpoint.protocol == Protocol::Gelf).then(Datagrams::default);
    let receiver = Receiver { sink, memory: &memory, queue, gelf };
    let kernel = sink.stop.accepting.run_until_cancelled(count_kernel_drops(sink, socket, kernel_drops));
    tokio::join!(receiver.run(socket), store(sink, queued), kernel);
}

struct Receiver<'a> {
    sink: &'a Sink,
    memory: &'a Semaphore,
    queue: mpsc::Sender<(Message, SemaphorePermit<'a>)>,
    gelf: Option<Datagrams>,
}

impl Receiver<'_> {
    async fn run(mut self, socket: &UdpSocket) {
        let mut buffer = vec![0; usize::from(u16::MAX)];
        while let Some(received) = self.sink.stop.read(timeout(COUNT_INTERVAL, socket.recv_from(&mut buffer))).await {
            if let Ok(Ok((length @ 1.., sender))) = received {
                self.on_datagram(sender.ip().to_canonical(), &buffer[..length]);
            }
            if let Some(gelf) = &mut self.gelf {
                gelf.expire(Instant::now());
                self.sink.on_loss(Loss::Incomplete, std::mem::take(&mut gelf.incomplete), "chunks are missing");
            }
        }
    }

    fn on_datagram(&mut self, sender: IpAddr, datagram: &[u8]) {
        if !self.sink.admits(sender) {
            return;
        }
        let bytes = match self.gelf.as_mut().map(|gelf| gelf.receive(Instant::now(), sender, datagram)) {
            None => Bytes::copy_from_slice(datagram),
            Some(Ok(Some(message))) => message,
            Some(Ok(None)) => return,
            Some(Err(why)) => return self.sink.on_loss(Loss::Malformed, 1, format_args!("{sender}: {why}")),
        };
        let permit = self.memory.try_acquire_many((bytes.len() + MESSAGE_OVERHEAD_BYTES) as u32);
        if !permit.is_ok_and(|permit| self.queue.try_send((Message { sender, bytes }, permit)).is_ok()) {
            let cause = "the queue is full; check the disk and the tenant's limits, or send over TCP";
            self.sink.on_loss(Loss::Overflow, 1, cause);
        }
    }
}

async fn store(sink: &Sink, mut queued: mpsc::Receiver<(Message, SemaphorePermit<'_>)>) {
    let mut batch = Vec::new();
    while queued.recv_many(&mut batch, BATCH_MESSAGES_MAX).await > 0 {
        let (messages, _memory): (Vec<_>, Vec<_>) = batch.drain(..).unzip();
        sink.store(messages, &mut Session::new(sink)).await;
    }
}

/// Counts the datagrams that Linux dropped because the socket's buffer was full.
async fn count_kernel_drops(sink: &Sink, socket: &UdpSocket, counted: &mut u32) {
    let Ok(inode) = rustix::fs::fstat(socket).map(|status| status.st_ino.to_string()) else { return };
    let path = if sink.endpoint.address.is_ipv4() { "/proc/self/net/udp" } else { "/proc/self/net/udp6" };
    loop {
        sleep(COUNT_INTERVAL).await;
        let table = tokio::fs::read_to_string(path).await.unwrap_or_default();
        let row = table.lines().find(|row| row.split_whitespace().nth(INODE_COLUMN) == Some(&inode));
        let drops: u32 = row.and_then(|row| row.split_whitespace().last()?.parse().ok()).unwrap_or(*counted);
        let cause = "the kernel's buffer was full; raise net.core.rmem_max to 8388608, or send over TCP";
        sink.on_loss(Loss::Overflow, drops.wrapping_sub(*counted).into(), cause);
        *counted = drops;
    }
}

/// The requested receive buffer. Linux limits it to `net.core.rmem_max`.
const KERNEL_BUFFER_BYTES: usize = 8 << 20;
/// Maximum memory of an endpoint's messages that are not yet stored. Further messages are dropped.
const QUEUE_BYTES_MAX: usize = 16 << 20;
/// Estimated memory of a queued message besides its content.
const MESSAGE_OVERHEAD_BYTES: usize = 128;
/// Maximum messages that are stored together. It is below the default of `limits.streams_max`.
const BATCH_MESSAGES_MAX: usize = 4096;
/// The interval at which overdue chunks and the kernel's drops are counted.
const COUNT_INTERVAL: Duration = Duration::from_secs(2);
/// The column of a socket's inode in `/proc/net/udp`. The last column has its drops.
const INODE_COLUMN: usize = 9;
