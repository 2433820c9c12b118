//! Prints a record in the format that the flags select.

use std::io::{self, IsTerminal, Write};

use anyhow::Context;
use chronik_client::JsonRecord;
use chronik_records::{Record, RecordPart};

use super::args::ConsumeArgs;
use super::format::{FormatString, OutputFormat, RecordFields};
use super::losses::LossWarnings;
use crate::output;
use crate::schema::{DecodedPart, SchemaReader};

/// Decodes, formats and counts records.
pub struct RecordPrinter<'a> {
    args: &'a ConsumeArgs,
    format: OutputFormat,
    /// What follows a record, unless the user's format string decides.
    ending: &'static [u8],
    schemas: Option<SchemaReader>,
    losses: Option<LossWarnings<'a>>,
    printed: u64,
}

impl<'a> RecordPrinter<'a> {
    /// Creates a printer, and warns about flags that have no effect on its format.
    pub fn new(args: &'a ConsumeArgs) -> anyhow::Result<Self> {
        let separator =
            args.key_separator.as_ref().map(|separator| &separator.0[..]).or(args.keys.then_some(b"\t"));
        // A command gets the value exactly.
        let ending: &[u8] = if args.exec.is_some() { b"" } else { b"\n" };
        let chosen = args.format.clone().or(args.cluster.json.then_some(OutputFormat::Json));
        let may_be_copy = chosen.is_none() && args.exec.is_none() && !io::stdout().is_terminal();
        let format = chosen.unwrap_or_else(|| OutputFormat::Text(FormatString::plain(separator, ending)));
        let mut parts = args.schema.clone();
        match &format {
            OutputFormat::Json if args.key_separator.is_some() => {
                output::warning("ignoring --key-separator: with --json, the key is a separate field");
            }
            OutputFormat::Text(format) if !format.has_key() => parts.retain(|part| *part != RecordPart::Key),
            _ => {}
        }
        if parts.is_empty() && !args.schema.is_empty() {
            output::warning(
                "ignoring --schema=key: keys are printed only with --keys, --key-separator, --json or %k",
            );
        }
        let schemas = match parts.as_slice() {
            [] => None,
            parts => Some(SchemaReader::new(&args.cluster, &args.schema_registry, parts)?),
        };
        Ok(Self {
            args,
            format,
            ending,
            schemas,
            losses: (may_be_copy && !args.cluster.is_kafka_script).then(|| LossWarnings::new(separator)),
            printed: 0,
        })
    }

    /// Returns the number of printed records.
    pub fn printed(&self) -> u64 {
        self.printed
    }

    /// Returns whether `--max` records were printed.
    pub fn is_at_max(&self) -> bool {
        self.args.max.is_some_and(|max| self.printed >= max)
    }

    /// Writes a record, and flushes `out`. Only share groups have a `delivery_count`.
    pub fn print(
        &mut self,
        out: &mut impl Write,
        topic: &str,
        partition: i32,
        record: &Record<'_>,
        delivery_count: Option<i16>,
    ) -> anyhow::Result<()> {
        let mut decode = |part| {
            self.schemas.as_mut().map_or(Ok(None), |schemas| schemas.read(part, topic, partition, record))
        };
        let (key, value) = (decode(RecordPart::Key)?, decode(RecordPart::Value)?);
        let mut text = Vec::with_capacity(record.encoded_size());
        match &self.format {
            OutputFormat::Json => {
                let mut json = as_json(topic, partition, record, key, value);
                if let Some(count) = delivery_count {
                    json.add_delivery_count(count);
                }
                serde_json::to_writer(&mut text, &json)?;
                text.extend(self.ending);
            }
            OutputFormat::Text(format) => {
                let [key, value] =
                    [key, value].map(|part| part.map(|part| part.value.to_string().into_bytes()));
                let fields = RecordFields {
                    topic,
                    partition,
                    record,
                    key: key.as_deref().or(record.key),
                    value: value.as_deref().or(record.value),
                    number: self.printed + 1,
                    null: self.args.null.as_deref(),
                };
                let place = || format!("cannot format offset {} of {topic}-{partition}", record.offset);
                format.write(&mut text, &fields).with_context(place)?;
                if let Some(losses) = &mut self.losses {
                    losses.check(&fields, &text);
                }
            }
        }
        out.write_all(&text).and_then(|()| out.flush()).context("failed to write to standard output")?;
        self.printed += 1;
        Ok(())
    }
}

impl Drop for RecordPrinter<'_> {
    fn drop(&mut self) {
        if let Some(schemas) = &self.schemas {
            schemas.finish();
        }
    }
}

/// Converts a record to JSON, using the decoded key and value where available.
pub fn as_json<'a>(
    topic: &'a str,
    partition: i32,
    record: &Record<'_>,
    key: Option<DecodedPart>,
    value: Option<DecodedPart>,
) -> JsonRecord<'a> {
    let headers = record.headers.map(|header| (header.key, header.value));
    let mut json = JsonRecord::new(topic, (partition, record.offset, record.timestamp), headers);
    for (name, plain, meaning) in [("key", record.key, key), ("value", record.value, value)] {
        match meaning {
            Some(DecodedPart { schema_id, value }) => json.add_meaning(name, schema_id, value),
            None => json.add(name, plain),
        }
    }
    json
}
