//! Implements [`ObjectStore`] on any store of the `object_store` crate.

use std::collections::BinaryHeap;
use std::fs::File;
use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;
use chronik_base::BoxFuture;
use futures_util::{FutureExt, StreamExt, stream};
use object_store::memory::InMemory;
use object_store::path::Path;
use object_store::{CopyMode, CopyOptions, Error, GetOptions, GetResult, PutMode, PutPayload};

use crate::directory::StoreDirectory;
use crate::operation::Operation;
use crate::sas::SasDeleter;
use crate::{ObjectStore, SizedKeys, StoreError};

/// What each listed or deleted key counts as for the timeout. Some stores need a request for each deletion.
const BYTES_PER_LISTED_KEY: u64 = 1 << 10;
const BYTES_PER_DELETED_KEY: u64 = 16 << 10;
const BYTES_PER_COPY: u64 = 32 << 20;

/// The largest object that is read without a range.
const MAX_WHOLE_BYTES: u64 = 256 << 20;

/// Hashing a larger object on a worker thread would delay that thread's clients.
const MAX_INLINE_BYTES: u64 = 256 << 10;

/// The number of keys that one call to a `file://` store lists or deletes.
const DIRECTORY_KEYS: usize = 256;

/// A proxy may respond with a whole web page.
const MAX_ERROR_CHARACTERS: usize = 800;

/// Returns an empty store in memory, for tests.
pub fn memory() -> Arc<dyn ObjectStore> {
    Arc::new(Backend::new(InMemory::new()))
}

#[derive(Clone)]
pub(crate) struct Backend {
    pub(crate) store: Arc<dyn object_store::ObjectStore>,
    pub(crate) prefix: Path,
    /// Removed from errors, since a response may quote the request. None is empty.
    pub(crate) secrets: Arc<[String]>,
    /// The root of a `file://` store.
    pub(crate) directory: Option<StoreDirectory>,
    pub(crate) sas_deleter: Option<Arc<SasDeleter>>,
}

impl ObjectStore for Backend {
    fn create(&self, key: String, parts: Vec<Bytes>) -> BoxFuture<Result<(), StoreError>> {
        let this = self.clone();
        Box::pin(async move {
            let payload: PutPayload = parts.into_iter().filter(|part| !part.is_empty()).collect();
            let (operation, bytes) = (Operation::start("create", &key), payload.content_length() as u64);
            let path = this.path(&operation)?;
            let (store, content) = (this.store.clone(), payload.clone());
            let put = Box::pin(async move { store.put_opts(&path, content, PutMode::Create.into()).await });
            let is_slow = bytes > MAX_INLINE_BYTES && this.directory.is_none();
            let put = async move { if is_slow { start_on_blocking_thread(put).await } else { put.await } };
            match this.run(&operation, bytes, put).await? {
                Ok(_) => {}
                // A retry may meet its own first attempt, and S3 also reports a concurrent request as a conflict.
                Err(Error::AlreadyExists { .. } | Error::Precondition { .. }) => {
                    this.compare(&key, &payload).await?
                }
                Err(error) => return Err(this.failure(&operation, &error)),
            }
            this.fsync_directories(&key).await
        })
    }

    fn copy(&self, from: String, to: String) -> BoxFuture<Result<(), StoreError>> {
        let this = self.clone();
        Box::pin(async move {
            let operation = Operation::start("copy", &from);
            let (store, source, target) =
                (this.store.clone(), this.path(&operation)?, this.path(&Operation::start("copy", &to))?);
            // The file store makes a hard link, and not every cloud has a conditional copy.
            let mode = if this.directory.is_some() { CopyMode::Create } else { CopyMode::Overwrite };
            let copy =
                async move { store.copy_opts(&source, &target, CopyOptions::new().with_mode(mode)).await };
            match this.run(&operation, BYTES_PER_COPY, copy).await? {
                Ok(()) | Err(Error::AlreadyExists { .. }) => {}
                Err(error) if is_missing_object(&error) => return Err(StoreError::NotFound(from.clone())),
                Err(error) => return Err(this.failure(&operation, &error)),
            }
            this.fsync_directories(&to).await?;
            // S3 can report a failed copy with the status 200.
            this.get(to, Some(0..1)).await.map(drop)
        })
    }

    fn lists_in_pages(&self) -> bool {
        self.directory.is_none()
    }

    fn directory(&self) -> Option<&StoreDirectory> {
        self.directory.as_ref()
    }

    fn get(&self, key: String, range: Option<Range<u64>>) -> BoxFuture<Result<Bytes, StoreError>> {
        let this = self.clone();
        Box::pin(async move {
            let operation = Operation::start("read", &key);
            // HTTP has no empty range.
            if range.as_ref().is_some_and(|range| range.start == range.end) {
                return Ok(Bytes::new());
            }
            let response = match (this.request(&operation, range.clone()).await, &range) {
                // Each store has its own error for a range that starts beyond the end.
                (Err(error @ StoreError::Failed(_)), Some(range))
                    if error.to_string().to_lowercase().contains("range") =>
                {
                    let head = GetOptions { head: true, ..GetOptions::default() };
                    let found = this.get_with(&operation, head).await?;
                    let is_truncated = found.is_ok_and(|found| found.meta.size < range.end);
                    return Err(if is_truncated { StoreError::Truncated(key.clone()) } else { error });
                }
                (response, _) => response?,
            };
            let size = response.meta.size;
            match range {
                Some(range) if range != response.range => Err(StoreError::Truncated(key.clone())),
                None if size > MAX_WHOLE_BYTES => Err(StoreError::TooLarge(key.clone(), size)),
                _ => this.body(&operation, response).await,
            }
        })
    }

    fn delete(&self, keys: Vec<String>) -> BoxFuture<Result<(), StoreError>> {
        let this = self.clone();
        Box::pin(async move {
            let Some(first) = keys.first() else { return Ok(()) };
            let paths = keys.iter().map(|key| this.path(&Operation::start("delete", key)));
            let paths = paths.collect::<Result<Vec<_>, _>>()?;
            let subject = match keys.len() {
                1 => first.clone(),
                count => format!("{count} objects, starting with {first}"),
            };
            let operation = Operation::start("delete", &subject);
            let bytes = keys.len() as u64 * BYTES_PER_DELETED_KEY;
            let results = match &this.sas_deleter {
                Some(deleter) => deleter.delete(paths),
                None => this.store.delete_stream(stream::iter(paths).map(Ok).boxed()),
            };
            let mut results = results.chunks(this.keys_per_step());
            while let (Some(step), rest) =
                this.run(&operation, bytes, StreamExt::into_future(results)).await?
            {
                results = rest;
                if let Some(error) =
                    step.into_iter().filter_map(Result::err).find(|error| !is_missing_object(error))
                {
                    return Err(this.failure(&operation, &error));
                }
            }
            Ok(())
        })
    }

    fn list_sizes(&self, directory: String) -> BoxFuture<Result<SizedKeys, StoreError>> {
        self.list_objects(directory, None, usize::MAX)
    }

    fn list(
        &self,
        directory: String,
        after: Option<String>,
        limit: usize,
    ) -> BoxFuture<Result<Vec<String>, StoreError>> {
        let objects = self.list_objects(directory, after, limit);
        Box::pin(async { Ok(objects.await?.into_iter().map(|(key, _)| key).collect()) })
    }
}

impl Backend {
    fn list_objects(
        &self,
        directory: String,
        after: Option<String>,
        limit: usize,
    ) -> BoxFuture<Result<SizedKeys, StoreError>> {
        let this = self.clone();
        Box::pin(async move {
            let operation = Operation::start("list", &directory);
            let path = this.path(&operation)?;
            let after = after.map(|after| this.path(&Operation::start("list", &after))).transpose()?;
            let store = this.store.clone();
            // The file store picks its threads when the listing is created.
            let listing = stream::once(async move {
                match after {
                    Some(after) => store.list_with_offset(Some(&path), &after),
                    None => store.list(Some(&path)),
                }
            });
            let mut objects = listing.flatten().boxed().chunks(this.keys_per_step());
            let (mut keys, mut seen) = (BinaryHeap::<(String, _)>::new(), 0);
            // The clouds list keys in order, but a directory does not.
            while (keys.len() < limit || this.directory.is_some())
                && let (Some(step), rest) =
                    this.run(&operation, seen * BYTES_PER_LISTED_KEY, StreamExt::into_future(objects)).await?
            {
                objects = rest;
                for object in step {
                    seen += 1;
                    // The listing cannot go on after any error.
                    let object = object.map_err(|error| match this.failure(&operation, &error) {
                        failure if matches!(error, Error::InvalidPath { .. }) => {
                            StoreError::Failed(format!("{failure}; remove or rename that object"))
                        }
                        failure => failure,
                    })?;
                    keys.extend(
                        object
                            .location
                            .prefix_match(&this.prefix)
                            .map(|parts| (Path::from_iter(parts).into(), Some(object.size))),
                    );
                    if keys.len() > limit {
                        keys.pop();
                    }
                }
            }
            Ok(keys.into_sorted_vec())
        })
    }

    pub(crate) fn new(store: impl object_store::ObjectStore) -> Self {
        Self {
            store: Arc::new(store),
            prefix: Path::default(),
            secrets: Arc::default(),
            directory: None,
            sas_deleter: None,
        }
    }

    /// Runs a step of an operation that transfers `bytes`. A directory's steps run on its own threads.
    async fn run<T: Send + 'static>(
        &self,
        operation: &Operation<'_>,
        bytes: u64,
        step: impl Future<Output = T> + Send + 'static,
    ) -> Result<T, StoreError> {
        let Some(directory) = &self.directory else { return operation.run(bytes, step).await };
        let root = directory.clone();
        // Outside a runtime the file store does its I/O while it is polled, and is pending only to yield.
        let complete = move || {
            root.check()?;
            let mut step = pin!(step);
            loop {
                if let Some(result) = step.as_mut().now_or_never() {
                    return Ok(result);
                }
            }
        };
        let completed = operation.run(bytes, directory.threads.run(complete)).await?;
        completed.unwrap_or_else(Err).map_err(|error| operation.failed(&error.to_string()))
    }

    fn keys_per_step(&self) -> usize {
        if self.directory.is_some() { DIRECTORY_KEYS } else { 1 }
    }

    async fn get_with(
        &self,
        operation: &Operation<'_>,
        options: GetOptions,
    ) -> Result<Result<GetResult, Error>, StoreError> {
        let (store, path) = (self.store.clone(), self.path(operation)?);
        self.run(operation, 0, async move { store.get_opts(&path, options).await }).await
    }

    /// Rejects keys with an empty, `.` or `..` part, so none leaves the prefix.
    fn path(&self, operation: &Operation) -> Result<Path, StoreError> {
        let key = Path::parse(operation.key).map_err(|error| operation.failed(&error.to_string()))?;
        Ok(self.prefix.parts().chain(key.parts()).collect())
    }

    async fn request(
        &self,
        operation: &Operation<'_>,
        range: Option<Range<u64>>,
    ) -> Result<GetResult, StoreError> {
        let options = GetOptions { range: range.map(Into::into), ..GetOptions::default() };
        self.get_with(operation, options).await?.map_err(|error| {
            if is_missing_object(&error) {
                return StoreError::NotFound(operation.key.to_owned());
            }
            self.failure(operation, &error)
        })
    }

    async fn body(&self, operation: &Operation<'_>, response: GetResult) -> Result<Bytes, StoreError> {
        let expected = response.range.end.saturating_sub(response.range.start);
        let body = self.run(operation, expected, response.bytes()).await?;
        let body = body.map_err(|error| self.failure(operation, &error))?;
        if body.len() as u64 != expected {
            return Err(operation.failed(&format!("received {} bytes instead of {expected}", body.len())));
        }
        Ok(body)
    }

    /// Succeeds if the object's content is `payload`.
    async fn compare(&self, key: &str, payload: &PutPayload) -> Result<(), StoreError> {
        let operation = Operation::start("create", key);
        let response = self.request(&operation, None).await.map_err(|error| match error {
            StoreError::NotFound(_) => operation.failed("it conflicted with a concurrent request"),
            error => error,
        })?;
        if response.meta.size == payload.content_length() as u64 {
            let body = self.body(&operation, response).await?;
            if payload.iter().try_fold(body.as_ref(), |rest, part| rest.strip_prefix(part.as_ref())).is_some()
            {
                return Ok(());
            }
        }
        Err(StoreError::Exists(key.to_owned()))
    }

    /// The file store fsyncs only the entries that a write creates. A concurrent or interrupted write may have created
    /// the object or one of its directories without an fsync yet.
    async fn fsync_directories(&self, key: &str) -> Result<(), StoreError> {
        let Some(directory) = &self.directory else { return Ok(()) };
        let root = Arc::clone(&directory.path);
        let operation = Operation::start("fsync the directories of", key);
        let file = root.join(self.path(&operation)?.as_ref());
        let task = directory.threads.run(move || {
            let mut directories =
                file.ancestors().skip(1).take_while(|directory| directory.starts_with(&root));
            directories.try_for_each(|directory| chronik_platform::sync_all(&File::open(directory)?))
        });
        let result = operation.run(0, task).await?.unwrap_or_else(Err);
        result.map_err(|error| operation.failed(&error.to_string()))
    }

    fn failure(&self, operation: &Operation, error: &Error) -> StoreError {
        // The text of these variants wraps the cause in a guess, such as "not found" for a missing bucket.
        let text = match error {
            Error::Generic { source, .. }
            | Error::NotFound { source, .. }
            | Error::PermissionDenied { source, .. }
            | Error::Unauthenticated { source, .. } => source.to_string(),
            error => error.to_string(),
        };
        let text =
            self.secrets.iter().fold(summarize(&text), |text, secret| text.replace(secret, "[hidden]"));
        // The query of a URL may have a shared access signature.
        let words = text.split_whitespace().map(|word| word.split("sig=").next().unwrap_or_default());
        let line = words.collect::<Vec<_>>().join(" ");
        operation.failed(&format!("{line:.MAX_ERROR_CHARACTERS$}"))
    }
}

/// Runs a request whose first poll blocks: the S3 client hashes the whole payload in it.
async fn start_on_blocking_thread<T: Send + 'static>(
    mut request: impl Future<Output = Result<T, Error>> + Send + Unpin + 'static,
) -> Result<T, Error> {
    let first_poll = move || ((&mut request).now_or_never(), request);
    match chronik_tasks::spawn_blocking(first_poll).await {
        Ok((Some(result), _)) => result,
        Ok((None, request)) => request.await,
        Err(source) => Err(Error::JoinError { source }),
    }
}

/// A missing bucket has the same status code as a missing object, but says nothing about the object.
fn is_missing_object(error: &Error) -> bool {
    let Error::NotFound { source, .. } = error else { return false };
    let text = source.to_string();
    !matches!(element(&text, "Code"), Some("NoSuchBucket" | "ContainerNotFound"))
}

/// Reduces an XML error response to its code and message. The other elements quote the signed request and its token.
fn summarize(text: &str) -> String {
    let Some(start) = text.find("<?xml").or_else(|| text.find("<Error")) else { return text.to_owned() };
    let (before, response) = text.split_at(start);
    let details: Vec<_> = ["Code", "Message"].iter().filter_map(|name| element(response, name)).collect();
    format!("{before}{}", details.join(": "))
}

fn element<'a>(xml: &'a str, name: &str) -> Option<&'a str> {
    xml.split_once(&format!("<{name}>"))?.1.split('<').next()
}
