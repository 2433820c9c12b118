//! `chronik schema`: administers the built-in schema registry, or another one with Confluent's API.

use std::process::ExitCode;

use chronik_client::{HttpUrl, RegistrySetting};
use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};

use super::register::{self, SchemaFileArgs};
use super::settings::{self, LEVELS, MODES, SettingScopeArgs};
use super::subjects::{self, DeleteSchemaArgs, GetSchemaArgs};
use super::{registry, registry_url, registry_urls};
use crate::connect::{self, ConnectArgs};
use crate::{arg_parsers, output};

const EXAMPLES: &str = "Examples:
  chronik schema register orders-value order.avsc
  chronik schema check orders-value order-v2.avsc      exit with 1 if it is incompatible
  chronik schema list
  chronik schema get orders-value --version 1
  chronik schema compatibility orders-value --set FULL
  chronik schema mode --global --set READONLY
  chronik schema delete orders-value --version 1";

/// Arguments of `chronik schema`.
#[derive(Args)]
#[command(after_help = EXAMPLES)]
pub struct SchemaCommandArgs {
    #[command(flatten)]
    cluster: ConnectArgs,
    /// Schema registry URL, if not the cluster's built-in registry
    #[arg(long, value_name = "URL[,...]", value_delimiter = ',', value_parser = registry_url, global = true)]
    schema_registry: Vec<HttpUrl>,
    #[command(subcommand)]
    action: SchemaCommand,
}

#[derive(Subcommand)]
enum SchemaCommand {
    /// List subjects
    #[command(visible_alias = "subjects")]
    List {
        /// Include soft-deleted subjects
        #[arg(long)]
        deleted: bool,
    },
    /// List the versions of a subject, with their schema ids
    Versions {
        /// The subject
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        subject: String,
        /// Include soft-deleted versions
        #[arg(long)]
        deleted: bool,
    },
    /// Print a schema
    Get(GetSchemaArgs),
    /// Register a schema as the next version of a subject, unless the subject has it
    Register(SchemaFileArgs),
    /// Exit with 0 only if a schema is valid, and compatible at its subject's level
    Check {
        #[command(flatten)]
        schema: SchemaFileArgs,
        /// Compare with this version only [default: those that a registration compares with]
        #[arg(long, value_name = "N", value_parser = arg_parsers::positive::<i32>)]
        version: Option<i32>,
    },
    /// Show or change the compatibility level of a subject or of the registry
    Compatibility {
        #[command(flatten)]
        scope: SettingScopeArgs,
        /// The new level
        #[arg(long, value_name = "LEVEL", value_parser = LEVELS, ignore_case = true, requires = "scope")]
        set: Option<String>,
    },
    /// Show or change the mode of a subject or of the registry
    Mode {
        #[command(flatten)]
        scope: SettingScopeArgs,
        /// The new mode
        #[arg(long, value_name = "MODE", value_parser = MODES, ignore_case = true, requires = "scope")]
        set: Option<String>,
        /// Switch to IMPORT although schemas exist
        #[arg(long, requires = "set", conflicts_with = "unset")]
        force: bool,
    },
    /// Soft-delete a subject or one version. Records that use its schemas stay readable
    Delete(DeleteSchemaArgs),
}

impl SchemaCommand {
    fn is_destructive(&self) -> bool {
        match self {
            Self::Compatibility { scope, set } | Self::Mode { scope, set, .. } => {
                set.is_some() || scope.unset
            }
            other => matches!(other, Self::Delete(_)),
        }
    }
}

/// Runs the command.
pub fn run(args: &SchemaCommandArgs) -> ExitCode {
    connect::run(async {
        let (is_json, registry) = (args.cluster.json, &registry(&args.cluster, &args.schema_registry)?);
        if args.action.is_destructive() {
            name_target(args)?;
        }
        match &args.action {
            SchemaCommand::List { deleted } => subjects::list(is_json, registry, *deleted).await,
            SchemaCommand::Versions { subject, deleted } => {
                subjects::versions(is_json, registry, subject, *deleted).await
            }
            SchemaCommand::Get(get) => subjects::get(is_json, registry, get).await,
            SchemaCommand::Register(schema) => register::run(is_json, registry, schema).await,
            SchemaCommand::Check { schema, version } => {
                register::check(is_json, registry, schema, *version).await
            }
            SchemaCommand::Compatibility { scope, set } => {
                settings::run(is_json, registry, RegistrySetting::Compatibility, scope, set.as_deref(), false)
                    .await
            }
            SchemaCommand::Mode { scope, set, force } => {
                settings::run(is_json, registry, RegistrySetting::Mode, scope, set.as_deref(), *force).await
            }
            SchemaCommand::Delete(delete) => subjects::delete(is_json, registry, delete).await,
        }
        .map_err(|error| error.downcast().map_or_else(|other| other, super::registry_error))?;
        Ok(ExitCode::SUCCESS)
    })
}

/// Prints the registry that is about to be changed.
fn name_target(args: &SchemaCommandArgs) -> anyhow::Result<()> {
    let urls = registry_urls(&args.cluster, &args.schema_registry)?;
    if urls.is_empty() {
        return args.cluster.name_cluster(None);
    }
    let places: Vec<String> = urls.iter().map(|url| format!("{}{}", url.address, url.path)).collect();
    output::note(&format!("schema registry at {}", places.join(",")));
    Ok(())
}
