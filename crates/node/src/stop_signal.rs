//! The signals that shut a node down: SIGTERM, SIGINT and, if configured, the end of standard input.

use std::io::{self, Read};

use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::oneshot;

/// Why a node has to stop.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StopReason {
    /// SIGTERM.
    Terminate,
    /// SIGINT.
    Interrupt,
    /// Standard input was closed.
    StdinClosed,
}

impl StopReason {
    /// Returns the exit code of a process that exits immediately for this reason.
    pub fn exit_code(self) -> u8 {
        match self {
            StopReason::Terminate => 128 + 15,
            StopReason::Interrupt => 128 + 2,
            StopReason::StdinClosed => 0,
        }
    }
}

/// Waits for a shutdown signal.
pub struct StopSignals {
    terminate: Signal,
    interrupt: Signal,
    stdin: Option<oneshot::Receiver<()>>,
}

impl StopSignals {
    /// Installs the handlers, so that the signals no longer terminate the process. SIGHUP is only logged.
    ///
    /// # Errors
    /// The operating system rejects the handlers.
    pub fn install(until_stdin_closes: bool) -> io::Result<Self> {
        // Log rotation and closed terminals send it.
        let mut hangups = signal(SignalKind::hangup())?;
        tokio::spawn(async move {
            while hangups.recv().await.is_some() {
                tracing::info!("ignoring SIGHUP; the configuration file is read only at startup");
            }
        });
        Ok(Self {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            stdin: until_stdin_closes.then(watch_stdin).transpose()?,
        })
    }

    /// Waits for the next signal.
    pub async fn next(&mut self) -> StopReason {
        let stdin = async {
            match &mut self.stdin {
                Some(closed) => {
                    let _ = closed.await;
                }
                None => std::future::pending().await,
            }
        };
        let reason = tokio::select! {
            _ = self.terminate.recv() => StopReason::Terminate,
            _ = self.interrupt.recv() => StopReason::Interrupt,
            () = stdin => StopReason::StdinClosed,
        };
        if reason == StopReason::StdinClosed {
            self.stdin = None;
        }
        reason
    }
}

/// Reads standard input on a dedicated thread: the read cannot be cancelled, and must not block the runtime's shutdown.
fn watch_stdin() -> io::Result<oneshot::Receiver<()>> {
    let (closed, wait) = oneshot::channel();
    std::thread::Builder::new().name("chronik-stdin".to_owned()).spawn(move || {
        let mut bytes = [0; 4096];
        let mut stdin = io::stdin();
        loop {
            match stdin.read(&mut bytes) {
                Ok(0) => break,
                Ok(_) => {}
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(_) => break,
            }
        }
        let _ = closed.send(());
    })?;
    Ok(wait)
}
