//! The flags of a link's settings, and the source's client properties.

use std::time::Duration;

use anyhow::ensure;
use chronik_base::units;
use chronik_client::{ClientProperties, SecurityFlags};
use chronik_status::{LinkChanges, LinkSecrets};
use clap::Args;
use clap::builder::NonEmptyStringValueParser;

use crate::{arg_parsers, output};

/// The flags that `create` and `alter` share.
#[derive(Args)]
pub struct LinkSettingArgs {
    /// The source's bootstrap servers, as the nodes reach them [default: bootstrap.servers in --source-config]
    #[arg(long, value_name = "HOST:PORT[,...]")]
    from: Option<String>,
    /// Client properties file for the source: authentication, TLS, schema registry. The cluster stores them, with the
    /// content of the files that they name
    #[arg(long, value_name = "FILE", value_parser = NonEmptyStringValueParser::new())]
    source_config: Option<String>,
    /// Like --source-config, but every node reads this file from its link.config.dir, and the cluster stores only the
    /// name. Its bootstrap.servers must list the addresses of --from
    #[arg(long, value_name = "NAME.properties", conflicts_with = "source_config")]
    source_config_on_nodes: Option<String>,
    /// Exceptions to --topics; '' for none
    #[arg(long, value_name = "PATTERN[,...]", value_delimiter = ',', value_parser = topic_pattern_or_empty)]
    exclude_topics: Option<Vec<String>>,
    /// The groups whose committed offsets are synced; initially all
    #[arg(long, value_name = "PATTERN[,...]", value_delimiter = ',', value_parser = arg_parsers::group)]
    groups: Option<Vec<String>>,
    /// Exceptions to --groups; '' for none
    #[arg(long, value_name = "PATTERN[,...]", value_delimiter = ',')]
    exclude_groups: Option<Vec<String>>,
    /// Send writes to mirror topics to the source, instead of rejecting them
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    forward_writes: Option<bool>,
    /// Sync committed offsets; initially true
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    sync_offsets: Option<bool>,
    /// Sync ACLs
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    sync_acls: Option<bool>,
    /// Sync client quotas
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    sync_quotas: Option<bool>,
    /// Sync schemas, with their ids
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    sync_schemas: Option<bool>,
    /// Limit mirroring to this many bytes per second, such as 50MiB; 0 for no limit
    #[arg(long, value_name = "RATE", value_parser = byte_rate)]
    throttle: Option<u64>,
    /// The time between two syncs, from 100ms to 1h; initially 5s
    #[arg(long, value_name = "TIME", value_parser = arg_parsers::wait)]
    sync_interval: Option<Duration>,
    /// The replication factor of new mirror topics; 0 for the broker's default
    #[arg(long, short, value_name = "N", value_parser = arg_parsers::number::<u16>)]
    replication_factor: Option<u16>,
    /// Leave older records at the source when a topic is first copied, unless it is compacted: a time such as
    /// 2026-01-31, a duration such as 7d (ago), or now; 0 to copy all
    #[arg(long, value_name = "TIME", value_parser = arg_parsers::time)]
    start_time: Option<i64>,
}

impl LinkSettingArgs {
    /// Returns the given settings. Reads the source's files, and warns about each property that has no effect.
    pub fn changes(&self, topics: Option<Vec<String>>) -> anyhow::Result<LinkChanges> {
        let file = SecurityFlags { command_config: self.source_config.as_deref(), ..Default::default() };
        let properties = file.properties()?;
        let servers = match self.from.as_deref() {
            None => properties.bootstrap_servers().map_err(|reason| file.invalid(reason))?,
            given => given,
        };
        Ok(LinkChanges {
            bootstrap_servers: servers.map(|servers| source_servers(&properties, servers)).transpose()?,
            properties: match &self.source_config_on_nodes {
                Some(name) => Some(LinkSecrets([(LinkSecrets::FILE.to_owned(), name.clone())].into())),
                None => inline(&file, &properties)?,
            },
            topics,
            exclude_topics: self.exclude_topics.as_deref().map(trimmed),
            groups: self.groups.as_deref().map(trimmed),
            exclude_groups: self.exclude_groups.as_deref().map(trimmed),
            paused: None,
            forward_writes: self.forward_writes,
            sync_offsets: self.sync_offsets,
            sync_acls: self.sync_acls,
            sync_quotas: self.sync_quotas,
            sync_schemas: self.sync_schemas,
            throttle_bytes_per_second: self.throttle,
            sync_interval_ms: self.sync_interval.map(|interval| interval.as_millis() as u64),
            replication_factor: self.replication_factor,
            start_time_ms: self.start_time,
        })
    }
}

fn inline(file: &SecurityFlags<'_>, properties: &ClientProperties) -> anyhow::Result<Option<LinkSecrets>> {
    let Some(path) = file.command_config else { return Ok(None) };
    let inline = properties.inline().map_err(|reason| file.invalid(reason))?;
    for name in &inline.ignored {
        let is_security = name.starts_with("sasl.") || name.starts_with("ssl.");
        let remedy = if is_security { "; check security.protocol and sasl.mechanism" } else { "" };
        output::warning(&format!("{path}: ignoring {name}: it has no effect on this link{remedy}"));
    }
    Ok(Some(LinkSecrets(inline.properties)))
}

/// This is not a value parser, because clap would print a password in the address.
fn source_servers(properties: &ClientProperties, servers: &str) -> anyhow::Result<String> {
    let servers = properties.without_protocol(servers);
    ensure!(
        !servers.contains('@') && !servers.contains("://"),
        "the source's address has credentials or a protocol: write HOST:PORT, and put security.protocol and the \
         credentials in the --source-config file"
    );
    Ok(chronik_base::parse_servers(&servers)?.join(","))
}

fn trimmed(patterns: &[String]) -> Vec<String> {
    patterns.iter().map(|pattern| pattern.trim().to_owned()).filter(|pattern| !pattern.is_empty()).collect()
}

/// Validates a link's name.
pub fn link_name(text: &str) -> Result<String, String> {
    chronik_base::link_name_problem(text).map_or_else(|| Ok(text.to_owned()), Err)
}

/// Parses a topic name in which `*` stands for any text.
pub fn topic_pattern(text: &str) -> Result<String, String> {
    if text.trim().is_empty() {
        return Err("a name is empty: is a shell variable unset? '*' selects all topics".to_owned());
    }
    topic_pattern_or_empty(text)
}

fn topic_pattern_or_empty(text: &str) -> Result<String, String> {
    match text.trim().chars().find(|c| !c.is_ascii_alphanumeric() && !"._-*".contains(*c)) {
        None => Ok(text.trim().to_owned()),
        Some(wrong) => Err(format!(
            "a topic name cannot contain {wrong:?}: separate names with commas, and write * for any text, as in \
             'orders,logs-*'; regular expressions are not supported"
        )),
    }
}

fn byte_rate(text: &str) -> Result<u64, String> {
    units::bytes(text.strip_suffix("/s").unwrap_or(text))
        .ok_or_else(|| "expected bytes per second, such as 50MiB, or 0 for no limit".to_owned())
}
