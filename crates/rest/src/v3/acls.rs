//! ACL routes.

use chronik_access::{
    AclFilter as Filter, Operation as Right, Pattern, PatternFilter, Permission, Principal, ResourceKind,
};
use chronik_client::{AclBinding, AclBindingFilter};
use chronik_http::axum::http::{Method, StatusCode};
use chronik_http::schemars::JsonSchema;
use chronik_http::{ApiError, Json, Operation, Query, Routes};
use serde::Deserialize;
use serde_json::json;

use super::context::{CLUSTER, ClusterContext, V3State, get, refusal};
use super::resource::{List, V3Resource, in_capitals};
use crate::client::numbered as error;

/// An ACL, or an ACL filter. In a filter, every field is optional.
#[derive(Default, Deserialize, JsonSchema)]
#[serde(default)]
struct AclSpec {
    /// `TOPIC`, `GROUP`, `CLUSTER`, `TRANSACTIONAL_ID` or `DELEGATION_TOKEN`.
    resource_type: Option<String>,
    resource_name: Option<String>,
    /// `LITERAL` or `PREFIXED`; in a filter also `ANY`, or `MATCH` for all ACLs that apply to the named resource. By
    /// default a name is literal, but listing returns ACLs of both types.
    pattern_type: Option<String>,
    /// `User:NAME`.
    principal: Option<String>,
    host: Option<String>,
    /// `READ`, `WRITE`, and so on.
    operation: Option<String>,
    /// `ALLOW` or `DENY`.
    permission: Option<String>,
    /// Creates the ACL even if it cannot match what it seems to name.
    literal: bool,
}

/// A batch of ACLs.
#[derive(Deserialize, JsonSchema)]
struct AclBatch {
    data: Vec<AclSpec>,
}

pub(super) fn add(routes: Routes<V3State>) -> Routes<V3State> {
    let (path, several) = ("/v3/clusters/{cluster_id}/acls", "/v3/clusters/{cluster_id}/acls:batch");
    let filtered = |operation: Operation| {
        let names = [
            "resource_type",
            "resource_name",
            "pattern_type",
            "principal",
            "host",
            "operation",
            "permission",
        ];
        let operation = operation.refuses(404, "Unknown cluster id");
        names
            .into_iter()
            .fold(operation, |operation, name| operation.query::<String>(name, "Filters by this field"))
    };
    let change = |method, path, id, about| {
        Operation::new(method, path, id, about)
            .writes_on_behalf()
            .numbers_errors()
            .path::<String>("cluster_id", CLUSTER)
    };
    routes
        .add(filtered(get(path, "v3_acls", "Lists ACLs")).responds::<List>("The ACLs"), list)
        .add(
            change(Method::POST, path, "v3_create_acl", "Creates an ACL")
                .body::<AclSpec>("The ACL")
                .responds_empty(201, "The ACL was created")
                .refuses(404, "Unknown cluster id"),
            create,
        )
        .add(
            change(Method::POST, several, "v3_create_acls", "Creates several ACLs")
                .body::<AclBatch>("The ACLs")
                .responds_empty(204, "The ACLs were created")
                .refuses(404, "Unknown cluster id"),
            create_several,
        )
        .add(
            filtered(change(Method::DELETE, path, "v3_delete_acls", "Deletes ACLs"))
                .responds::<List>("The deleted ACLs"),
            delete,
        )
}

/// Normalizes a name, so that `DESCRIBE_CONFIGS` matches `DescribeConfigs`.
fn plain(name: &str) -> String {
    name.replace('_', "").to_ascii_lowercase()
}

fn named<T: Copy>(
    text: Option<&str>,
    what: &str,
    known: &[T],
    name: impl Fn(T) -> String,
) -> Result<Option<T>, ApiError> {
    let is_any = |text: &str| text.is_empty() || text.eq_ignore_ascii_case("any");
    let Some(text) = text.filter(|text| !is_any(text)) else { return Ok(None) };
    let found = known.iter().copied().find(|one| plain(&name(*one)) == plain(text));
    found.map(Some).ok_or_else(|| error(400, 400, format!("unknown {what} {text:?}")))
}

const KINDS: [ResourceKind; 5] = [
    ResourceKind::Topic,
    ResourceKind::Group,
    ResourceKind::Cluster,
    ResourceKind::TransactionalId,
    ResourceKind::DelegationToken,
];

impl AclSpec {
    fn operation(&self) -> Result<Option<Right>, ApiError> {
        named(self.operation.as_deref(), "operation", Right::ALL, |right| right.name().to_owned())
    }

    fn permission(&self) -> Result<Option<Permission>, ApiError> {
        let name = |one| if one == Permission::Allow { "allow" } else { "deny" }.to_owned();
        named(self.permission.as_deref(), "permission", &[Permission::Allow, Permission::Deny], name)
    }

    fn kind(&self) -> Result<Option<ResourceKind>, ApiError> {
        named(self.resource_type.as_deref(), "resource_type", &KINDS, |kind| kind.to_string())
    }

    fn pattern(&self) -> Result<Option<Pattern>, ApiError> {
        let Some(name) = self.resource_name.clone() else { return Ok(None) };
        match self.pattern_type.as_deref().map(str::to_uppercase).as_deref() {
            None | Some("LITERAL" | "ANY") => Ok(Some(Pattern::Literal(name))),
            Some("PREFIXED") => Ok(Some(Pattern::Prefixed(name))),
            Some(other) => {
                Err(error(400, 400, format!("pattern_type is {other:?}: expected LITERAL or PREFIXED")))
            }
        }
    }

    /// Converts to an ACL. All fields except the host are required.
    fn acl(&self) -> Result<AclBinding, ApiError> {
        let missing = |name: &'static str| move || error(400, 400, format!("{name} is missing"));
        let acl = AclBinding {
            permission: self.permission()?.ok_or_else(missing("permission"))?,
            principal: self.principal.clone().ok_or_else(missing("principal"))?,
            operation: self.operation()?.ok_or_else(missing("operation"))?,
            kind: self.kind()?.ok_or_else(missing("resource_type"))?,
            pattern: self.pattern()?.ok_or_else(missing("resource_name"))?,
            host: self.host.clone().unwrap_or_else(|| "*".to_owned()),
        };
        match acl.mistake().filter(|_| !self.literal) {
            Some(mistake) => {
                Err(error(400, 400, format!("{mistake}. If you mean exactly this, add \"literal\": true")))
            }
            None => Ok(acl),
        }
    }

    /// Returns whether a field is present but empty, as with an unset variable in a script.
    fn has_gaps(&self) -> bool {
        let Self {
            resource_type, resource_name, pattern_type, principal, host, operation, permission, ..
        } = self;
        [resource_type, resource_name, pattern_type, principal, host, operation, permission]
            .into_iter()
            .any(|text| text.as_deref() == Some(""))
    }

    /// Converts to a filter. `default_pattern` is the default pattern type.
    fn filter(&self, default_pattern: PatternFilter) -> Result<Filter, ApiError> {
        // Clients may send an omitted field as an empty string.
        let given = |text: &Option<String>| text.clone().filter(|text| !text.is_empty());
        let name = given(&self.resource_name);
        let pattern = match given(&self.pattern_type).map(|text| text.to_uppercase()).as_deref() {
            None if name.is_some() => default_pattern,
            None | Some("ANY") => PatternFilter::Any,
            Some("MATCH") => PatternFilter::Match,
            Some("LITERAL") => PatternFilter::Literal,
            Some("PREFIXED") => PatternFilter::Prefixed,
            Some(other) => {
                let expected = "LITERAL, PREFIXED, MATCH or ANY";
                return Err(error(400, 400, format!("pattern_type is {other:?}: expected {expected}")));
            }
        };
        let principal = given(&self.principal).map(|text| text.parse::<Principal>()).transpose();
        Ok(Filter {
            kind: self.kind()?,
            pattern,
            name,
            principal: principal.map_err(|_| error(400, 400, "invalid principal: expected User:NAME"))?,
            host: given(&self.host),
            operation: self.operation()?,
            permission: self.permission()?,
        })
    }
}

/// Returns the ACLs that match a filter. Filters locally, because the client's filters specify a resource fully or not
/// at all, whereas here each part is optional.
async fn find(cluster: &ClusterContext, filter: &Filter) -> Result<Vec<AclBinding>, ApiError> {
    let mut acls = cluster.client.acls(&[AclBindingFilter::default()]).await.map_err(refusal)?;
    acls.retain(|acl| {
        let AclBinding { permission, principal, operation, kind, pattern, host } = acl.clone();
        principal.parse::<Principal>().is_ok_and(|principal| {
            filter.finds(&chronik_access::Acl { kind, pattern, principal, host, operation, permission })
        })
    });
    Ok(acls)
}

fn acl_of(cluster: &ClusterContext, acl: &AclBinding) -> V3Resource {
    let fields = json!({
        "resource_type": in_capitals(&acl.kind.to_string()),
        "resource_name": acl.pattern.name(),
        "pattern_type": if acl.pattern.code() == Pattern::PREFIXED { "PREFIXED" } else { "LITERAL" },
        "principal": acl.principal,
        "host": acl.host,
        "operation": in_capitals(acl.operation.name()),
        "permission": if acl.permission == Permission::Allow { "ALLOW" } else { "DENY" },
    });
    cluster.resource("KafkaAcl", "/acls", &[("acl", &acl.resource())], fields)
}

async fn list(cluster: ClusterContext, Query(spec): Query<AclSpec>) -> Result<Json<List>, ApiError> {
    let found = find(&cluster, &spec.filter(PatternFilter::Any)?).await?;
    let acls = found.iter().map(|acl| acl_of(&cluster, acl)).collect();
    Ok(Json(cluster.list("KafkaAclList", "/acls", acls)))
}

async fn create(cluster: ClusterContext, Json(spec): Json<AclSpec>) -> Result<StatusCode, ApiError> {
    create_all(&cluster, &[spec]).await?;
    Ok(StatusCode::CREATED)
}

async fn create_several(
    cluster: ClusterContext,
    Json(AclBatch { data }): Json<AclBatch>,
) -> Result<StatusCode, ApiError> {
    create_all(&cluster, &data).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Creates these ACLs, or none if any is invalid.
async fn create_all(cluster: &ClusterContext, spec: &[AclSpec]) -> Result<(), ApiError> {
    let acls = spec.iter().map(AclSpec::acl).collect::<Result<Vec<AclBinding>, ApiError>>()?;
    match cluster.client.create_acls(acls).await.map_err(refusal)?.rejections.into_iter().next() {
        Some(refused) => Err(refusal(refused)),
        None => Ok(()),
    }
}

async fn delete(cluster: ClusterContext, Query(spec): Query<AclSpec>) -> Result<Json<List>, ApiError> {
    // Default to the narrowest match, to avoid deleting more than intended.
    let filter = spec.filter(PatternFilter::Literal)?;
    if spec.has_gaps() {
        return Err(error(400, 400, "a parameter is empty: give it a value, or omit it"));
    }
    // A pattern type alone does not count as a filter.
    if (Filter { pattern: PatternFilter::Any, ..filter.clone() }) == Filter::EVERYTHING {
        return Err(error(400, 400, "a filter is required: without one, all ACLs would be deleted"));
    }
    let filters: Vec<AclBindingFilter> =
        find(&cluster, &filter).await?.iter().map(AclBinding::as_filter).collect();
    let removed = cluster.client.delete_acls(&filters).await.map_err(refusal)?;
    if let Some(refused) = removed.rejections.into_iter().next() {
        return Err(refusal(refused));
    }
    let acls = removed.done.iter().map(|acl| acl_of(&cluster, acl)).collect();
    Ok(Json(cluster.list("KafkaAclList", "/acls", acls)))
}
