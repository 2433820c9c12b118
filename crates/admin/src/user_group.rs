//! `chronik user group`: manages local user groups.

use std::process::ExitCode;

use chronik_access::{Principal, parse_local_group, parse_member, parse_new_member};
use chronik_client::AccessApi;
use chronik_status::{AclExplainRequest, UserGroupChanges, UserGroupOutcome};
use clap::{Args, Subcommand};

use crate::connect::ConnectArgs;
use crate::output;

const EXAMPLES: &str = "Examples:
  chronik user group add billing alice bob
  chronik acl allow Group:billing read --topic 'orders*'
  chronik user group list --member alice
  chronik user group remove billing bob
  chronik user group remove '*' alice                       removes alice from all groups

A group exists while it has members. Groups that tokens claim are not listed.";

/// Stands for all groups of a user.
const ALL_GROUPS: &str = "*";

/// Arguments of `chronik user group`.
#[derive(Args)]
#[command(after_help = EXAMPLES)]
pub struct UserGroupArgs {
    #[command(subcommand)]
    action: UserGroupCommand,
}

#[derive(Subcommand)]
enum UserGroupCommand {
    /// List the local groups with their members
    List {
        /// Only the groups of this user
        #[arg(long, value_name = "USER", value_parser = parse_member)]
        member: Option<Principal>,
    },
    /// List the members of a group
    Describe {
        /// The group
        #[arg(value_parser = group)]
        group: String,
    },
    /// Add users to a group, which is created if needed
    Add {
        /// The group
        #[arg(value_parser = group)]
        group: String,
        /// The users, as NAME or User:NAME. They need no password here
        #[arg(required = true, value_parser = parse_new_member)]
        users: Vec<Principal>,
    },
    /// Remove users from a group. It applies to their open connections too
    Remove {
        /// The group, or * for all
        #[arg(value_parser = group_or_all)]
        group: String,
        /// The users, as NAME or User:NAME
        #[arg(required = true, value_parser = parse_member)]
        users: Vec<Principal>,
    },
    /// Remove all members of a group. Its ACLs are kept
    Delete {
        /// The group
        #[arg(value_parser = group)]
        group: String,
    },
}

fn group(text: &str) -> Result<String, String> {
    parse_local_group(text).map(str::to_owned)
}

fn group_or_all(text: &str) -> Result<String, String> {
    if text == ALL_GROUPS { Ok(text.to_owned()) } else { group(text) }
}

/// Returns the client for user groups and explanations.
pub fn access_api(cluster: &ConnectArgs) -> anyhow::Result<AccessApi> {
    Ok(AccessApi::of_cluster(cluster.servers()?, cluster.security()?, cluster.timeout()))
}

/// Like [`access_api`], for a hint that must not delay its command.
pub fn hint_api(cluster: &ConnectArgs) -> Option<AccessApi> {
    Some(AccessApi::of_cluster(cluster.servers().ok()?, cluster.security().ok()?, cluster.http_limit()))
}

/// Returns a user's local groups as text, if it has any and the cluster lists them. Apache Kafka has none.
pub async fn groups_of(cluster: &ConnectArgs, user: &str) -> Option<String> {
    let groups = hint_api(cluster)?.user_groups(Some(&Principal::user(user).to_string())).await.ok()?;
    let names: Vec<String> = groups.into_iter().map(|group| group.name).collect();
    (!names.is_empty()).then(|| output::printable(&names.join(", ")))
}

/// Runs the command.
pub async fn run(cluster: &ConnectArgs, args: &UserGroupArgs) -> anyhow::Result<ExitCode> {
    let api = access_api(cluster)?;
    match &args.action {
        UserGroupCommand::List { member } => {
            let groups = api.user_groups(member.as_ref().map(Principal::to_string).as_deref()).await?;
            if cluster.json {
                output::json(&groups);
            } else {
                output::table(
                    ["GROUP", "MEMBERS"],
                    groups.into_iter().map(|one| [one.name, one.members.join(", ")]),
                );
            }
        }
        UserGroupCommand::Describe { group } => {
            let group = api.user_group(group).await?;
            if cluster.json {
                output::json(&group);
            } else {
                output::table(["MEMBER"], group.members.into_iter().map(|member| [member]));
            }
        }
        UserGroupCommand::Add { group, users } => {
            cluster.name_cluster(None)?;
            let add = users.iter().map(Principal::to_string).collect();
            let changes = UserGroupChanges { add, ..UserGroupChanges::default() };
            let outcome = api.alter_user_group(group, &changes).await?;
            for user in changes.add.iter().filter(|user| !outcome.added.contains(user)) {
                output::note(&format!("{user} is already a member of {group}"));
            }
            for note in users.iter().filter_map(Principal::kerberos_note) {
                output::note(&note);
            }
            print(cluster, &[outcome]);
        }
        UserGroupCommand::Remove { group, users } => return remove(cluster, &api, group, users).await,
        UserGroupCommand::Delete { group } => {
            cluster.name_cluster(None)?;
            warn_of_lockout(cluster, group, None).await;
            print(cluster, &[api.delete_user_group(group).await?]);
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Fails if a user was not a member, so that a misspelled name does not pass for a revocation.
async fn remove(
    cluster: &ConnectArgs,
    api: &AccessApi,
    group: &str,
    users: &[Principal],
) -> anyhow::Result<ExitCode> {
    cluster.name_cluster(None)?;
    let remove = users.iter().map(Principal::to_string).collect();
    let changes = UserGroupChanges { remove, ..UserGroupChanges::default() };
    warn_of_lockout(cluster, group, Some(&changes.remove)).await;
    let groups = if group == ALL_GROUPS {
        let all = api.user_groups(None).await?.into_iter();
        let theirs = all.filter(|one| one.members.iter().any(|member| changes.remove.contains(member)));
        theirs.map(|one| one.name).collect()
    } else {
        vec![group.to_owned()]
    };
    let (mut outcomes, mut failure) = (Vec::new(), None);
    for group in &groups {
        match api.alter_user_group(group, &changes).await {
            Ok(outcome) => outcomes.push(outcome),
            Err(error) => {
                failure = Some(error);
                break;
            }
        }
    }
    print(cluster, &outcomes);
    if let Some(error) = failure {
        return Err(error.into());
    }
    let mut code = ExitCode::SUCCESS;
    for user in changes.remove.iter().filter(|user| !outcomes.iter().any(|one| one.removed.contains(user))) {
        let group = if group == ALL_GROUPS { "any local group" } else { group };
        output::error(&format!(
            "{user} is not a member of {group}: `chronik user group list` shows all members"
        ));
        code = ExitCode::FAILURE;
    }
    Ok(code)
}

/// Warns if the caller is about to leave the group that lets it administer the cluster. `None` removes all members.
async fn warn_of_lockout(cluster: &ConnectArgs, group: &str, removed: Option<&[String]>) {
    let Some(api) = hint_api(cluster) else { return };
    let Ok(user) = api.own_principal().await else { return };
    if removed.is_some_and(|removed| !removed.contains(&user)) {
        return;
    }
    let (operation, resource_type) = ("Alter".to_owned(), "Cluster".to_owned());
    let request = AclExplainRequest { user, operation, resource_type, ..AclExplainRequest::default() };
    if let Ok(decision) = api.explain(&request).await
        && let Some(deciding) = decision.group.filter(|deciding| group == ALL_GROUPS || deciding == group)
        && decision.allowed
        && !decision.claimed_groups.contains(&deciding)
    {
        output::warning(&output::printable(&format!(
            "without the group {deciding}, {} can lose Alter on the cluster, and with it the permission to undo this: \
             another administrator, or admin.password.file, can restore it",
            request.user
        )));
    }
}

fn print(cluster: &ConnectArgs, outcomes: &[UserGroupOutcome]) {
    if cluster.json {
        return output::json(&outcomes);
    }
    for UserGroupOutcome { name, added, removed } in outcomes {
        let added = added.iter().map(|user| format!("added {user} to {name}"));
        let removed = removed.iter().map(|user| format!("removed {user} from {name}"));
        added.chain(removed).for_each(|line| output::line(&output::printable(&line)));
    }
}
