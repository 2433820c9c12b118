//! The four SCRAM messages. Each is a comma-separated list of `letter=value`.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

/// The extension that marks the user name as a delegation token id.
const TOKEN_EXTENSION: &str = "tokenauth";

/// A malformed message.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::sasl) struct BadMessage(pub(super) &'static str);

/// The client-first message.
#[derive(Debug)]
pub(super) struct ClientFirst<'a> {
    /// The GS2 header, which the client repeats in its final message.
    pub(super) header: &'a str,
    /// The channel binding flag: `n`, `y` or `p=tls-exporter`.
    pub(super) binding: &'a str,
    /// The authorization id.
    pub(super) authorization: Option<String>,
    /// The message without its header, which both sides sign.
    pub(super) bare: &'a str,
    pub(super) user: String,
    pub(super) nonce: &'a str,
    /// The user name is a delegation token id.
    pub(super) by_token: bool,
}

impl<'a> ClientFirst<'a> {
    pub(super) fn parse(message: &'a str) -> Result<Self, BadMessage> {
        let mut parts = message.splitn(3, ',');
        let (binding, authorization, bare) = (parts.next(), parts.next(), parts.next().unwrap_or_default());
        let Some(binding @ ("n" | "y" | "p=tls-exporter")) = binding else {
            return Err(BadMessage("channel binding is not supported"));
        };
        let authorization = match authorization {
            None | Some("") => None,
            Some(text) => Some(name_of(value(Some(text), "a=")?)?),
        };
        let mut parts = bare.split(',');
        let user = name_of(value(parts.next(), "n=")?)?;
        let nonce = printable(value(parts.next(), "r=")?)?;
        let mut by_token = false;
        for extension in parts {
            let (name, value) = extension.split_once('=').ok_or(BadMessage("an extension has no value"))?;
            by_token |= name == TOKEN_EXTENSION && value.eq_ignore_ascii_case("true");
        }
        let header = &message[..message.len() - bare.len()];
        Ok(Self { header, binding, authorization, bare, user, nonce, by_token })
    }

    /// Builds the client-first message without the GS2 header.
    pub(super) fn bare(user: &str, nonce: &str, by_token: bool) -> String {
        let extension = if by_token { ",tokenauth=true" } else { "" };
        let name = user.replace('=', "=3D").replace(',', "=2C");
        format!("n={name},r={nonce}{extension}")
    }
}

/// The server-first message.
#[derive(Debug)]
pub(super) struct ServerFirst<'a> {
    pub(super) nonce: &'a str,
    pub(super) salt: Vec<u8>,
    pub(super) iterations: u32,
}

impl<'a> ServerFirst<'a> {
    pub(super) fn parse(message: &'a str) -> Result<Self, BadMessage> {
        let mut parts = message.split(',');
        let nonce = printable(value(parts.next(), "r=")?)?;
        let salt = bytes_of(value(parts.next(), "s=")?)?;
        let iterations = value(parts.next(), "i=")?.parse().map_err(|_| BadMessage("i= is not a number"))?;
        Ok(Self { nonce, salt, iterations })
    }

    pub(super) fn text(nonce: &str, salt: &[u8], iterations: u32) -> String {
        format!("r={nonce},s={},i={iterations}", STANDARD.encode(salt))
    }
}

/// The client-final message, with the client's proof.
#[derive(Debug)]
pub(super) struct ClientFinal<'a> {
    /// The part that both sides sign.
    pub(super) without_proof: &'a str,
    /// The GS2 header, followed by the channel binding data.
    pub(super) header: Vec<u8>,
    pub(super) nonce: &'a str,
    pub(super) proof: Vec<u8>,
}

impl<'a> ClientFinal<'a> {
    pub(super) fn parse(message: &'a str) -> Result<Self, BadMessage> {
        let (without_proof, proof) = message.rsplit_once(",p=").ok_or(BadMessage("p= is missing"))?;
        let mut parts = without_proof.split(',');
        let header = bytes_of(value(parts.next(), "c=")?)?;
        let nonce = value(parts.next(), "r=")?;
        Ok(Self { without_proof, header, nonce, proof: bytes_of(proof)? })
    }

    pub(super) fn without_proof(header: &[u8], nonce: &str) -> String {
        format!("c={},r={nonce}", STANDARD.encode(header))
    }

    pub(super) fn text(without_proof: &str, proof: &[u8]) -> String {
        format!("{without_proof},p={}", STANDARD.encode(proof))
    }
}

/// The server-final message, with the server's signature.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum ServerFinal<'a> {
    Signature(Vec<u8>),
    Error(&'a str),
}

impl<'a> ServerFinal<'a> {
    pub(super) fn parse(message: &'a str) -> Result<Self, BadMessage> {
        let first = message.split(',').next();
        match first.and_then(|first| first.strip_prefix("e=")) {
            Some(error) => Ok(Self::Error(error)),
            None => Ok(Self::Signature(bytes_of(value(first, "v=")?)?)),
        }
    }

    pub(super) fn text(signature: &[u8]) -> String {
        format!("v={}", STANDARD.encode(signature))
    }
}

/// Builds the `AuthMessage` that both proofs cover.
pub(super) fn signed(client_first_bare: &str, server_first: &str, client_final: &str) -> String {
    format!("{client_first_bare},{server_first},{client_final}")
}

fn value<'a>(part: Option<&'a str>, letter: &'static str) -> Result<&'a str, BadMessage> {
    let found = part.and_then(|part| part.strip_prefix(letter)).filter(|value| !value.is_empty());
    found.ok_or(BadMessage(match letter {
        "a=" => "a= was expected",
        "n=" => "n= was expected",
        "r=" => "r= was expected",
        "s=" => "s= was expected",
        "i=" => "i= was expected",
        "c=" => "c= was expected",
        _ => "v= was expected",
    }))
}

fn printable(text: &str) -> Result<&str, BadMessage> {
    let good = text.bytes().all(|byte| byte.is_ascii_graphic());
    if good { Ok(text) } else { Err(BadMessage("r= contains non-printable characters")) }
}

fn bytes_of(text: &str) -> Result<Vec<u8>, BadMessage> {
    STANDARD.decode(text).map_err(|_| BadMessage("a value is not Base64"))
}

/// Decodes a user name, in which comma and equals sign are escaped as `=2C` and `=3D`.
pub(in crate::sasl) fn name_of(text: &str) -> Result<String, BadMessage> {
    let mut parts = text.split('=');
    let mut name = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (sign, rest) = match (part.strip_prefix("2C"), part.strip_prefix("3D")) {
            (Some(rest), _) => (',', rest),
            (_, Some(rest)) => ('=', rest),
            _ => return Err(BadMessage("a name contains an equals sign that is not escaped as =3D")),
        };
        name.push(sign);
        name.push_str(rest);
    }
    Ok(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_with_commas_and_equals_signs_round_trip() {
        for name in ["alice", "a,b", "=", ",", "=2C", "a=3Db,=", "ä, ö"] {
            let message = format!("n,,{}", ClientFirst::bare(name, "abc", false));
            let parsed = ClientFirst::parse(&message).unwrap();
            assert_eq!((&*parsed.user, parsed.nonce, parsed.header), (name, "abc", "n,,"), "{message}");
        }
    }

    #[test]
    fn the_first_message_has_the_user_and_options() {
        let first = ClientFirst::parse("n,a=al=2Cice,n=id,r=x,other=1,tokenauth=True").unwrap();
        assert_eq!(first.authorization.as_deref(), Some("al,ice"));
        assert!(first.by_token);
        assert_eq!(first.header, "n,a=al=2Cice,");
        assert_eq!(first.bare, "n=id,r=x,other=1,tokenauth=True");
        let bad = [
            ("", "channel binding is not supported"),
            ("p=tls-unique,,n=a,r=x", "channel binding is not supported"),
            ("n", "n= was expected"),
            ("n,b=a,n=a,r=x", "a= was expected"),
            ("n,,m=needed,n=a,r=x", "n= was expected"),
            ("n,,n=,r=x", "n= was expected"),
            ("n,,n=a=2c,r=x", "a name contains an equals sign that is not escaped as =3D"),
            ("n,,n=a", "r= was expected"),
            ("n,,n=a,r=x y", "r= contains non-printable characters"),
            ("n,,n=a,r=x,token", "an extension has no value"),
        ];
        for (message, problem) in bad {
            assert_eq!(ClientFirst::parse(message).unwrap_err(), BadMessage(problem), "{message}");
        }
    }
}
