//! Cases for delegation token APIs. Both servers have the secret key and start without tokens.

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
        Case::new("for another owner", 3..=i16::MAX, create, |_, response, outcome| {
            outcome.code("token", response.error_code);
        }),
        Case::new("unknown token", ANY_VERSION, renew, |_, response, outcome| {
            outcome.code("token", response.error_code);
        }),
        Case::new("unknown token", ANY_VERSION, expire, |_, response, outcome| {
            outcome.code("token", response.error_code);
        }),
        Case::new(
            "",
            ANY_VERSION,
            |_| DescribeDelegationTokenRequest { owners: None },
            |_, response, outcome| {
                outcome.code("all", response.error_code);
                // The tokens differ between the servers, but their owners match.
                response
                    .tokens
                    .iter()
                    .for_each(|token| outcome.item(format!("one of {}", token.principal_name)));
            },
        ),
    ]
}

/// The renewer's principal type is rejected, but only after authorization, so no token is created.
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
