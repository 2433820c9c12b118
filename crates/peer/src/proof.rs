//! The wire format of the SCRAM exchange for inter-broker authentication.

use bytes::{Buf, BufMut, Bytes, BytesMut};

use crate::error::MalformedField;

/// The maximum number of secrets that a node accepts: 2.
pub(crate) const SECRETS_MAX: usize = 2;

/// The maximum size of a SCRAM message between nodes, in bytes. They need about 160.
const MESSAGE_BYTES_MAX: usize = 512;

/// The largest payload of a frame with messages.
pub(crate) const PROOF_BYTES_MAX: usize = 1 + SECRETS_MAX * (2 + MESSAGE_BYTES_MAX);

/// The authentication data that a dialler with a cluster secret appends to its hello. Earlier versions ignore it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct AuthClaim {
    /// The dialler requires the acceptor to authenticate.
    pub(crate) wants_proof: bool,
    /// The first message of each conversation.
    pub(crate) first_messages: Vec<Vec<u8>>,
    /// Whether it can encrypt the connection.
    pub(crate) encryption: EncryptionOffer,
}

/// Whether a dialler can encrypt the connection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum EncryptionOffer {
    /// Encryption is unsupported or disabled.
    #[default]
    None,
    /// Encryption is supported.
    Possible,
    /// Encryption is required.
    Required,
}

impl AuthClaim {
    /// Encodes the claim. Without a secret, the hello is the same as in earlier versions.
    pub(crate) fn put(&self, out: &mut BytesMut) {
        if self.wants_proof || !self.first_messages.is_empty() || self.encryption != EncryptionOffer::None {
            out.put_u8(u8::from(self.wants_proof));
            out.put_slice(&encode(&self.first_messages));
            match self.encryption {
                // The same bytes as in versions without encryption.
                EncryptionOffer::None => {}
                EncryptionOffer::Possible => out.put_u8(1),
                EncryptionOffer::Required => out.put_u8(2),
            }
        }
    }

    pub(crate) fn take(input: &mut Bytes) -> Result<Self, MalformedField> {
        let Ok(wants_proof) = input.try_get_u8() else { return Ok(Self::default()) };
        let first_messages = take(input)?;
        let encryption = match input.try_get_u8() {
            Err(_) | Ok(0) => EncryptionOffer::None,
            Ok(1) => EncryptionOffer::Possible,
            Ok(_) => EncryptionOffer::Required,
        };
        Ok(Self { wants_proof: wants_proof != 0, first_messages, encryption })
    }
}

/// Encodes a proof payload with one message per conversation. An empty message ends its conversation.
pub(crate) fn encode(messages: &[Vec<u8>]) -> Bytes {
    let mut out = BytesMut::with_capacity(PROOF_BYTES_MAX);
    out.put_u8(u8::try_from(messages.len()).unwrap_or(0));
    for message in messages {
        out.put_u16(u16::try_from(message.len()).unwrap_or(0));
        out.put_slice(message);
    }
    out.freeze()
}

/// Decodes a proof payload.
pub(crate) fn decode(mut bytes: Bytes) -> Result<Vec<Vec<u8>>, MalformedField> {
    take(&mut bytes)
}

fn take(input: &mut Bytes) -> Result<Vec<Vec<u8>>, MalformedField> {
    const PROOF: MalformedField = MalformedField("authentication proof");
    let count = usize::from(input.try_get_u8().map_err(|_| PROOF)?);
    if count > SECRETS_MAX {
        return Err(PROOF);
    }
    let mut message = || {
        let length = usize::from(input.try_get_u16().map_err(|_| PROOF)?);
        let fits = length <= MESSAGE_BYTES_MAX && length <= input.len();
        if fits { Ok(input.split_to(length).to_vec()) } else { Err(PROOF) }
    };
    (0..count).map(|_| message()).collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn messages_are_read_as_they_were_written(
            messages in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..=MESSAGE_BYTES_MAX), 0..=SECRETS_MAX)
        ) {
            let bytes = encode(&messages);
            prop_assert!(bytes.len() <= PROOF_BYTES_MAX);
            for length in 0..bytes.len() {
                prop_assert!(decode(bytes.slice(..length)).is_err());
            }
            prop_assert_eq!(decode(bytes), Ok(messages));
        }

        #[test]
        fn any_bytes_are_read_or_refused(bytes in prop::collection::vec(any::<u8>(), 0..2_000)) {
            if let Ok(messages) = decode(bytes.into()) {
                prop_assert!(messages.len() <= SECRETS_MAX);
                prop_assert!(messages.iter().all(|message| message.len() <= MESSAGE_BYTES_MAX));
            }
        }
    }
}
