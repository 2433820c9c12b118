//! Downloads the JWKS from the identity provider's web server.

use std::io;
use std::sync::Arc;

use chronik_client::HttpUrl;
use chronik_http_client::{CertificateError, certificate_error, read_body, root_cause};
use reqwest::header::ACCEPT;
use reqwest::redirect::{Action, Attempt, Policy};
use tokio_rustls::rustls::ClientConfig;

pub(super) const TRUST_STORE_SETTING: &str = "sasl.oauthbearer.jwks.endpoint.truststore.location";

/// The maximum number of redirects to follow.
const MAX_REDIRECTS: usize = 5;

/// The body that a GET of `url` returns. The caller sets the timeout.
///
/// # Errors
/// The cause, for the log: no connection, a status other than success, or a body of more than `max_bytes`.
pub(super) async fn download(
    tls: Option<&Arc<ClientConfig>>,
    url: &HttpUrl,
    max_bytes: usize,
) -> Result<Vec<u8>, String> {
    get(tls.map(Arc::as_ref), url, max_bytes).await.map_err(|error| {
        let (address, cause) = (&url.address, error.to_string());
        if let Some(CertificateError::UnknownIssuer | CertificateError::BadSignature) =
            certificate_error(&error)
        {
            format!(
                "{address}: the server's certificate is not trusted ({cause}): add the provider's CA to \
                 {TRUST_STORE_SETTING}"
            )
        } else if error.kind() == io::ErrorKind::InvalidData && url.is_tls {
            format!("{address}: the TLS handshake failed: {cause}")
        } else {
            format!("{address}: {cause}")
        }
    })
}

async fn get(tls: Option<&ClientConfig>, url: &HttpUrl, max_bytes: usize) -> io::Result<Vec<u8>> {
    let builder = chronik_http_client::builder(tls)?.redirect(Policy::custom(redirect));
    let client = builder.build().map_err(root_cause)?;
    let scheme = if url.is_tls { "https" } else { "http" };
    let request = client.get(format!("{scheme}://{}{}", url.address, url.path));
    let mut response = request.header(ACCEPT, "application/json, */*").send().await.map_err(root_cause)?;
    if !response.status().is_success() {
        return Err(io::Error::other(format!("the server responded with {}", response.status())));
    }
    read_body(&mut response, max_bytes).await
}

/// Follows a redirect unless it changes the scheme, as Java does.
fn redirect(attempt: Attempt<'_>) -> Action {
    let problem = if attempt.previous().iter().any(|from| from.scheme() != attempt.url().scheme()) {
        format!("to {:.200}, which has another scheme", attempt.url().as_str())
    } else if attempt.previous().len() > MAX_REDIRECTS {
        format!("more than {MAX_REDIRECTS} times")
    } else {
        return attempt.follow();
    };
    attempt.error(format!("the server redirects {problem}: configure the final URL"))
}
