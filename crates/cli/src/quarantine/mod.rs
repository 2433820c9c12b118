//! `chronik quarantine`: the records that a node has taken out of service. The node may be running.

mod recover;
mod selection;
mod transactions;

use std::io::Write;
use std::ops::ControlFlow;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, ensure};
use chronik_admin::output;
use chronik_client::timestamp::now_ms;
use chronik_log::disk::OsDisk;
use chronik_log::{FoundDirs, KnownTopic, QuarantineEntry, QuarantineReason};
use chronik_status::{bytes, count, duration, names};
use clap::{Args, Subcommand};
use serde::Serialize;

use self::selection::Selection;
use crate::log::{StoredPartition, StoredTopics, dump_batch, dump_records, exit_code};

const EXAMPLES: &str = "Run it on the node's machine. The node may be running.

Examples:
  chronik quarantine list --data-dir /var/lib/chronik
  chronik quarantine dump orders --records --data-dir /var/lib/chronik
  chronik quarantine recover orders --data-dir /var/lib/chronik
  chronik quarantine discard orders --data-dir /var/lib/chronik";

/// Arguments of `chronik quarantine`.
#[derive(Args)]
#[command(after_help = EXAMPLES)]
pub struct QuarantineArgs {
    /// The data directory. With log.dirs, repeat it for each log directory
    #[arg(long, value_name = "DIR", default_value = "./chronik-data", global = true)]
    data_dir: Vec<PathBuf>,
    #[command(subcommand)]
    action: QuarantineCommand,
}

#[derive(Subcommand)]
enum QuarantineCommand {
    /// List the entries
    List {
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// Print the record batches of entries, or the records in them
    Dump {
        #[command(flatten)]
        selection: Selection,
        /// Print individual records
        #[arg(long)]
        records: bool,
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// Produce the records of entries to a new topic. The entries stay
    Recover(Box<recover::RecoverArgs>),
    /// Erase entries for good
    Discard {
        #[command(flatten)]
        selection: Selection,
        /// Only show what would be erased
        #[arg(long)]
        dry_run: bool,
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
}

/// Runs the command.
pub fn run(args: &QuarantineArgs) -> ExitCode {
    exit_code(read_entries(&args.data_dir).and_then(|all| match &args.action {
        QuarantineCommand::List { json } => {
            show(&all, *json);
            Ok(ExitCode::SUCCESS)
        }
        QuarantineCommand::Dump { selection, records, json } => dump(&selection.of(all)?, *records, *json),
        QuarantineCommand::Recover(args) => recover::run(args, &args.selection.of(all)?),
        QuarantineCommand::Discard { selection, dry_run, json } => {
            discard(&selection.of(all)?, *dry_run, *json)
        }
    }))
}

fn read_entries(dirs: &[PathBuf]) -> anyhow::Result<Vec<QuarantineEntry>> {
    let mut all = Vec::new();
    for dir in dirs {
        let unreadable = || format!("cannot read --data-dir {}", dir.display());
        let dir = dir.canonicalize().with_context(unreadable)?;
        ensure!(
            dir.join("journal").is_symlink() || dir.join("journal").try_exists().with_context(unreadable)?,
            "--data-dir {} is not a data directory: it has no `journal` directory",
            dir.display()
        );
        all.extend(QuarantineEntry::list(&OsDisk, &dir)?);
        // They are not read, because this directory may be a copy.
        let others = FoundDirs::last_paths(&dir).unwrap_or_default();
        if others.len() >= dirs.len() {
            let flags =
                String::from_iter(others.iter().map(|path| format!(" --data-dir {}", path.display())));
            output::warning(&format!("the node has further log directories; to cover them all, add{flags}"));
        }
    }
    // A copy that expires has no description, but its topic still exists.
    let first = dirs.first().filter(|_| all.iter().any(|entry| entry.topic.is_none()));
    if let Some(topics) = first.and_then(|dir| StoredTopics::read(dir).ok()) {
        for entry in all.iter_mut().filter(|entry| entry.topic.is_none()) {
            let partitions = entry.key.partition.saturating_add(1);
            entry.topic = topics.name(entry.key.topic_id).map(|name| KnownTopic { name, partitions });
        }
    }
    all.sort_by_cached_key(|entry| (entry.topic_name(), entry.key, entry.time_ms, entry.path.clone()));
    all.dedup_by(|one, other| one.path == other.path);
    Ok(all)
}

#[derive(Serialize)]
struct ListedEntry {
    id: String,
    topic: String,
    topic_id: String,
    partition: i32,
    reason: &'static str,
    expires: bool,
    time_ms: i64,
    start_offset: i64,
    end_offset: Option<i64>,
    bytes: u64,
    path: String,
}

fn show(entries: &[QuarantineEntry], is_json: bool) {
    let listed = entries.iter().map(|entry| ListedEntry {
        id: entry.id(),
        topic: entry.topic_name(),
        topic_id: entry.key.topic_id.to_string(),
        partition: entry.key.partition,
        reason: entry.reason.name(),
        expires: entry.reason == QuarantineReason::Diverged,
        time_ms: entry.time_ms,
        start_offset: entry.start_offset,
        end_offset: entry.end_offset,
        bytes: entry.bytes,
        path: entry.path.display().to_string(),
    });
    if is_json {
        return output::json(&Vec::from_iter(listed));
    }
    let rows = listed.map(|entry| {
        let age = (entry.time_ms > 0)
            .then(|| duration(now_ms().saturating_sub(entry.time_ms).max(0).unsigned_abs()));
        [
            entry.id,
            entry.topic,
            entry.partition.to_string(),
            entry.reason.to_owned(),
            entry.start_offset.to_string(),
            output::or_dash(entry.end_offset),
            bytes(entry.bytes),
            output::or_dash(age),
        ]
    });
    output::table(["ENTRY", "TOPIC", "PARTITION", "REASON", "START", "END", "SIZE", "AGE"], rows);
}

fn dump(entries: &[QuarantineEntry], records: bool, is_json: bool) -> anyhow::Result<ExitCode> {
    let mut out = std::io::BufWriter::new(std::io::stdout().lock());
    let mut code = ExitCode::SUCCESS;
    for entry in entries {
        let partition = StoredPartition { topic: entry.topic_name(), key: entry.key, replicas: 0 };
        let offsets = entry.start_offset..i64::MAX;
        let walked = entry.walk(&OsDisk, &mut |batch| {
            let dumped = match batch {
                Ok(batch) if records => dump_records(is_json, &mut out, &partition, batch, &offsets),
                Ok(batch) => dump_batch(is_json, &mut out, &partition, batch),
                Err(error) => {
                    output::error(&error.to_string());
                    code = ExitCode::FAILURE;
                    Ok(())
                }
            };
            dumped.map_or_else(ControlFlow::Break, ControlFlow::Continue)
        });
        walked.break_value().map_or(Ok(()), Err)?;
    }
    out.flush()?;
    Ok(code)
}

fn discard(entries: &[QuarantineEntry], is_dry_run: bool, is_json: bool) -> anyhow::Result<ExitCode> {
    for (done, entry) in entries.iter().enumerate().filter(|_| !is_dry_run) {
        entry.discard(&OsDisk).with_context(|| format!("discarded {done} of {} entries", entries.len()))?;
    }
    show(entries, is_json);
    let mut topics = Vec::from_iter(entries.iter().map(QuarantineEntry::topic_name));
    topics.dedup();
    let what = format!("{} of {}", count(entries.len() as u64, "entry", "entries"), names(&topics, 0));
    output::note(&match is_dry_run {
        true => format!("would discard {what}"),
        false => format!("discarded {what}; a running node's status follows within seconds"),
    });
    Ok(ExitCode::SUCCESS)
}
