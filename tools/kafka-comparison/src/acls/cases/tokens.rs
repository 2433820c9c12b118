//! Questions about delegation tokens. Both servers know the key for them, and nobody has made any.

use bytes::Bytes;
use chronik_kafka_comparison::{ANY_VERSION, Topics};
use chronik_protocol::Str;
use chronik_protocol::messages::create_delegation_token::{CreatableRenewer, CreateDelegationTokenRequest};
use chronik_protocol::messages::describe_delegation_token::DescribeDelegationTokenRequest;
use chronik_protocol::messages::expire_delegation_token::ExpireDelegationTokenRequest;
use chronik_protocol::messages::renew_delegation_token::RenewDelegationTokenRequest;

use crate::case::Case;

const USER: Str = Str::from_static("User");

pub fn cases() -> Vec<Case> {
    vec![
        Case::new("for somebody else", 3..=i16::MAX, create, |_, answer, seen| {
            seen.code("token", answer.error_code);
        }),
        Case::new("that is not there", ANY_VERSION, renew, |_, answer, seen| {
            seen.code("token", answer.error_code);
        }),
        Case::new("that is not there", ANY_VERSION, expire, |_, answer, seen| {
            seen.code("token", answer.error_code);
        }),
        Case::new(
            "",
            ANY_VERSION,
            |_| DescribeDelegationTokenRequest { owners: None },
            |_, answer, seen| {
                seen.code("all", answer.error_code);
                // Each server has made other tokens; whose they are is the same.
                answer.tokens.iter().for_each(|token| seen.item(format!("one of {}", token.principal_name)));
            },
        ),
    ]
}

/// The renewer is of a kind that is refused, but only after access was checked. So no token is made.
fn create(_: &Topics) -> CreateDelegationTokenRequest {
    let renewer = CreatableRenewer { principal_type: Str::from_static("Team"), principal_name: "x".into() };
    CreateDelegationTokenRequest {
        owner_principal_type: Some(USER),
        owner_principal_name: Some(Str::from_static("a")),
        renewers: vec![renewer],
        max_lifetime_ms: -1,
    }
}

fn renew(_: &Topics) -> RenewDelegationTokenRequest {
    RenewDelegationTokenRequest { hmac: Bytes::from_static(b"no such token"), renew_period_ms: -1 }
}

fn expire(_: &Topics) -> ExpireDelegationTokenRequest {
    ExpireDelegationTokenRequest { hmac: Bytes::from_static(b"no such token"), expiry_time_period_ms: -1 }
}
