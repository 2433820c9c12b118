//! `chronik acl`: manages ACLs.

use std::process::ExitCode;

use chronik_access::{
    CLUSTER_NAME, Operation, Pattern, Permission, Principal, ResourceKind, check_group_name,
};
use chronik_client::{AclBinding, AclBindingFilter, BatchOutcome, Client, HttpError};
use chronik_status::{AclExplainRequest, DecidingRule};
use clap::{Args, Subcommand};
use serde::Serialize;

use crate::acl_explain::{self, AclExplainArgs};
use crate::connect::{self, ConnectArgs, RejectionCounter};
use crate::output;
use crate::user_group::hint_api;

const EXAMPLES: &str = "Examples:
  chronik acl allow User:alice read,write --topic 'orders*' --group billing
  chronik acl allow User:ops all --cluster --topic '*' --group '*'
  chronik acl allow Group:analysts read --topic 'orders*'
  chronik acl deny User:mallory all --topic '*'
  chronik acl explain alice write topic:orders
  chronik acl list --principal User:alice
  chronik acl remove --principal User:alice --topic 'orders*'

A name that ends with * is a prefix pattern; * alone matches every resource.";

/// Arguments of `chronik acl`.
#[derive(Args)]
#[command(after_help = EXAMPLES)]
pub struct AclArgs {
    #[command(flatten)]
    cluster: ConnectArgs,
    #[command(subcommand)]
    action: AclCommand,
}

#[derive(Subcommand)]
enum AclCommand {
    /// Add ACLs that allow operations
    Allow(AclRuleArgs),
    /// Add ACLs that deny operations; deny takes precedence over allow
    Deny(AclRuleArgs),
    /// List ACLs
    List {
        /// Only ACLs for this principal: User:NAME or Group:NAME
        #[arg(long, value_name = "PRINCIPAL", value_parser = principal)]
        principal: Option<Principal>,
        #[command(flatten)]
        resources: Resources,
    },
    /// Show whether a user may do something, and the rule that decides
    Explain(AclExplainArgs),
    /// Remove ACLs
    #[command(arg_required_else_help = true)]
    Remove {
        /// Remove the ACLs for this principal: User:NAME or Group:NAME
        #[arg(long, value_name = "PRINCIPAL", value_parser = principal)]
        principal: Option<Principal>,
        #[command(flatten)]
        resources: Resources,
    },
}

#[derive(Args)]
struct AclRuleArgs {
    /// The principal: User:NAME, Group:NAME, or User:* for all users
    #[arg(value_name = "PRINCIPAL", value_parser = principal)]
    principal: Principal,
    /// The operations: read, write, create, delete, alter, describe, describe-configs, alter-configs, all
    #[arg(value_delimiter = ',', required = true, value_parser = operation)]
    operations: Vec<Operation>,
    #[command(flatten)]
    resources: Resources,
    /// Apply only to clients at this address
    #[arg(long, value_name = "ADDRESS", default_value = "*")]
    host: String,
}

#[derive(Args, Default)]
struct Resources {
    /// Topics
    #[arg(long = "topic", value_name = "NAME")]
    topics: Vec<String>,
    /// Consumer groups
    #[arg(long = "group", value_name = "NAME")]
    groups: Vec<String>,
    /// Transactional ids
    #[arg(long = "transactional-id", value_name = "NAME")]
    transactional_ids: Vec<String>,
    /// The cluster
    #[arg(long = "cluster")]
    the_cluster: bool,
    /// Take the names, the principal and the host as written, even if they seem mistaken. A trailing * is part of a name
    #[arg(long)]
    literal: bool,
    /// With --literal, the names are prefixes
    #[arg(long, requires = "literal")]
    prefixed: bool,
}

fn principal(text: &str) -> Result<Principal, String> {
    text.parse().map_err(|_| "expected User:NAME or Group:NAME".to_owned())
}

fn operation(text: &str) -> Result<Operation, String> {
    Operation::from_name(text).ok_or_else(|| {
        let names: Vec<&str> = Operation::ALL.iter().map(|one| one.name()).collect();
        format!("expected one of {}", names.join(", "))
    })
}

impl Resources {
    fn pattern(&self, name: &str) -> Pattern {
        if self.literal { Pattern::exactly(name, self.prefixed) } else { Pattern::from_shorthand(name) }
    }

    fn all(&self) -> Vec<(ResourceKind, Pattern)> {
        let named = [
            (ResourceKind::Topic, &self.topics),
            (ResourceKind::Group, &self.groups),
            (ResourceKind::TransactionalId, &self.transactional_ids),
        ];
        let named = named
            .into_iter()
            .flat_map(|(kind, names)| names.iter().map(move |name| (kind, self.pattern(name))));
        let cluster =
            self.the_cluster.then(|| (ResourceKind::Cluster, Pattern::Literal(CLUSTER_NAME.to_owned())));
        named.chain(cluster).collect()
    }
}

/// Runs the command.
pub fn run(args: &AclArgs) -> ExitCode {
    connect::run(async {
        match &args.action {
            AclCommand::Allow(rule) => create(args, rule, Permission::Allow).await,
            AclCommand::Deny(rule) => create(args, rule, Permission::Deny).await,
            AclCommand::List { principal, resources } => {
                list(args, &args.cluster.connect().await?, principal.as_ref(), resources).await
            }
            AclCommand::Explain(explain) => acl_explain::run(&args.cluster, explain).await,
            AclCommand::Remove { principal, resources } => {
                remove(args, &args.cluster.connect_to_change().await?, principal.as_ref(), resources).await
            }
        }
    })
}

/// Returns one ACL for each operation and each resource that supports it. For example, `read,write` on a topic and a
/// group gives read and write on the topic, and read on the group.
fn creations(rule: &AclRuleArgs, permission: Permission) -> anyhow::Result<Vec<AclBinding>> {
    let resources = rule.resources.all();
    anyhow::ensure!(
        !resources.is_empty(),
        "specify a resource: --topic, --group, --transactional-id or --cluster"
    );
    let fits = |operation: Operation, kind: ResourceKind| {
        operation == Operation::Everything || kind.operations().contains(&operation)
    };
    for operation in &rule.operations {
        anyhow::ensure!(
            resources.iter().any(|(kind, _)| fits(*operation, *kind)),
            "operation {operation} does not apply to any of these resources"
        );
    }
    let pairs =
        resources.iter().flat_map(|one| rule.operations.iter().map(move |operation| (one, *operation)));
    let fitting = pairs.filter(|((kind, _), operation)| fits(*operation, *kind));
    let creations = fitting.map(|((kind, pattern), operation)| AclBinding {
        permission,
        principal: rule.principal.clone().with_group_spelling().to_string(),
        operation,
        kind: *kind,
        pattern: pattern.clone(),
        host: rule.host.clone(),
    });
    let creations: Vec<AclBinding> = creations.collect();
    match creations.iter().find_map(AclBinding::mistake).filter(|_| !rule.resources.literal) {
        Some(mistake) => anyhow::bail!("{mistake}. If you mean exactly this, add --literal"),
        None => Ok(creations),
    }
}

async fn create(args: &AclArgs, rule: &AclRuleArgs, permission: Permission) -> anyhow::Result<ExitCode> {
    let creations = creations(rule, permission)?;
    let principal = rule.principal.clone().with_group_spelling();
    let name = principal.name();
    if principal.is_group() {
        check_group_name(name).map_err(anyhow::Error::msg)?;
    }
    let client = args.cluster.connect_to_change().await?;
    let created = client.create_acls(creations).await?;
    if principal.is_group()
        && !created.done.is_empty()
        && let Some(api) = hint_api(&args.cluster)
        && let Err(HttpError::Refused { status: 404, .. }) = api.user_group(name).await
    {
        output::note(&format!(
            "{principal} has no local members: until `chronik user group add` adds some, its ACLs apply only to \
             tokens that claim it"
        ));
    }
    if !principal.is_group() && !created.done.is_empty() {
        principal.kerberos_note().iter().for_each(|note| output::note(note));
        if permission == Permission::Deny && is_super_user(&args.cluster, &principal).await {
            output::warning(&format!(
                "{principal} is a super user, to whom no Deny applies: see super.users and admin.password.file"
            ));
        }
    }
    Ok(print(args, created))
}

async fn is_super_user(cluster: &ConnectArgs, user: &Principal) -> bool {
    let Some(api) = hint_api(cluster) else { return false };
    let (user, operation, resource_type) = (user.to_string(), "Describe".to_owned(), "Cluster".to_owned());
    let request = AclExplainRequest { user, operation, resource_type, ..AclExplainRequest::default() };
    api.explain(&request).await.is_ok_and(|decision| decision.rule == DecidingRule::SuperUser)
}

/// An ACL as printed.
#[derive(Serialize)]
struct AclRow {
    permission: &'static str,
    principal: String,
    operation: String,
    resource: String,
    host: String,
    /// Why it cannot match what it seems to name.
    #[serde(skip_serializing_if = "Option::is_none")]
    notice: Option<String>,
}

impl From<&AclBinding> for AclRow {
    fn from(acl: &AclBinding) -> Self {
        Self {
            permission: if acl.permission == Permission::Allow { "allow" } else { "deny" },
            principal: acl.principal.clone(),
            operation: acl.operation.name().to_owned(),
            resource: acl.resource(),
            host: acl.host.clone(),
            notice: acl.stored_mistake(),
        }
    }
}

/// Prints the applied changes and the errors.
fn print(args: &AclArgs, changed: BatchOutcome<AclBinding>) -> ExitCode {
    let mut rejections = RejectionCounter::default();
    changed.rejections.iter().for_each(|error| rejections.note(error));
    let shown: Vec<AclRow> = changed.done.iter().map(AclRow::from).collect();
    if args.cluster.json {
        output::json(&shown);
    } else {
        let rows = shown
            .into_iter()
            .map(|one| [one.permission.to_owned(), one.principal, one.operation, one.resource, one.host]);
        output::table(["", "PRINCIPAL", "OPERATION", "RESOURCE", "HOST"], rows);
    }
    rejections.exit_code()
}

/// Builds the filters for a principal and resources. An omitted one matches everything.
fn filters(principal: Option<&Principal>, resources: &Resources) -> Vec<AclBindingFilter> {
    // Other tools can create ACLs with the spelling as typed.
    let mut principals = vec![principal.cloned(), principal.cloned().map(Principal::with_group_spelling)];
    principals.dedup();
    let mut named: Vec<_> = resources.all().into_iter().map(Some).collect();
    if named.is_empty() {
        named.push(None);
    }
    let filters = principals.iter().flat_map(|principal| {
        named.iter().map(|resource| AclBindingFilter {
            principal: principal.clone(),
            resource: resource.clone(),
            ..AclBindingFilter::default()
        })
    });
    filters.collect()
}

async fn list(
    args: &AclArgs,
    client: &Client,
    principal: Option<&Principal>,
    resources: &Resources,
) -> anyhow::Result<ExitCode> {
    let done = client.acls(&filters(principal, resources)).await?;
    for acl in &done {
        if let Some(mistake) = acl.stored_mistake() {
            let AclRow { permission, principal, operation, resource, .. } = acl.into();
            output::warning(&output::printable(&format!(
                "{permission} {principal} {operation} {resource}: {mistake}. `chronik acl remove --literal` takes the exact name"
            )));
        }
    }
    Ok(print(args, BatchOutcome { done, rejections: Vec::new() }))
}

async fn remove(
    args: &AclArgs,
    client: &Client,
    principal: Option<&Principal>,
    resources: &Resources,
) -> anyhow::Result<ExitCode> {
    Ok(print(args, client.delete_acls(&removals(principal, resources)?).await?))
}

/// Builds the filters for a removal. Fails if nothing is specified, instead of matching every ACL in the cluster.
fn removals(principal: Option<&Principal>, resources: &Resources) -> anyhow::Result<Vec<AclBindingFilter>> {
    anyhow::ensure!(
        principal.is_some() || !resources.all().is_empty(),
        "specify which ACLs to remove: --principal, --topic, --group, --transactional-id or --cluster; \
         `chronik acl list` shows all"
    );
    Ok(filters(principal, resources))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rule(operations: &[&str], resources: Resources) -> AclRuleArgs {
        let operations = operations.iter().map(|name| operation(name).unwrap()).collect();
        AclRuleArgs {
            principal: principal("User:alice").unwrap(),
            operations,
            resources,
            host: "*".to_owned(),
        }
    }

    #[test]
    fn operations_go_to_the_resources_that_have_them() {
        let resources = || Resources {
            topics: vec!["orders*".to_owned()],
            groups: vec!["billing".to_owned()],
            ..Resources::default()
        };
        let made = creations(&rule(&["read", "WRITE"], resources()), Permission::Allow).unwrap();
        let made: Vec<_> = made
            .iter()
            .map(|one| (one.kind.code(), one.pattern.name(), one.pattern.code(), one.operation.code()))
            .collect();
        assert_eq!(made, [(2, "orders", 4, 3), (2, "orders", 4, 4), (3, "billing", 3, 3)]);
        let error = creations(&rule(&["cluster-action"], resources()), Permission::Allow).unwrap_err();
        assert!(error.to_string().starts_with("operation ClusterAction does not apply"), "{error}");
    }

    #[test]
    fn removal_requires_a_filter() {
        let resources = |topics: &[&str]| Resources {
            topics: topics.iter().map(ToString::to_string).collect(),
            groups: Vec::new(),
            ..Resources::default()
        };
        assert!(removals(None, &resources(&[])).unwrap_err().to_string().contains("--principal"));
        let alice = principal("User:alice").unwrap();
        assert_eq!(removals(Some(&alice), &resources(&[])).unwrap().len(), 1);
        assert_eq!(removals(None, &resources(&["a", "b"])).unwrap().len(), 2);
    }

    #[test]
    fn a_trailing_star_is_a_prefix_pattern() {
        let pattern = Pattern::from_shorthand;
        assert_eq!(pattern("*"), Pattern::Literal("*".to_owned()));
        assert_eq!(pattern("a*"), Pattern::Prefixed("a".to_owned()));
        assert_eq!(pattern("a"), Pattern::Literal("a".to_owned()));
        assert!(operation("fly").unwrap_err().contains("DescribeConfigs"));
    }
}
