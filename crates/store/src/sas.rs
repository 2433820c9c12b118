//! Deletes Azure blobs one by one with a shared access signature. `object_store` deletes only in batches, which Azurite
//! rejects with such a signature.

use chronik_http_client::root_cause;
use futures_util::stream::{self, BoxStream, StreamExt};
use object_store::Error;
use object_store::path::Path;
use reqwest::{Client, StatusCode};
use url::Url;

const CONCURRENCY: usize = 16;

/// It has no `Debug`, because the URL has the signature.
pub(crate) struct SasDeleter {
    pub(crate) client: Client,
    /// The container, with the signature as its query.
    pub(crate) container: Url,
}

impl SasDeleter {
    pub(crate) fn delete(&self, paths: Vec<Path>) -> BoxStream<'static, Result<Path, Error>> {
        let (client, container) = (self.client.clone(), self.container.clone());
        let requests = stream::iter(paths).map(move |path| {
            let mut url = container.clone();
            if let Ok(mut segments) = url.path_segments_mut() {
                segments.extend(path.parts());
            }
            let request = client.delete(url).send();
            async move {
                let failed = |text: String| Error::Generic { store: "Azure", source: text.into() };
                let response = request.await.map_err(|error| failed(root_cause(error).to_string()))?;
                let code = response.headers().get("x-ms-error-code").and_then(|code| code.to_str().ok());
                match (response.status(), code.unwrap_or_default()) {
                    (StatusCode::ACCEPTED, _) | (_, "BlobNotFound") => Ok(path),
                    (status, code) => Err(failed(format!("{status}: {code}"))),
                }
            }
        });
        requests.buffer_unordered(CONCURRENCY).boxed()
    }
}
