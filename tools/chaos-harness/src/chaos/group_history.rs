//! Records what a consumer group consumed and committed, and compares it with the final log.

use super::{PARTITIONS, TOPIC};
use anyhow::{Context, Result, bail};
use parking_lot::Mutex;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::topic_partition_list::{Offset, TopicPartitionList};
use rdkafka::{ClientConfig, Message};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

const DETAILS: usize = 10;
const TIMEOUT: Duration = Duration::from_secs(60);

/// A member's next offset in each assigned partition.
pub type Positions = BTreeMap<i32, i64>;

/// The records that one group consumed and the offsets that it committed.
pub struct GroupHistory {
    pub group: &'static str,
    /// By partition and offset, the CRC-32C of the record; `None` where nothing was read yet.
    records: Vec<Vec<Option<u32>>>,
    /// By partition, the highest offset whose commit was acknowledged.
    committed: Vec<i64>,
    /// The partitions and offsets whose acceptance was confirmed. `None` unless this is a share group.
    accepted: Option<BTreeSet<(i32, i64)>>,
    pub commits: u64,
    pub read: u64,
    pub wrong: u64,
    pub details: Vec<String>,
}

/// The history shared by all members of a group.
pub type Shared = Arc<Mutex<GroupHistory>>;

impl GroupHistory {
    /// Creates an empty history.
    pub fn new(group: &'static str) -> Shared {
        Arc::new(Mutex::new(Self {
            group,
            records: vec![Vec::new(); PARTITIONS],
            committed: vec![0; PARTITIONS],
            accepted: None,
            commits: 0,
            read: 0,
            wrong: 0,
            details: Vec::new(),
        }))
    }

    /// Creates the empty history of a share group.
    pub fn of_share_group(group: &'static str) -> Shared {
        let history = Self::new(group);
        history.lock().accepted = Some(BTreeSet::new());
        history
    }

    pub fn wrong(&mut self, detail: String) {
        self.wrong += 1;
        if self.details.len() < DETAILS {
            self.details.push(format!("{}: {detail}", self.group));
        }
    }

    /// Records that a member received a record.
    pub fn given(&mut self, positions: &mut Positions, partition: i32, offset: i64, checksum: u32) {
        match positions.insert(partition, offset + 1) {
            None => {
                let committed = self.committed.get(partition as usize).copied().unwrap_or_default();
                if offset < committed {
                    self.wrong(format!(
                        "a commit was lost: {TOPIC}-{partition} resumed at {offset} after {committed} \
                         was committed"
                    ));
                }
            }
            Some(expected) if expected != offset => {
                self.wrong(format!("{TOPIC}-{partition}: received offset {offset}, expected {expected}"));
            }
            Some(_) => {}
        }
        self.note(partition as usize, offset, checksum);
    }

    /// Records offset commits that the coordinator acknowledged.
    pub fn committed(&mut self, offsets: impl IntoIterator<Item = (i32, i64)>) {
        self.commits += 1;
        for (partition, offset) in offsets {
            if let Some(committed) = self.committed.get_mut(partition as usize) {
                *committed = (*committed).max(offset);
            }
        }
    }

    /// Records acceptances that the broker confirmed. Members accept every record that they receive, so a record that is
    /// delivered again after its confirmation is confirmed twice.
    pub fn accepted(&mut self, partition: i32, offsets: impl IntoIterator<Item = i64>) {
        self.commits += 1;
        for offset in offsets {
            if self.accepted.as_mut().is_some_and(|accepted| !accepted.insert((partition, offset))) {
                self.wrong(format!(
                    "an acknowledgement was lost: {TOPIC}-{partition} offset {offset} was accepted twice"
                ));
            }
        }
    }

    /// Stores a record's checksum. A second read must match it.
    pub fn note(&mut self, partition: usize, offset: i64, checksum: u32) {
        let Some(records) = self.records.get_mut(partition) else { return };
        let at = offset as usize;
        if records.len() <= at {
            records.resize(at + 1, None);
        }
        let Some(slot) = records.get_mut(at) else { return };
        let before = slot.replace(checksum);
        self.read += u64::from(before.is_none());
        if before.is_some_and(|before| before != checksum) {
            self.wrong(format!("{TOPIC}-{partition} offset {offset} was read twice, with different bytes"));
        }
    }

    /// Counts the offsets below `ends` that the group never received.
    fn skipped(&self, ends: &[i64]) -> usize {
        let skipped = |(partition, end): (usize, &i64)| {
            let records = self.records.get(partition).map_or(&[][..], Vec::as_slice);
            (0..*end as usize).filter(|at| records.get(*at).copied().flatten().is_none()).count()
        };
        ends.iter().enumerate().map(skipped).sum()
    }
}

/// The final log, after all producers have stopped.
pub struct Log {
    clients: ClientConfig,
    ends: Vec<i64>,
}

impl Log {
    /// Fetches the end offset of every partition.
    pub fn look(clients: &ClientConfig) -> Result<Self> {
        let consumer = consumer(clients, "chaos-last")?;
        let mut ends = Vec::new();
        for partition in 0..PARTITIONS {
            let marks = consumer.fetch_watermarks(TOPIC, partition as i32, TIMEOUT / 2);
            ends.push(marks.with_context(|| format!("fetching the end offset of {TOPIC}-{partition}"))?.1);
        }
        Ok(Self { clients: clients.clone(), ends })
    }

    /// Returns each partition's end offset.
    pub fn ends(&self) -> &[i64] {
        &self.ends
    }

    /// Waits until the groups have consumed everything.
    pub fn wait_given(&self, groups: &[Shared], within: Duration) {
        let started = Instant::now();
        let left = |seen: &Shared| seen.lock().skipped(&self.ends) > 0;
        while started.elapsed() < within && groups.iter().any(left) {
            std::thread::sleep(Duration::from_millis(200));
        }
    }

    /// Compares the log with the groups' consumed records and current committed offsets. The groups must have stopped.
    pub fn compare(&self, groups: &[Shared]) -> Result<()> {
        for seen in groups {
            let mut seen = seen.lock();
            let left = seen.skipped(&self.ends);
            if left > 0 {
                seen.wrong(format!("{left} records were not consumed in time"));
            }
            if seen.accepted.is_none() {
                self.compare_offsets(&mut seen)?;
            }
        }
        self.read_again(groups)
    }

    fn compare_offsets(&self, seen: &mut GroupHistory) -> Result<()> {
        let mut list = TopicPartitionList::new();
        list.add_partition_range(TOPIC, 0, PARTITIONS as i32 - 1);
        let now = consumer(&self.clients, seen.group)?
            .committed_offsets(list, TIMEOUT / 2)
            .with_context(|| format!("fetching the committed offsets of {}", seen.group))?;
        for element in now.elements() {
            let committed = seen.committed.get(element.partition() as usize).copied().unwrap_or_default();
            let kept = if let Offset::Offset(offset) = element.offset() { offset } else { 0 };
            if kept < committed {
                seen.wrong(format!(
                    "a commit was lost: {TOPIC}-{} has {kept}, after {committed} was committed",
                    element.partition()
                ));
            }
        }
        Ok(())
    }

    /// Reads the whole log again. Records that were read before must be unchanged.
    fn read_again(&self, groups: &[Shared]) -> Result<()> {
        let consumer = consumer(&self.clients, "chaos-last")?;
        let mut list = TopicPartitionList::new();
        for partition in 0..PARTITIONS {
            list.add_partition_offset(TOPIC, partition as i32, Offset::Beginning)?;
        }
        consumer.assign(&list).context("assigning the partitions")?;
        let mut next = vec![0; self.ends.len()];
        let mut last_arrival = Instant::now();
        while next.iter().zip(&self.ends).any(|(next, end)| next < end) {
            if let Some(Ok(message)) = consumer.poll(Duration::from_millis(100)) {
                last_arrival = Instant::now();
                let partition = message.partition() as usize;
                if let Some(next) = next.get_mut(partition) {
                    *next = message.offset() + 1;
                }
                let checksum = crc32c::crc32c(message.payload().unwrap_or_default());
                groups.iter().for_each(|seen| seen.lock().note(partition, message.offset(), checksum));
            } else if last_arrival.elapsed() > TIMEOUT {
                let (seconds, ends) = (TIMEOUT.as_secs(), &self.ends);
                bail!("no records for {seconds} s while re-reading the log; at offsets {next:?} of {ends:?}");
            }
        }
        for seen in groups {
            let mut seen = seen.lock();
            for (partition, end) in self.ends.iter().enumerate() {
                let read = seen.records.get(partition).map_or(0, Vec::len);
                if read as i64 > *end {
                    seen.wrong(format!(
                        "{TOPIC}-{partition} ends at {end}, but was read up to {read} before"
                    ));
                }
            }
        }
        Ok(())
    }
}

fn consumer(clients: &ClientConfig, group: &str) -> Result<BaseConsumer> {
    clients
        .clone()
        .set("group.id", group)
        .set("enable.auto.commit", "false")
        .set("check.crcs", "true")
        .create()
        .context("creating the verification consumer")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the violations after one member has consumed these offsets of partition 0.
    fn wrong(committed: i64, given: &[(i64, u32)]) -> u64 {
        let seen = GroupHistory::new("g");
        let mut seen = seen.lock();
        seen.committed([(0, committed)]);
        let mut positions = Positions::new();
        given.iter().for_each(|(offset, checksum)| seen.given(&mut positions, 0, *offset, *checksum));
        seen.wrong
    }

    #[test]
    fn a_member_resumes_at_the_committed_offset_and_skips_nothing() {
        assert_eq!(wrong(5, &[(5, 1), (6, 2), (7, 3)]), 0);
        assert_eq!(wrong(5, &[(4, 1)]), 1, "a commit was lost");
        assert_eq!(wrong(0, &[(0, 1), (2, 2)]), 1, "one was skipped");
        assert_eq!(wrong(0, &[(0, 1), (0, 1)]), 1, "one came twice");
    }

    #[test]
    fn a_reread_record_must_be_unchanged() {
        let seen = GroupHistory::new("g");
        let mut seen = seen.lock();
        for checksum in [7, 7, 8] {
            seen.given(&mut Positions::new(), 0, 0, checksum);
        }
        assert_eq!((seen.read, seen.wrong), (1, 1));
        assert_eq!(seen.skipped(&[3]), 2);
    }
}
