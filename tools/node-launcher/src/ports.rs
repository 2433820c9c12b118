//! Free ports for nodes.

use anyhow::{Result, bail};
use std::net::TcpListener;
use std::sync::atomic::{AtomicU32, Ordering};

/// Below the ephemeral port range. A client that keeps retrying a closed port in that range can connect to itself,
/// which prevents the node from binding it.
const FIRST: u32 = 10_000;
const COUNT: u32 = 20_000;

/// Returns the first of `count` consecutive free ports.
///
/// # Errors
/// Fails if there is no such range.
pub fn free_ports(count: u16) -> Result<u16> {
    // Each process starts at a different port and continues after the ports it has handed out, because a port is bound
    // only when its node starts.
    static GIVEN: AtomicU32 = AtomicU32::new(0);
    for _ in 0..COUNT / u32::from(count.max(1)) {
        let given = GIVEN.fetch_add(count.into(), Ordering::Relaxed);
        let first = (FIRST + std::process::id().wrapping_mul(7919).wrapping_add(given) % COUNT) as u16;
        // Bind all ports at once: a dropped listener would free its port for the next.
        let listeners: Vec<_> =
            (first..first + count).map(|port| TcpListener::bind(("127.0.0.1", port))).collect();
        if listeners.iter().all(Result::is_ok) {
            return Ok(first);
        }
    }
    bail!("no {count} consecutive ports from {FIRST} to {} are free on 127.0.0.1", FIRST + COUNT)
}

/// Returns HOST:PORT with a free port.
///
/// # Errors
/// Fails if no port is free.
pub fn free_address() -> Result<String> {
    Ok(format!("127.0.0.1:{}", free_ports(1)?))
}
