//! Requests to the registry of the node that the client runs in.

use std::fmt::Debug;
use std::io;

use bytes::Bytes;
use chronik_base::BoxFuture;
use reqwest::{Method, StatusCode};
use serde::de::DeserializeOwned;

use crate::HttpError;
use crate::http::{refused, unreadable};

/// A node's HTTP routes, without a connection.
pub trait InProcessRoutes: Debug + Send + Sync {
    /// Handles a request with a JSON body, within the route's timeout, and returns the response's status and body.
    fn send(&self, method: Method, path: &str, body: Bytes) -> BoxFuture<io::Result<(StatusCode, Bytes)>>;
}

/// Sends a request. Errors call the receiver `address`.
pub(crate) async fn send<T: DeserializeOwned>(
    api: &dyn InProcessRoutes,
    address: &str,
    method: Method,
    path: &str,
    body: Bytes,
) -> Result<T, HttpError> {
    let response = api.send(method, path, body).await;
    let (status, body) =
        response.map_err(|source| HttpError::Unreachable { address: address.to_owned(), source })?;
    if !status.is_success() {
        return Err(refused(address, path, status, &body));
    }
    serde_json::from_slice(&body).map_err(|error| unreadable(address, path, error.to_string()))
}
