//! Channel binding: ties SCRAM to its TLS session, so that a man in the middle cannot terminate TLS and relay the
//! proofs.

use rustls::ConnectionCommon;

/// The exporter label that RFC 9266 specifies.
const LABEL: &[u8] = b"EXPORTER-Channel-Binding";

/// The channel binding of a SCRAM exchange (RFC 5802, section 6). The proofs cover the binding that each side declares.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Binding {
    /// This side does not support channel binding.
    #[default]
    Unsupported,
    /// This side supports channel binding, but the connection is not encrypted. If the peer declares the same, a man in
    /// the middle has downgraded the connection, and the exchange fails.
    Possible,
    /// Bound to the TLS session with this keying material (`tls-exporter`, RFC 9266).
    Session([u8; 32]),
}

impl Binding {
    /// Binds to a TLS session whose handshake is complete.
    ///
    /// # Errors
    /// Fails if the handshake is not complete.
    pub fn to<Side>(connection: &ConnectionCommon<Side>) -> Result<Self, rustls::Error> {
        connection.export_keying_material([0; 32], LABEL, None).map(Self::Session)
    }

    /// Returns the GS2 header of the client's first message.
    pub(super) fn header(&self) -> &'static str {
        match self {
            Self::Unsupported => "n,,",
            Self::Possible => "y,,",
            Self::Session(_) => "p=tls-exporter,,",
        }
    }

    /// Returns the binding data that follows the header in the client's final message.
    pub(super) fn data(&self) -> &[u8] {
        match self {
            Self::Unsupported | Self::Possible => &[],
            Self::Session(data) => data,
        }
    }
}
