//! The committed offsets of the source's groups.

use std::sync::Arc;

use chronik_base::TopicPartition;
use chronik_protocol::Str;
use chronik_protocol::messages::offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchResponse, OffsetFetchResponseGroup,
};

use super::batches::{BatchQuery, ENTRY_BYTES, QueryBatch};
use super::cluster::Source;
use super::error::{ByName, ByPartition, SourceError, SourceResult};
use super::metadata::check_topic_name;

/// The first version of OffsetFetch with several groups (KIP-709).
const BATCHED_VERSION: i16 = 8;

/// The limit on the partitions of one group, each of which can have an error message.
const PARTITIONS_MAX: usize = 200_000;

/// An offset that a group has committed at the source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SourceCommit {
    /// The next offset to consume. Only a share group's can be -1.
    pub offset: i64,
    /// The metadata of the commit.
    pub metadata: String,
}

impl Source {
    /// Returns the offsets of each group, in the topics that the link's principal may describe. With `require_stable`,
    /// Kafka 2.5 and later return `UNSTABLE_OFFSET_COMMIT` for an offset that an open transaction changes.
    pub async fn committed_offsets(
        &self,
        groups: &[&str],
        require_stable: bool,
    ) -> ByName<ByPartition<SourceCommit>> {
        let groups = groups.iter().map(|group| (*group).to_owned()).collect();
        self.query_groups(&OffsetFetchQuery { require_stable }, groups).await
    }
}

struct OffsetFetchQuery {
    require_stable: bool,
}

impl BatchQuery for OffsetFetchQuery {
    type Key = String;
    type Value = ByPartition<SourceCommit>;
    type Request = OffsetFetchRequest;

    /// Version 10 has no topic names.
    const VERSION_MAX: i16 = 9;

    fn batch_max(version: i16) -> usize {
        if version >= BATCHED_VERSION { 50 } else { 1 }
    }

    /// Each version encodes only its own fields.
    fn request(&self, groups: &[String]) -> OffsetFetchRequest {
        let group = |id: &String| OffsetFetchRequestGroup {
            group_id: Str::from(id),
            topics: None,
            ..Default::default()
        };
        OffsetFetchRequest {
            group_id: groups.first().map(Str::from).unwrap_or_default(),
            topics: None,
            groups: groups.iter().map(group).collect(),
            require_stable: self.require_stable,
        }
    }

    fn read(response: OffsetFetchResponse, batch: &mut QueryBatch<'_, String, Self::Value>) {
        if batch.version < BATCHED_VERSION {
            batch.set_single(|id| read_single(id, &response));
        }
        for group in &response.groups {
            batch.set(group.group_id.to_string(), |_| read_group(group));
        }
    }

    fn memory(commits: &Self::Value) -> usize {
        memory_of(commits)
    }
}

pub(super) fn memory_of(commits: &ByPartition<SourceCommit>) -> usize {
    let text =
        |commit: &SourceResult<SourceCommit>| commit.as_ref().map_or(ENTRY_BYTES, |one| one.metadata.len());
    commits.iter().map(|(key, commit)| ENTRY_BYTES + key.topic.len() + text(commit)).sum()
}

fn read_single(id: &str, response: &OffsetFetchResponse) -> SourceResult<ByPartition<SourceCommit>> {
    SourceError::check(response.error_code, None, format_args!("offsets of group {id}"))?;
    let mut commits = ByPartition::new();
    for topic in &response.topics {
        let rows = topic.partitions.iter();
        let rows = rows
            .map(|row| (row.partition_index, row.error_code, row.committed_offset, row.metadata.as_deref()));
        add_topic(&mut commits, &topic.name, rows.filter(is_commit))?;
    }
    Ok(commits)
}

fn read_group(group: &OffsetFetchResponseGroup) -> SourceResult<ByPartition<SourceCommit>> {
    SourceError::check(group.error_code, None, format_args!("offsets of group {}", group.group_id))?;
    let mut commits = ByPartition::new();
    for topic in &group.topics {
        let rows = topic.partitions.iter();
        let rows = rows
            .map(|row| (row.partition_index, row.error_code, row.committed_offset, row.metadata.as_deref()));
        add_topic(&mut commits, &topic.name, rows.filter(is_commit))?;
    }
    Ok(commits)
}

/// Returns whether a row has an offset or an error. A negative offset means no commit.
fn is_commit(&(_, code, offset, _): &(i32, i16, i64, Option<&str>)) -> bool {
    code != 0 || offset >= 0
}

/// Adds rows of a partition index, an error code, an offset and its metadata.
pub(super) fn add_topic<'a>(
    commits: &mut ByPartition<SourceCommit>,
    topic: &str,
    rows: impl Iterator<Item = (i32, i16, i64, Option<&'a str>)>,
) -> SourceResult<()> {
    check_topic_name(topic)?;
    let topic: Arc<str> = topic.into();
    for (index, code, offset, metadata) in rows {
        if index < 0 {
            continue;
        }
        if commits.len() >= PARTITIONS_MAX {
            return Err(SourceError::invalid(format!(
                "a group has offsets in over {PARTITIONS_MAX} partitions"
            )));
        }
        let key = TopicPartition::new(Arc::clone(&topic), index);
        let checked = SourceError::check(code, None, format_args!("committed offset of {key}"));
        commits.insert(
            key,
            checked.map(|()| SourceCommit { offset, metadata: metadata.unwrap_or_default().to_owned() }),
        );
    }
    Ok(())
}
