//! The state of a topic's Iceberg table, and its encoding.

use chronik_base::{Timestamp, TopicId, Uuid};

use crate::codec::{CodecError, MetaDecoder, MetaEncoder};

/// What the cluster knows of a topic's table. For the built-in catalog, replacing it is the table's commit.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Table {
    /// Random, and never reused.
    pub id: Uuid,
    /// Starts at 1, and grows by 1 with each change.
    pub version: u64,
    /// The topic's name.
    pub name: String,
    /// The cluster that created it. After `chronik cluster new-id`, its files are another cluster's.
    pub cluster: Uuid,
    /// Whether an external catalog has it. Its files are then never deleted with the topic.
    pub is_external: bool,
    /// The URL of the current metadata file of the records, if the built-in catalog has one.
    pub records_metadata: Option<String>,
    /// The same for the dead letters.
    pub dead_letters_metadata: Option<String>,
    /// How far the committed table reaches.
    pub progress: TableProgress,
}

/// A summary of a table's last commit.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TableProgress {
    /// For each partition, the offset after the last record that the table has or has skipped; -1 before its first read.
    pub next_offsets: Vec<i64>,
    /// For each partition, the latest leader epoch that the table has read, also for its next commit; -1 if none.
    pub epochs: Vec<i32>,
    /// The number of the table's commits.
    pub generation: u64,
    /// The number of rows that were appended.
    pub rows: u64,
    /// The number of records that did not fit.
    pub dead_letters: u64,
    /// The number of offsets that were deleted before the table had them.
    pub skipped_offsets: u64,
    /// When that last happened; 0 if never.
    pub skipped_ms: Timestamp,
    /// When the offsets were committed; 0 if never.
    pub commit_ms: Timestamp,
}

/// A change of the tables.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TableCommand {
    /// Creates a topic's table at version 1, or replaces it with its next version.
    Put {
        /// The topic.
        topic: TopicId,
        /// The new state.
        table: Box<Table>,
    },
    /// Detaches a table from its topic, so that its files are deleted. Ignored if the topic has no table with this id.
    Drop {
        /// The topic.
        topic: TopicId,
        /// The table.
        id: Uuid,
    },
    /// Removes a dropped table whose files have been deleted. Any other id is ignored.
    Forget {
        /// The table.
        id: Uuid,
    },
}

impl Table {
    /// Returns the key of the directory that has a table's files in the bucket, if `cluster` wrote them.
    pub fn directory(&self, cluster: Uuid) -> String {
        format!("tables/{}/{}/{}", cluster.to_hex(), self.name, self.id.to_hex())
    }

    /// Returns the offset from which the table still needs a partition's records.
    pub fn next_offset(&self, partition: i32) -> i64 {
        let found = usize::try_from(partition).ok().and_then(|index| self.progress.next_offsets.get(index));
        found.map_or(0, |offset| 0.max(*offset))
    }
}

pub(crate) fn put_table(out: &mut MetaEncoder, table: &Table) {
    out.uuid(&table.id);
    out.unsigned(table.version);
    out.text(&table.name);
    out.uuid(&table.cluster);
    out.u8(u8::from(table.is_external));
    out.optional_text(table.records_metadata.as_deref());
    out.optional_text(table.dead_letters_metadata.as_deref());
    let progress = &table.progress;
    out.list(progress.next_offsets.iter(), |out, offset| out.signed(*offset));
    out.list(progress.epochs.iter(), |out, epoch| out.signed(i64::from(*epoch)));
    out.unsigned(progress.generation);
    out.unsigned(progress.rows);
    out.unsigned(progress.dead_letters);
    out.unsigned(progress.skipped_offsets);
    out.signed(progress.skipped_ms);
    out.signed(progress.commit_ms);
}

pub(crate) fn get_table(input: &mut MetaDecoder<'_>) -> Result<Table, CodecError> {
    Ok(Table {
        id: input.uuid("a table id")?,
        version: input.unsigned("a version")?,
        name: input.text("a topic's name")?.to_owned(),
        cluster: input.uuid("a cluster id")?,
        is_external: input.flag("a flag")?,
        records_metadata: input.optional_text("a location")?,
        dead_letters_metadata: input.optional_text("a location")?,
        progress: TableProgress {
            next_offsets: input.list("offsets", |input| input.signed("an offset"))?,
            epochs: input.list("epochs", |input| input.number("a leader epoch"))?,
            generation: input.unsigned("a generation")?,
            rows: input.unsigned("a count")?,
            dead_letters: input.unsigned("a count")?,
            skipped_offsets: input.unsigned("a count")?,
            skipped_ms: input.signed("a time")?,
            commit_ms: input.signed("a time")?,
        },
    })
}
