//! `chronik delegation-token`: creates, lists, renews and expires delegation tokens (KIP-48).
//!
//! Tokens are named by id, so that no HMAC is on a command line.

use std::process::ExitCode;

use anyhow::Context;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use chronik_base::ErrorCode;
use chronik_client::timestamp::now_ms;
use chronik_client::{Client, ClientError, To};
use chronik_protocol::Str;
use chronik_protocol::messages::create_delegation_token::{CreatableRenewer, CreateDelegationTokenRequest};
use chronik_protocol::messages::describe_delegation_token::{
    DescribeDelegationTokenRequest, DescribedDelegationToken,
};
use chronik_protocol::messages::expire_delegation_token::ExpireDelegationTokenRequest;
use chronik_protocol::messages::renew_delegation_token::RenewDelegationTokenRequest;
use clap::{Args, Subcommand};
use serde::Serialize;
use serde_json::json;

use crate::arg_parsers::period_ms as period;
use crate::connect::{self, ConnectArgs};
use crate::consume::format::iso;
use crate::output;

const EXAMPLES: &str = "Examples:
  chronik delegation-token create --user alice --renewer scheduler --max-lifetime 3d
  chronik delegation-token list --user alice
  chronik delegation-token renew ID --user scheduler
  chronik delegation-token expire ID --user alice";

/// The only type of principal that has tokens.
const USER: &str = "User";
/// As a period: the longest that the broker allows, or at once for an expiry.
const NO_PERIOD: i64 = -1;
/// By how much the broker's clock may differ before a renewal counts as shortened.
const CLOCK_TOLERANCE_MS: i64 = 60_000;
/// The first version of CreateDelegationToken with an owner.
const OWNER_FROM: i16 = 3;

/// Arguments of `chronik delegation-token`.
#[derive(Args)]
#[command(after_help = EXAMPLES)]
pub struct DelegationTokenArgs {
    #[command(flatten)]
    cluster: ConnectArgs,
    #[command(subcommand)]
    action: DelegationTokenCommand,
}

#[derive(Subcommand)]
enum DelegationTokenCommand {
    /// Create a token, and print its id and HMAC
    Create {
        /// The user that the token acts as [default: the authenticated one]
        #[arg(long, value_name = "USER", value_parser = user)]
        owner: Option<String>,
        /// Another user that may renew and expire it
        #[arg(long = "renewer", value_name = "USER", value_parser = user)]
        renewers: Vec<String>,
        /// When it expires regardless of renewals, such as 3d [default: the longest that the cluster allows]
        #[arg(long, value_name = "DURATION", value_parser = period)]
        max_lifetime: Option<i64>,
    },
    /// List the tokens that the authenticated user may see
    List {
        /// Only the tokens that act as this user
        #[arg(long, value_name = "USER", value_parser = user)]
        owner: Option<String>,
        /// Include the HMACs, which are passwords
        #[arg(long)]
        show_hmac: bool,
    },
    /// Postpone a token's expiry, up to its maximum lifetime
    Renew {
        /// The token's id
        #[arg(allow_hyphen_values = true)]
        id: String,
        /// How long it stays valid from now, such as 12h [default: the longest that the cluster allows]
        #[arg(long, value_name = "DURATION", value_parser = period)]
        period: Option<i64>,
    },
    /// Revoke a token. Its open sessions continue
    Expire {
        /// The token's id
        #[arg(allow_hyphen_values = true)]
        id: String,
        /// How long it stays valid from now, such as 10m [default: not at all]
        #[arg(long, value_name = "DURATION", value_parser = period)]
        after: Option<i64>,
    },
}

#[derive(Serialize)]
struct DelegationTokenRow {
    id: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    hmac: Option<String>,
    owner: String,
    renewers: Vec<String>,
    issue_timestamp_ms: i64,
    expiry_timestamp_ms: i64,
    max_timestamp_ms: i64,
}

fn user(text: &str) -> Result<String, &'static str> {
    match text.strip_prefix("User:").unwrap_or(text) {
        name if name.is_empty() || text.starts_with("Group:") => Err("expected a user, as NAME or User:NAME"),
        name => Ok(name.to_owned()),
    }
}

/// The responses of these APIs have no message.
fn check(code: i16, what: &str) -> Result<(), ClientError> {
    let cause = ErrorCode::from_code(code).and_then(|error| match error {
        ErrorCode::DelegationTokenAuthDisabled => {
            Some("the brokers need delegation.token.secret.key or cluster.secret.file")
        }
        ErrorCode::DelegationTokenRequestNotAllowed => {
            Some("authenticate as a user, for example with --user; a token cannot manage tokens")
        }
        ErrorCode::DelegationTokenAuthorizationFailed => {
            Some("another user's token needs the CreateTokens operation on that user")
        }
        ErrorCode::DelegationTokenOwnerMismatch => Some("only its owner and its renewers may change a token"),
        ErrorCode::DelegationTokenExpired => Some("create a new token"),
        _ => None,
    });
    ClientError::check(code, cause, || format!("cannot {what}"))
}

/// Runs the command.
pub fn run(args: &DelegationTokenArgs) -> ExitCode {
    let cluster = &args.cluster;
    connect::run(async {
        match &args.action {
            DelegationTokenCommand::Create { owner, renewers, max_lifetime } => {
                create(cluster, owner.as_deref(), renewers, *max_lifetime).await?;
            }
            DelegationTokenCommand::List { owner, show_hmac } => {
                list(cluster, owner.as_deref(), *show_hmac).await?
            }
            DelegationTokenCommand::Renew { id, period } => {
                let client = cluster.connect_to_change().await?;
                let (hmac, renew_period_ms) = (find(&client, id).await?.hmac, period.unwrap_or(NO_PERIOD));
                let wanted_ms = period.map(|period| now_ms().saturating_add(period - CLOCK_TOLERANCE_MS));
                let response = client
                    .send(To::Controller, &RenewDelegationTokenRequest { hmac, renew_period_ms })
                    .await?;
                check(response.error_code, &format!("renew token {id}"))?;
                if wanted_ms > Some(response.expiry_timestamp_ms) {
                    output::warning(
                        "the token expires earlier than requested: delegation.token.expiry.time.ms limits each \
                         renewal, and the token's maximum lifetime limits them all",
                    );
                }
                print_expiry(cluster, id, "expires", response.expiry_timestamp_ms);
            }
            DelegationTokenCommand::Expire { id, after } => {
                let client = cluster.connect_to_change().await?;
                let token = find(&client, id).await?;
                let (hmac, expiry_time_period_ms) = (token.hmac, after.unwrap_or(NO_PERIOD));
                // The broker would extend the token.
                anyhow::ensure!(
                    after.is_none_or(|after| now_ms().saturating_add(after) <= token.expiry_timestamp),
                    "token {id} expires earlier anyway, at {}; `chronik delegation-token renew` extends it",
                    iso(token.expiry_timestamp)
                );
                let response = client
                    .send(To::Controller, &ExpireDelegationTokenRequest { hmac, expiry_time_period_ms })
                    .await?;
                check(response.error_code, &format!("expire token {id}"))?;
                print_expiry(
                    cluster,
                    id,
                    if after.is_some() { "expires" } else { "expired" },
                    response.expiry_timestamp_ms,
                );
            }
        }
        Ok(ExitCode::SUCCESS)
    })
}

async fn create(
    cluster: &ConnectArgs,
    owner: Option<&str>,
    renewers: &[String],
    max_lifetime_ms: Option<i64>,
) -> anyhow::Result<()> {
    let client = cluster.connect_to_change().await?;
    if owner.is_some() {
        // An earlier version would create the requester's own token.
        let mut version = 0;
        let request = |used| {
            version = used;
            DescribeDelegationTokenRequest { owners: Some(Vec::new()) }
        };
        client.send_up_to(To::Controller, i16::MAX, request).await?;
        anyhow::ensure!(version >= OWNER_FROM, "--owner needs Chronik, or Kafka 3.3 or later");
    }
    let renewer =
        |name: &String| CreatableRenewer { principal_type: USER.into(), principal_name: Str::from(name) };
    let request = CreateDelegationTokenRequest {
        owner_principal_type: owner.map(|_| USER.into()),
        owner_principal_name: owner.map(Str::from),
        renewers: renewers.iter().map(renewer).collect(),
        max_lifetime_ms: max_lifetime_ms.unwrap_or(NO_PERIOD),
    };
    let response = client.send(To::Controller, &request).await?;
    check(response.error_code, "create a delegation token")?;
    let lifetime_ms = response.max_timestamp_ms.saturating_sub(response.issue_timestamp_ms);
    if max_lifetime_ms.is_some_and(|requested| requested > lifetime_ms) {
        let limit = chronik_status::duration(lifetime_ms.unsigned_abs());
        output::warning(&format!("the lifetime is limited to {limit} by delegation.token.max.lifetime.ms"));
    }
    let token = DelegationTokenRow {
        id: response.token_id.to_string(),
        hmac: Some(BASE64_STANDARD.encode(&response.hmac)),
        owner: format!("{}:{}", response.principal_type, response.principal_name),
        renewers: renewers.iter().map(|name| format!("{USER}:{name}")).collect(),
        issue_timestamp_ms: response.issue_timestamp_ms,
        expiry_timestamp_ms: response.expiry_timestamp_ms,
        max_timestamp_ms: response.max_timestamp_ms,
    };
    if cluster.json {
        output::json(&token);
        return Ok(());
    }
    let DelegationTokenRow { id, hmac, owner, .. } = &token;
    let (expiry, max) = (iso(token.expiry_timestamp_ms), iso(token.max_timestamp_ms));
    output::line(&format!(
        "created token {id} of {owner}; it expires at {expiry}, and can be renewed until {max}"
    ));
    output::line("clients use it with SCRAM-SHA-512 or SCRAM-SHA-256:");
    output::line(&format!(
        r#"sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="{id}" password="{}" tokenauth="true";"#,
        hmac.as_deref().unwrap_or_default()
    ));
    Ok(())
}

async fn describe(client: &Client) -> anyhow::Result<Vec<DescribedDelegationToken>> {
    let response = client.send(To::Controller, &DescribeDelegationTokenRequest { owners: None }).await?;
    check(response.error_code, "list the delegation tokens")?;
    Ok(response.tokens)
}

async fn find(client: &Client, id: &str) -> anyhow::Result<DescribedDelegationToken> {
    describe(client).await?.into_iter().find(|token| token.token_id == id).context(
        "no token has this id, or it has expired, or this user may not see it; `chronik delegation-token list` shows the ids",
    )
}

async fn list(cluster: &ConnectArgs, owner: Option<&str>, show_hmac: bool) -> anyhow::Result<()> {
    let mut tokens = describe(&cluster.connect().await?).await?;
    tokens.retain(|token| owner.is_none_or(|owner| token.principal_name == owner));
    tokens.sort_by_key(|token| token.issue_timestamp);
    let rows = Vec::from_iter(tokens.iter().map(|token| {
        DelegationTokenRow {
            id: token.token_id.to_string(),
            hmac: show_hmac.then(|| BASE64_STANDARD.encode(&token.hmac)),
            owner: format!("{}:{}", token.principal_type, token.principal_name),
            renewers: token
                .renewers
                .iter()
                .map(|one| format!("{}:{}", one.principal_type, one.principal_name))
                .collect(),
            issue_timestamp_ms: token.issue_timestamp,
            expiry_timestamp_ms: token.expiry_timestamp,
            max_timestamp_ms: token.max_timestamp,
        }
    }));
    let cells = |row: &DelegationTokenRow| {
        let renewers = output::or_dash((!row.renewers.is_empty()).then(|| row.renewers.join(",")));
        let hmac = row.hmac.clone().unwrap_or_else(|| chronik_config::HIDDEN.to_owned());
        [
            row.id.clone(),
            row.owner.clone(),
            renewers,
            iso(row.expiry_timestamp_ms),
            iso(row.max_timestamp_ms),
            hmac,
        ]
    };
    match cluster.json {
        true => output::json(&rows),
        false => output::table(
            ["ID", "OWNER", "RENEWERS", "EXPIRES", "RENEWABLE-UNTIL", "HMAC"],
            rows.iter().map(cells),
        ),
    }
    Ok(())
}

fn print_expiry(cluster: &ConnectArgs, id: &str, verb: &str, expiry_ms: i64) {
    match cluster.json {
        true => output::json(&json!({ "id": id, "expiry_timestamp_ms": expiry_ms })),
        false => output::line(&format!("token {id} {verb} at {}", iso(expiry_ms))),
    }
}
