//! Free ports for nodes.
//!
//! A port stays unbound until its node starts, and while the node is down. So that no other test takes it in that
//! time, a process reserves blocks of ports until it exits, and returns each port once.

use anyhow::{Context, Result, ensure};
use socket2::{Domain, Socket, Type};
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::ops::Range;
use std::sync::{Mutex, PoisonError};

/// Below the ephemeral port range. A client that keeps retrying a closed port in that range can connect to itself,
/// which prevents the node from binding it. The browser suite uses the ports from 30,000.
const PORTS: Range<u16> = 10_000..30_000;
const BLOCK_SIZE: u16 = 100;

/// The ports of one process.
struct Reservations {
    /// For each block, a UDP socket on its first port. It works as a lock, and does not conflict with TCP.
    locks: Vec<UdpSocket>,
    /// The rest of the newest block.
    unused: Range<u16>,
}

impl Reservations {
    const fn new() -> Self {
        Self { locks: Vec::new(), unused: 0..0 }
    }

    fn take(&mut self, count: u16) -> Result<u16> {
        ensure!(count <= BLOCK_SIZE, "cannot reserve {count} consecutive ports: the limit is {BLOCK_SIZE}");
        loop {
            if self.unused.len() < usize::from(count) {
                self.reserve_block()?;
            }
            let first = self.unused.start;
            self.unused.start += count;
            if (first..first + count).all(is_free) {
                return Ok(first);
            }
        }
    }

    fn reserve_block(&mut self) -> Result<()> {
        let blocks = PORTS.step_by(BLOCK_SIZE.into());
        let count = blocks.len();
        // The start varies, because the nodes of the previous process may still be shutting down.
        let mut blocks = blocks.cycle().skip(std::process::id() as usize % count).take(count);
        let (first, lock) = blocks
            .find_map(|first| Some((first, UdpSocket::bind((Ipv4Addr::LOCALHOST, first)).ok()?)))
            .with_context(|| format!("no ports in {PORTS:?} are free on 127.0.0.1"))?;
        self.locks.push(lock);
        self.unused = first..first + BLOCK_SIZE;
        Ok(())
    }
}

/// Binds the port without listening. A process that another thread is starting holds a copy of the socket until its
/// `exec`, and a copy that listens would keep the caller from binding the port.
fn is_free(port: u16) -> bool {
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
    Socket::new(Domain::IPV4, Type::STREAM, None)
        .is_ok_and(|probe| probe.set_reuse_address(true).is_ok() && probe.bind(&address.into()).is_ok())
}

/// Returns the first of `count` consecutive free ports.
///
/// # Errors
/// Fails if there is no such range.
pub fn free_ports(count: u16) -> Result<u16> {
    static RESERVATIONS: Mutex<Reservations> = Mutex::new(Reservations::new());
    RESERVATIONS.lock().unwrap_or_else(PoisonError::into_inner).take(count)
}

/// Returns HOST:PORT with a free port.
///
/// # Errors
/// Fails if no port is free.
pub fn free_address() -> Result<String> {
    Ok(format!("127.0.0.1:{}", free_ports(1)?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::TcpListener;
    use std::process::Command;

    #[test]
    fn a_port_can_be_bound_while_another_thread_starts_processes() {
        for _ in 0..20 {
            let starting = std::thread::spawn(|| {
                (0..3).for_each(|_| assert!(Command::new("true").status().unwrap().success()));
            });
            for _ in 0..50 {
                TcpListener::bind(("127.0.0.1", free_ports(4).unwrap())).unwrap();
            }
            starting.join().unwrap();
        }
    }

    #[test]
    fn two_processes_never_get_the_same_port() {
        let mut processes = [Reservations::new(), Reservations::new()];
        let mut taken = std::collections::BTreeSet::new();
        for turn in 0..100 {
            let first = processes[turn % 2].take(7).unwrap();
            assert!((first..first + 7).all(|port| taken.insert(port)), "{first}");
        }
    }

    #[test]
    fn a_port_with_a_listener_is_skipped() {
        let mut reservations = Reservations::new();
        let first = reservations.take(2).unwrap();
        let _listener = TcpListener::bind(("127.0.0.1", first + 1)).unwrap();
        reservations.unused.start = first;
        assert!(![first, first + 1].contains(&reservations.take(2).unwrap()));
    }
}
