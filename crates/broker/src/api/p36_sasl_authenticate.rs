//! SaslAuthenticate (36), versions 0 to 2: carries one SASL message of the client.
//!
//! - A failed authentication gets `SASL_AUTHENTICATION_FAILED` after `connection.failed.authentication.delay.ms`, and
//!   the connection is closed.
//! - A node that has no metadata yet closes the connection without that error, which clients treat as fatal.
//! - Without a preceding SaslHandshake, the error is `ILLEGAL_SASL_STATE`.
//! - The connection's next request is processed only after this one completes. Otherwise one client could have
//!   thousands of passwords checked at once, or run two exchanges concurrently.

use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use chronik_base::{Chunk, ErrorCode};
use chronik_protocol::Str;
use chronik_protocol::messages::sasl_authenticate::{SaslAuthenticateRequest, SaslAuthenticateResponse};
use chronik_security::access::CloseReason;
use chronik_security::access::{Access, ConnectionContext};

use crate::call::Call;
use crate::outcome::{Outcome, Response};
use crate::parts::Parts;

pub(crate) fn handle(call: &Call<'_>, request: SaslAuthenticateRequest, access: &Arc<Access>) -> Outcome {
    let (access, connection, responder) =
        (access.clone(), call.requester.connection().clone(), call.responder);
    let Some(exchange) = connection.take_exchange() else {
        return call.ready(&refused(
            ErrorCode::IllegalSaslState,
            "SaslAuthenticate requires a preceding SaslHandshake; if authentication is disabled, \
             connect without SASL",
        ));
    };
    let has_users = access.authenticator().has_loaded_users();
    Outcome::Deferred(Box::pin(async move {
        Outcome::Ready(match access.authenticator().step(&connection, exchange, request.auth_bytes).await {
            Ok(response) => responder.frame(&SaslAuthenticateResponse {
                error_message: None,
                auth_bytes: response.bytes.into(),
                session_lifetime_ms: response.session_ms,
                ..SaslAuthenticateResponse::default()
            }),
            Err(_) if !has_users => Response { close: true, ..Response::default() },
            Err(message) => responder.last_frame(&refused(ErrorCode::SaslAuthenticationFailed, &message)),
        })
    }))
}

fn refused(error: ErrorCode, message: &str) -> SaslAuthenticateResponse {
    SaslAuthenticateResponse {
        error_code: error.code(),
        error_message: Some(Str::from(message)),
        ..SaslAuthenticateResponse::default()
    }
}

/// Handles an unframed SASL message, after SaslHandshake version 0. There is no way to send an error, so a failure
/// closes the connection.
pub(crate) fn bare_message(parts: &Parts, connection: &Arc<ConnectionContext>, message: Bytes) -> Outcome {
    let Some(exchange) = connection.take_exchange() else {
        let detail = "SASL message without a preceding SaslHandshake".to_owned();
        return Outcome::Close(CloseReason { kind: "malformed request", detail });
    };
    let (access, connection) = (parts.access.clone(), connection.clone());
    let is_gssapi = exchange.mechanism == chronik_auth::Mechanism::Gssapi;
    Outcome::Deferred(Box::pin(async move {
        Outcome::Ready(match access.authenticator().step(&connection, exchange, message).await {
            // As in Kafka, the client's last GSSAPI message has no response.
            Ok(_) if is_gssapi && !connection.expects_bare_message() => Response::default(),
            Ok(response) => {
                let mut frame = BytesMut::with_capacity(4 + response.bytes.len());
                frame.put_u32(u32::try_from(response.bytes.len()).unwrap_or(0));
                frame.put_slice(&response.bytes);
                Response { chunks: vec![Chunk::Bytes(frame.freeze())], ..Response::default() }
            }
            Err(_) => Response { close: true, ..Response::default() },
        })
    }))
}
