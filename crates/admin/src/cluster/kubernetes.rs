//! The Kubernetes API, as a pod of the Helm chart reaches it.

use std::path::Path;
use std::time::Duration;

use chronik_auth::Secret;
use chronik_client::{
    ClientTls, HttpError, Security, TlsSource, TrustStore, delete_with_token, get_json_with_token,
    read_secret,
};
use serde_json::{Value, json};

/// A client that authenticates as a service account.
pub struct KubernetesApi {
    server: String,
    security: Security,
    token: Secret,
    timeout: Duration,
}

impl KubernetesApi {
    /// Reads `token` and `ca.crt` in the directory `account`.
    pub fn new(host: &str, port: u16, account: &Path, timeout: Duration) -> anyhow::Result<Self> {
        let server = if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") };
        let token = read_secret(&account.join("token").to_string_lossy())?;
        let trust = TrustStore { source: TlsSource::File(account.join("ca.crt")), password: None };
        let security = Security::new(Some(&ClientTls { trust: Some(trust), ..ClientTls::default() }), None)?;
        Ok(Self { server, security, token, timeout })
    }

    /// Returns an object, or `None` if it does not exist.
    pub async fn get(&self, path: &str) -> Result<Option<Value>, HttpError> {
        match get_json_with_token(&self.security, &self.token, &self.server, path, self.timeout).await {
            Err(HttpError::NotFound { .. }) => Ok(None),
            object => object.map(Some),
        }
    }

    /// Deletes an object unless it has changed since it was read. Returns whether it did.
    pub async fn delete_unchanged(&self, path: &str, object: &Value) -> Result<bool, HttpError> {
        let options = json!({"preconditions": {"resourceVersion": object["metadata"]["resourceVersion"]}});
        match delete_with_token(&self.security, &self.token, &self.server, path, &options, self.timeout).await
        {
            Err(HttpError::NotFound { .. } | HttpError::Refused { status: 409, .. }) => Ok(false),
            deleted => deleted.map(|_| true),
        }
    }
}
