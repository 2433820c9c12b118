//! Tests OAUTHBEARER against a fake token endpoint and a fake broker.

use std::time::Duration;

use bytes::Bytes;
use chronik_base::Chunk;
use chronik_client::{BrokerConnection, ClientError, ClientOptions, SecuritySettings, get_json};
use chronik_protocol::messages::api_versions::{ApiVersion, ApiVersionsRequest, ApiVersionsResponse};
use chronik_protocol::messages::sasl_authenticate::{SaslAuthenticateRequest, SaslAuthenticateResponse};
use chronik_protocol::messages::sasl_handshake::SaslHandshakeResponse;
use chronik_protocol::{ApiKey, Decode, Reader, RequestHeader, response_frame};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use crate::http::server;

fn options(properties: &str) -> ClientOptions {
    let text = format!("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\n{properties}");
    let security = SecuritySettings::from_properties(&text).unwrap().load().unwrap();
    ClientOptions { security, connect_timeout: Duration::from_secs(30), ..ClientOptions::default() }
}

/// Connects to a new broker, which accepts only the SASL message `expected`.
async fn connect(options: &ClientOptions, expected: &'static str, lifetime_ms: i64) -> BrokerConnection {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        let (mut stream, _) = listener.accept().await.unwrap();
        while let Ok(length) = stream.read_i32().await {
            let mut frame = vec![0; length as usize];
            stream.read_exact(&mut frame).await.unwrap();
            for chunk in reply(frame.into(), expected, lifetime_ms) {
                let Chunk::Bytes(bytes) = chunk else { unreachable!() };
                stream.write_all(&bytes).await.unwrap();
            }
        }
    });
    BrokerConnection::open(&address, options).await.unwrap()
}

fn reply(frame: Bytes, expected: &str, session_lifetime_ms: i64) -> Vec<Chunk> {
    let mut reader = Reader::new(frame);
    let header = RequestHeader::decode(&mut reader).unwrap();
    let (key, version, id) = (header.key().unwrap(), header.api_version, header.correlation_id);
    match key {
        ApiKey::ApiVersions => {
            let api_keys =
                [17, 18, 36].map(|api_key| ApiVersion { api_key, min_version: 0, max_version: 3 }).to_vec();
            response_frame(key, version, id, &ApiVersionsResponse { api_keys, ..Default::default() })
        }
        ApiKey::SaslHandshake => response_frame(key, version, id, &SaslHandshakeResponse::default()),
        _ => {
            assert_eq!(SaslAuthenticateRequest::decode(&mut reader, version).unwrap().auth_bytes, expected);
            response_frame(
                key,
                version,
                id,
                &SaslAuthenticateResponse { session_lifetime_ms, ..Default::default() },
            )
        }
    }
}

#[tokio::test]
async fn one_token_serves_brokers_and_http() {
    let (endpoint, received) =
        server("HTTP/1.1 200 OK\r\nconnection: close\r\n\r\n{\"access_token\":\"t\",\"expires_in\":3600}")
            .await;
    let options = options(&format!(
        "sasl.oauthbearer.token.endpoint.url=http://{endpoint}/token\n\
         sasl.jaas.config=M required clientId=a clientSecret=b scope=\"x y\" extension_pool=p1;"
    ));
    connect(&options, "n,,\u{1}auth=Bearer t\u{1}pool=p1\u{1}\u{1}", 0).await;
    let received = received.await.unwrap();
    assert!(received.contains("authorization: Basic YTpi\r\n"), "{received}");
    assert!(received.ends_with("grant_type=client_credentials&scope=x%20y"), "{received}");

    let (node, received) = server("HTTP/1.1 200 OK\r\nconnection: close\r\n\r\ntrue").await;
    assert!(get_json::<bool>(&options.security, &node, "/", options.request_timeout).await.unwrap());
    assert!(received.await.unwrap().contains("authorization: Bearer t\r\n"));
}

#[tokio::test]
async fn a_connection_is_replaced_before_its_session_expires() {
    let options = options("sasl.oauthbearer.token=t");
    for (lifetime_ms, is_usable) in [(0, true), (3_600_000, true), (i64::MAX, true), (1, false)] {
        let mut connection = connect(&options, "n,,\u{1}auth=Bearer t\u{1}\u{1}", lifetime_ms).await;
        assert_eq!(connection.is_usable(), is_usable, "{lifetime_ms}");
    }
}

#[tokio::test]
async fn a_response_above_the_limit_ends_the_connection() {
    let mut connection =
        connect(&options("sasl.oauthbearer.token=t"), "n,,\u{1}auth=Bearer t\u{1}\u{1}", 0).await;
    connection.limit_responses(10, 1000);
    let error = connection.call(3, Duration::ZERO, |_| ApiVersionsRequest::default()).await.unwrap_err();
    assert!(matches!(&error, ClientError::NotKafka { seen, .. } if seen.ends_with("limit of 10")), "{error}");
    assert!(!connection.is_usable());
}
