//! Reloads the TLS configuration when its files change while a node runs.

use std::fmt;
use std::sync::Arc;

use chronik_base::Timestamp;
use chronik_base::sync::Mutex;
use ring::digest;

use super::{CertificateDates, TlsError, TlsSource};

/// Settings that yield a rustls configuration: [`ServerTls`](super::ServerTls) and [`ClientTls`](super::ClientTls).
pub trait TlsSettings {
    /// The resulting configuration.
    type Config;

    /// Reads and validates the files.
    fn load(&self, now_ms: Timestamp) -> Result<LoadedTls<Self::Config>, TlsError>;

    /// Returns the sources of all certificates and keys.
    fn sources(&self) -> Vec<&TlsSource>;
}

/// A loaded configuration, with diagnostics.
pub struct LoadedTls<C> {
    /// The configuration for new connections.
    pub config: Arc<C>,
    /// The validity periods of our certificate chain.
    pub certificates: Vec<CertificateDates>,
    /// One-line warnings for the log. None is fatal.
    pub warnings: Vec<String>,
    /// Why our certificate is not currently valid. Peers that verify it reject it, but a server can still serve other
    /// clients.
    pub invalid: Option<TlsError>,
}

/// A reloadable configuration. New connections use [`ReloadableTls::current`]; existing connections are unaffected.
pub struct ReloadableTls<S: TlsSettings> {
    settings: S,
    state: Mutex<ReloadState<S::Config>>,
}

struct ReloadState<C> {
    loaded: Arc<LoadedTls<C>>,
    /// The digest of the files that `loaded` came from.
    sum: Option<digest::Digest>,
    /// The error of the last failed reload.
    problem: Option<TlsError>,
}

impl<S: TlsSettings> ReloadableTls<S> {
    /// Performs the initial load. An invalid certificate is accepted here: see [`LoadedTls::invalid`].
    pub fn new(settings: S, now_ms: Timestamp) -> Result<Self, TlsError> {
        // Computed before loading, so that the next refresh detects a concurrent change.
        let sum = sum_of(&settings).ok();
        let loaded = Arc::new(settings.load(now_ms)?);
        Ok(Self { settings, state: Mutex::new(ReloadState { loaded, sum, problem: None }) })
    }

    /// Returns the configuration for new connections.
    pub fn current(&self) -> Arc<LoadedTls<S::Config>> {
        self.state.lock().loaded.clone()
    }

    /// Reloads the files, and returns `true` if they changed and are valid. If they are invalid, the old configuration
    /// is kept, and each error is reported once. Call this every few seconds, on a thread that may block on disk I/O.
    pub fn refresh(&self, now_ms: Timestamp) -> Result<bool, TlsError> {
        let found = sum_of(&self.settings).and_then(|sum| {
            let state = self.state.lock();
            let same = state.sum.as_ref().is_some_and(|before| before.as_ref() == sum.as_ref());
            drop(state);
            if same {
                return Ok(None);
            }
            let loaded = self.settings.load(now_ms)?;
            // If the certificate is the current one, only the trust store changed.
            if let Some(problem) = &loaded.invalid
                && loaded.certificates != self.current().certificates
            {
                return Err(problem.clone());
            }
            Ok(Some((sum, loaded)))
        });
        let mut state = self.state.lock();
        match found {
            Ok(found) => {
                state.problem = None;
                let Some((sum, loaded)) = found else { return Ok(false) };
                state.sum = Some(sum);
                state.loaded = Arc::new(loaded);
                Ok(true)
            }
            Err(problem) if state.problem.as_ref() == Some(&problem) => Ok(false),
            Err(problem) => {
                state.problem = Some(problem.clone());
                Err(problem)
            }
        }
    }
}

impl<S: TlsSettings + fmt::Debug> fmt::Debug for ReloadableTls<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Live").field("settings", &self.settings).finish_non_exhaustive()
    }
}

fn sum_of(settings: &impl TlsSettings) -> Result<digest::Digest, TlsError> {
    let mut context = digest::Context::new(&digest::SHA256);
    for source in settings.sources() {
        let bytes = source.read()?;
        context.update(&bytes.len().to_le_bytes());
        context.update(&bytes);
    }
    Ok(context.finish())
}
