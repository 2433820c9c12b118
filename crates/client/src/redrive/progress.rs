//! Which dead letters need no redrive. For each partition of the dead-letter topic, a group of its own commits the first
//! offset that may need one, with the finished ranges above it as metadata.

use std::collections::BTreeMap;

use chronik_protocol::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use chronik_protocol::messages::offset_fetch::OffsetFetchRequest;

use crate::{Client, ClientError, To};

/// The last OffsetFetch version for one group, and the last OffsetCommit version with a retention time.
const FETCH_VERSION: i16 = 7;
const COMMIT_VERSION: i16 = 4;
/// The offsets must outlast the letters: 100 years.
const RETENTION_MS: i64 = 100 * 365 * 24 * 3_600_000;
/// The default `offset.metadata.max.bytes`.
const METADATA_BYTES_MAX: usize = 4_096;

/// The end of each finished range, by its first offset.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct FinishedLetters(BTreeMap<i64, i64>);

impl FinishedLetters {
    fn parse(committed: i64, metadata: &str) -> Self {
        let mut finished = Self::default();
        finished.add(0, committed);
        let ranges = metadata.split(',').filter_map(|range| range.split_once('+'));
        for (first, count) in
            ranges.filter_map(|(first, count)| first.parse::<i64>().ok().zip(count.parse().ok()))
        {
            finished.add(first.max(0), first.saturating_add(count));
        }
        finished
    }

    fn metadata(&self) -> String {
        Vec::from_iter(self.0.range(1..).map(|(first, end)| format!("{first}+{}", end - first))).join(",")
    }

    pub(super) fn add(&mut self, mut first: i64, mut end: i64) {
        if first < end {
            let touched = Vec::from_iter(self.0.extract_if(..=end, |_, other_end| *other_end >= first));
            touched.into_iter().for_each(|other| (first, end) = (first.min(other.0), end.max(other.1)));
            self.0.insert(first, end);
        }
    }

    /// Returns the set with one more range, unless that is too large to commit.
    pub(super) fn with(&self, first: i64, end: i64) -> Option<Self> {
        let mut more = self.clone();
        more.add(first, end);
        (more.metadata().len() <= METADATA_BYTES_MAX).then_some(more)
    }

    /// Returns the first offset from `offset` on that is not finished.
    pub(super) fn next(&self, offset: i64) -> i64 {
        self.0.range(..=offset).next_back().map_or(offset, |(_, end)| offset.max(*end))
    }
}

fn check(code: i16, group: &str) -> Result<(), ClientError> {
    ClientError::check(code, None, || format!("group {group}.redrive, which records the redriven letters"))
}

impl Client {
    pub(super) async fn finished_letters(
        &self,
        group: &str,
        topic: &str,
    ) -> Result<BTreeMap<i32, FinishedLetters>, ClientError> {
        let id = format!("{group}.redrive");
        let request = OffsetFetchRequest { group_id: id.as_str().into(), topics: None, ..Default::default() };
        let response = self.send_to_coordinator(To::Group(&id), FETCH_VERSION, |_| request).await?;
        check(response.error_code, group)?;
        let partitions =
            response.topics.iter().filter(|one| *one.name == *topic).flat_map(|one| &one.partitions);
        let parsed = partitions.map(|one| {
            check(one.error_code, group)?;
            Ok((
                one.partition_index,
                FinishedLetters::parse(one.committed_offset, one.metadata.as_deref().unwrap_or_default()),
            ))
        });
        parsed.collect()
    }

    pub(super) async fn commit_letters(
        &self,
        group: &str,
        (topic, partition_index): (&str, i32),
        finished: &FinishedLetters,
    ) -> Result<(), ClientError> {
        let id = format!("{group}.redrive");
        let partition = OffsetCommitRequestPartition {
            partition_index,
            committed_offset: finished.next(0),
            committed_metadata: Some(finished.metadata().into()),
            ..Default::default()
        };
        let request = OffsetCommitRequest {
            group_id: id.as_str().into(),
            generation_id_or_member_epoch: -1,
            retention_time_ms: RETENTION_MS,
            topics: vec![OffsetCommitRequestTopic {
                name: topic.into(),
                partitions: vec![partition],
                ..Default::default()
            }],
            ..Default::default()
        };
        let response = self.send_to_coordinator(To::Group(&id), COMMIT_VERSION, |_| request).await?;
        response
            .topics
            .iter()
            .flat_map(|one| &one.partitions)
            .try_for_each(|one| check(one.error_code, group))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_join_and_stay_within_the_metadata_limit() {
        let mut finished = FinishedLetters::parse(3, "5+1,9+2,x");
        assert_eq!([0, 4, 5, 10].map(|offset| finished.next(offset)), [3, 4, 6, 11]);
        finished.add(3, 5);
        assert_eq!((finished.next(0), &*finished.metadata()), (6, "9+2"));
        let full =
            std::iter::successors(Some((20, finished)), |(at, set)| Some((at + 2, set.with(*at, at + 1)?)))
                .last()
                .unwrap()
                .1;
        assert_eq!(FinishedLetters::parse(6, &full.metadata()), full);
        assert!(full.with(6, 7).is_some(), "the oldest letters always fit");
    }
}
