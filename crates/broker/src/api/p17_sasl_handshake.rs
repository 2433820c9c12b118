//! SaslHandshake (17), versions 0 and 1: selects the SASL mechanism.
//!
//! - After version 1 the client continues with SaslAuthenticate, and after version 0 with unframed SASL messages.
//! - A mechanism that is not in `sasl.enabled.mechanisms` gets `UNSUPPORTED_SASL_MECHANISM`, and the connection is
//!   closed.
//! - Without authentication (`security=open`, or a listener without SASL), the error is `ILLEGAL_SASL_STATE`.

use std::sync::Arc;

use chronik_base::ErrorCode;
use chronik_protocol::Str;
use chronik_protocol::messages::sasl_handshake::{SaslHandshakeRequest, SaslHandshakeResponse};
use chronik_security::access::Access;

use crate::call::Call;
use crate::outcome::Outcome;

pub(crate) fn handle(call: &Call<'_>, request: SaslHandshakeRequest, access: &Arc<Access>) -> Outcome {
    let authenticator = access.authenticator();
    let connection = call.requester.connection();
    let begun = authenticator.begin(connection, &request.mechanism, call.version == 0);
    let error = begun.err().unwrap_or(ErrorCode::None);
    let mechanisms = authenticator.mechanisms(connection).iter();
    let mechanisms = mechanisms.map(|mechanism| Str::from_static(mechanism.name())).collect();
    let response = SaslHandshakeResponse { error_code: error.code(), mechanisms };
    if error == ErrorCode::UnsupportedSaslMechanism { call.last(&response) } else { call.ready(&response) }
}
