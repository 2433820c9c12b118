//! DescribeUserScramCredentials (50), version 0: lists users with their SCRAM mechanisms and iteration counts
//! (KIP-554).
//!
//! The stored credentials are never returned. The administrator of `admin.password.file` is not listed.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_base::ErrorCode;
use chronik_context::Metadata;
use chronik_protocol::Str;
use chronik_protocol::messages::describe_user_scram_credentials::{
    DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse, ScramCredential, ScramUser,
};

use crate::call::Call;
use crate::outcome::Outcome;

/// Builds the response for an unauthorized client.
pub(crate) fn refused(
    _request: &DescribeUserScramCredentialsRequest,
    error: ErrorCode,
) -> DescribeUserScramCredentialsResponse {
    DescribeUserScramCredentialsResponse {
        error_code: error.code(),
        ..DescribeUserScramCredentialsResponse::default()
    }
}

pub(crate) fn handle(
    call: &Call<'_>,
    request: DescribeUserScramCredentialsRequest,
    metadata: &Arc<Metadata>,
) -> Outcome {
    let image = metadata.image();
    let mut known: BTreeMap<&str, Vec<ScramCredential>> = BTreeMap::new();
    for (user, mechanism, credential) in image.security().credentials() {
        let iterations = i32::try_from(credential.iterations).unwrap_or(i32::MAX);
        known.entry(user).or_default().push(ScramCredential { mechanism: mechanism.code(), iterations });
    }
    let mut requested: BTreeMap<&str, usize> = BTreeMap::new();
    let named = request.users.unwrap_or_default();
    for user in &named {
        *requested.entry(&user.name).or_default() += 1;
    }
    if requested.is_empty() {
        requested = known.keys().map(|user| (*user, 1)).collect();
    }
    let results = requested.into_iter().map(|(user, times)| {
        let (error, message) = match (times, known.remove(user)) {
            (1, Some(credential_infos)) => {
                return ScramUser { user: Str::from(user), credential_infos, ..ScramUser::default() };
            }
            (1, None) => (ErrorCode::ResourceNotFound, "this user has no SCRAM credential"),
            _ => (ErrorCode::DuplicateResource, "the user is named twice in this request"),
        };
        ScramUser {
            user: Str::from(user),
            error_code: error.code(),
            error_message: Some(Str::from_static(message)),
            ..ScramUser::default()
        }
    });
    call.ready(&DescribeUserScramCredentialsResponse {
        results: results.collect(),
        ..DescribeUserScramCredentialsResponse::default()
    })
}
