//! `chronik produce`: sends standard input, or files, to a topic of any Kafka cluster.

mod args;
mod array;
mod batches;
mod hints;
mod kcat;
mod lines;
mod quotes;
mod record;
mod table;
mod timestamps;

use std::collections::BTreeMap;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, bail};
use chronik_client::Client;
use chronik_records::RecordPart;
use tokio::sync::mpsc;

use crate::connect;
use crate::input::{self, InputError, InputLimit, InputLine, Lines};
use crate::schema::SchemaWriter;
use crate::{names, output};
use args::InputFormat;
pub use args::ProduceArgs;
use batches::{ProduceSummary, RecordAccumulator};
use lines::LineParser;
pub use lines::split;
use record::InputRecord;
use table::TableOptions;

/// The number of line chunks that are read ahead of the sender.
const PORTIONS_AHEAD: usize = 8;

/// The size at which a chunk of lines is complete.
const PORTION_BYTES: usize = 64 << 10;
const PORTION_LINES: usize = 4_096;

/// How long the rows of a table or an array wait for further ones.
const LINGER: Duration = Duration::from_millis(100);

/// Runs the command.
pub fn run(args: &ProduceArgs) -> ExitCode {
    if let Err(problem) = args.check_flags() {
        output::error(&problem);
        return ExitCode::from(2);
    }
    connect::run(async { execute(args).await.map(|()| ExitCode::SUCCESS) })
}

/// Sends the input. An error says how many records were sent.
pub async fn execute(args: &ProduceArgs) -> anyhow::Result<()> {
    let client = args.cluster.connect().await?;
    let mut sent = ProduceSummary {
        topic: args.topic.clone(),
        records: 0,
        next_offsets: BTreeMap::new(),
        is_in_doubt: false,
    };
    let outcome = produce(args, &client, &mut sent).await;
    if args.cluster.json {
        output::json(&sent);
    }
    outcome.map_err(|error| {
        let before = match sent.records {
            0 => "nothing was".to_owned(),
            records => chronik_status::count(records, "record was", "records were"),
        };
        let cause = connect::error_text(&error);
        match sent.is_in_doubt {
            true => anyhow::anyhow!(
                "{cause}; it is unknown whether that batch was written; {before} sent before it"
            ),
            false => anyhow::anyhow!("{cause}; {before} sent before the error"),
        }
    })
}

async fn produce(args: &ProduceArgs, client: &Client, sent: &mut ProduceSummary) -> anyhow::Result<()> {
    let topic = names::topic(client, &args.topic, true).await?;
    let partitions: Vec<i32> = topic.partitions.keys().copied().collect();
    if let Some(partition) = args.partition.filter(|partition| !partitions.contains(partition)) {
        let last = partitions.last().copied().unwrap_or_default();
        bail!("topic {} has no partition {partition}: its partitions are 0 to {last}", args.topic);
    }
    let schemas = args.schema.writer(&args.cluster, &args.topic).await?;
    let mut batches = RecordAccumulator::new(args, client, partitions).await?;
    let outcome = match args.format {
        _ if !args.file.is_empty() => add_files(args, &schemas, &mut batches, sent).await,
        Some(InputFormat::Csv | InputFormat::Tsv | InputFormat::JsonArray) => {
            add_rows(args, &schemas, &mut batches, sent).await
        }
        _ => add_lines(args, &schemas, &mut batches, sent).await,
    };
    // The records before an invalid one are sent too.
    batches.send(sent).await.and(outcome)
}

async fn add_lines(
    args: &ProduceArgs,
    schemas: &SchemaWriter,
    batches: &mut RecordAccumulator<'_>,
    sent: &mut ProduceSummary,
) -> anyhow::Result<()> {
    let mut lines = read_lines(args.raw, batches.input_limit())?;
    let mut parser = LineParser::new(args, schemas.has_schema(RecordPart::Value));
    while let Some(portion) = lines.recv().await {
        for line in portion? {
            let source = || args.source(line.number, line.number);
            if let Some(record) = parser.parse(&line).with_context(source)? {
                batches.add(line.number, &encode(record, schemas).with_context(source)?, sent).await?;
            }
        }
        // Interactive input is sent line by line. A file is sent in batches.
        if lines.is_empty() {
            batches.send(sent).await?;
        }
    }
    parser.finish();
    Ok(())
}

async fn add_rows(
    args: &ProduceArgs,
    schemas: &SchemaWriter,
    batches: &mut RecordAccumulator<'_>,
    sent: &mut ProduceSummary,
) -> anyhow::Result<()> {
    let mut rows = read_rows(args, schemas, batches.input_limit())?;
    loop {
        let Ok(row) = tokio::time::timeout(LINGER, rows.recv()).await else {
            batches.send(sent).await?;
            continue;
        };
        let Some((number, mut record)) = row.transpose()? else { return Ok(()) };
        if args.format != Some(InputFormat::JsonArray) {
            record.key = record.key.map(|key| schemas.key_from_text(key));
        }
        record.key = record.key.or_else(|| args.key.clone().map(String::into_bytes));
        let record = encode(record, schemas).with_context(|| args.source(number, number))?;
        batches.add(number, &record, sent).await?;
    }
}

/// Reads a table or an array on a separate thread, and numbers its records.
fn read_rows(
    args: &ProduceArgs,
    schemas: &SchemaWriter,
    limit: InputLimit,
) -> anyhow::Result<mpsc::Receiver<anyhow::Result<(u64, InputRecord)>>> {
    let (rows, receiver) = mpsc::channel(PORTIONS_AHEAD);
    let (format, is_key_json) = (args.format, schemas.has_schema(RecordPart::Key));
    let options = TableOptions {
        separator: args.column_separator.or((format == Some(InputFormat::Tsv)).then_some(b'\t')),
        has_quotes: !args.literal_quotes,
        key_column: args.key_column.clone(),
        json_columns: args.json_columns.clone(),
        is_empty_null: args.null_when_empty,
        fields: schemas.value_fields(),
    };
    let read = move || {
        let emit = |number, record| rows.blocking_send(Ok((number, record))).is_ok();
        let key_field = options.key_column.as_deref().map(|name| (name, is_key_json));
        let result = match input::as_utf8(std::io::stdin().lock()) {
            Ok(input) if format == Some(InputFormat::JsonArray) => {
                array::read(input, key_field, &limit, emit)
            }
            Ok(input) => table::read(input, &options, &limit, emit),
            Err(error) => Err(InputError::Io(error).into()),
        };
        if let Err(error) = result {
            let _ = rows.blocking_send(Err(error));
        }
    };
    std::thread::Builder::new().name("stdin".to_owned()).spawn(read).context("failed to start a thread")?;
    Ok(receiver)
}

async fn add_files(
    args: &ProduceArgs,
    schemas: &SchemaWriter,
    batches: &mut RecordAccumulator<'_>,
    sent: &mut ProduceSummary,
) -> anyhow::Result<()> {
    for (number, path) in (1..).zip(&args.file) {
        let value = input::read_value(path, &batches.input_limit())
            .with_context(|| format!("failed to read {}", path.display()))?;
        let record =
            encode(args.record(None, value), schemas).with_context(|| args.source(number, number))?;
        batches.add(number, &record, sent).await?;
    }
    Ok(())
}

/// Encodes the key and the value, where they have a schema.
fn encode(mut record: InputRecord, schemas: &SchemaWriter) -> anyhow::Result<InputRecord> {
    for (part, id) in &record.decoded {
        let name = part.name();
        anyhow::ensure!(
            schemas.has_schema(*part),
            "the {name} was decoded with schema {id}: encode it again with --{name}-schema-id {id}, or copy its bytes \
             by running `chronik consume` without --schema"
        );
        // The new encoding names its schema in a prefix, which this header would override.
        record.headers.retain(|(name, _)| name != part.schema_header().as_bytes());
    }
    record.key = schemas.write(RecordPart::Key, record.key)?;
    record.value = schemas.write(RecordPart::Value, record.value)?;
    Ok(record)
}

type LineChunk = Result<Vec<InputLine>, InputError>;

/// Reads lines on a separate thread, because a task cannot block on standard input. Each chunk holds the lines that are
/// available without waiting.
fn read_lines(is_raw: bool, limit: InputLimit) -> anyhow::Result<mpsc::Receiver<LineChunk>> {
    let (portions, receiver) = mpsc::channel(PORTIONS_AHEAD);
    let read = move || {
        let mut lines = Lines::new(std::io::stdin().lock(), is_raw, limit);
        loop {
            let (mut portion, mut size) = (Vec::new(), 0);
            let ended = loop {
                match lines.read() {
                    Ok(Some(line)) => {
                        size += line.bytes.len();
                        portion.push(line);
                    }
                    Ok(None) => break Some(Ok(())),
                    Err(error) => break Some(Err(error)),
                }
                if size >= PORTION_BYTES || portion.len() >= PORTION_LINES || !lines.has_more_at_hand() {
                    break None;
                }
            };
            // Lines before an error are sent first.
            let is_read = portions.blocking_send(Ok(portion)).is_ok();
            match ended {
                None if is_read => {}
                Some(Err(error)) => {
                    let _ = portions.blocking_send(Err(error));
                    return;
                }
                _ => return,
            }
        }
    };
    std::thread::Builder::new().name("stdin".to_owned()).spawn(read).context("failed to start a thread")?;
    Ok(receiver)
}
