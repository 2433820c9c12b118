//! Runs the steps of a [`Round`].

use crate::bucket::TablePart;
use crate::catalog::{Catalog, LoadedTable};
use crate::commit::TableChange;
use crate::error::{Result, TableError};
use crate::maintenance::{compaction, sweep};
use crate::options::TableTopic;
use crate::partitions::{Cursor, ReadableOffsets, TopicOffsets};
use crate::round::{CommitBase, Round, Step, TableView};
use crate::staging::{stage, stage_delivery};

/// Files whose commit is not known to have happened. Keeping them spares the bucket a new copy with each retry.
pub(crate) struct StagedCommit {
    table_id: chronik_base::Uuid,
    base: CommitBase,
    change: TableChange,
}

/// How a round has ended, if it got that far.
#[derive(Debug, Default)]
pub(crate) struct RoundOutcome {
    /// `None` if the table was not loaded.
    pub(crate) table_id: Option<chronik_base::Uuid>,
    /// A readable partition has records that the table lacks.
    pub(crate) is_behind: bool,
    /// Why a partition could not be read.
    pub(crate) read_problem: Option<String>,
    pub(crate) maintenance_problem: Option<String>,
}

pub(crate) struct Committer<'a> {
    pub(crate) catalog: &'a Catalog,
    pub(crate) topic: &'a TableTopic,
    /// What the table should reach.
    pub(crate) offsets: TopicOffsets,
    /// Whether the periodic maintenance is due.
    pub(crate) is_periodic: bool,
    /// Whether the previous round has failed, or was another process's.
    pub(crate) is_first: bool,
    pub(crate) staged: &'a mut Option<StagedCommit>,
}

/// Describes the partitions that cannot be read.
pub(crate) fn read_problem(offsets: &TopicOffsets) -> Option<String> {
    let mut failed = offsets.iter().enumerate().filter_map(|(index, one)| Some((index, one.as_ref().err()?)));
    let (index, problem) = failed.next()?;
    Some(match failed.count() {
        0 => format!("cannot read partition {index}: {problem}"),
        others => format!("cannot read partition {index}, nor {others} more: {problem}"),
    })
}

impl Committer<'_> {
    pub(crate) async fn run(mut self) -> Result<RoundOutcome> {
        let (catalog, topic) = (self.catalog, self.topic);
        catalog.host.check_writable().await?;
        if self.is_first {
            catalog.adopt_later_state(topic).await?;
        }
        let mut table = catalog.load(topic, None).await?;
        let table_id = table.entry.id;
        let mut outcome = RoundOutcome { table_id: Some(table_id), ..RoundOutcome::default() };
        self.staged.take_if(|staged| staged.table_id != table_id);
        let mut round = Round::new(self.staged.as_ref().map(|staged| staged.base), self.is_periodic);
        let mut failure = TableError::Failed("other writers keep changing the table".to_owned());
        loop {
            let step = round.next(&self.view(&table));
            self.staged.take_if(|_| !round.has_staged());
            let result = match step {
                Step::GiveUp => return Err(failure),
                Step::Finish => {
                    outcome.is_behind =
                        self.has_partition(&table, |cursor, offsets| cursor.offset < offsets.end.offset);
                    return Ok(RoundOutcome { read_problem: read_problem(&self.offsets), ..outcome });
                }
                Step::Stage => {
                    let change = stage(catalog, topic, &table, &mut self.offsets).await?;
                    *self.staged =
                        change.map(|change| StagedCommit { table_id, base: table.records.base(), change });
                    self.staged.iter().for_each(|staged| round.on_staged(staged.base));
                    Ok(false)
                }
                _ => self.change(step, &table).await,
            };
            if result == Ok(false) {
                continue;
            }
            let snapshots = |table: &LoadedTable| {
                TablePart::BOTH.map(|part| table.part(part).metadata.current_snapshot_id())
            };
            let before = snapshots(&table);
            table = catalog.load(topic, Some(&table)).await?;
            if table.entry.id != table_id {
                return Ok(RoundOutcome { is_behind: true, ..outcome });
            }
            match result {
                Ok(_) => {}
                // Appends do not depend on it, and losing a race with another writer is no problem.
                Err(error) if matches!(step, Step::Compact(_) | Step::Sweep) => {
                    if snapshots(&table) == before {
                        outcome.maintenance_problem = Some(error.to_string());
                    }
                }
                Err(error) => {
                    tracing::debug!(topic = %topic.topic.name, %error, "a table's commit failed; loading it again");
                    round.on_failure();
                    failure = error;
                }
            }
        }
    }

    /// Returns whether the table has changed.
    async fn change(&self, step: Step, table: &LoadedTable) -> Result<bool> {
        let (catalog, topic, now_ms) = (self.catalog, self.topic, self.catalog.host.wall_ms());
        match (step, &*self.staged) {
            (Step::Commit, Some(staged)) => {
                staged.change.commit(catalog, topic, table, TablePart::Records).await?
            }
            (Step::Deliver, _) => {
                stage_delivery(table).await?.commit(catalog, topic, table, TablePart::DeadLetters).await?
            }
            (Step::Rewind, _) => {
                let mut change = TableChange::empty(table, TablePart::Records);
                change.properties.rewind(&table.entry.progress, &self.epochs_after_restore());
                change.commit(catalog, topic, table, TablePart::Records).await?;
            }
            (Step::Publish, _) => catalog.publish(topic, table).await?,
            (Step::Compact(part), _) => match compaction(topic, table, part, self.is_periodic, now_ms).await?
            {
                Some(change) => change.commit(catalog, topic, table, part).await?,
                None => return Ok(false),
            },
            (Step::Sweep, _) => {
                sweep(table, now_ms.saturating_sub_unsigned(topic.config.table_orphan_grace_ms)).await?;
                return Ok(false);
            }
            (Step::Commit | Step::Stage | Step::Finish | Step::GiveUp, _) => return Ok(false),
        }
        Ok(true)
    }

    /// Returns a leader epoch of each partition that is later than a backup's. A mirror has its source's epochs instead.
    fn epochs_after_restore(&self) -> Vec<i32> {
        let (image, id) = (self.catalog.host.image(), self.topic.topic.id);
        let is_mirror = image.linked_topic(&id).is_some_and(|linked| !linked.state.is_promoted());
        let topic = image.topic_by_id(&id).filter(|_| !is_mirror);
        // A leader that has responded has registered again, which has raised its epoch. Any other may return with
        // later epochs than the metadata has, if its node was copied last.
        let partitions = topic.into_iter().flat_map(|topic| topic.partitions.iter()).zip(&self.offsets);
        partitions
            .map(|((_, partition), offsets)| if offsets.is_ok() { partition.leader_epoch } else { i32::MAX })
            .collect()
    }

    fn view(&self, table: &LoadedTable) -> TableView {
        let records = &table.records.properties;
        TableView {
            base: table.records.base(),
            has_undelivered: table.dead_letters.properties.rows < records.dead_letters,
            needs_rewind: records.rewound_cursors(&table.entry.progress).is_some(),
            is_published: table.entry.progress == records.progress(&table.entry.progress),
            is_behind: self.has_partition(table, |cursor, offsets| !offsets.ends_at(cursor)),
        }
    }

    /// Returns whether a readable partition has no position in the table yet, or one that `is_behind`.
    fn has_partition(&self, table: &LoadedTable, is_behind: fn(Cursor, ReadableOffsets) -> bool) -> bool {
        self.offsets.iter().enumerate().any(|(index, offsets)| {
            let cursor = table.records.properties.cursor(index);
            offsets.as_ref().is_ok_and(|offsets| cursor.is_none_or(|cursor| is_behind(cursor, *offsets)))
        })
    }
}
