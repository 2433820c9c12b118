//! GSSAPI (RFC 4752). The client presents a Kerberos ticket, and the server proves its own identity if the client
//! requests that. Both then agree, in signed messages, to use no security layer.

use chronik_access::Principal;

use super::error::SaslRejection;
use crate::{AcceptedTicket, KerberosError, PendingContext, SecurityContext, TicketAcceptor};

/// The bit that stands for no security layer. Kafka's clients use TLS instead of one.
const NO_LAYER: u8 = 1;

/// The offer and the choice: that bit, and a maximum message size of zero.
const NO_LAYER_MESSAGE: [u8; 4] = [NO_LAYER, 0, 0, 0];

/// The server's side, after a valid ticket.
#[derive(Debug)]
pub(super) struct GssapiServer {
    ticket: AcceptedTicket,
    has_offered: bool,
}

pub(super) enum GssapiStep {
    Challenge(GssapiServer, Vec<u8>),
    Done(Principal),
}

impl From<KerberosError> for SaslRejection {
    fn from(error: KerberosError) -> Self {
        Self::silent(error.to_string())
    }
}

impl GssapiServer {
    pub(super) fn begin(acceptor: &dyn TicketAcceptor, token: &[u8]) -> Result<GssapiStep, SaslRejection> {
        let mut ticket = acceptor.accept(token)?;
        let reply = std::mem::take(&mut ticket.reply);
        let server = Self { ticket, has_offered: false };
        if reply.is_empty() { server.step(&[]) } else { Ok(GssapiStep::Challenge(server, reply)) }
    }

    pub(super) fn step(mut self, message: &[u8]) -> Result<GssapiStep, SaslRejection> {
        if !self.has_offered {
            if !message.is_empty() {
                return Err(SaslRejection::silent(
                    "the client's response to the server's token is not empty",
                ));
            }
            let offer = self.ticket.context.sign(&NO_LAYER_MESSAGE)?;
            return Ok(GssapiStep::Challenge(Self { has_offered: true, ..self }, offer));
        }
        match self.ticket.context.verify(message)?.as_slice() {
            // An authorization id may follow. As in Kafka, it is ignored: only the ticket determines the principal.
            [NO_LAYER, _, _, _, ..] => Ok(GssapiStep::Done(self.ticket.principal)),
            _ => Err(SaslRejection::silent(
                "the client chose a SASL security layer: use the quality of protection `auth`, and TLS",
            )),
        }
    }
}

/// The client's side, after it has sent its ticket.
#[derive(Debug)]
pub(super) enum GssapiClient {
    SentTicket(Box<dyn PendingContext>),
    Established(Box<dyn SecurityContext>),
    SentChoice,
}

impl GssapiClient {
    /// Returns the next state and message, or `None` when the exchange is complete.
    pub(super) fn step(self, response: &[u8]) -> Result<Option<(Self, Vec<u8>)>, KerberosError> {
        match self {
            Self::SentTicket(pending) => {
                Ok(Some((Self::Established(pending.establish(response)?), Vec::new())))
            }
            Self::Established(mut context) => match context.verify(response)?.as_slice() {
                [layers, _, _, _] if layers & NO_LAYER != 0 => {
                    Ok(Some((Self::SentChoice, context.sign(&NO_LAYER_MESSAGE)?)))
                }
                _ => Err(KerberosError::new(
                    "the broker requires a SASL security layer, which is not supported",
                )),
            },
            Self::SentChoice if response.is_empty() => Ok(None),
            Self::SentChoice => Err(KerberosError::new("the broker's last GSSAPI message is not empty")),
        }
    }
}
