//! AlterUserScramCredentials (51), version 0: sets and deletes SCRAM credentials, which the client has already hashed
//! (KIP-554).
//!
//! Each user has its own outcome, and may be named only once. The password of `admin` cannot be set while
//! `admin.password.file` overrides it, but a credential that was stored earlier can be deleted.
//! A new user beyond `max.users`, or with too long a name, gets `POLICY_VIOLATION`.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_access::{Operation, ScramMechanism};
use chronik_auth::{PasswordProblem, credential_of_salted};
use chronik_base::ErrorCode;
use chronik_context::Metadata;
use chronik_context::refusal::{RequestError, outcome_of};
use chronik_meta::{Command, Image};
use chronik_protocol::Str;
use chronik_protocol::messages::alter_user_scram_credentials::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse, ScramAlteration,
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use chronik_security::audit::AuditEntry;

use super::recorded::AuditExtractor;
use crate::administration::Administration;
use crate::call::Call;
use crate::outcome::Outcome;

/// Builds the response for an unauthorized client.
pub(crate) fn refused(
    request: &AlterUserScramCredentialsRequest,
    error: ErrorCode,
) -> AlterUserScramCredentialsResponse {
    let deleted = request.deletions.iter().map(|deletion| &deletion.name);
    let users = deleted.chain(request.upsertions.iter().map(|upsertion| &upsertion.name));
    let refusal = || Err(RequestError::new(error, error.name()));
    let outcomes: BTreeMap<Str, _> = users.map(|user| (user.clone(), refusal())).collect();
    build_response(outcomes.into_iter())
}

/// Returns the audit entries. They name the user, and contain no part of the credential.
pub(crate) fn changes(
    request: &AlterUserScramCredentialsRequest,
) -> Option<AuditExtractor<AlterUserScramCredentialsResponse>> {
    let in_words = |user: &Str, mechanism, done| {
        let mechanism = ScramMechanism::from_code(mechanism).map_or("unknown", ScramMechanism::name);
        (user.clone(), format!("password of user {user} for {mechanism} {done}"))
    };
    let deleted = request.deletions.iter().map(|one| in_words(&one.name, one.mechanism, "deleted"));
    let set = request.upsertions.iter().map(|one| in_words(&one.name, one.mechanism, "set"));
    let users: BTreeMap<Str, String> = deleted.chain(set).collect();
    Some(Box::new(move |response| {
        let change = |result: &ScramAlteration| {
            let what = users.get(&result.user).cloned().unwrap_or_default();
            AuditEntry::of_cluster(Operation::Alter, result.error_code, what)
        };
        response.results.iter().map(change).collect()
    }))
}

pub(crate) fn handle(
    call: &Call<'_>,
    request: AlterUserScramCredentialsRequest,
    metadata: &Arc<Metadata>,
    administration: &Arc<Administration>,
) -> Outcome {
    let image = metadata.image();
    let mut planned: BTreeMap<Str, Result<Command, RequestError>> = BTreeMap::new();
    let deletions = request.deletions.iter().map(|one| (&one.name, deletion(one, &image)));
    let upsertions = request.upsertions.iter().map(|one| (&one.name, upsertion(call, one)));
    for (user, plan) in deletions.chain(upsertions) {
        let twice = "A user credential cannot be altered twice in the same request";
        let plan = match planned.get(user) {
            None => plan,
            Some(Ok(_)) => Err(RequestError::new(ErrorCode::DuplicateResource, twice)),
            // The first error wins, as in Kafka.
            Some(Err(_)) => continue,
        };
        planned.insert(user.clone(), plan);
    }
    let administration = administration.clone();
    call.spawn(async move {
        let (users, plans): (Vec<_>, Vec<_>) = planned.into_iter().unzip();
        let outcomes = administration.commit_security_changes(plans).await;
        build_response(users.into_iter().zip(outcomes))
    })
}

fn deletion(deletion: &ScramCredentialDeletion, image: &Image) -> Result<Command, RequestError> {
    let mechanism = checked(&deletion.name, deletion.mechanism)?;
    if image.security().credential(&deletion.name, mechanism).is_none() {
        let missing = "Attempt to delete a user credential that does not exist";
        return Err(RequestError::new(ErrorCode::ResourceNotFound, missing));
    }
    Ok(Command::DeleteCredential { user: deletion.name.to_string(), mechanism })
}

fn upsertion(call: &Call<'_>, upsertion: &ScramCredentialUpsertion) -> Result<Command, RequestError> {
    let mechanism = checked(&upsertion.name, upsertion.mechanism)?;
    // The salt is stored, and sent to any client that starts to authenticate as this user.
    const SALT_MAX: usize = 1024;
    if upsertion.salt.len() > SALT_MAX {
        let message = format!(
            "The salt is {} bytes long, which exceeds the limit of {SALT_MAX}.",
            upsertion.salt.len()
        );
        return Err(RequestError::new(ErrorCode::UnacceptableCredential, message));
    }
    if call.requester.has_password_file(&upsertion.name) {
        let overridden = "The password of admin comes from admin.password.file: change that file on every node and \
                          restart the nodes, or create a user with another name";
        return Err(RequestError::new(ErrorCode::UnacceptableCredential, overridden));
    }
    let iterations = u32::try_from(upsertion.iterations).unwrap_or(0);
    let made = credential_of_salted(&upsertion.salted_password, mechanism, iterations, &upsertion.salt);
    let unacceptable =
        |problem: PasswordProblem| RequestError::new(ErrorCode::UnacceptableCredential, problem.to_string());
    let credential = made.map_err(unacceptable)?;
    Ok(Command::PutCredential { user: upsertion.name.to_string(), mechanism, credential })
}

fn checked(user: &str, mechanism: i8) -> Result<ScramMechanism, RequestError> {
    if user.is_empty() {
        return Err(RequestError::new(ErrorCode::UnacceptableCredential, "Username must not be empty"));
    }
    let unknown = || RequestError::new(ErrorCode::UnsupportedSaslMechanism, "Unknown SCRAM mechanism");
    ScramMechanism::from_code(mechanism).ok_or_else(unknown)
}

fn build_response(
    outcomes: impl Iterator<Item = (Str, Result<(), RequestError>)>,
) -> AlterUserScramCredentialsResponse {
    let results = outcomes.map(|(user, outcome)| {
        let (error_code, error_message) = outcome_of(&outcome);
        ScramAlteration { user, error_code, error_message }
    });
    AlterUserScramCredentialsResponse { results: results.collect(), ..Default::default() }
}
