//! Notifies systemd (`Type=notify`) of the node's state, through the socket in `NOTIFY_SOCKET`.
//!
//! Startup is complete when the node is ready, or when it has waited [`CLUSTER_GRACE`] for other nodes: they may be
//! started only after this unit, so the wait must neither block `systemctl start` nor get the node killed. The status
//! line then has the reason. Recovery has no time limit.

use std::convert::Infallible;
use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::{Duration, Instant};

/// How long startup waits for other nodes before it counts as complete: 5 s.
const CLUSTER_GRACE: Duration = Duration::from_secs(5);

/// How often the node's phase is sampled before startup is complete, and afterwards.
const STARTING_INTERVAL: Duration = Duration::from_millis(20);
const RUNNING_INTERVAL: Duration = Duration::from_secs(1);

/// During startup, the timeout is extended by [`EXTENSION`] every [`EXTENSION_INTERVAL`].
const EXTENSION: Duration = Duration::from_secs(60);
const EXTENSION_INTERVAL: Duration = Duration::from_secs(5);

/// The maximum length of a status in characters. systemd drops messages above 4 KiB.
const STATUS_CHARS_MAX: usize = 500;

/// What the node is doing.
pub enum NodePhase {
    /// It opens or recovers its data.
    Loading,
    /// It cannot serve all requests, for this reason.
    NotReady(String),
    /// It serves on this address.
    Serving(std::net::SocketAddr),
}

/// What systemd has received so far. Times count from the notifier's creation.
#[derive(Clone, Default)]
struct ReportedState {
    is_started: bool,
    status: String,
    not_ready_since: Option<Duration>,
    next_extension: Duration,
}

impl ReportedState {
    /// Returns the message that is due, which may be empty.
    fn update(&mut self, now: Duration, phase: NodePhase) -> String {
        let (is_complete, status) = match phase {
            NodePhase::Loading => (false, "loading the data directory".to_owned()),
            NodePhase::NotReady(reason) => {
                let since = *self.not_ready_since.get_or_insert(now);
                (now >= since + CLUSTER_GRACE, format!("not ready: {reason}"))
            }
            NodePhase::Serving(address) => (true, format!("serving on {address}")),
        };
        let mut message = String::new();
        if !self.is_started && is_complete {
            self.is_started = true;
            message.push_str("READY=1\n");
        } else if !self.is_started && now >= self.next_extension {
            self.next_extension = now + EXTENSION_INTERVAL;
            message.push_str(&format!("EXTEND_TIMEOUT_USEC={}\n", EXTENSION.as_micros()));
        }
        if status != self.status {
            let line = status.chars().take(STATUS_CHARS_MAX).map(|c| if c.is_control() { ' ' } else { c });
            message.push_str(&format!("STATUS={}\n", line.collect::<String>()));
            self.status = status;
        }
        message
    }
}

/// The connection to the service manager. Without one, it does nothing.
pub struct ServiceNotifier {
    socket: Option<(UnixDatagram, SocketAddr)>,
    created: Instant,
    reported: ReportedState,
    has_failed: bool,
}

impl ServiceNotifier {
    /// Uses the socket in `NOTIFY_SOCKET`, if that is set.
    pub fn from_environment() -> Self {
        let name = std::env::var_os("NOTIFY_SOCKET").filter(|name| !name.is_empty());
        let socket = name.and_then(|name| {
            let warn = |error: &io::Error| {
                tracing::warn!(socket = ?name, %error, "cannot notify the service manager: check NOTIFY_SOCKET");
            };
            open(&name).inspect_err(warn).ok()
        });
        Self { socket, created: Instant::now(), reported: ReportedState::default(), has_failed: false }
    }

    /// Reports each change of `phase`, until the future is dropped.
    pub async fn follow(&mut self, phase: impl Fn() -> NodePhase) -> Infallible {
        while self.socket.is_some() {
            let mut next = self.reported.clone();
            let message = next.update(self.created.elapsed(), phase());
            // A message that was not delivered is due again.
            if message.is_empty() || self.send(&message) {
                self.reported = next;
            }
            let interval = if self.reported.is_started { RUNNING_INTERVAL } else { STARTING_INTERVAL };
            tokio::time::sleep(interval).await;
        }
        std::future::pending().await
    }

    /// Reports that shutdown has begun.
    pub fn stopping(&mut self) {
        self.send("STOPPING=1\nSTATUS=shutting down\n");
    }

    fn send(&mut self, message: &str) -> bool {
        let Some((socket, address)) = &self.socket else { return false };
        let sent = socket.send_to_addr(message.as_bytes(), address);
        if let Err(error) = &sent
            && !std::mem::replace(&mut self.has_failed, true)
        {
            tracing::warn!(socket = ?address, %error, "failed to notify the service manager: check NOTIFY_SOCKET");
        }
        sent.is_ok()
    }
}

fn open(name: &OsStr) -> io::Result<(UnixDatagram, SocketAddr)> {
    let address = match name.as_bytes() {
        [b'/', ..] => SocketAddr::from_pathname(name)?,
        [b'@', name @ ..] => chronik_node::abstract_socket_address(name)?,
        _ => return Err(io::Error::other("expected an absolute path, or @ and an abstract socket name")),
    };
    let socket = UnixDatagram::unbound()?;
    socket.set_nonblocking(true)?;
    Ok((socket, address))
}

#[cfg(test)]
mod tests {
    use super::*;

    const EXTEND: &str = "EXTEND_TIMEOUT_USEC=60000000\n";

    #[test]
    fn recovery_extends_the_timeout_for_as_long_as_it_takes() {
        let mut state = ReportedState::default();
        let mut at = |seconds, phase| state.update(Duration::from_secs(seconds), phase);
        assert_eq!(at(0, NodePhase::Loading), format!("{EXTEND}STATUS=loading the data directory\n"));
        assert_eq!(at(1, NodePhase::Loading), "");
        for seconds in (5..3_600).step_by(5) {
            assert_eq!(at(seconds, NodePhase::Loading), EXTEND);
        }
        let serving = || NodePhase::Serving(([127, 0, 0, 1], 9092).into());
        assert_eq!(at(3_600, serving()), "READY=1\nSTATUS=serving on 127.0.0.1:9092\n");
        assert_eq!(at(3_700, serving()), "");
        // A restart within the process.
        assert_eq!(at(3_800, NodePhase::Loading), "STATUS=loading the data directory\n");
    }

    #[test]
    fn waiting_for_other_nodes_completes_startup_after_the_grace_period() {
        let mut state = ReportedState::default();
        let mut at = |seconds| {
            state.update(Duration::from_secs(seconds), NodePhase::NotReady("no\nleader".to_owned()))
        };
        assert_eq!(at(100), format!("{EXTEND}STATUS=not ready: no leader\n"));
        assert_eq!(at(104), "");
        assert_eq!(at(105), "READY=1\n");
        assert_eq!(at(200), "");
    }
}
