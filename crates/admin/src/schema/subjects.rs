//! `chronik schema list`, `versions`, `get` and `delete`.

use std::collections::BTreeSet;
use std::io::IsTerminal;

use anyhow::{Context, anyhow, bail, ensure};
use chronik_client::{HttpError, SchemaRegistry};
use chronik_config::nearest;
use chronik_placement::listed;
use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use serde::Serialize;
use serde_json::json;

use crate::{arg_parsers, output};

/// The registry's error codes, each for a subject and for a version.
const NOT_FOUND: [u64; 2] = [40401, 40402];
const SOFT_DELETED: [u64; 2] = [40404, 40406];
const NOT_SOFT_DELETED: [u64; 2] = [40405, 40407];

/// Arguments of `chronik schema get`.
#[derive(Args)]
pub struct GetSchemaArgs {
    /// The subject
    #[arg(required_unless_present = "id", value_parser = NonEmptyStringValueParser::new())]
    subject: Option<String>,
    /// The version [default: the latest]
    #[arg(long, value_name = "N", value_parser = arg_parsers::positive::<i32>)]
    version: Option<i32>,
    /// Also find a soft-deleted version
    #[arg(long)]
    deleted: bool,
    /// The schema id, as in a record, instead of a subject
    #[arg(long, value_name = "N", value_parser = arg_parsers::number::<i32>)]
    #[arg(conflicts_with_all = ["subject", "version", "deleted"])]
    id: Option<i32>,
}

/// Arguments of `chronik schema delete`.
#[derive(Args)]
pub struct DeleteSchemaArgs {
    /// The subject
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    subject: String,
    /// Only this version [default: all]
    #[arg(long, value_name = "N", value_parser = arg_parsers::positive::<i32>)]
    version: Option<i32>,
    /// Remove what is already soft-deleted. Records that use its schemas can then no longer be decoded
    #[arg(long)]
    permanent: bool,
}

#[derive(Serialize)]
struct SubjectVersionRow {
    version: i32,
    id: i32,
    r#type: String,
    deleted: bool,
}

/// Prints the subjects.
pub async fn list(is_json: bool, registry: &SchemaRegistry, with_deleted: bool) -> anyhow::Result<()> {
    let mut subjects = registry.subjects(with_deleted).await?;
    subjects.sort();
    if is_json {
        output::json(&subjects);
    } else {
        output::table(["SUBJECT"], subjects.into_iter().map(|subject| [subject]));
    }
    Ok(())
}

/// Prints the versions of a subject.
pub async fn versions(
    is_json: bool,
    registry: &SchemaRegistry,
    subject: &str,
    with_deleted: bool,
) -> anyhow::Result<()> {
    let all = registry.versions(subject, with_deleted).await?;
    ensure!(!all.is_empty(), missing_subject(registry, subject).await);
    let live: BTreeSet<i32> = registry.versions(subject, false).await?.into_iter().collect();
    let mut rows = Vec::new();
    for version in all {
        let Some(found) = registry.version(subject, Some(version), with_deleted).await? else { continue };
        let deleted = !live.contains(&version);
        rows.push(SubjectVersionRow { version, id: found.id, r#type: found.definition.kind, deleted });
    }
    if is_json {
        output::json(&rows);
    } else {
        let cells = rows.into_iter().map(|row| {
            let state = if row.deleted { "soft-deleted" } else { "active" };
            [row.version.to_string(), row.id.to_string(), row.r#type, state.to_owned()]
        });
        output::table(["VERSION", "ID", "TYPE", "STATE"], cells);
    }
    Ok(())
}

/// Prints the text of a schema, in a form that `register` reads back.
pub async fn get(is_json: bool, registry: &SchemaRegistry, args: &GetSchemaArgs) -> anyhow::Result<()> {
    let (details, text) = if let Some(id) = args.id {
        let found = registry.definition(id).await?.with_context(|| {
            format!("the registry has no schema {id}; `chronik schema versions SUBJECT` lists the ids")
        })?;
        (
            json!({ "id": id, "type": found.kind, "schema": found.text, "references": found.references }),
            found.text,
        )
    } else {
        let subject = args.subject.as_deref().unwrap_or_default();
        let Some(found) = registry.version(subject, args.version, args.deleted).await? else {
            bail!(missing_version(registry, subject, args.version).await);
        };
        (serde_json::to_value(&found)?, found.definition.text)
    };
    if is_json {
        output::json(&details);
    } else if std::io::stdout().is_terminal() {
        text.lines().for_each(|line| output::line(&output::printable(line)));
    } else {
        output::line(text.trim_end_matches('\n'));
    }
    Ok(())
}

/// Deletes a subject or a version.
pub async fn delete(is_json: bool, registry: &SchemaRegistry, args: &DeleteSchemaArgs) -> anyhow::Result<()> {
    let subject = &args.subject;
    let versions = match registry.delete(subject, args.version, args.permanent).await {
        Ok(versions) => versions,
        Err(error) => return Err(deletion_error(registry, args, error).await),
    };
    if is_json {
        output::json(&json!({ "subject": subject, "versions": versions, "permanent": args.permanent }));
    } else {
        let done = if args.permanent { "permanently deleted" } else { "soft-deleted" };
        let noun = if versions.len() == 1 { "version" } else { "versions" };
        output::line(&format!("{done} {subject} {noun} {}", listed(&versions)));
    }
    Ok(())
}

/// Replaces the registry's remedies, which name query parameters, with those for this command.
async fn deletion_error(
    registry: &SchemaRegistry,
    args: &DeleteSchemaArgs,
    error: HttpError,
) -> anyhow::Error {
    let HttpError::Refused { code: Some(code), .. } = error else { return error.into() };
    let subject = &args.subject;
    let version = args.version.map(|version| format!(" version {version}")).unwrap_or_default();
    if NOT_FOUND.contains(&code) {
        anyhow!(missing_version(registry, subject, args.version).await)
    } else if SOFT_DELETED.contains(&code) {
        anyhow!("{subject}{version} is already soft-deleted; add --permanent to remove it")
    } else if NOT_SOFT_DELETED.contains(&code) {
        anyhow!("{subject}{version} is not soft-deleted; run the command without --permanent first")
    } else {
        error.into()
    }
}

async fn missing_version(registry: &SchemaRegistry, subject: &str, version: Option<i32>) -> String {
    match version {
        Some(version) if registry.versions(subject, false).await.is_ok_and(|all| !all.is_empty()) => {
            format!(
                "{subject} has no version {version}; `chronik schema versions {subject} --deleted` lists them"
            )
        }
        _ => missing_subject(registry, subject).await,
    }
}

/// Says that a subject does not exist, and suggests a similar one. People often give the topic's name instead.
pub async fn missing_subject(registry: &SchemaRegistry, subject: &str) -> String {
    let subjects = registry.subjects(false).await.unwrap_or_default();
    let known = || subjects.iter().map(String::as_str);
    let of_topic = known().find(|known| known.strip_suffix("-value") == Some(subject));
    match of_topic.or_else(|| nearest(subject, known())) {
        Some(near) => format!("subject {subject} does not exist; did you mean {}?", output::printable(near)),
        None => {
            format!("subject {subject} does not exist; `chronik schema list --deleted` shows all subjects")
        }
    }
}
