//! Who made an audited request, and through which API.

use std::net::IpAddr;

use chronik_access::Principal;

use super::change::shortened;

/// The origin of an audited request.
#[derive(Clone, Debug)]
pub struct AuditOrigin {
    /// For example `User:alice`.
    pub(super) principal: String,
    /// The readable name in the client's token.
    pub(super) display_name: Option<String>,
    /// The address, in the form that ACLs use.
    pub(super) host: String,
    /// The id of the Kafka connection. Only its repeated requests are deduplicated: an HTTP request has none.
    pub(super) connection: Option<u64>,
    /// The API name or route path.
    pub(super) api: &'static str,
}

impl AuditOrigin {
    /// Describes a request to `api`. `connection` is the id of its Kafka connection, if it has one.
    pub fn new(principal: &Principal, peer: IpAddr, connection: Option<u64>, api: &'static str) -> Self {
        let display_name = principal.display_name().map(str::to_owned);
        let principal = shortened(principal.to_string());
        Self { principal, display_name, host: peer.to_canonical().to_string(), connection, api }
    }
}
