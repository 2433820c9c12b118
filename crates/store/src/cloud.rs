//! A cloud store, whose client is rebuilt when its credentials change or the bucket rejects a kind of request.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::BoxFuture;
use chronik_base::sync::Mutex;
use tokio::time::Instant;

use crate::backend::Backend;
use crate::credentials::read_text;
use crate::options::{BucketNeeds, StoreOptions, process_environment};
use crate::{ObjectStore, SizedKeys, StoreError};

/// How often requests check the credentials file.
const RELOAD_INTERVAL: Duration = Duration::from_secs(1);

/// Builds a store without network I/O. It reads the credentials and CA files, and creates a `file://` directory.
///
/// # Errors
/// A message that names the invalid setting and the remedy, and never contains credentials.
pub fn open(options: &StoreOptions) -> Result<Arc<dyn ObjectStore>, String> {
    let (credentials, needs) = (options.credentials_file.as_deref().map(read_text), BucketNeeds::default());
    let backend = options.build(&process_environment, needs)?;
    if backend.directory.is_some() {
        return Ok(Arc::new(backend));
    }
    Ok(Arc::new(CloudStore(Arc::new(CloudClient {
        options: options.clone(),
        current: Mutex::new((backend, needs)),
        credentials: Mutex::new(credentials),
        checked_at: Mutex::new(Instant::now()),
    }))))
}

struct CloudStore(Arc<CloudClient>);

struct CloudClient {
    options: StoreOptions,
    current: Mutex<(Backend, BucketNeeds)>,
    /// What the last read of the credentials file gave. Locked during a rebuild.
    credentials: Mutex<Option<Result<String, String>>>,
    checked_at: Mutex<Instant>,
}

impl CloudClient {
    /// Rebuilds the client if the credentials or the needs have changed. Blocks on file I/O.
    fn refresh(&self, learned: BucketNeeds) {
        let mut known = self.credentials.lock();
        let (credentials, before) =
            (self.options.credentials_file.as_deref().map(read_text), self.current.lock().1);
        let needs = before.with(learned);
        if credentials == *known && needs == before {
            return;
        }
        *known = credentials;
        match self.options.build(&process_environment, needs) {
            Ok(backend) => {
                *self.current.lock() = (backend, needs);
                let BucketNeeds { checksums, single_deletes } = needs;
                tracing::info!(checksums, single_deletes, "reloaded the object store client");
            }
            Err(error) => {
                tracing::warn!(%error, "failed to reload the object store client; keeping the previous credentials")
            }
        }
    }

    fn is_check_due(&self) -> bool {
        let mut checked_at = self.checked_at.lock();
        let is_due = self.options.credentials_file.is_some() && checked_at.elapsed() >= RELOAD_INTERVAL;
        if is_due {
            *checked_at = Instant::now();
        }
        is_due
    }

    /// Returns the client. A file that is slow to read does not hold up requests.
    async fn refreshed(self: &Arc<Self>, learned: Option<BucketNeeds>) -> (Backend, BucketNeeds) {
        if learned.is_some() || (self.is_check_due() && self.credentials.try_lock().is_some()) {
            let this = self.clone();
            let refresh = chronik_tasks::spawn_blocking(move || this.refresh(learned.unwrap_or_default()));
            let _ = tokio::time::timeout(5 * RELOAD_INTERVAL, refresh).await;
        }
        self.current.lock().clone()
    }
}

impl CloudStore {
    /// Sends a request, and repeats it once if its error shows what the bucket needs.
    fn request<T: Send + 'static>(
        &self,
        send: impl Fn(&Backend) -> BoxFuture<Result<T, StoreError>> + Send + Sync + 'static,
    ) -> BoxFuture<Result<T, StoreError>> {
        let client = self.0.clone();
        Box::pin(async move {
            let (backend, needs) = client.refreshed(None).await;
            match send(&backend).await {
                Err(StoreError::Failed(error)) if needs.with(needs_in(&error)) != needs => {
                    let (backend, _) = client.refreshed(Some(needs_in(&error))).await;
                    send(&backend).await
                }
                outcome => outcome,
            }
        })
    }
}

fn needs_in(error: &str) -> BucketNeeds {
    let error = error.to_ascii_lowercase();
    let has = |parts: &[&str]| parts.iter().any(|part| error.contains(part));
    BucketNeeds {
        checksums: has(&["content-md5", "x-amz-checksum"]),
        single_deletes: error.starts_with("failed to delete")
            && has(&["400 bad request", "404 not found", "405 method not allowed", "501 not implemented"]),
    }
}

impl ObjectStore for CloudStore {
    fn create(&self, key: String, parts: Vec<Bytes>) -> BoxFuture<Result<(), StoreError>> {
        self.request(move |backend| backend.create(key.clone(), parts.clone()))
    }

    fn copy(&self, from: String, to: String) -> BoxFuture<Result<(), StoreError>> {
        self.request(move |backend| backend.copy(from.clone(), to.clone()))
    }

    fn get(&self, key: String, range: Option<Range<u64>>) -> BoxFuture<Result<Bytes, StoreError>> {
        self.request(move |backend| backend.get(key.clone(), range.clone()))
    }

    fn delete(&self, keys: Vec<String>) -> BoxFuture<Result<(), StoreError>> {
        self.request(move |backend| backend.delete(keys.clone()))
    }

    fn list_sizes(&self, directory: String) -> BoxFuture<Result<SizedKeys, StoreError>> {
        self.request(move |backend| backend.list_sizes(directory.clone()))
    }

    fn list(
        &self,
        directory: String,
        after: Option<String>,
        limit: usize,
    ) -> BoxFuture<Result<Vec<String>, StoreError>> {
        self.request(move |backend| backend.list(directory.clone(), after.clone(), limit))
    }
}
