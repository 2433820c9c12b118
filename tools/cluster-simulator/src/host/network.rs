//! The connections between nodes. Like TCP, they deliver bytes in order, however late.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::mem::ManuallyDrop;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use chronik_base::{BoxFuture, NodeId};
use chronik_peer::{PeerNetwork, PeerStream};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::mpsc;

use super::time::{after_ms, now_us, sleep_until, wake_at};
use super::{trace, within};

/// The unread bytes at which a writer must wait.
const WINDOW_BYTES: usize = 64 << 10;
/// The node id of all clients.
pub const CLIENTS: NodeId = 0;
const FIRST_PORT: u16 = 9_000;

type Accepted = (Box<dyn PeerStream>, SocketAddr);

#[derive(Default)]
struct NetworkState {
    /// A machine without power has no entry, and one without a process has `None`.
    listeners: BTreeMap<NodeId, Option<mpsc::UnboundedSender<Accepted>>>,
    /// By sender and receiver.
    routes: BTreeMap<(NodeId, NodeId), Route>,
}

#[derive(Default)]
struct Route {
    blocked_until_us: u64,
    slow_until_us: u64,
    pipes: Vec<Weak<Mutex<Pipe>>>,
}

thread_local!(static NETWORK: RefCell<ManuallyDrop<NetworkState>> = RefCell::default());

fn route<T>(from: NodeId, to: NodeId, access: impl FnOnce(&mut Route) -> T) -> T {
    NETWORK.with_borrow_mut(|network| access(network.routes.entry((from, to)).or_default()))
}

/// Returns a node's address, from the range for documentation. No socket is ever opened.
pub fn address_of(node: NodeId) -> SocketAddr {
    ([192, 0, 2, node as u8], FIRST_PORT + node as u16).into()
}

/// Returns when a packet arrives that is sent now.
pub fn arrival_us(from: NodeId, to: NodeId) -> u64 {
    route(from, to, |route| {
        let latency_us = within(if now_us() < route.slow_until_us { 20_000..400_000 } else { 50..1_000 });
        now_us().max(route.blocked_until_us) + latency_us
    })
}

/// Delays all packets in one direction.
pub fn block(from: NodeId, to: NodeId, ms: u64) {
    route(from, to, |route| route.blocked_until_us = route.blocked_until_us.max(after_ms(ms)));
}

pub fn slow_down(from: NodeId, to: NodeId, ms: u64) {
    route(from, to, |route| route.slow_until_us = after_ms(ms));
}

/// Closes the connections in one direction.
pub fn reset(from: NodeId, to: NodeId) {
    let pipes = route(from, to, |route| std::mem::take(&mut route.pipes));
    pipes.iter().filter_map(Weak::upgrade).for_each(|pipe| pipe.lock().close());
}

pub fn listen(node: NodeId) -> mpsc::UnboundedReceiver<Accepted> {
    let (sender, connections) = mpsc::unbounded_channel();
    NETWORK.with_borrow_mut(|network| network.listeners.insert(node, Some(sender)));
    connections
}

/// Ends a node's connections. Only a machine with power closes them, and refuses new ones.
pub fn disconnect(node: NodeId, has_power: bool) {
    let routes = NETWORK.with_borrow_mut(|network| {
        network.listeners.remove(&node);
        network.listeners.extend(has_power.then_some((node, None)));
        Vec::from_iter(network.routes.keys().copied().filter(|(from, _)| has_power && *from == node))
    });
    routes.into_iter().for_each(|(from, to)| reset(from, to));
}

/// Each cluster has a network of its own, whose hosts are numbered from a multiple of this.
pub const HOSTS_PER_CLUSTER: NodeId = 10;

/// A host's access to the network of its cluster.
pub struct Interface(pub NodeId);

impl PeerNetwork for Interface {
    fn connect(&self, address: SocketAddr) -> BoxFuture<io::Result<Box<dyn PeerStream>>> {
        let (from, to) =
            (self.0, self.0 - self.0 % HOSTS_PER_CLUSTER + NodeId::from(address.port() - FIRST_PORT));
        Box::pin(async move {
            sleep_until(arrival_us(from, to)).await;
            sleep_until(arrival_us(to, from)).await;
            let Some(listener) = NETWORK.with_borrow(|network| network.listeners.get(&to).cloned()) else {
                return std::future::pending().await;
            };
            let listener = listener.ok_or(io::ErrorKind::ConnectionRefused)?;
            let (output, input) = (Pipe::new(from, to), Pipe::new(to, from));
            let accepted = MemoryStream { input: output.clone(), output: input.clone() };
            let _ = listener.send((Box::new(accepted), address_of(from % HOSTS_PER_CLUSTER)));
            Ok(Box::new(MemoryStream { input, output }) as Box<dyn PeerStream>)
        })
    }
}

/// One direction of a connection.
#[derive(Default)]
struct Pipe {
    from: NodeId,
    to: NodeId,
    /// Each with its arrival time. An empty one is the end of the stream.
    packets: VecDeque<(u64, Bytes)>,
    unread_bytes: usize,
    is_closed: bool,
    reader: Option<Waker>,
    writer: Option<Waker>,
}

impl Pipe {
    fn new(from: NodeId, to: NodeId) -> Arc<Mutex<Self>> {
        let pipe = Arc::new(Mutex::new(Self { from, to, ..Self::default() }));
        route(from, to, |route| route.pipes.push(Arc::downgrade(&pipe)));
        pipe
    }

    fn send(&mut self, packet: Bytes) {
        let at_us = arrival_us(self.from, self.to);
        trace::record(&packet);
        self.unread_bytes += packet.len();
        self.packets.push_back((at_us, packet));
        if let Some(reader) = self.reader.take() {
            wake_at(at_us, reader);
        }
    }

    fn close(&mut self) {
        self.is_closed = true;
        self.send(Bytes::new());
    }
}

struct MemoryStream {
    input: Arc<Mutex<Pipe>>,
    output: Arc<Mutex<Pipe>>,
}

impl PeerStream for MemoryStream {}

impl Drop for MemoryStream {
    fn drop(&mut self) {
        self.output.lock().close();
    }
}

impl AsyncRead for MemoryStream {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        target: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let pipe = &mut *self.input.lock();
        match pipe.packets.front_mut() {
            None => pipe.reader = Some(cx.waker().clone()),
            Some((at_us, _)) if *at_us > now_us() => wake_at(*at_us, cx.waker().clone()),
            Some((_, packet)) => {
                let count = packet.len().min(target.remaining());
                target.put_slice(&packet.split_to(count));
                pipe.unread_bytes -= count;
                pipe.packets.pop_front_if(|(_, packet)| count > 0 && packet.is_empty());
                pipe.writer.take().into_iter().for_each(Waker::wake);
                return Poll::Ready(Ok(()));
            }
        }
        Poll::Pending
    }
}

impl AsyncWrite for MemoryStream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let mut pipe = self.output.lock();
        let count = bytes.len().min(WINDOW_BYTES - pipe.unread_bytes);
        if pipe.is_closed {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        } else if count > 0 {
            pipe.send(Bytes::copy_from_slice(&bytes[..count]));
        } else if !bytes.is_empty() {
            pipe.writer = Some(cx.waker().clone());
            return Poll::Pending;
        }
        Poll::Ready(Ok(count))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.output.lock().close();
        Poll::Ready(Ok(()))
    }
}
