//! The reqwest configuration that all outgoing HTTP requests share.

use std::error::Error;
use std::io;
use std::sync::Arc;

use reqwest::header::TRANSFER_ENCODING;
use reqwest::redirect::Policy;
use reqwest::{Client, ClientBuilder, Response};
pub use rustls::CertificateError;
use rustls::{ClientConfig, RootCertStore};

/// Starts a client that contacts only the host in a request's URL: it ignores `HTTP_PROXY` and follows no redirects.
/// Without `tls` it trusts no server, and needs no CA certificates. The caller sets the timeout.
///
/// # Errors
/// Fails if the crypto provider supports no TLS version.
pub fn builder(tls: Option<&ClientConfig>) -> io::Result<ClientBuilder> {
    let tls = match tls {
        Some(tls) => tls.clone(),
        None => trust_nothing().map_err(io::Error::other)?,
    };
    Ok(Client::builder()
        .tls_backend_preconfigured(tls)
        .no_proxy()
        .redirect(Policy::none())
        .referer(false)
        // Web application firewalls reject requests without one.
        .user_agent(concat!("chronik/", env!("CARGO_PKG_VERSION"))))
}

#[allow(
    deprecated,
    reason = "the alternative provider is aws-lc, and this configuration completes no handshake"
)]
fn trust_nothing() -> Result<ClientConfig, rustls::Error> {
    let builder = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
    let builder = builder.with_safe_default_protocol_versions()?;
    Ok(builder.with_root_certificates(RootCertStore::empty()).with_no_client_auth())
}

/// Returns the innermost cause, which reqwest's own message omits. A TLS error has the kind `InvalidData`.
pub fn root_cause(error: reqwest::Error) -> io::Error {
    let mut kind = io::ErrorKind::Other;
    let mut cause: &(dyn Error + 'static) = &error;
    loop {
        let inner: Option<&(dyn Error + 'static)> = match cause.downcast_ref::<io::Error>() {
            // Its `source` skips the error that it wraps.
            Some(wrapper) => {
                kind = wrapper.kind();
                wrapper.get_ref().map(|inner| inner as &(dyn Error + 'static))
            }
            None => cause.source(),
        };
        match inner {
            Some(inner) => cause = inner,
            None => {
                return match cause.downcast_ref::<rustls::Error>() {
                    Some(tls) => io::Error::new(kind, tls.clone()),
                    None => io::Error::new(kind, cause.to_string()),
                };
            }
        }
    }
}

/// Returns why the server's certificate was rejected, if that caused an error of [`root_cause`].
pub fn certificate_error(error: &io::Error) -> Option<&CertificateError> {
    match error.get_ref()?.downcast_ref()? {
        rustls::Error::InvalidCertificate(cause) => Some(cause),
        _ => None,
    }
}

/// Reads the body of a response.
///
/// # Errors
/// Fails if the body is truncated, or larger than `max_bytes`.
pub async fn read_body(response: &mut Response, max_bytes: usize) -> io::Result<Vec<u8>> {
    let ends_at_close =
        response.content_length().is_none() && !response.headers().contains_key(TRANSFER_ENCODING);
    let mut body = Vec::new();
    loop {
        match response.chunk().await.map_err(root_cause) {
            Ok(Some(chunk)) if body.len() + chunk.len() > max_bytes => {
                return Err(io::Error::other(format!("the response is larger than {max_bytes} bytes")));
            }
            Ok(Some(chunk)) => body.extend_from_slice(&chunk),
            Ok(None) => return Ok(body),
            // Some servers close the socket without TLS's close_notify.
            Err(error) if ends_at_close && error.kind() == io::ErrorKind::UnexpectedEof => return Ok(body),
            Err(error) => return Err(error),
        }
    }
}
