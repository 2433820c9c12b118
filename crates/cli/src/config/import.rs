//! `chronik config import`: converts Kafka's configuration to a TOML file, and reports what becomes of each setting.

use std::fs::OpenOptions;
use std::io::{ErrorKind, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::process::ExitCode;

use chronik_admin::{output, settings_file};
use chronik_config::{KafkaImport, ReportEntry, ReportOutcome, SettingSource, Sources};
use clap::{ArgMatches, Args};
use serde_json::json;

use crate::setting_flags::{self, SettingArgs};

/// Shown after the help.
pub const EXAMPLES: &str = "Exits with 2, and writes no file, if a setting needs a decision first. An existing file is never overwritten.
Passwords are written to the file, but never shown in the report.

Examples:
  chronik config import server.properties
  chronik config import server.properties --out /etc/chronik/imported.toml
  chronik config import --dry-run       in a container: report on the KAFKA_* variables";

/// A longer value is abbreviated in the table.
const VALUE_CHARS_MAX: usize = 100;

/// Arguments of `chronik config import`.
#[derive(Args)]
pub struct ImportArgs {
    /// Kafka's server.properties. Without it, the node's environment is imported, including a container's KAFKA_* variables
    file: Option<String>,
    /// The TOML file to create
    #[arg(long, value_name = "FILE", default_value = "chronik.toml")]
    out: String,
    /// Only print the report
    #[arg(long, conflicts_with = "out")]
    dry_run: bool,
    /// Print the report as JSON
    #[arg(long)]
    json: bool,
}

/// Prints the report and writes the file.
pub fn run(args: &ImportArgs, settings: &SettingArgs, matches: &ArgMatches) -> ExitCode {
    let fail = |code: u8, message: &str| {
        output::error(message);
        ExitCode::from(code)
    };
    let sources = match &args.file {
        Some(path) => setting_flags::read_config(path).map(|file| Sources {
            file: Some(file),
            // It names the JAAS file of a broker that uses Kerberos.
            environment: Vec::from_iter(
                std::env::var("KAFKA_OPTS").map(|value| ("KAFKA_OPTS".to_owned(), value)),
            ),
            read_file: Some(settings_file::read_file),
            ..Sources::default()
        }),
        None => setting_flags::sources(None, settings, matches),
    };
    let import = match sources {
        Ok(sources) => KafkaImport::new(&sources),
        Err(error) => return fail(2, &error.to_string()),
    };
    if import.report.is_empty() {
        return fail(
            2,
            "found no Kafka settings: name a file that ends in .properties, or run this in a container that has KAFKA_* variables",
        );
    }
    let toml = import.toml.as_deref().filter(|_| !args.dry_run);
    let written = toml.map(|toml| write(&args.out, toml, import.has_secrets));
    let file = matches!(written, Some(Ok(()))).then_some(&args.out);
    if args.json {
        let entries: Vec<_> = import.report.iter().map(to_json).collect();
        output::json(&json!({ "file": file, "settings": entries }));
    } else {
        print(&import.report);
        file.iter().for_each(|file| {
            output::line(&format!("Wrote {file}. Run it with `chronik start --config {file}`."))
        });
    }
    match written {
        _ if import.toml.is_none() => {
            fail(2, "some settings need a decision before a node can start; no file was written")
        }
        Some(Err(error)) if error.kind() == ErrorKind::AlreadyExists => {
            fail(1, &format!("{} already exists: remove it, or choose another file with --out", args.out))
        }
        Some(Err(error)) => {
            fail(1, &format!("failed to write {}: {error}; choose another file with --out", args.out))
        }
        Some(Ok(())) | None => ExitCode::SUCCESS,
    }
}

fn write(path: &str, text: &str, has_secrets: bool) -> std::io::Result<()> {
    let mode = if has_secrets { 0o600 } else { 0o666 };
    let mut file = OpenOptions::new().write(true).create_new(true).mode(mode).open(path)?;
    // A partial file could lack security settings, and still load.
    file.write_all(text.as_bytes()).inspect_err(|_| drop(std::fs::remove_file(path)))
}

fn to_json(entry: &ReportEntry) -> serde_json::Value {
    let outcome = match entry.outcome {
        ReportOutcome::Applied => "applied",
        ReportOutcome::NoEffect => "no_effect",
        ReportOutcome::Review => "review",
        ReportOutcome::Rejected => "rejected",
    };
    let is_general = entry.source == SettingSource::Default;
    json!({
        "name": (!is_general).then_some(&entry.name),
        "source": (!is_general).then(|| entry.source.to_string()),
        "outcome": outcome,
        "setting": entry.setting,
        "value": entry.value,
        "note": Some(&entry.note).filter(|note| !note.is_empty()),
    })
}

fn print(report: &[ReportEntry]) {
    let with = |outcome| report.iter().filter(move |entry| entry.outcome == outcome);
    for (outcome, head) in
        [(ReportOutcome::Applied, ["APPLIED", "AS"]), (ReportOutcome::NoEffect, ["NO EFFECT", "REASON"])]
    {
        if with(outcome).next().is_some() {
            output::table(head, with(outcome).map(|entry| [entry.name.clone(), result_of(entry)]));
            output::line("");
        }
    }
    for (outcome, head) in
        [(ReportOutcome::Review, "TO DECIDE"), (ReportOutcome::Rejected, "TO DECIDE FIRST")]
    {
        if with(outcome).next().is_some() {
            output::line(head);
            with(outcome).for_each(|entry| output::line(&format!("- {}", entry.note)));
            output::line("");
        }
    }
}

fn result_of(entry: &ReportEntry) -> String {
    let (Some(setting), Some(value)) = (&entry.setting, &entry.value) else { return entry.note.clone() };
    let start: String = value.chars().take_while(|c| *c != '\n').take(VALUE_CHARS_MAX).collect();
    format!("{setting} = {start}{}", if start.len() < value.len() { "…" } else { "" })
}
