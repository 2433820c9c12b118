//! `quota`: sets a client id's produce quota, so that a load can measure the benefit to other clients.

use crate::security::SecurityArgs;
use crate::server;
use crate::units::{Bytes, servers};
use anyhow::{Result, bail};
use chronik_client::protocol::Str;
use chronik_client::protocol::messages::alter_client_quotas::{
    AlterClientQuotasRequest, QuotaChange, QuotaChanges, QuotaEntity,
};
use chronik_client::{Client, ClientOptions, To};
use clap::Args;

/// Arguments of `quota`.
#[derive(Args)]
#[command(after_help = "Example:\n  \
    chronik-bench quota greedy 10MiB\n  \
    chronik-bench produce --queue -X client.id=greedy")]
pub struct QuotaArgs {
    /// The client id to limit.
    client_id: String,
    /// The quota in bytes per second. If omitted, the quota is removed.
    producer_byte_rate: Option<Bytes>,
    /// Broker addresses, HOST:PORT[,…].
    #[arg(long, visible_alias = "bootstrap", default_value = "localhost:9092", value_name = "ADDRESSES", value_parser = servers)]
    bootstrap_server: String,
    #[command(flatten)]
    security: SecurityArgs,
}

/// Sets or removes the quota.
pub fn run(args: &QuotaArgs) -> Result<bool> {
    let security = args.security.settings()?.load()?;
    let options = ClientOptions { bootstrap: args.bootstrap_server.clone(), ..server::options(&security) };
    let entity = QuotaEntity {
        entity_type: Str::from_static("client-id"),
        entity_name: Some(Str::from(&args.client_id)),
    };
    let change = QuotaChange {
        key: Str::from_static("producer_byte_rate"),
        value: args.producer_byte_rate.map_or(0.0, |rate| rate.0 as f64),
        remove: args.producer_byte_rate.is_none(),
    };
    let changes = QuotaChanges { entity: vec![entity], ops: vec![change] };
    let request = AlterClientQuotasRequest { entries: vec![changes], validate_only: false };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let response =
        runtime.block_on(async { Client::connect(options).await?.send(To::Controller, &request).await })?;
    if let Some(refused) = response.entries.iter().find(|entry| entry.error_code != 0) {
        let why = refused.error_message.as_deref().unwrap_or("no reason given");
        bail!("the quota of client id {} was rejected (error {}): {why}", args.client_id, refused.error_code);
    }
    Ok(true)
}
