//! Deletion on behalf of a principal, and the soft-deleted versions that await permanent deletion.

use chronik_access::Operation as Right;
use chronik_http::Requester;

use crate::authorization::SubjectAuthorizer;
use crate::decide::{self, RegistryDecision};
use crate::error::RegistryError;
use crate::names::{Prefix, topic};
use crate::registry::Registry;
use crate::state::SchemaVersion;

/// The soft-deleted versions of a subject.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SoftDeleted {
    /// The subject name, qualified with its context if it has one.
    pub subject: String,
    /// The topic whose ACLs control access to the subject.
    pub topic: String,
    /// Each version with its schema id, in ascending order.
    pub versions: Vec<(i32, i32)>,
}

impl Registry {
    /// Returns the soft-deleted versions of one subject, or of all, that the caller may describe.
    ///
    /// # Errors
    /// The registry is unavailable.
    pub async fn soft_deleted_for(
        &self,
        caller: &Requester,
        subject: Option<&str>,
    ) -> Result<Vec<SoftDeleted>, RegistryError> {
        let (rights, subject) = (SubjectAuthorizer(caller.clone()), subject.map(str::to_owned));
        self.read(move |state, _| {
            let deleted = |(name, versions): (&str, &[SchemaVersion])| {
                let versions: Vec<_> =
                    versions.iter().filter(|one| one.deleted).map(|one| (one.version, one.id)).collect();
                (!versions.is_empty() && rights.sees(name)).then(|| SoftDeleted {
                    subject: name.to_owned(),
                    topic: topic(name).to_owned(),
                    versions,
                })
            };
            let every = Prefix { context: None, subject: "" };
            Ok(match &subject {
                Some(name) => deleted((name, state.versions(name))).into_iter().collect(),
                None => state.subjects(&every).filter_map(deleted).collect(),
            })
        })
        .await
    }

    /// Deletes one version of a subject, or all, and returns their numbers. Only soft-deleted versions can be deleted
    /// permanently. An alias is not followed: this deletes the versions that [`Registry::subject`] returns.
    ///
    /// # Errors
    /// The caller is not authorized, a version does not exist or is referenced, the subject is read-only, or the
    /// registry is unavailable.
    pub async fn delete_for(
        &self,
        caller: &Requester,
        subject: &str,
        version: Option<i32>,
        is_permanent: bool,
    ) -> Result<Vec<i32>, RegistryError> {
        let (rights, subject) = (SubjectAuthorizer(caller.clone()), subject.to_owned());
        self.write(move |state, _| {
            rights.check(Right::Alter, &subject)?;
            let Some(version) = version else { return decide::delete_subject(state, &subject, is_permanent) };
            let RegistryDecision { response, records } =
                decide::delete_version(state, &subject, version, is_permanent)?;
            Ok(RegistryDecision { response: vec![response], records })
        })
        .await
    }
}
