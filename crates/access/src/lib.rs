//! Authorization: principals, access control lists (ACLs) and their evaluation. The semantics and wire codes are those
//! of Apache Kafka's standard authorizer.

mod acl;
mod acls;
mod credential;
mod denial;
mod filter;
mod groups;
mod host;
mod member;
mod mistakes;
mod operation;
mod principal;
mod quota;
mod required_permission;
mod resource;
mod resource_acls;

pub use acl::{Acl, AclProblem, Permission};
pub use acls::{AccessDecision, Acls, AuthorizerRules};
pub use credential::{ScramCredential, ScramMechanism};
pub use denial::DenialCause;
pub use filter::{AclFilter, PatternFilter};
pub use groups::{GroupNames, Subject, UserGroups, check_group_name};
pub use member::{check_new_group, parse_local_group, parse_member, parse_new_member};
pub use operation::Operation;
pub use principal::{Principal, PrincipalProblem};
pub use quota::{EntityKind, Limit, QuotaEntity, QuotaKey, Quotas};
pub use required_permission::RequiredPermission;
pub use resource::{CLUSTER_NAME, Pattern, ResourceKind};
