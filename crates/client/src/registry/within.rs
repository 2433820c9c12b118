//! A client for the registry of the node that it runs in.

use std::fmt::Debug;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::BoxFuture;
use reqwest::{Method, StatusCode};
use serde::de::DeserializeOwned;

use super::SchemaRegistry;
use crate::HttpError;
use crate::http::{refused, unreadable};

const ADDRESS: &str = "the schema registry";

/// The registry's routes, without a connection.
pub trait RegistryApi: Debug + Send + Sync {
    /// Handles a request with a JSON body, within the route's timeout, and returns the response's status and body.
    fn send(&self, method: Method, path: &str, body: Bytes) -> BoxFuture<io::Result<(StatusCode, Bytes)>>;
}

impl SchemaRegistry {
    /// Creates an in-process client that acts as the principal of `api`.
    pub fn within(api: Arc<dyn RegistryApi>) -> Self {
        Self { endpoints: Vec::new(), limit: Duration::ZERO, within: Some(api) }
    }
}

pub(super) async fn send<T: DeserializeOwned>(
    api: &dyn RegistryApi,
    method: Method,
    path: &str,
    body: Bytes,
) -> Result<T, HttpError> {
    let response = api.send(method, path, body).await;
    let (status, body) =
        response.map_err(|source| HttpError::Unreachable { address: ADDRESS.to_owned(), source })?;
    if !status.is_success() {
        return Err(refused(ADDRESS, path, status, &body));
    }
    serde_json::from_slice(&body).map_err(|error| unreadable(ADDRESS, path, error.to_string()))
}
