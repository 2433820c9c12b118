//! Accepts connections, and closes idle ones.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rustix::io::Errno;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

use crate::listener_context::ListenerContext;
use crate::listener_state::SharedListenerState;
use crate::proxy_protocol::{self, PendingHeaders};
use crate::registry::{ConnectionTimeouts, Expired};
use crate::serve::{Origin, admit};

/// The backoff after `accept` fails for lack of descriptors or memory: 100 ms.
const ACCEPT_BACK_OFF: Duration = Duration::from_millis(100);

/// Accepts connections until the task is aborted.
pub(crate) async fn accept(listener: Arc<TcpListener>, listener_context: Arc<ListenerContext>) {
    let is_local = is_local(&listener);
    let mut pending = PendingHeaders::default();
    loop {
        match listener.accept().await {
            Ok((stream, peer)) => {
                let origin = Origin::direct(peer, is_local);
                if proxy_protocol::is_trusted(&listener_context.trusted_proxies, peer) {
                    pending.add(stream, origin, &listener_context).await;
                } else if !admit(stream, origin, &listener_context) {
                    // Connections in the overflow get their turn before newer ones displace them.
                    tokio::task::yield_now().await;
                }
            }
            Err(error) => refused(&error, &listener_context.shared).await,
        }
    }
}

/// Whether only this machine can reach `listener`.
pub(crate) fn is_local(listener: &TcpListener) -> bool {
    listener.local_addr().is_ok_and(|address| address.ip().to_canonical().is_loopback())
}

async fn refused(error: &io::Error, shared: &SharedListenerState) {
    // The peer disconnected before its connection was accepted. Continue with the next one.
    if matches!(error.kind(), io::ErrorKind::ConnectionAborted | io::ErrorKind::ConnectionReset) {
        return;
    }
    shared.warn("accept failed", || match Errno::from_io_error(error) {
        Some(Errno::MFILE | Errno::NFILE) => format!(
            "failed to accept a connection: {error}; {} open connections are still served (raise \
             `ulimit -n` and restart)",
            shared.registry.count()
        ),
        _ => format!("failed to accept a connection: {error}; retrying"),
    });
    tokio::time::sleep(ACCEPT_BACK_OFF).await;
}

/// Updates the coarse clock, and closes connections that are idle or unauthenticated for too long, until the task is
/// aborted.
pub(crate) fn spawn_sweep(shared: Arc<SharedListenerState>) -> JoinHandle<()> {
    let ConnectionTimeouts { idle_ms, authentication_ms } = shared.timeouts;
    let period = Duration::from_millis((idle_ms.min(authentication_ms) / 4).clamp(50, 1_000));
    let started_at = Instant::now();
    tokio::spawn(async move {
        let mut ticks = tokio::time::interval(period);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            let now_ms = u64::try_from(started_at.elapsed().as_millis()).unwrap_or(u64::MAX);
            shared.clock.set(now_ms);
            for (control, reason) in shared.registry.sweep(shared.timeouts) {
                let peer = control.peer();
                if reason == Expired::Unauthenticated {
                    shared.warn("authentication.timeout.ms", || {
                        format!(
                            "authentication timed out: closed the connection from {peer} after \
                             {authentication_ms} ms (authentication.timeout.ms)"
                        )
                    });
                } else {
                    let (phase, silent_ms) = (control.phase(), control.silent_ms());
                    tracing::debug!(%peer, ?reason, ?phase, silent_ms, "closed an expired connection");
                }
            }
        }
    })
}
