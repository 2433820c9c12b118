//! The ACLs, quotas and SCRAM users of the source.

use chronik_access::{
    EntityKind, Limit, Operation, Pattern, Permission, QuotaEntity, QuotaKey, Quotas, ResourceKind,
};
use chronik_base::ErrorCode;
use chronik_client::AclBinding;
use chronik_protocol::messages::describe_acls::{AclDescription, DescribeAclsRequest, DescribeAclsResource};
use chronik_protocol::messages::describe_client_quotas::{DescribeClientQuotasRequest, QuotaEntry};
use chronik_protocol::messages::describe_user_scram_credentials::DescribeUserScramCredentialsRequest;

use super::cluster::Source;
use super::error::{SourceError, SourceErrorKind, SourceResult, printable};

/// The filter code that matches any value.
const ANY: i8 = 1;

/// The limit on the resource names of all ACLs. A response has each name once, and a binding has its own copy.
const ACL_NAME_BYTES_MAX: usize = 32 << 20;

const UNSUPPORTED_MAX: usize = 1000;

/// All ACLs or quotas of the source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SourceListing<T> {
    /// The entries that Chronik can represent.
    pub items: Vec<T>,
    /// Descriptions of the first 1,000 others, and a last line if there are more.
    pub unsupported: Vec<String>,
}

impl<T> SourceListing<T> {
    fn add_unsupported(&mut self, describe: impl FnOnce() -> String) {
        match self.unsupported.len() {
            0..UNSUPPORTED_MAX => self.unsupported.push(describe()),
            UNSUPPORTED_MAX => self.unsupported.push("further entries, which are not listed".to_owned()),
            _ => {}
        }
    }
}

impl Source {
    /// Lists all ACLs.
    ///
    /// # Errors
    /// Fails if the request does; with `SECURITY_DISABLED` if the source has no authorizer.
    pub async fn acls(&self) -> SourceResult<SourceListing<AclBinding>> {
        let request = DescribeAclsRequest {
            resource_type_filter: ANY,
            resource_name_filter: None,
            pattern_type_filter: ANY,
            principal_filter: None,
            host_filter: None,
            operation: ANY,
            permission_type: ANY,
        };
        let (_, response) = self.send_to_any(request).await?;
        check_listing(response.error_code, response.error_message.as_deref(), "ACLs", "Describe")?;
        read_acls(&response.resources)
    }

    /// Lists all client quotas.
    ///
    /// # Errors
    /// Fails if the request does, as it does before Kafka 2.6.
    pub async fn quotas(&self) -> SourceResult<SourceListing<(QuotaEntity, Quotas)>> {
        let (_, response) = self.send_to_any(DescribeClientQuotasRequest::default()).await?;
        check_listing(response.error_code, response.error_message.as_deref(), "quotas", "DescribeConfigs")?;
        Ok(read_quotas(&response.entries.unwrap_or_default()))
    }

    /// Lists the users that have a SCRAM password.
    ///
    /// # Errors
    /// Fails if the request does, as it does before Kafka 2.7.
    pub async fn scram_users(&self) -> SourceResult<Vec<String>> {
        let (_, response) = self.send_to_any(all_users()).await?;
        check_listing(response.error_code, response.error_message.as_deref(), "SCRAM users", "Describe")?;
        Ok(response.results.iter().map(|result| result.user.to_string()).collect())
    }
}

/// An empty list means all users, as a null list does. Kafka never responds if it denies a null list.
fn all_users() -> DescribeUserScramCredentialsRequest {
    DescribeUserScramCredentialsRequest { users: Some(Vec::new()) }
}

/// Checks a listing that needs `operation` on the cluster. Kafka's message for a denial only dumps the request.
pub(super) fn check_listing(
    code: i16,
    message: Option<&str>,
    what: &str,
    operation: &str,
) -> SourceResult<()> {
    if code != ErrorCode::ClusterAuthorizationFailed.code() {
        return SourceError::check(code, message, what);
    }
    let message = format!(
        "the source returned CLUSTER_AUTHORIZATION_FAILED for its {what}; at the source, allow the link's \
         principal {operation} on the cluster"
    );
    Err(SourceError::new(SourceErrorKind::Rejected(code), message))
}

fn read_acls(resources: &[DescribeAclsResource]) -> SourceResult<SourceListing<AclBinding>> {
    let names =
        resources.iter().map(|resource| resource.resource_name.len().saturating_mul(resource.acls.len()));
    if names.fold(0, usize::saturating_add) > ACL_NAME_BYTES_MAX {
        let message = format!(
            "the resource names of the source's ACLs exceed {} MiB: delete unused ACLs, or do not sync them",
            ACL_NAME_BYTES_MAX >> 20
        );
        return Err(SourceError::new(SourceErrorKind::InvalidResponse, message));
    }
    let mut listing = SourceListing { items: Vec::new(), unsupported: Vec::new() };
    for resource in resources {
        for acl in &resource.acls {
            match read_acl(resource, acl) {
                Some(binding) => listing.items.push(binding),
                None => listing.add_unsupported(|| {
                    let (principal, name) = (printable(&acl.principal), printable(&resource.resource_name));
                    format!("an ACL for {principal} on {name}, of an unknown type or operation")
                }),
            }
        }
    }
    Ok(listing)
}

fn read_acl(resource: &DescribeAclsResource, acl: &AclDescription) -> Option<AclBinding> {
    let pattern = match resource.pattern_type {
        Pattern::LITERAL => Pattern::Literal(resource.resource_name.to_string()),
        Pattern::PREFIXED => Pattern::Prefixed(resource.resource_name.to_string()),
        _ => return None,
    };
    Some(AclBinding {
        permission: Permission::from_code(acl.permission_type)?,
        principal: acl.principal.to_string(),
        operation: Operation::from_code(acl.operation)?,
        kind: ResourceKind::from_code(resource.resource_type)?,
        pattern,
        host: acl.host.to_string(),
    })
}

fn read_quotas(entries: &[QuotaEntry]) -> SourceListing<(QuotaEntity, Quotas)> {
    let mut listing = SourceListing { items: Vec::new(), unsupported: Vec::new() };
    for entry in entries {
        let (entity, mut quotas) = (read_entity(entry), Quotas::new());
        for quota in &entry.values {
            let is_valid = entity.is_some() && quota.value.is_finite() && quota.value >= 0.0;
            match QuotaKey::from_name(&quota.key).filter(|_| is_valid) {
                Some(key) => _ = quotas.insert(key, Limit::from(quota.value)),
                None => listing.add_unsupported(|| {
                    format!("the quota {}={} of {}", printable(&quota.key), quota.value, entity_text(entry))
                }),
            }
        }
        if let Some(entity) = entity.filter(|_| !quotas.is_empty()) {
            listing.items.push((entity, quotas));
        }
    }
    listing
}

fn read_entity(entry: &QuotaEntry) -> Option<QuotaEntity> {
    let mut entity = QuotaEntity::new();
    for part in &entry.entity {
        entity.insert(
            EntityKind::from_name(&part.entity_type)?,
            part.entity_name.as_deref().map(str::to_owned),
        );
    }
    (!entity.is_empty() && entity.len() == entry.entity.len()).then_some(entity)
}

fn entity_text(entry: &QuotaEntry) -> String {
    let parts = entry.entity.iter().take(EntityKind::ALL.len()).map(|part| {
        let name = part.entity_name.as_deref().unwrap_or("<default>");
        format!("{} {}", printable(&part.entity_type), printable(name))
    });
    parts.collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use chronik_protocol::messages::describe_client_quotas::{self as wire, QuotaValue};

    use super::*;

    fn resource(name: &str, pattern_type: i8, count: usize) -> DescribeAclsResource {
        let acl =
            AclDescription { principal: "User:a".into(), host: "*".into(), operation: 3, permission_type: 3 };
        DescribeAclsResource {
            resource_type: 2,
            resource_name: name.into(),
            pattern_type,
            acls: vec![acl; count],
        }
    }

    #[test]
    fn an_unknown_pattern_is_reported_and_not_guessed() {
        let listing = read_acls(&[resource("a", Pattern::PREFIXED, 1), resource("b", 9, 2000)]).unwrap();
        assert_eq!(listing.items.iter().map(AclBinding::resource).collect::<Vec<_>>(), ["Topic:a*"]);
        assert_eq!(listing.unsupported.len(), UNSUPPORTED_MAX + 1);
    }

    #[test]
    fn a_long_name_is_not_copied_for_each_acl() {
        let error = read_acls(&[resource(&"a".repeat(1 << 20), Pattern::LITERAL, 33)]).unwrap_err();
        assert_eq!(error.kind(), SourceErrorKind::InvalidResponse);
    }

    #[test]
    fn unknown_and_invalid_quotas_are_reported() {
        let values = [("producer_byte_rate", 5.0), ("consumer_byte_rate", f64::NAN), ("other", 1.0)];
        let listing = read_quotas(&[QuotaEntry {
            entity: vec![wire::QuotaEntity { entity_type: "user".into(), entity_name: Some("a".into()) }],
            values: values.map(|(key, value)| QuotaValue { key: key.into(), value }).to_vec(),
        }]);
        assert_eq!(listing.items[0].1.values().copied().collect::<Vec<_>>(), [Limit::from(5.0)]);
        assert_eq!(
            listing.unsupported,
            ["the quota consumer_byte_rate=NaN of user a", "the quota other=1 of user a"]
        );
    }

    #[test]
    fn the_list_of_users_is_not_null() {
        assert_eq!(all_users().users.map(|users| users.len()), Some(0));
    }

    #[test]
    fn a_denial_names_one_permission() {
        let code = ErrorCode::ClusterAuthorizationFailed.code();
        let error = check_listing(code, Some("Request(processor=5)"), "ACLs", "Describe").unwrap_err();
        assert_eq!(
            error.to_string(),
            "the source returned CLUSTER_AUTHORIZATION_FAILED for its ACLs; at the source, allow the link's \
             principal Describe on the cluster"
        );
    }
}
