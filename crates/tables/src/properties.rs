//! The committer's state, which each commit stores as table properties. Unlike a snapshot's summary, they survive
//! snapshot expiry and other writers' commits.

use std::collections::{BTreeMap, HashMap};

use chronik_base::Timestamp;
use chronik_meta::TableProgress;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::history::PartitionHistory;
use crate::partitions::Cursor;
use crate::rows::ColumnSources;

/// The id of the [`Table`](chronik_meta::Table) that an Iceberg table belongs to.
pub(crate) const TABLE_ID: &str = "chronik.table-id";

macro_rules! table_properties {
    ($($(#[$doc:meta])* $field:ident: $type:ty = $name:literal,)+) => {
        /// Each value is JSON. The dead-letter table has only its generation and rows.
        #[derive(Clone, Debug, Default, PartialEq)]
        pub(crate) struct TableProperties {
            $($(#[$doc])* pub(crate) $field: $type,)+
        }

        impl TableProperties {
            /// The error names the invalid property.
            pub(crate) fn read(stored: &HashMap<String, String>) -> Result<Self, String> {
                Ok(Self { $($field: read(stored, $name)?,)+ })
            }

            /// Returns the properties that differ from `before`.
            pub(crate) fn changes(&self, before: &Self) -> serde_json::Result<HashMap<String, String>> {
                let mut changes = HashMap::new();
                $(write(&mut changes, $name, &self.$field, &before.$field)?;)+
                Ok(changes)
            }
        }
    };
}

table_properties! {
    /// The number of Chronik's commits.
    generation: u64 = "chronik.generation",
    /// For each partition, the next offset and the leader epoch before it; null before its first read.
    cursors: Vec<Option<Cursor>> = "chronik.offsets",
    histories: Vec<PartitionHistory> = "chronik.histories",
    rows: u64 = "chronik.rows",
    dead_letters: u64 = "chronik.dead-letters",
    /// The manifest of the latest dead letters. The dead-letter table lacks them while it has fewer rows.
    dead_letter_manifest: Option<String> = "chronik.dead-letter-manifest",
    skipped_offsets: u64 = "chronik.skipped-offsets",
    /// The offsets up to which partitions were compacted before their first read. Those gaps do not count as skipped.
    compacted_ends: BTreeMap<i32, i64> = "chronik.compacted-ends",
    skipped_ms: Timestamp = "chronik.skipped-ms",
    commit_ms: Timestamp = "chronik.commit-ms",
    columns: ColumnSources = "chronik.columns",
}

fn read<T: DeserializeOwned + Default>(stored: &HashMap<String, String>, name: &str) -> Result<T, String> {
    let Some(text) = stored.get(name) else { return Ok(T::default()) };
    serde_json::from_str(text).map_err(|error| format!("the table property {name} was changed: {error}"))
}

fn write<T: Serialize + PartialEq>(
    changes: &mut HashMap<String, String>,
    name: &str,
    value: &T,
    before: &T,
) -> serde_json::Result<()> {
    if value != before {
        changes.insert(name.to_owned(), serde_json::to_string(value)?);
    }
    Ok(())
}

impl TableProperties {
    pub(crate) fn cursor(&self, partition: usize) -> Option<Cursor> {
        self.cursors.get(partition).copied().flatten()
    }

    /// Returns the published cursors, if the cluster has forgotten commits that have moved on from them. Each commit
    /// is published before the next, and its leader epochs before itself.
    pub(crate) fn rewound_cursors(&self, published: &TableProgress) -> Option<Vec<Option<Cursor>>> {
        let is_forgotten = match self.generation.saturating_sub(published.generation) {
            0 => false,
            1 => self.progress(published).epochs != published.epochs,
            _ => true,
        };
        let cursor = |(offset, epoch): (&i64, &i32)| {
            (*offset >= 0).then_some(Cursor { offset: *offset, epoch: *epoch })
        };
        let cursors = published.next_offsets.iter().zip(&published.epochs).map(cursor).collect();
        (is_forgotten && cursors != self.cursors).then_some(cursors)
    }

    /// Returns to the published cursors. The histories keep the next reads from repeating rows. `new_epochs` has
    /// a leader epoch of each partition that the backup cannot have had.
    pub(crate) fn rewind(&mut self, published: &TableProgress, new_epochs: &[i32]) {
        if let Some(cursors) = self.rewound_cursors(published) {
            self.cursors = cursors;
        }
        for (history, epoch) in self.histories.iter_mut().zip(new_epochs) {
            history.cut_at(*epoch);
        }
        for (history, cursor) in self.histories.iter_mut().zip(&self.cursors) {
            cursor.iter().for_each(|cursor| history.rewind(*cursor));
        }
    }

    /// Returns what to publish after `published`.
    pub(crate) fn progress(&self, published: &TableProgress) -> TableProgress {
        let epoch = |index: usize| {
            let own = self.cursor(index).map(|cursor| cursor.epoch);
            own.max(published.epochs.get(index).copied()).unwrap_or(-1)
        };
        TableProgress {
            next_offsets: self
                .cursors
                .iter()
                .map(|cursor| cursor.map_or(-1, |cursor| cursor.offset))
                .collect(),
            epochs: (0..self.cursors.len().max(published.epochs.len())).map(epoch).collect(),
            generation: self.generation,
            rows: self.rows,
            dead_letters: self.dead_letters,
            skipped_offsets: self.skipped_offsets,
            skipped_ms: self.skipped_ms,
            commit_ms: self.commit_ms,
        }
    }
}
