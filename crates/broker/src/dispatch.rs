//! Dispatches a frame to its handler, through the API table and access control.

use std::cell::Cell;
use std::sync::Arc;

use bytes::Bytes;
use chronik_base::ErrorCode;
use chronik_protocol::messages::api_versions::ApiVersionsResponse;
use chronik_protocol::{ApiKey, Reader, RequestHeader, Str};
use chronik_security::access::{CloseReason, RequestContext};
use tokio::time::Instant;

use crate::api::{self, SupportedApi, joining};
use crate::call::{Call, Responder};
use crate::connection::KafkaConnection;
use crate::outcome::Outcome;
use crate::requests::waits_by_design;

/// Returns whether a frame is the first token of a Kerberos context (RFC 2743, 3.1): a tag that no API key starts
/// with, a length of up to five bytes, and the mechanism's OID.
fn is_kerberos_token(frame: &[u8]) -> bool {
    const OID: &[u8] = b"\x06\x09\x2a\x86\x48\x86\xf7\x12\x01\x02\x02";
    frame.first() == Some(&0x60) && frame.windows(OID.len()).take(7).any(|bytes| bytes == OID)
}

impl KafkaConnection {
    /// Handles one frame, without its length prefix. Everything that determines request order happens before this
    /// returns, or before an [`Outcome::Deferred`] completes. Any waiting is in the outcome.
    pub fn handle(self: &Arc<Self>, frame: Bytes) -> Outcome {
        dispatch(self, frame)
    }
}

fn dispatch(connection: &Arc<KafkaConnection>, frame: Bytes) -> Outcome {
    let KafkaConnection { parts, context, .. } = &**connection;
    if context.expects_bare_message() {
        return api::bare_message(parts, context, frame);
    }
    if is_kerberos_token(&frame) {
        let detail = "the client sent a GSSAPI token without a SaslHandshake request, which Kafka 4 also rejects: \
                      upgrade the client library";
        return close("SASL handshake required", detail.to_owned());
    }
    let began = Instant::now();
    let request_bytes = frame.len();
    let mut reader = Reader::new(frame);
    let header = match RequestHeader::decode(&mut reader) {
        Ok(header) => header,
        Err(error) => return close("malformed request header", error.to_string()),
    };
    let entry = header.key().and_then(|key| Some((key, api::find(key)?)));
    let Some((key, served)) = entry else {
        return close("unknown API", format!("API key {} is not supported", header.api_key));
    };
    let responder = Responder { key, version: header.api_version, correlation_id: header.correlation_id };
    if !served.versions.contains(&header.api_version) {
        if key == ApiKey::ApiVersions {
            // Only ApiVersions responds to an unsupported version. It uses version 0, so that the client can negotiate
            // a common version (KIP-511).
            let body = ApiVersionsResponse {
                error_code: ErrorCode::UnsupportedVersion.code(),
                api_keys: api::served_versions(),
                ..ApiVersionsResponse::default()
            };
            return Outcome::Ready(responder.frame_in_version(&body, 0));
        }
        return close(
            "unsupported version",
            format!(
                "{} version {}; versions {} to {} are supported",
                key.name(),
                header.api_version,
                served.versions.start(),
                served.versions.end()
            ),
        );
    }
    reader.limit_request(parts.settings.fixed.request_max_elements);
    if matches!(key, ApiKey::CreateTopics | ApiKey::AlterConfigs | ApiKey::IncrementalAlterConfigs) {
        reader.allow_long_texts();
    }
    parts.requests.received(key);
    let requester = match parts.access.admit(context, key) {
        Ok(requester) => requester,
        Err(reason) => return Outcome::Close(reason),
    };
    let catch_up = api::time_to_catch_up(parts, key, header.api_version, &reader);
    let request =
        AdmittedRequest { served, responder, client_id: header.client_id, began, request_bytes, reader };
    if catch_up.is_none() && !joining::must_wait(&parts.metadata, key) {
        return handle(connection, requester, request);
    }
    let (connection, requester) = (connection.clone(), requester.later());
    Outcome::Deferred(Box::pin(async move {
        let parts = &connection.parts;
        if let Err(reason) = joining::wait(&parts.metadata, key).await {
            return Outcome::Close(reason);
        }
        if let Some(limit) = catch_up {
            // A node that cannot catch up decides with the metadata that it has.
            let _ = tokio::time::timeout(limit, parts.administration.catch_up()).await;
        }
        handle(&connection, requester.now(), request)
    }))
}

/// A request whose body has not been decoded yet.
struct AdmittedRequest {
    served: &'static SupportedApi,
    responder: Responder,
    client_id: Option<Str>,
    began: Instant,
    request_bytes: usize,
    reader: Reader,
}

fn handle(
    connection: &Arc<KafkaConnection>,
    requester: RequestContext<'_>,
    request: AdmittedRequest,
) -> Outcome {
    let parts = &connection.parts;
    let AdmittedRequest { served, responder, client_id, began, request_bytes, mut reader } = request;
    let mut call = Call {
        requester,
        version: responder.version,
        client_id,
        responder,
        began,
        is_limited: parts.quotas.are_any(),
        wait_ms: Cell::new(0),
    };
    match (served.handler)(connection, &mut call, &mut reader) {
        Ok(outcome) => {
            let outcome = timed(connection, &call, outcome);
            if call.is_limited { call.throttle(&parts.quotas, request_bytes, outcome) } else { outcome }
        }
        Err(error) => close(
            "malformed request",
            format!("{} version {}: {error}", responder.key.name(), responder.version),
        ),
    }
}

/// Records the request's latency.
fn timed(connection: &Arc<KafkaConnection>, call: &Call<'_>, outcome: Outcome) -> Outcome {
    let (responder, began) = (call.responder, call.began);
    match outcome {
        Outcome::Pending(work) if responder.key != ApiKey::Produce => {
            let connection = connection.clone();
            Outcome::Pending(Box::pin(async move {
                let response = work.await;
                if waits_by_design(responder.key) {
                    connection.parts.requests.record_long_poll(responder, began);
                } else {
                    connection.parts.requests.record_response(responder, began, &connection.context);
                }
                response
            }))
        }
        Outcome::Deferred(work) if responder.key != ApiKey::Produce => {
            let connection = connection.clone();
            Outcome::Deferred(Box::pin(async move {
                let outcome = work.await;
                connection.parts.requests.record_response(responder, began, &connection.context);
                outcome
            }))
        }
        Outcome::Ready(_) | Outcome::NoResponse => {
            connection.parts.requests.record_response(responder, began, &connection.context);
            outcome
        }
        // Waiting produce requests record their own latency. A request that closes its connection has no response.
        Outcome::Pending(_) | Outcome::Deferred(_) | Outcome::Close(_) => outcome,
    }
}

fn close(kind: &'static str, detail: String) -> Outcome {
    Outcome::Close(CloseReason { kind, detail })
}
