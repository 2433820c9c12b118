//! Random ACLs, and the requests that manage them.

use std::fmt;

use chronik_access::{CLUSTER_NAME, Operation, ResourceKind};
use chronik_base::Random;
use chronik_protocol::Str;
use chronik_protocol::messages::create_acls::{AclCreation, CreateAclsRequest};
use chronik_protocol::messages::delete_acls::{DeleteAclsFilter, DeleteAclsRequest};
use chronik_protocol::messages::describe_acls::{DescribeAclsRequest, DescribeAclsResponse};

use crate::cases::{NEW, VICTIM};

/// Matches any value in a filter.
const ANY: i8 = 1;
const LITERAL: i8 = 3;
const PREFIXED: i8 = 4;
const DENY: i8 = 2;
const ALLOW: i8 = 3;
/// The maximum number of random ACLs in a round.
const MAX_ACLS: usize = 9;

/// The ACLs of a round. The servers always get one more, which matches no user or resource of the cases.
#[derive(Clone, Default, PartialEq)]
pub struct AclSet(Vec<AclCreation>);

impl AclSet {
    /// Generates random ACLs, mostly for the resources that the cases use.
    pub fn random(random: &mut Random) -> Self {
        let mut all: Vec<AclCreation> = Vec::new();
        // Random ACLs rarely allow both a group and its topics, which many requests need.
        for kind in [ResourceKind::Group, ResourceKind::Topic] {
            if random.one_in(4) {
                all.push(AclCreation {
                    resource_type: kind.code(),
                    resource_name: Str::from_static("*"),
                    resource_pattern_type: LITERAL,
                    principal: Str::from_static("User:*"),
                    host: Str::from_static("*"),
                    operation: pick(random, &[Operation::Read, Operation::Everything], Operation::Read)
                        .code(),
                    permission_type: ALLOW,
                });
            }
        }
        for _ in 0..random.index(MAX_ACLS + 1) {
            let acl = acl(random);
            if !all.contains(&acl) {
                all.push(acl);
            }
        }
        Self(all)
    }

    /// Returns each subset that omits one ACL.
    pub fn smaller(&self) -> impl Iterator<Item = Self> {
        (0..self.0.len()).map(|omitted| {
            let mut rest = self.0.clone();
            rest.remove(omitted);
            Self(rest)
        })
    }

    /// Returns the request that creates the ACLs.
    pub fn creation(&self) -> CreateAclsRequest {
        let always = AclCreation {
            resource_type: ResourceKind::Topic.code(),
            resource_name: Str::from_static("else"),
            resource_pattern_type: LITERAL,
            principal: Str::from_static("User:else"),
            host: Str::from_static("*"),
            operation: Operation::Read.code(),
            permission_type: ALLOW,
        };
        CreateAclsRequest { creations: self.0.iter().cloned().chain([always]).collect() }
    }

    /// Returns the ACLs in the format of [`describe`].
    pub fn describe(&self) -> Vec<String> {
        let mut all: Vec<String> = self.creation().creations.iter().map(text).collect();
        all.sort();
        all
    }
}

impl fmt::Display for AclSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let all: Vec<String> = self.0.iter().map(text).collect();
        f.write_str(if all.is_empty() { "no ACLs" } else { "" })?;
        f.write_str(&all.join("; "))
    }
}

fn pick<T: Copy>(random: &mut Random, all: &[T], otherwise: T) -> T {
    random.choose(all).copied().unwrap_or(otherwise)
}

fn acl(random: &mut Random) -> AclCreation {
    use ResourceKind::{Cluster, Group, Topic, TransactionalId, User};
    let kinds = [Topic, Topic, Topic, Topic, Group, Group, Group, Cluster, Cluster, TransactionalId, User];
    let kind = pick(random, &kinds, Topic);
    let is_prefixed = kind != Cluster && random.below(10) < 3;
    let name = match is_prefixed {
        _ if kind == Cluster => CLUSTER_NAME,
        true if kind == User => "User:",
        false if kind == User => pick(random, &["User:a", "User:b", "*"], "*"),
        true => pick(random, &["a", "ab", "n", "v"], "a"),
        false => pick(random, &["a", "a", "ab", "b", "ax", "n", VICTIM, NEW, "*"], "a"),
    };
    // Half of the operations imply no others. Bugs are more likely in the rest.
    let operations = kind.operations();
    let operation = match random.below(10) {
        0 => Operation::Everything,
        1 => pick(random, Operation::ALL, Operation::Read),
        _ => pick(random, operations, Operation::Read),
    };
    AclCreation {
        resource_type: kind.code(),
        resource_name: Str::from_static(name),
        resource_pattern_type: if is_prefixed { PREFIXED } else { LITERAL },
        principal: Str::from_static(pick(
            random,
            &["User:alice", "User:alice", "User:alice", "User:bob", "User:bob", "User:*", "Team:alice"],
            "User:alice",
        )),
        host: Str::from_static(pick(random, &["*", "*", "*", "*", "*", "127.0.0.1", "10.9.8.7"], "*")),
        operation: operation.code(),
        permission_type: if random.one_in(4) { DENY } else { ALLOW },
    }
}

/// Returns a request that describes all ACLs.
pub fn describe_all() -> DescribeAclsRequest {
    DescribeAclsRequest {
        resource_type_filter: ANY,
        pattern_type_filter: ANY,
        operation: ANY,
        permission_type: ANY,
        resource_name_filter: None,
        principal_filter: None,
        host_filter: None,
    }
}

/// Returns a request that deletes all ACLs.
pub fn delete_all() -> DeleteAclsRequest {
    let filter = DeleteAclsFilter {
        resource_type_filter: ANY,
        pattern_type_filter: ANY,
        operation: ANY,
        permission_type: ANY,
        resource_name_filter: None,
        principal_filter: None,
        host_filter: None,
    };
    DeleteAclsRequest { filters: vec![filter] }
}

/// Returns the ACLs of a response, sorted.
pub fn describe(response: &DescribeAclsResponse) -> Vec<String> {
    let of_resource = response.resources.iter().flat_map(|resource| {
        resource.acls.iter().map(|acl| AclCreation {
            resource_type: resource.resource_type,
            resource_name: resource.resource_name.clone(),
            resource_pattern_type: resource.pattern_type,
            principal: acl.principal.clone(),
            host: acl.host.clone(),
            operation: acl.operation,
            permission_type: acl.permission_type,
        })
    });
    let mut all: Vec<String> = of_resource.map(|acl| text(&acl)).collect();
    all.sort();
    all
}

fn text(acl: &AclCreation) -> String {
    let operation = Operation::from_code(acl.operation).map_or("?", Operation::name);
    let kind = ResourceKind::from_code(acl.resource_type);
    let kind = kind.map_or_else(|| acl.resource_type.to_string(), |kind| kind.to_string());
    format!(
        "{} {} {operation} {kind} {}{}{}",
        if acl.permission_type == DENY { "deny" } else { "allow" },
        acl.principal,
        acl.resource_name,
        if acl.resource_pattern_type == PREFIXED { "..." } else { "" },
        if &*acl.host == "*" { String::new() } else { format!(" from {}", acl.host) },
    )
}
