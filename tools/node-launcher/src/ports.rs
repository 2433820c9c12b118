//! Free ports for nodes.

use anyhow::{Result, bail};
use std::net::TcpListener;
use std::sync::atomic::{AtomicU32, Ordering};

/// Below the range that outgoing connections take theirs from: a client that keeps trying a port of that
/// range while nobody listens can come to be connected to itself, and then the node can't have the port.
const FIRST: u32 = 10_000;
const COUNT: u32 = 20_000;

/// The first of so many neighbouring ports that nobody listens on.
///
/// # Errors
/// There are none.
pub fn free_ports(count: u16) -> Result<u16> {
    // Each process begins elsewhere, and goes on behind what it gave out: a port is taken only when its node
    // starts.
    static GIVEN: AtomicU32 = AtomicU32::new(0);
    for _ in 0..COUNT / u32::from(count.max(1)) {
        let given = GIVEN.fetch_add(count.into(), Ordering::Relaxed);
        let first = (FIRST + std::process::id().wrapping_mul(7919).wrapping_add(given) % COUNT) as u16;
        // All of them at once: a listener that is gone again would leave its port to the next.
        let listeners: Vec<_> =
            (first..first + count).map(|port| TcpListener::bind(("127.0.0.1", port))).collect();
        if listeners.iter().all(Result::is_ok) {
            return Ok(first);
        }
    }
    bail!("no {count} neighbouring ports from {FIRST} to {} are free on 127.0.0.1", FIRST + COUNT)
}

/// HOST:PORT with a free port.
///
/// # Errors
/// There is none.
pub fn free_address() -> Result<String> {
    Ok(format!("127.0.0.1:{}", free_ports(1)?))
}
