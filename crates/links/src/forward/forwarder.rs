//! The produce handler's interface to forwarding.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use chronik_base::sync::Mutex;
use chronik_base::{BoxFuture, ErrorCode, TopicId, Uuid};
use chronik_log::PrincipalLookup;
use chronik_meta::Image;
use chronik_partitions::{AppendTime, Partition};
use chronik_records::BatchHeader;
use tokio::sync::watch;

use super::backlog::{SharedBacklog, note_failed};
use super::policy::{ForwardDeadline, ForwardPolicy, wait_limit_ms};
use super::result::{ForwardError, ForwardedWrite};
use super::sender::ForwardSender;
use crate::context::LinkContext;
use crate::mirror::Mirrors;
use crate::report::MirrorReport;

/// Forwards or rejects the writes to the mirror partitions that this node leads.
pub struct Forwarder {
    context: Arc<LinkContext>,
    mirrors: Arc<Mirrors>,
    policy: watch::Sender<Arc<ForwardPolicy>>,
    /// It spares ordinary requests the policy's lock.
    has_promotions: AtomicBool,
    by_link: Mutex<BTreeMap<Uuid, Arc<SharedBacklog>>>,
}

impl Forwarder {
    pub(crate) fn new(context: &Arc<LinkContext>, mirrors: &Arc<Mirrors>) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            mirrors: mirrors.clone(),
            policy: watch::Sender::new(Arc::default()),
            has_promotions: AtomicBool::new(false),
            by_link: Mutex::default(),
        })
    }

    fn policy(&self) -> Arc<ForwardPolicy> {
        self.policy.borrow().clone()
    }

    /// Applies an image, after the replicas have.
    pub(crate) fn follow(&self, image: &Arc<Image>) {
        let policy = self.policy().next(image, self.context.node.now_ms());
        self.has_promotions.store(policy.has_promotions(), Ordering::Relaxed);
        self.policy.send_replace(Arc::new(policy));
        self.by_link.lock().retain(|link, _| image.link_by_id(link).is_some());
    }

    /// Adds the outstanding writes to a report, and removes the forwarded ones from its direct writes.
    pub(crate) fn amend(&self, partition: &Partition, report: &mut MirrorReport) {
        let key = partition.key();
        let link = self.policy().image.linked_topic(&key.topic_id).map(|linked| linked.link);
        let Some(shared) = link.and_then(|link| self.by_link.lock().get(&link).cloned()) else { return };
        let backlog = shared.backlog.lock();
        let queue = backlog.queues.get(&key);
        report.is_forwarding = queue.is_some();
        if let Some(direct) = backlog.direct_writes.get(&key) {
            let is_sending = queue.is_some_and(|(_, queue)| queue.has_unknown_offsets());
            report.direct_write_age_ms = direct.age_ms(report, is_sending, self.context.node.now_ms());
        }
    }

    /// Returns whether any topic is being promoted.
    #[inline]
    pub fn has_promotions(&self) -> bool {
        self.has_promotions.load(Ordering::Relaxed)
    }

    /// Returns what a request for these topics awaits first, if one of them is being promoted. The wait ends with the
    /// promotion or its rollback, and at most 5 s after its start. `timeout_ms` is the request's.
    pub fn promotion_wait(&self, mut topics: Vec<TopicId>, timeout_ms: i32) -> Option<BoxFuture<()>> {
        let (current, now_ms) = (self.policy(), self.context.node.now_ms());
        topics.retain(|topic| current.promotion_wait_ms(topic, now_ms).is_some());
        let wait_ms = topics.iter().filter_map(|topic| current.promotion_wait_ms(topic, now_ms)).max()?;
        let timeout = tokio::time::sleep(Duration::from_millis(wait_ms.min(wait_limit_ms(timeout_ms))));
        let (node, mut policy) = (self.context.node.clone(), self.policy.subscribe());
        Some(Box::pin(async move {
            let has_ended = |policy: &Arc<ForwardPolicy>| {
                topics.iter().all(|topic| policy.promotion_wait_ms(topic, now_ms).is_none())
            };
            tokio::select! {
                biased;
                _ = async { policy.wait_for(has_ended).await.is_ok() } => {}
                () = node.closing() => {}
                () = timeout => {}
            }
        }))
    }

    /// Returns whether a topic is a mirror whose link copies schemas, so that one that is unknown here may still arrive.
    pub fn awaits_schemas(&self, topic: TopicId) -> bool {
        let image = self.context.metadata.image();
        let linked = image.linked_topic(&topic).filter(|linked| linked.state.follows_source());
        let link = linked.and_then(|linked| image.link_by_id(&linked.link));
        link.is_some_and(|link| link.settings.syncs_schemas && !link.stays_promoted)
    }

    /// Queues a validated batch, as the producer sent it, for the source. The order of the calls is the order there.
    /// `timeout_ms` is the request's. Must be called within a tokio runtime.
    ///
    /// # Errors
    /// The mirror is read-only for this producer, or cannot forward the batch now. Nothing was sent.
    pub fn forward(
        &self,
        partition: &Arc<Partition>,
        records: &Bytes,
        timeout_ms: i32,
        time: AppendTime,
        principal: PrincipalLookup<'_>,
    ) -> Result<ForwardedWrite, ForwardError> {
        let header = BatchHeader::parse(records)
            .map_err(|error| ForwardError::new(ErrorCode::CorruptMessage, error.to_string()))?;
        let link = self
            .admit(partition, &header, time)
            .inspect_err(|_| note_failed(partition, records, time.wall_ms))?;
        // A slice would retain its whole request, which is not accounted for once the client has disconnected.
        let records = Bytes::copy_from_slice(records);
        let shared = self.by_link.lock().entry(link).or_default().clone();
        let mut backlog = shared.backlog.lock();
        let deadline = ForwardDeadline::new(time.now_ms, timeout_ms);
        let write = backlog.add(partition, records, header, deadline, time, principal)?;
        let has_task = std::mem::replace(&mut backlog.has_task, true);
        drop(backlog);
        if has_task {
            shared.added.notify_one();
        } else {
            let sender = ForwardSender::new(&self.context, &self.mirrors, link);
            tokio::spawn(sender.run(shared.clone(), self.policy.subscribe()));
        }
        Ok(write)
    }

    /// Returns the id of the link that forwards a batch.
    fn admit(
        &self,
        partition: &Partition,
        header: &BatchHeader,
        time: AppendTime,
    ) -> Result<Uuid, ForwardError> {
        // Another node may lead the partition by now, and the topic may have been promoted.
        if time.is_isolated && partition.is_stalled(time.now_ms) {
            return Err(ForwardError::not_leader());
        }
        let (policy, key) = (self.policy(), partition.key());
        let link = policy.admit(key, header, time.now_ms)?.id;
        policy.may_send(key, self.mirrors.report(partition).as_ref())?;
        Ok(link)
    }
}
