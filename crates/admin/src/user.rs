//! `chronik user`: manages SCRAM users and local user groups.

use std::io::IsTerminal;
use std::process::ExitCode;

use anyhow::Context;
use chronik_access::ScramMechanism;
use chronik_base::ErrorCode;
use chronik_client::{Client, Secret, read_secret};
use clap::{Args, Subcommand};
use serde::Serialize;

use crate::connect::{self, ConnectArgs, RejectionCounter};
use crate::output;
use crate::user_group::{self, UserGroupArgs, groups_of};

const EXAMPLES: &str = "Examples:
  chronik user create alice                                 prompts for a password
  chronik user create billing --password-file billing.pw
  chronik user list
  chronik user group add ops alice
  chronik user delete alice";

/// Arguments of `chronik user`.
#[derive(Args)]
#[command(after_help = EXAMPLES)]
pub struct UserArgs {
    #[command(flatten)]
    cluster: ConnectArgs,
    #[command(subcommand)]
    action: UserCommand,
}

#[derive(Subcommand)]
enum UserCommand {
    /// Create a user, or change a user's password
    Create {
        /// The user name
        name: String,
        /// File whose first line is the password [default: prompt for it]
        #[arg(long, value_name = "FILE")]
        password_file: Option<String>,
    },
    /// List users
    List,
    /// Delete users. Their ACLs and group memberships are kept
    Delete {
        /// The user names
        #[arg(required = true)]
        names: Vec<String>,
    },
    /// Manage local groups of users, which ACLs name as Group:NAME
    Group(UserGroupArgs),
}

/// Runs the command.
pub fn run(args: &UserArgs) -> ExitCode {
    connect::run(async {
        match &args.action {
            UserCommand::Create { name, password_file } => {
                let password = match password_file {
                    Some(path) => read_secret(path)?,
                    None => prompt_password(name)?,
                };
                create(args, &args.cluster.connect_to_change().await?, name, &password).await
            }
            UserCommand::Group(group) => user_group::run(&args.cluster, group).await,
            UserCommand::List => list(args, &args.cluster.connect().await?).await,
            UserCommand::Delete { names } => {
                delete(args, &args.cluster.connect_to_change().await?, names).await
            }
        }
    })
}

/// Prompts for a new password. On a terminal it is entered twice, without echo.
pub fn prompt_password(name: &str) -> anyhow::Result<Secret> {
    if !std::io::stdin().is_terminal() {
        let mut line = String::new();
        std::io::stdin().read_line(&mut line).context("failed to read the password")?;
        return Ok(Secret::from(line.trim_end_matches(['\r', '\n'])));
    }
    let read = |prompt: String| rpassword::prompt_password(prompt).map(Secret::from);
    let password = read(format!("Password for {name}: ")).context("failed to read the password")?;
    if read("Again: ".to_owned()).context("failed to read the password")? != password {
        anyhow::bail!("the passwords do not match");
    }
    Ok(password)
}

async fn create(args: &UserArgs, client: &Client, name: &str, password: &Secret) -> anyhow::Result<ExitCode> {
    client.set_password(name, password).await?;
    if let Some(groups) = groups_of(&args.cluster, name).await {
        output::note(&format!("{name} is a member of {groups}, whose ACLs apply"));
    }
    done(args, &RejectionCounter::default(), "set the password of", &[name.to_owned()])
}

async fn delete(args: &UserArgs, client: &Client, names: &[String]) -> anyhow::Result<ExitCode> {
    let mut rejections = RejectionCounter::default();
    let mut deleted = Vec::new();
    let known = client.users().await?;
    for name in names {
        let Some(mechanisms) = known.get(name) else {
            let (missing, hint) = (ErrorCode::ResourceNotFound.code(), "`chronik user list` shows all users");
            rejections.check(missing, Some(hint), || format!("user {name}"));
            continue;
        };
        match client.delete_user(name, mechanisms.keys().copied()).await {
            Ok(()) => deleted.push(name.clone()),
            Err(error) => rejections.note(&error),
        }
    }
    for name in &deleted {
        if let Some(groups) = groups_of(&args.cluster, name).await {
            output::warning(&format!(
                "{name} remains a member of {groups}, as a new user of that name would be: remove it with \
                 `chronik user group remove '*' User:{name}`"
            ));
        }
    }
    done(args, &rejections, "deleted", &deleted)
}

fn done(
    args: &UserArgs,
    rejections: &RejectionCounter,
    what: &str,
    names: &[String],
) -> anyhow::Result<ExitCode> {
    if args.cluster.json {
        output::json(&names);
    } else {
        names.iter().for_each(|name| output::line(&format!("{what} {name}")));
    }
    Ok(rejections.exit_code())
}

#[derive(Serialize)]
struct UserRow {
    user: String,
    mechanisms: Vec<&'static str>,
}

async fn list(args: &UserArgs, client: &Client) -> anyhow::Result<ExitCode> {
    let users = client.users().await?.into_iter().map(|(user, mechanisms)| UserRow {
        user,
        mechanisms: mechanisms.into_keys().map(ScramMechanism::name).collect(),
    });
    if args.cluster.json {
        output::json(&users.collect::<Vec<_>>());
    } else {
        output::table(["USER", "MECHANISMS"], users.map(|one| [one.user, one.mechanisms.join(", ")]));
    }
    Ok(ExitCode::SUCCESS)
}
