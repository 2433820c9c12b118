//! Access control lists at random, and as the protocol has them.

use std::fmt;

use chronik_access::{CLUSTER_NAME, Operation, ResourceKind};
use chronik_protocol::Str;
use chronik_protocol::messages::create_acls::{AclCreation, CreateAclsRequest};
use chronik_protocol::messages::delete_acls::{DeleteAclsFilter, DeleteAclsRequest};
use chronik_protocol::messages::describe_acls::{DescribeAclsRequest, DescribeAclsResponse};
use fastrand::Rng;

use crate::cases::{NEW, VICTIM};

/// Stands for any value in a filter.
const ANY: i8 = 1;
const LITERAL: i8 = 3;
const PREFIXED: i8 = 4;
const DENY: i8 = 2;
const ALLOW: i8 = 3;
/// The most lists of a round.
const MOST: usize = 9;

/// The access control lists of a round. One more is always there: it is about nobody and nothing that is asked.
#[derive(Clone, Default, PartialEq)]
pub struct Lists(Vec<AclCreation>);

impl Lists {
    /// Some at random, most of them about what is asked.
    pub fn random(random: &mut Rng) -> Self {
        let mut all: Vec<AclCreation> = Vec::new();
        for _ in 0..random.usize(0..=MOST) {
            let acl = acl(random);
            if !all.contains(&acl) {
                all.push(acl);
            }
        }
        Self(all)
    }

    /// The same without one of them, for each of them.
    pub fn smaller(&self) -> impl Iterator<Item = Self> {
        (0..self.0.len()).map(|left_out| {
            let mut rest = self.0.clone();
            rest.remove(left_out);
            Self(rest)
        })
    }

    /// The request that creates them.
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

    /// As [`shown`] has them.
    pub fn shown(&self) -> Vec<String> {
        let mut all: Vec<String> = self.creation().creations.iter().map(text).collect();
        all.sort();
        all
    }
}

impl fmt::Display for Lists {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let all: Vec<String> = self.0.iter().map(text).collect();
        f.write_str(if all.is_empty() { "no lists" } else { "" })?;
        f.write_str(&all.join("; "))
    }
}

fn pick<T: Copy>(random: &mut Rng, all: &[T], otherwise: T) -> T {
    random.choice(all).copied().unwrap_or(otherwise)
}

fn acl(random: &mut Rng) -> AclCreation {
    use ResourceKind::{Cluster, Group, Topic, TransactionalId, User};
    let kinds = [Topic, Topic, Topic, Topic, Group, Group, Group, Cluster, Cluster, TransactionalId, User];
    let kind = pick(random, &kinds, Topic);
    let is_prefixed = kind != Cluster && random.u8(0..10) < 3;
    let name = match is_prefixed {
        _ if kind == Cluster => CLUSTER_NAME,
        true if kind == User => "User:",
        false if kind == User => pick(random, &["User:a", "User:b", "*"], "*"),
        true => pick(random, &["a", "ab", "n", "v"], "a"),
        false => pick(random, &["a", "a", "ab", "b", "ax", "n", VICTIM, NEW, "*"], "a"),
    };
    // Half of them imply nothing else; the others are where mistakes are made.
    let operations = kind.operations();
    let operation = match random.u8(0..10) {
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
        permission_type: if random.u8(0..4) == 0 { DENY } else { ALLOW },
    }
}

/// Asks for all that there are.
pub fn everything() -> DescribeAclsRequest {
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

/// Removes all that there are.
pub fn deletion() -> DeleteAclsRequest {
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

/// The lists of an answer, in a fixed order.
pub fn shown(answer: &DescribeAclsResponse) -> Vec<String> {
    let of_resource = answer.resources.iter().flat_map(|resource| {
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
