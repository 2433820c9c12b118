//! The progress of the source's share groups.

use chronik_protocol::Str;
use chronik_protocol::messages::describe_share_group_offsets::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup,
    DescribeShareGroupOffsetsResponse,
};

use super::batches::{BatchQuery, QueryBatch};
use super::cluster::Source;
use super::commits::{SourceCommit, add_topic, memory_of};
use super::error::{ByName, ByPartition, SourceError};

impl Source {
    /// Returns the start offsets of each share group: all records below them are complete. The offset is -1 in a
    /// partition that the group subscribes to, but has not fetched yet.
    pub async fn start_offsets(&self, groups: &[&str]) -> ByName<ByPartition<SourceCommit>> {
        self.query_groups(&StartOffsetsQuery, groups.iter().map(|group| (*group).to_owned()).collect()).await
    }
}

struct StartOffsetsQuery;

impl BatchQuery for StartOffsetsQuery {
    type Key = String;
    type Value = ByPartition<SourceCommit>;
    type Request = DescribeShareGroupOffsetsRequest;

    fn batch_max(_: i16) -> usize {
        50
    }

    fn request(&self, groups: &[String]) -> DescribeShareGroupOffsetsRequest {
        let group =
            |id: &String| DescribeShareGroupOffsetsRequestGroup { group_id: Str::from(id), topics: None };
        DescribeShareGroupOffsetsRequest { groups: groups.iter().map(group).collect(), ..Default::default() }
    }

    fn read(response: DescribeShareGroupOffsetsResponse, batch: &mut QueryBatch<'_, String, Self::Value>) {
        for group in &response.groups {
            batch.set(group.group_id.to_string(), |id| {
                let message = group.error_message.as_deref();
                SourceError::check(group.error_code, message, format_args!("offsets of group {id}"))?;
                let mut offsets = ByPartition::new();
                for topic in &group.topics {
                    let rows = topic.partitions.iter();
                    let rows =
                        rows.map(|row| (row.partition_index, row.error_code, row.start_offset.max(-1), None));
                    add_topic(&mut offsets, &topic.topic_name, rows)?;
                }
                Ok(offsets)
            });
        }
    }

    fn memory(offsets: &Self::Value) -> usize {
        memory_of(offsets)
    }
}
