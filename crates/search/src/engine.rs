//! Search on one node: the indexing thread, and queries on its indexes.

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::thread::JoinHandle;

use chronik_base::sync::Mutex;

use crate::arena::PendingIndexBytes;
use crate::fields::IndexFields;
use crate::host::SearchHost;
use crate::indexer::{Indexer, ROOM_BYTES_MIN};
use crate::shared::SharedIndexState;

/// The search configuration.
#[derive(Clone, Debug)]
pub struct SearchOptions {
    /// The directory of the indexes, which is created with the first index.
    pub dir: PathBuf,
    /// The memory limit in bytes (setting `search.memory`).
    pub memory: usize,
    /// The maximum bytes of records in one response (setting `search.response.max.bytes`). The first record is always
    /// complete.
    pub max_response_bytes: usize,
    /// The query timeout, in milliseconds (setting `search.timeout.ms`).
    pub timeout_ms: u64,
    /// The maximum decompressed size of one record batch (setting `max.decompressed.bytes`).
    pub max_decompressed: usize,
}

/// The indexes of a node.
pub(crate) struct Engine {
    pub(crate) host: Arc<dyn SearchHost>,
    pub(crate) shared: Arc<SharedIndexState>,
    pub(crate) fields: IndexFields,
    pub(crate) memory: usize,
    pub(crate) max_decompressed: usize,
    thread: Mutex<Option<JoinHandle<()>>>,
}

impl Engine {
    /// Starts the indexing thread.
    ///
    /// # Errors
    /// The thread cannot be spawned.
    pub(crate) fn start(options: &SearchOptions, host: Arc<dyn SearchHost>) -> std::io::Result<Self> {
        let shared = Arc::new(SharedIndexState::default());
        let fields = IndexFields::new();
        let indexer = Indexer {
            host: host.clone(),
            shared: shared.clone(),
            dir: options.dir.clone(),
            fields: fields.clone(),
            memory: options.memory,
            max_decompressed: options.max_decompressed,
            room_min: ROOM_BYTES_MIN,
            pending: PendingIndexBytes::default(),
            open: HashMap::new(),
            open_again: None,
        };
        let thread = std::thread::Builder::new().name("search-indexer".to_owned()).spawn(|| indexer.run())?;
        Ok(Self {
            host,
            shared,
            fields,
            memory: options.memory,
            max_decompressed: options.max_decompressed,
            thread: Mutex::new(Some(thread)),
        })
    }

    /// Stops the indexing thread after a final commit, and waits for it.
    pub(crate) fn stop(&self) {
        self.shared.stop();
        let thread = self.thread.lock().take();
        if let Some(thread) = thread
            && thread.join().is_err()
        {
            tracing::error!("search indexing thread terminated unexpectedly");
        }
    }
}
