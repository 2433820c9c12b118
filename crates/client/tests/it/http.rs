//! Tests JSON over HTTP against canned responses.

use std::time::Duration;

use chronik_client::{HttpError, Login, ScramParameters, Security, get_json, post_json};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

const LIMIT: Duration = Duration::from_secs(20);

/// Responds to one connection with these bytes. Returns the address, and the received request.
pub(crate) async fn server(reply: &'static str) -> (String, tokio::task::JoinHandle<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let received = tokio::spawn(async move {
        let (mut stream, _) = listener.accept().await.unwrap();
        let mut request = Vec::new();
        // Read the headers, and the body that they announce.
        while !is_whole(&request) {
            assert!(stream.read_buf(&mut request).await.unwrap() > 0);
        }
        stream.write_all(reply.as_bytes()).await.unwrap();
        String::from_utf8(request).unwrap()
    });
    (address, received)
}

fn is_whole(request: &[u8]) -> bool {
    let text = String::from_utf8_lossy(request).to_lowercase();
    let Some((head, body)) = text.split_once("\r\n\r\n") else { return false };
    let length =
        head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok()).unwrap_or(0);
    body.len() >= length
}

#[tokio::test]
async fn get_returns_the_json_response() {
    let (address, received) = server("HTTP/1.1 200 OK\r\ncontent-length: 7\r\n\r\n{\"a\":1}").await;
    let reply: Value =
        get_json(&Security::default(), &address, "/v1/cluster/lag?topic=t", LIMIT).await.unwrap();
    assert_eq!(reply, json!({"a": 1}));
    let received = received.await.unwrap();
    assert!(received.starts_with("GET /v1/cluster/lag?topic=t HTTP/1.1\r\n"), "{received}");
    assert!(received.contains(&format!("host: {address}\r\n")), "{received}");
}

#[tokio::test]
async fn post_reads_a_response_delimited_by_connection_close() {
    let (address, received) = server("HTTP/1.1 200 OK\r\nconnection: close\r\n\r\n[true]").await;
    let reply: Value =
        post_json(&Security::default(), &address, "/do", &json!({"x": "y"}), LIMIT).await.unwrap();
    assert_eq!(reply, json!([true]));
    assert!(received.await.unwrap().ends_with("\r\n\r\n{\"x\":\"y\"}"));
}

fn alice(mechanism: &str) -> Security {
    Security::new(None, Some(Login::new(mechanism.parse().unwrap(), "alice", "secret".into()))).unwrap()
}

#[tokio::test]
async fn only_plain_sends_the_password() {
    let basic_only = "HTTP/1.1 401 Unauthorized\r\nwww-authenticate: Basic\r\ncontent-length: 0\r\n\r\n";
    let (address, received) = server(basic_only).await;
    let error = get_json::<Value>(&alice("SCRAM-SHA-512"), &address, "/x", LIMIT).await.unwrap_err();
    assert!(error.to_string().contains("does not support SCRAM over HTTP"), "{error}");
    assert!(received.await.unwrap().contains("authorization: SCRAM-SHA-512 data="));
    let (address, received) = server(basic_only).await;
    get_json::<Value>(&alice("PLAIN"), &address, "/x", LIMIT).await.unwrap_err();
    assert!(received.await.unwrap().contains("authorization: Basic YWxpY2U6c2VjcmV0\r\n"));
}

#[tokio::test]
async fn a_response_without_the_right_server_signature_is_rejected() {
    for (info, expected) in
        [("", "no server signature"), ("authentication-info: data=dj1BQUFB\r\n", "invalid server signature")]
    {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            for is_first in [true, false] {
                let mut request = Vec::new();
                while !is_whole(&request) {
                    assert!(stream.read_buf(&mut request).await.unwrap() > 0);
                }
                let request = String::from_utf8(request).unwrap();
                let header =
                    request.lines().find_map(|line| line.strip_prefix("authorization: SCRAM-SHA-256 "));
                let message =
                    String::from_utf8(ScramParameters::parse(header.unwrap()).unwrap().data).unwrap();
                let head = if is_first {
                    let data =
                        format!("r={}x,s=AAAA,i=4096", message.split_once(",r=").unwrap().1).into_bytes();
                    let challenge = ScramParameters { sid: Some("1".to_owned()), data };
                    format!("401 Unauthorized\r\nwww-authenticate: SCRAM-SHA-256 {challenge}\r\n")
                } else {
                    format!("200 OK\r\n{info}")
                };
                stream
                    .write_all(format!("HTTP/1.1 {head}content-length: 1\r\n\r\n1").as_bytes())
                    .await
                    .unwrap();
            }
        });
        let error = get_json::<Value>(&alice("SCRAM-SHA-256"), &address, "/x", LIMIT).await.unwrap_err();
        assert!(error.to_string().contains(expected), "{error}");
    }
}

#[tokio::test]
async fn rejections_include_the_reason() {
    let reply = "HTTP/1.1 409 Conflict\r\ncontent-length: 57\r\n\r\n{\"message\":\"a voter is alive\",\"hint\":\"stop node 1 first\"}";
    let (address, _request) = server(reply).await;
    let error =
        post_json::<Value>(&Security::default(), &address, "/do", &json!({}), LIMIT).await.unwrap_err();
    assert_eq!(
        error.to_string(),
        format!("{address} rejected the request: a voter is alive; stop node 1 first")
    );
    let (address, _request) = server("HTTP/1.1 404 Not Found\r\ncontent-length: 2\r\n\r\n{}").await;
    let error = get_json::<Value>(&Security::default(), &address, "/x", LIMIT).await.unwrap_err();
    assert!(matches!(error, HttpError::NotFound { .. }), "{error}");
    let (address, _request) = server("HTTP/1.1 200 OK\r\ncontent-length: 3\r\n\r\n{\"a").await;
    let error = get_json::<Value>(&Security::default(), &address, "/x", LIMIT).await.unwrap_err();
    assert!(matches!(error, HttpError::Unreadable { .. }), "{error}");
}

#[tokio::test]
async fn a_non_http_server_is_reported() {
    let (address, _request) = server("\0\0\0\x0a1234567890").await;
    let error = get_json::<Value>(&Security::default(), &address, "/x", LIMIT).await.unwrap_err();
    assert!(matches!(error, HttpError::NotHttp { .. }), "{error}");
    let (address, _request) = server("").await;
    let error = get_json::<Value>(&Security::default(), &address, "/x", LIMIT).await.unwrap_err();
    assert!(matches!(error, HttpError::NotHttp { .. }), "{error}");
    assert!(error.to_string().ends_with("pass --ca if it requires TLS"), "{error}");
}

#[tokio::test]
async fn an_oversized_url_is_reported_without_its_text() {
    let (address, _) = server("").await;
    let error =
        get_json::<Value>(&Security::default(), &address, &"/x".repeat(35_000), LIMIT).await.unwrap_err();
    assert!(matches!(error, HttpError::UrlTooLong(70_000..)), "{error}");
}

#[tokio::test]
async fn connection_failures_and_timeouts_are_reported() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let error =
        get_json::<Value>(&Security::default(), &address, "/x", Duration::from_millis(50)).await.unwrap_err();
    assert!(matches!(error, HttpError::TimedOut { .. }), "{error}");
    let address = chronik_node_launcher::free_address().unwrap();
    let error = get_json::<Value>(&Security::default(), &address, "/x", LIMIT).await.unwrap_err();
    assert!(matches!(error, HttpError::Unreachable { .. }), "{error}");
}

#[tokio::test]
async fn redirects_are_not_followed() {
    let (address, _request) = server("HTTP/1.1 302 Found\r\nlocation: /y\r\ncontent-length: 0\r\n\r\n").await;
    let error = get_json::<Value>(&Security::default(), &address, "/x", LIMIT).await.unwrap_err();
    assert!(matches!(error, HttpError::Refused { status: 302, .. }), "{error}");
}

#[tokio::test]
async fn an_address_must_be_a_host_and_a_port() {
    for address in ["127.0.0.1:x", "user@127.0.0.1:1", "127.0.0.1/x:1"] {
        let error = get_json::<Value>(&Security::default(), address, "/x", LIMIT).await.unwrap_err();
        assert_eq!(error.to_string(), format!("{address}: expected HOST:PORT"));
    }
}

#[tokio::test]
async fn a_rejection_without_a_body_names_its_status() {
    let (address, _) = server("HTTP/1.1 502 Bad Gateway\r\ncontent-length: 0\r\n\r\n").await;
    let error = get_json::<Value>(&Security::default(), &address, "/", LIMIT).await.unwrap_err();
    assert!(error.to_string().ends_with("rejected the request: HTTP 502 Bad Gateway"), "{error}");
}
