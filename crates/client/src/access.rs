//! Administration of users and ACLs.

use std::collections::BTreeMap;

use chronik_access::{Acl, Operation, Pattern, Permission, Principal, ResourceKind, ScramMechanism};
use chronik_auth::{DEFAULT_ITERATIONS, Secret, random_salt, salted_password};
use chronik_protocol::Str;
use chronik_protocol::messages::alter_user_scram_credentials::{
    AlterUserScramCredentialsRequest, ScramCredentialDeletion, ScramCredentialUpsertion,
};
use chronik_protocol::messages::create_acls::{AclCreation, CreateAclsRequest};
use chronik_protocol::messages::delete_acls::{DeleteAclsFilter, DeleteAclsRequest};
use chronik_protocol::messages::describe_acls::DescribeAclsRequest;
use chronik_protocol::messages::describe_user_scram_credentials::DescribeUserScramCredentialsRequest;

use crate::{Client, ClientError, To};

/// The filter code that matches any value.
const ANY: i8 = 1;

/// An ACL binding.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AclBinding {
    /// Allow or deny.
    pub permission: Permission,
    /// `User:NAME`; `User:*` matches all principals.
    pub principal: String,
    /// The operation.
    pub operation: Operation,
    /// The resource type.
    pub kind: ResourceKind,
    /// The resource name pattern.
    pub pattern: Pattern,
    /// The client address; `*` matches any.
    pub host: String,
}

/// Selects ACLs. The default matches all.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AclBindingFilter {
    /// Matches this principal.
    pub principal: Option<Principal>,
    /// Matches exactly this resource pattern.
    pub resource: Option<(ResourceKind, Pattern)>,
    /// Matches this operation.
    pub operation: Option<Operation>,
    /// Matches this permission.
    pub permission: Option<Permission>,
    /// Matches this host.
    pub host: Option<String>,
}

/// The result of a batch of changes.
#[derive(Debug)]
pub struct BatchOutcome<T> {
    /// The changes that were applied.
    pub done: Vec<T>,
    /// The errors of the rejected changes.
    pub rejections: Vec<ClientError>,
}

/// Users, with the iteration count of each SCRAM mechanism.
pub type ScramUsers = BTreeMap<String, BTreeMap<ScramMechanism, i32>>;

impl AclBinding {
    /// Formats the resource pattern: `Topic:orders*`.
    pub fn resource(&self) -> String {
        let star = if self.pattern.code() == Pattern::PREFIXED { "*" } else { "" };
        format!("{}:{}{star}", self.kind, self.pattern.name())
    }

    /// See [`Acl::mistake`]. Returns `None` for an ACL that a broker rejects.
    pub fn mistake(&self) -> Option<String> {
        self.parsed().filter(|acl| acl.check().is_ok())?.mistake()
    }

    /// See [`Acl::mistake`]. Earlier versions have stored ACLs that a broker rejects now.
    pub fn stored_mistake(&self) -> Option<String> {
        self.parsed()?.mistake()
    }

    fn parsed(&self) -> Option<Acl> {
        let Self { permission, principal, operation, kind, pattern, host } = self.clone();
        Some(Acl { kind, pattern, principal: principal.parse().ok()?, host, operation, permission })
    }

    /// Returns a filter that matches only this ACL.
    pub fn as_filter(&self) -> AclBindingFilter {
        AclBindingFilter {
            principal: self.principal.parse().ok(),
            resource: Some((self.kind, self.pattern.clone())),
            operation: Some(self.operation),
            permission: Some(self.permission),
            host: Some(self.host.clone()),
        }
    }

    /// Builds an ACL from wire codes. Returns `None` if a newer broker sent an unknown code.
    fn from_codes(
        (kind, name, pattern): (i8, &str, i8),
        (principal, host, operation, permission): (&str, &str, i8, i8),
    ) -> Option<Self> {
        let pattern = match pattern == Pattern::PREFIXED {
            true => Pattern::Prefixed(name.to_owned()),
            false => Pattern::Literal(name.to_owned()),
        };
        let is_allowed = permission == Permission::Allow.code();
        Some(Self {
            permission: if is_allowed { Permission::Allow } else { Permission::Deny },
            principal: principal.to_owned(),
            operation: Operation::from_code(operation)?,
            kind: ResourceKind::from_code(kind)?,
            pattern,
            host: host.to_owned(),
        })
    }
}

impl Client {
    /// Returns the ACLs that match any of the filters.
    ///
    /// # Errors
    /// Fails if the request fails or is rejected.
    pub async fn acls(&self, filters: &[AclBindingFilter]) -> Result<Vec<AclBinding>, ClientError> {
        let mut acls = Vec::new();
        for filter in filters {
            let resource = filter.resource.as_ref();
            let request = DescribeAclsRequest {
                resource_type_filter: resource.map_or(ANY, |(kind, _)| kind.code()),
                resource_name_filter: resource.map(|(_, pattern)| Str::from(pattern.name())),
                pattern_type_filter: resource.map_or(ANY, |(_, pattern)| pattern.code()),
                principal_filter: filter.principal.as_ref().map(|principal| Str::from(principal.to_string())),
                host_filter: filter.host.as_ref().map(Str::from),
                operation: filter.operation.map_or(ANY, Operation::code),
                permission_type: filter.permission.map_or(ANY, Permission::code),
            };
            let response = self.send(To::Any, &request).await?;
            ClientError::check(response.error_code, response.error_message.as_deref(), || {
                "cannot list ACLs".to_owned()
            })?;
            for resource in &response.resources {
                let about = (resource.resource_type, &*resource.resource_name, resource.pattern_type);
                acls.extend(resource.acls.iter().filter_map(|acl| {
                    AclBinding::from_codes(
                        about,
                        (&acl.principal, &acl.host, acl.operation, acl.permission_type),
                    )
                }));
            }
        }
        Ok(acls)
    }

    /// Creates ACLs.
    ///
    /// # Errors
    /// Fails if the request gets no response.
    pub async fn create_acls(&self, acls: Vec<AclBinding>) -> Result<BatchOutcome<AclBinding>, ClientError> {
        let creation = |acl: &AclBinding| AclCreation {
            resource_type: acl.kind.code(),
            resource_name: Str::from(acl.pattern.name()),
            resource_pattern_type: acl.pattern.code(),
            principal: Str::from(&acl.principal),
            host: Str::from(&acl.host),
            operation: acl.operation.code(),
            permission_type: acl.permission.code(),
        };
        let request = CreateAclsRequest { creations: acls.iter().map(creation).collect() };
        let response = self.send(To::Controller, &request).await?;
        let mut changed = BatchOutcome { done: Vec::new(), rejections: Vec::new() };
        for (acl, result) in acls.into_iter().zip(&response.results) {
            match ClientError::check(result.error_code, result.error_message.as_deref(), || acl.resource()) {
                Ok(()) => changed.done.push(acl),
                Err(error) => changed.rejections.push(error),
            }
        }
        Ok(changed)
    }

    /// Deletes the ACLs that match any of the filters, and returns them.
    ///
    /// # Errors
    /// Fails if the request gets no response.
    pub async fn delete_acls(
        &self,
        filters: &[AclBindingFilter],
    ) -> Result<BatchOutcome<AclBinding>, ClientError> {
        let filter = |filter: &AclBindingFilter| {
            let resource = filter.resource.as_ref();
            DeleteAclsFilter {
                resource_type_filter: resource.map_or(ANY, |(kind, _)| kind.code()),
                resource_name_filter: resource.map(|(_, pattern)| Str::from(pattern.name())),
                pattern_type_filter: resource.map_or(ANY, |(_, pattern)| pattern.code()),
                principal_filter: filter.principal.as_ref().map(|principal| Str::from(principal.to_string())),
                host_filter: filter.host.as_ref().map(Str::from),
                operation: filter.operation.map_or(ANY, Operation::code),
                permission_type: filter.permission.map_or(ANY, Permission::code),
            }
        };
        let request = DeleteAclsRequest { filters: filters.iter().map(filter).collect() };
        let response = self.send(To::Controller, &request).await?;
        let mut changed = BatchOutcome { done: Vec::new(), rejections: Vec::new() };
        for result in &response.filter_results {
            let message = result.error_message.as_deref();
            let checked = ClientError::check(result.error_code, message, || "cannot delete ACL".to_owned());
            changed.rejections.extend(checked.err());
            changed.done.extend(result.matching_acls.iter().filter_map(|acl| {
                AclBinding::from_codes(
                    (acl.resource_type, &acl.resource_name, acl.pattern_type),
                    (&acl.principal, &acl.host, acl.operation, acl.permission_type),
                )
            }));
        }
        Ok(changed)
    }

    /// Lists the users that have SCRAM credentials.
    ///
    /// # Errors
    /// Fails if the request fails or is rejected.
    pub async fn users(&self) -> Result<ScramUsers, ClientError> {
        // An empty list means all users too. Kafka never responds if it denies a null list.
        let request = DescribeUserScramCredentialsRequest { users: Some(Vec::new()) };
        let response = self.send(To::Any, &request).await?;
        let message = response.error_message.as_deref();
        ClientError::check(response.error_code, message, || "cannot list users".to_owned())?;
        let users = response.results.into_iter().map(|user| {
            let known = user
                .credential_infos
                .iter()
                .filter_map(|info| Some((ScramMechanism::from_code(info.mechanism)?, info.iterations)));
            (user.user.to_string(), known.collect())
        });
        Ok(users.collect())
    }

    /// Creates a user, or changes a user's password. The password itself is not sent.
    ///
    /// # Errors
    /// Fails if the change is rejected.
    pub async fn set_password(&self, name: &str, password: &Secret) -> Result<(), ClientError> {
        // A request may name a user only once.
        for mechanism in ScramMechanism::ALL {
            let salt = random_salt();
            let salted = salted_password(password.expose(), mechanism, DEFAULT_ITERATIONS, &salt);
            let salted = salted.map_err(|problem| ClientError::BadPassword(problem.to_string()))?;
            let upsertion = ScramCredentialUpsertion {
                name: Str::from(name),
                mechanism: mechanism.code(),
                iterations: i32::try_from(DEFAULT_ITERATIONS).unwrap_or(i32::MAX),
                salt: salt.into(),
                salted_password: salted.expose().to_vec().into(),
            };
            self.alter_user(name, Vec::new(), vec![upsertion]).await?;
        }
        Ok(())
    }

    /// Deletes a user's credentials. The user's ACLs are kept.
    ///
    /// # Errors
    /// Fails if the change is rejected.
    pub async fn delete_user(
        &self,
        name: &str,
        mechanisms: impl IntoIterator<Item = ScramMechanism>,
    ) -> Result<(), ClientError> {
        for mechanism in mechanisms {
            let deletion = ScramCredentialDeletion { name: Str::from(name), mechanism: mechanism.code() };
            self.alter_user(name, vec![deletion], Vec::new()).await?;
        }
        Ok(())
    }

    async fn alter_user(
        &self,
        name: &str,
        deletions: Vec<ScramCredentialDeletion>,
        upsertions: Vec<ScramCredentialUpsertion>,
    ) -> Result<(), ClientError> {
        let request = AlterUserScramCredentialsRequest { deletions, upsertions };
        let response = self.send(To::Controller, &request).await?;
        response.results.iter().try_for_each(|result| {
            ClientError::check(result.error_code, result.error_message.as_deref(), || format!("user {name}"))
        })
    }
}
