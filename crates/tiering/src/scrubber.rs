//! Finds the partitions whose remote records are unreadable, from failed reads and from samples.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::sync::Mutex;
use chronik_base::{Backoff, TopicId, random};
use chronik_meta::{Image, RemoteLog};
use chronik_remote::{PartitionPrefix, verify_segments};

use crate::context::TieringContext;
use crate::store::TieredStore;

const INTERVAL: Duration = Duration::from_millis(500);
/// How often a random segment's index is read.
const SAMPLE_MS: u64 = 10_000;
/// The delay between the checks of an unreadable segment doubles up to this.
const RECHECK_BACKOFF: Backoff = Backoff::from_millis(1_000, 30_000);

type PartitionId = (TopicId, i32);

#[derive(Default)]
struct SuspectOffset {
    offset: i64,
    /// Set once a check has confirmed the failure.
    error: Option<String>,
    check_at_ms: u64,
    failures: u32,
}

#[derive(Default)]
pub(crate) struct RemoteScrubber(Mutex<BTreeMap<PartitionId, SuspectOffset>>);

/// Returns a partition's remote log, if that has `offset`.
fn log_with(image: &Image, (topic, index): PartitionId, offset: i64) -> Option<RemoteLog> {
    image
        .topic_by_id(&topic)
        .and(image.remote_log(topic, index))
        .filter(|log| (log.start..log.end).contains(&offset))
}

impl RemoteScrubber {
    /// Returns the number of partitions with unreadable records, and describes the first.
    pub(crate) fn findings(&self, image: &Image) -> (usize, Option<String>) {
        let suspects = self.0.lock();
        let mut all = suspects.iter().filter_map(|(id, suspect)| {
            log_with(image, *id, suspect.offset)?;
            Some((&image.topic_by_id(&id.0)?.name, id.1, suspect.offset, suspect.error.as_ref()?))
        });
        let first = all.next().map(|(topic, index, offset, error)| {
            format!("{topic}-{index} is unreadable at offset {offset}: {error}; see `chronik storage verify --read-records`")
        });
        (all.count() + usize::from(first.is_some()), first)
    }

    pub(crate) async fn run(&self, context: &Arc<TieringContext>, store: &TieredStore) {
        let mut sample_at_ms = SAMPLE_MS;
        loop {
            tokio::time::sleep(INTERVAL).await;
            store.check_directory().await;
            let now_ms = context.node.now_ms();
            if now_ms >= sample_at_ms {
                sample_at_ms = now_ms + SAMPLE_MS;
                if let Some((id, offset)) = sample(context)
                    && check(context, store, id, (offset, false)).await.is_some()
                {
                    self.0.lock().entry(id).or_insert(SuspectOffset { offset, ..SuspectOffset::default() });
                }
            }
            for (id, offset) in store.reader.take_failures() {
                self.0.lock().entry(id).or_insert(SuspectOffset { offset, ..SuspectOffset::default() });
            }
            let due = Vec::from_iter(
                self.0
                    .lock()
                    .iter()
                    .filter(|(_, one)| one.check_at_ms <= now_ms)
                    .map(|(id, one)| (*id, one.offset)),
            );
            for (id, offset) in due {
                let error = check(context, store, id, (offset, true)).await;
                let mut suspects = self.0.lock();
                let (Some(before), Some(error)) = (suspects.remove(&id), error) else { continue };
                if before.error.is_none() && suspects.values().all(|other| other.error.is_none()) {
                    tracing::warn!(%error, "remote records are unreadable");
                }
                let mut backoff = RECHECK_BACKOFF.after(before.failures);
                let check_at_ms = context.node.now_ms() + backoff.on_failure_ms();
                let failures = backoff.failures();
                suspects.insert(id, SuspectOffset { offset, error: Some(error), check_at_ms, failures });
            }
        }
    }
}

/// Picks an offset of a partition that this node leads. Another cluster deletes its oldest objects first.
fn sample(context: &TieringContext) -> Option<(PartitionId, i64)> {
    let image = context.metadata.image();
    let is_led = |(topic, index): &PartitionId| {
        image
            .topic_by_id(topic)
            .and_then(|topic| topic.partitions.get(*index))
            .is_some_and(|partition| partition.leader == context.node.id)
    };
    let led = || image.remote_logs().filter(|(id, log)| log.start < log.end && is_led(id));
    let (id, log) = led().nth((random::u64() as usize).checked_rem(led().count())?)?;
    let is_oldest = log.inherited_end > 0 && random::u64().is_multiple_of(2);
    Some((id, log.start + if is_oldest { 0 } else { (random::u64() % log.end.abs_diff(log.start)) as i64 }))
}

/// Returns why the segment with this offset is unreadable, if it is.
async fn check(
    context: &TieringContext,
    store: &TieredStore,
    id: PartitionId,
    (offset, reads_records): (i64, bool),
) -> Option<String> {
    let image = context.metadata.image();
    let log = RemoteLog { end: offset + 1, ..log_with(&image, id, offset)? };
    let prefix = PartitionPrefix::new(image.cluster_id(), id.0, id.1);
    let checked = verify_segments(&store.objects(), prefix, &log, (offset, reads_records)).await;
    checked
        .map_or_else(Some, |mut checked| checked.damaged.pop().map(|(.., error)| error))
        .map(|error| error.to_string())
}
