//! `chronik quota`: lists, sets and deletes client quotas (KIP-546).

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::process::ExitCode;

use anyhow::{Context, ensure};
use chronik_access::{EntityKind, QuotaEntity, QuotaKey};
use chronik_base::units;
use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};
use serde_json::{Value, json};

use crate::connect::{self, ConnectArgs};
use crate::{arg_parsers, output};

const EXAMPLES: &str = "Examples:
  chronik quota set --for-user alice producer_byte_rate=1MiB consumer_byte_rate=10MiB
  chronik quota set --for-default client-id request_percentage=50
  chronik quota list
  chronik quota delete --for-user alice consumer_byte_rate";

/// The largest integer that a quota, which is a 64-bit float, is sure to hold exactly.
const EXACT_MAX: u64 = 1 << 53;

/// Arguments of `chronik quota`.
#[derive(Args)]
#[command(after_help = EXAMPLES)]
pub struct QuotaArgs {
    #[command(flatten)]
    cluster: ConnectArgs,
    #[command(subcommand)]
    action: QuotaCommand,
}

#[derive(Subcommand)]
enum QuotaCommand {
    /// List all quotas, or those that are set for a user, a client id or an address
    List(QuotaEntityArgs),
    /// Set quotas for a user, a client id, both, or an address
    #[command(mut_group("entity", |group| group.required(true)))]
    Set {
        #[command(flatten)]
        entity: QuotaEntityArgs,
        /// producer_byte_rate or consumer_byte_rate (bytes per second, such as 10MiB), request_percentage,
        /// controller_mutation_rate or connection_creation_rate
        #[arg(required = true, value_name = "QUOTA=VALUE", value_parser = quota)]
        quotas: Vec<(QuotaKey, f64)>,
    },
    /// Delete quotas of a user, a client id, both, or an address
    #[command(mut_group("entity", |group| group.required(true)))]
    Delete {
        #[command(flatten)]
        entity: QuotaEntityArgs,
        /// Names of quotas [default: all]
        #[arg(value_name = "QUOTA", value_parser = quota_key)]
        quotas: Vec<QuotaKey>,
    },
}

// The flags have a prefix because `--user` authenticates the command.
#[derive(Args)]
#[group(id = "entity", multiple = true)]
struct QuotaEntityArgs {
    /// A user name; ANONYMOUS for unauthenticated clients
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    for_user: Option<String>,
    /// A client id
    #[arg(long, value_name = "ID", value_parser = NonEmptyStringValueParser::new())]
    for_client_id: Option<String>,
    /// An IP address
    #[arg(long, value_name = "ADDRESS", value_parser = address, conflicts_with_all = ["for_user", "for_client_id"])]
    for_ip: Option<String>,
    /// Each user, client-id or ip that has no quota of its own
    #[arg(long, value_name = "TYPE", value_delimiter = ',', value_parser = entity_kind)]
    for_default: Vec<EntityKind>,
}

impl QuotaEntityArgs {
    fn entity(&self) -> anyhow::Result<QuotaEntity> {
        let mut entity: QuotaEntity = self.for_default.iter().map(|kind| (*kind, None)).collect();
        let named = [
            (EntityKind::User, &self.for_user),
            (EntityKind::ClientId, &self.for_client_id),
            (EntityKind::Ip, &self.for_ip),
        ];
        for (kind, name) in named.into_iter().filter(|(_, name)| name.is_some()) {
            ensure!(
                entity.insert(kind, name.clone()).is_none(),
                "use either --for-{kind} or --for-default {kind}"
            );
        }
        Ok(entity)
    }
}

/// Keeps the text, because a broker may distinguish the spellings of an IPv6 address.
fn address(text: &str) -> Result<String, &'static str> {
    text.parse::<IpAddr>().map(|_| text.to_owned()).map_err(|_| "expected one IP address, such as 192.0.2.7")
}

fn entity_kind(text: &str) -> Result<EntityKind, &'static str> {
    EntityKind::from_name(text.trim()).ok_or("expected user, client-id or ip")
}

fn quota_key(text: &str) -> Result<QuotaKey, String> {
    QuotaKey::from_name(&text.trim().replace(['-', '.'], "_")).ok_or_else(|| {
        let names: Vec<&str> = QuotaKey::ALL.iter().map(|key| key.name()).collect();
        format!("expected one of {}", names.join(", "))
    })
}

fn quota(text: &str) -> Result<(QuotaKey, f64), String> {
    let (name, value) =
        arg_parsers::pair(text).ok_or("expected QUOTA=VALUE, for example producer_byte_rate=10MiB")?;
    let key = quota_key(&name)?;
    let number = value.trim().trim_end_matches(if key == QuotaKey::RequestPercentage { "%" } else { "/s" });
    let (limit, expected) = if is_byte_rate(key) {
        let bytes = units::bytes(number).filter(|bytes| *bytes <= EXACT_MAX);
        (bytes.map(|bytes| bytes as f64), "1 byte to 8192TiB per second, for example 10MiB")
    } else {
        (number.trim().parse::<f64>().ok(), "a positive number")
    };
    match limit {
        Some(limit) if limit.is_finite() && limit > 0.0 => Ok((key, limit)),
        _ => Err(format!("expected {expected}; `chronik quota delete` removes a limit")),
    }
}

fn is_byte_rate(key: QuotaKey) -> bool {
    matches!(key, QuotaKey::ProducerByteRate | QuotaKey::ConsumerByteRate)
}

/// Runs the command.
pub fn run(args: &QuotaArgs) -> ExitCode {
    connect::run(async {
        match &args.action {
            QuotaCommand::List(filter) => list(&args.cluster, &filter.entity()?).await?,
            QuotaCommand::Set { entity, quotas } => set(&args.cluster, &entity.entity()?, quotas).await?,
            QuotaCommand::Delete { entity, quotas } => {
                delete(&args.cluster, &entity.entity()?, quotas).await?
            }
        }
        Ok(ExitCode::SUCCESS)
    })
}

async fn list(cluster: &ConnectArgs, filter: &QuotaEntity) -> anyhow::Result<()> {
    let mut all: BTreeMap<QuotaEntity, Vec<(QuotaKey, f64)>> = BTreeMap::new();
    for (entity, quotas) in cluster.connect().await?.quotas().await? {
        if filter.iter().all(|(kind, name)| entity.get(kind) == Some(name)) {
            all.insert(entity, quotas.into_iter().map(|(key, limit)| (key, limit.into())).collect());
        }
    }
    if cluster.json {
        output::json(&all.iter().map(|(entity, quotas)| to_json(entity, quotas)).collect::<Value>());
    } else {
        let rows = all.iter().flat_map(|(entity, quotas)| {
            quotas
                .iter()
                .map(move |&(key, limit)| [entity_text(entity), key.to_string(), limit_text(key, limit)])
        });
        output::table(["ENTITY", "QUOTA", "VALUE"], rows);
    }
    Ok(())
}

async fn set(cluster: &ConnectArgs, entity: &QuotaEntity, quotas: &[(QuotaKey, f64)]) -> anyhow::Result<()> {
    if let Some(Some(user)) = entity.get(&EntityKind::User)
        && let Some(name) = user.strip_prefix("User:")
    {
        anyhow::bail!("a quota names a user without the principal type: use --for-user {name}");
    }
    for (kind, _) in entity.iter().filter(|(_, name)| matches!(name.as_deref(), Some("*" | "<default>"))) {
        output::warning(&format!(
            "--for-{kind} is a literal name; --for-default {kind} applies to each {kind}"
        ));
    }
    let changes: Vec<_> = quotas.iter().map(|&(key, limit)| (key, Some(limit))).collect();
    cluster.connect_to_change().await?.alter_quotas(entity, &changes, false).await?;
    print_done(cluster, "set", entity, quotas);
    Ok(())
}

async fn delete(cluster: &ConnectArgs, entity: &QuotaEntity, keys: &[QuotaKey]) -> anyhow::Result<()> {
    let client = cluster.connect_to_change().await?;
    let missing =
        |what: &str| format!("{} has no {what}; `chronik quota list` shows all quotas", entity_text(entity));
    let found = client.quotas().await?.into_iter().find(|(other, _)| other == entity);
    let (_, mut current) = found.with_context(|| missing("quota"))?;
    for key in keys {
        ensure!(current.contains_key(key), missing(key.name()));
    }
    current.retain(|key, _| keys.is_empty() || keys.contains(key));
    let changes: Vec<_> = current.keys().map(|key| (*key, None)).collect();
    client.alter_quotas(entity, &changes, false).await?;
    let deleted: Vec<_> = current.into_iter().map(|(key, limit)| (key, limit.into())).collect();
    print_done(cluster, "deleted", entity, &deleted);
    Ok(())
}

fn print_done(cluster: &ConnectArgs, done: &str, entity: &QuotaEntity, quotas: &[(QuotaKey, f64)]) {
    if cluster.json {
        return output::json(&to_json(entity, quotas));
    }
    output::line(&format!("{done} quotas of {}", entity_text(entity)));
    for &(key, limit) in quotas {
        output::line(&format!("  {key} = {}", limit_text(key, limit)));
    }
}

/// A null name is the default entity.
fn to_json(entity: &QuotaEntity, quotas: &[(QuotaKey, f64)]) -> Value {
    let entity: BTreeMap<_, _> = entity.iter().map(|(kind, name)| (kind.name(), name)).collect();
    let quotas: BTreeMap<_, _> = quotas.iter().map(|(key, limit)| (key.name(), limit)).collect();
    json!({ "entity": entity, "quotas": quotas })
}

fn entity_text(entity: &QuotaEntity) -> String {
    let parts =
        entity.iter().map(|(kind, name)| format!("{kind}={}", name.as_deref().unwrap_or("<default>")));
    parts.collect::<Vec<_>>().join(",")
}

fn limit_text(key: QuotaKey, limit: f64) -> String {
    if is_byte_rate(key) {
        format!("{limit} ({}/s)", chronik_status::bytes(limit as u64))
    } else {
        limit.to_string()
    }
}
