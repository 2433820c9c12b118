//! `chronik schema register` and `check`: submit a schema file to the registry.

use std::path::PathBuf;

use anyhow::{Context, ensure};
use chronik_client::{CompatibilityVerdict, HttpError, SchemaDefinition, SchemaReference, SchemaRegistry};
use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use serde_json::json;

use super::subjects::missing_subject;
use super::write::{SchemaTypeArg, file_type, reference};
use crate::{input, output};

/// The HTTP status for an incompatible schema.
const CONFLICT: u16 = 409;

/// A schema file and its subject.
#[derive(Args)]
pub struct SchemaFileArgs {
    /// The subject; serializers use TOPIC-value and TOPIC-key
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    subject: String,
    /// The schema file
    file: PathBuf,
    /// The schema type [default: by extension: .avsc, .proto or .json (JSON Schema)]
    #[arg(long = "type", value_name = "TYPE", ignore_case = true)]
    kind: Option<SchemaTypeArg>,
    /// A registered schema that the file references, by its name in the file: an import, a type name or a URL. Defaults
    /// to the latest version of the subject with that name
    #[arg(long, value_name = "NAME[=SUBJECT][:VERSION]", value_parser = reference)]
    reference: Vec<SchemaReference>,
}

impl SchemaFileArgs {
    fn read(&self) -> anyhow::Result<SchemaDefinition> {
        Ok(SchemaDefinition {
            text: input::read_text(&self.file)
                .with_context(|| format!("failed to read {}", self.file.display()))?,
            kind: file_type(&self.file, self.kind, "--type")?.name().to_owned(),
            references: self.reference.clone(),
        })
    }

    fn ensure_compatible(&self, verdict: &CompatibilityVerdict) -> anyhow::Result<()> {
        let reasons: Vec<String> = verdict.messages.iter().filter_map(|message| reason(message)).collect();
        ensure!(
            verdict.is_compatible,
            "{} is not compatible with {}\n  {}",
            self.file.display(),
            self.subject,
            reasons.join("\n  ")
        );
        Ok(())
    }
}

/// Rewrites a message of a compatibility check for people. Omits the one that quotes the whole earlier schema.
fn reason(message: &str) -> Option<String> {
    let field = |name: &str| Some(message.strip_prefix(name)?.trim_matches([' ', '\'', '}']));
    let text = if let Some(version) = field("{oldSchemaVersion:") {
        format!("compared with version {version}")
    } else if let Some(level) = field("{compatibility:") {
        format!("the compatibility level is {level}; `chronik schema compatibility` changes it")
    } else if field("{oldSchema:").is_some() {
        return None;
    } else {
        chronik_schemas::readable_reason(message)
    };
    Some(output::printable(&text))
}

/// Registers the schema, and prints its id and version.
pub async fn run(is_json: bool, registry: &SchemaRegistry, args: &SchemaFileArgs) -> anyhow::Result<()> {
    let (subject, schema) = (&args.subject, args.read()?);
    let registered = registry.add_version(subject, &schema).await;
    if let Err(HttpError::Refused { status: CONFLICT, .. }) = registered {
        args.ensure_compatible(&registry.check_compatibility(subject, None, &schema).await?)?;
    }
    let id = registered?;
    // Not every registry responds with the version. The registration stands even if this lookup fails.
    let version = registry.lookup(subject, &schema).await.ok().flatten().map(|found| found.version);
    if is_json {
        output::json(&json!({ "subject": subject, "version": version, "id": id }));
    } else {
        let version = version.map(|version| format!(" version {version}")).unwrap_or_default();
        output::line(&format!("registered {subject}{version} (schema id {id})"));
    }
    Ok(())
}

/// Fails with the reasons if the schema is incompatible.
pub async fn check(
    is_json: bool,
    registry: &SchemaRegistry,
    args: &SchemaFileArgs,
    version: Option<i32>,
) -> anyhow::Result<()> {
    let (subject, schema) = (&args.subject, args.read()?);
    if registry.versions(subject, false).await?.is_empty() {
        output::warning(&format!("nothing to compare with: {}", missing_subject(registry, subject).await));
    }
    let verdict = registry.check_compatibility(subject, version, &schema).await?;
    if is_json {
        output::json(&verdict);
    } else if verdict.is_compatible {
        output::line(&format!("{} is compatible with {subject}", args.file.display()));
    }
    args.ensure_compatible(&verdict)
}
