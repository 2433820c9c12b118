//! Incremental fetch sessions (KIP-227): cache a consumer's partitions, so that it need not resend them.

use std::collections::HashMap;
use std::sync::Arc;

use chronik_base::sync::Mutex;
use chronik_base::{ErrorCode, TopicId};
use chronik_protocol::Str;

/// The epoch of a request that uses no session, or closes the one it names.
pub(crate) const FINAL_EPOCH: i32 = -1;
/// The epoch of a request that creates a session.
pub(crate) const INITIAL_EPOCH: i32 = 0;
/// A session that is idle for this long may be evicted for a new one.
const EVICTION_MS: u64 = 120_000;
/// The memory limit for all sessions, in bytes. Sessions also hold partitions that do not exist.
const CACHE_BYTES: usize = 128 << 20;
/// The memory of one partition in a session, in bytes, without its topic's name.
const PARTITION_BYTES: usize = 256;

/// A topic as the request identified it: by name up to version 12, by id from version 13.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) enum TopicRef {
    Name(Str),
    Id(TopicId),
}

/// A partition of a [`TopicRef`].
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct PartitionRef {
    pub(crate) topic: TopicRef,
    pub(crate) partition: i32,
}

/// The fetch parameters of one partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct FetchParams {
    pub(crate) fetch_offset: i64,
    pub(crate) max_bytes: i32,
    pub(crate) current_leader_epoch: i32,
    pub(crate) last_fetched_epoch: i32,
}

/// One partition of a session.
#[derive(Clone, Debug)]
pub(crate) struct SessionPartition {
    pub(crate) partition: PartitionRef,
    pub(crate) params: FetchParams,
    /// The state last sent to the client. Only changes are sent again.
    pub(crate) sent: Option<SentPartitionState>,
}

/// The fields of a partition's response that are resent only when they change.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct SentPartitionState {
    pub(crate) high_watermark: i64,
    pub(crate) log_start_offset: i64,
}

/// The partitions of one session, in serving order.
#[derive(Debug, Default)]
pub(crate) struct FetchSession {
    partitions: Vec<SessionPartition>,
    positions: HashMap<PartitionRef, usize>,
    /// Whether the session outlives the request that created it.
    is_lasting: bool,
}

impl FetchSession {
    /// Creates a session that spans requests.
    pub(crate) fn lasting() -> Self {
        Self { is_lasting: true, ..Self::default() }
    }

    /// Returns all partitions in serving order.
    pub(crate) fn partitions(&self) -> &[SessionPartition] {
        &self.partitions
    }

    /// Adds partitions or updates their fetch parameters.
    pub(crate) fn update(&mut self, params: impl IntoIterator<Item = (PartitionRef, FetchParams)>) {
        for (partition, params) in params {
            match self.positions.get(&partition).and_then(|&at| self.partitions.get_mut(at)) {
                Some(known) => known.params = params,
                None => {
                    let partition = if self.is_lasting { self.detached(&partition) } else { partition };
                    self.positions.insert(partition.clone(), self.partitions.len());
                    self.partitions.push(SessionPartition { partition, params, sent: None });
                }
            }
        }
    }

    /// Copies a partition reference so that it does not retain the request's buffer. Consecutive partitions of a topic
    /// share its name.
    fn detached(&self, partition: &PartitionRef) -> PartitionRef {
        let topic = match (&partition.topic, self.partitions.last()) {
            (topic, Some(last)) if last.partition.topic == *topic => last.partition.topic.clone(),
            (TopicRef::Name(name), _) => TopicRef::Name(name.detached()),
            (TopicRef::Id(id), _) => TopicRef::Id(*id),
        };
        PartitionRef { topic, partition: partition.partition }
    }

    /// Removes partitions.
    pub(crate) fn forget(&mut self, forgotten: impl IntoIterator<Item = PartitionRef>) {
        let mut any = false;
        for partition in forgotten {
            any |= self.positions.remove(&partition).is_some();
        }
        if any {
            self.partitions.retain(|known| self.positions.contains_key(&known.partition));
            self.partitions.shrink_to(2 * self.partitions.len());
            self.positions.shrink_to(2 * self.partitions.len());
            self.renumber();
        }
    }

    /// Estimates the session's memory in bytes.
    fn bytes(&self) -> usize {
        let name = |known: &SessionPartition| match &known.partition.topic {
            TopicRef::Name(name) => name.as_bytes().len(),
            TopicRef::Id(_) => 0,
        };
        self.partitions.iter().map(|known| PARTITION_BYTES + name(known)).sum()
    }

    /// Records the state sent to the client for each partition in order, and whether it returned data. Those move to the
    /// end, so that a busy partition does not starve the others.
    pub(crate) fn record_sent(&mut self, sent: impl IntoIterator<Item = (SentPartitionState, bool)>) {
        let mut moved = vec![false; self.partitions.len()];
        for ((known, moved), (now, with_data)) in self.partitions.iter_mut().zip(&mut moved).zip(sent) {
            (known.sent, *moved) = (Some(now), with_data);
        }
        if moved.is_sorted() || !self.is_lasting {
            return;
        }
        let (back, front): (Vec<_>, Vec<_>) =
            std::mem::take(&mut self.partitions).into_iter().zip(moved).partition(|(_, moved)| *moved);
        self.partitions = front.into_iter().chain(back).map(|(partition, _)| partition).collect();
        self.renumber();
    }

    fn renumber(&mut self) {
        for (at, known) in self.partitions.iter().enumerate() {
            if let Some(position) = self.positions.get_mut(&known.partition) {
                *position = at;
            }
        }
    }
}

#[derive(Debug)]
struct SessionSlot {
    session: Arc<Mutex<FetchSession>>,
    next_epoch: i32,
    last_used_ms: u64,
    by_id: bool,
    /// [`FetchSession::bytes`] when its partitions last changed.
    bytes: usize,
}

/// All sessions of the node.
#[derive(Debug)]
pub(crate) struct SessionCache {
    slots: usize,
    open: Mutex<OpenSessions>,
}

#[derive(Debug, Default)]
struct OpenSessions {
    sessions: HashMap<i32, SessionSlot>,
    /// The sum of the slots' bytes.
    bytes: usize,
}

impl OpenSessions {
    fn remove(&mut self, id: i32) -> Option<SessionSlot> {
        self.sessions.remove(&id).inspect(|slot| self.bytes -= slot.bytes)
    }

    /// Evicts idle sessions until one more of `bytes` fits. Returns false if that is impossible.
    fn make_room(&mut self, slots: usize, bytes: usize, now_ms: u64) -> bool {
        while self.sessions.len() >= slots || self.bytes + bytes > CACHE_BYTES {
            let oldest = self.sessions.iter().min_by_key(|(_, slot)| slot.last_used_ms);
            match oldest.map(|(&id, slot)| (id, now_ms.saturating_sub(slot.last_used_ms))) {
                Some((id, unused_ms)) if unused_ms >= EVICTION_MS => self.remove(id),
                _ => return false,
            };
        }
        true
    }
}

impl SessionCache {
    /// Creates a cache for `slots` sessions (`max.incremental.fetch.session.cache.slots`).
    pub(crate) fn new(slots: usize) -> Self {
        Self { slots, open: Mutex::default() }
    }

    /// Caches a new session, evicting an idle one if necessary. If there is no room, returns the session, and the fetch
    /// proceeds without one.
    pub(crate) fn open(
        &self,
        session: FetchSession,
        by_id: bool,
        now_ms: u64,
    ) -> Result<(i32, Arc<Mutex<FetchSession>>), FetchSession> {
        let bytes = session.bytes();
        let mut open = self.open.lock();
        if !open.make_room(self.slots, bytes, now_ms) {
            return Err(session);
        }
        let id = loop {
            let id = (chronik_base::random::u64() & 0x7fff_ffff) as i32;
            if id != 0 && !open.sessions.contains_key(&id) {
                break id;
            }
        };
        let session = Arc::new(Mutex::new(session));
        open.bytes += bytes;
        open.sessions.insert(
            id,
            SessionSlot { session: session.clone(), next_epoch: 1, last_used_ms: now_ms, by_id, bytes },
        );
        Ok((id, session))
    }

    /// Returns the session that an incremental request continues.
    pub(crate) fn resume(
        &self,
        id: i32,
        epoch: i32,
        by_id: bool,
        now_ms: u64,
    ) -> Result<Arc<Mutex<FetchSession>>, ErrorCode> {
        let mut open = self.open.lock();
        let slot = open.sessions.get_mut(&id).ok_or(ErrorCode::FetchSessionIdNotFound)?;
        if slot.next_epoch != epoch {
            return Err(ErrorCode::InvalidFetchSessionEpoch);
        }
        if slot.by_id != by_id {
            return Err(ErrorCode::FetchSessionTopicIdError);
        }
        slot.next_epoch = if epoch == i32::MAX { 1 } else { epoch + 1 };
        slot.last_used_ms = now_ms;
        Ok(slot.session.clone())
    }

    /// Accounts for a session whose partitions have changed. One that no longer fits is evicted, and its client
    /// falls back to full fetches.
    pub(crate) fn resize(&self, id: i32, session: &FetchSession, now_ms: u64) -> Result<(), ErrorCode> {
        let bytes = session.bytes();
        let mut open = self.open.lock();
        match open.remove(id) {
            Some(slot) if open.make_room(self.slots, bytes, now_ms) => {
                open.bytes += bytes;
                open.sessions.insert(id, SessionSlot { bytes, ..slot });
                Ok(())
            }
            _ => Err(ErrorCode::FetchSessionIdNotFound),
        }
    }

    /// Closes a session.
    pub(crate) fn close(&self, id: i32) {
        self.open.lock().remove(id);
    }

    /// Returns the number of sessions.
    pub(crate) fn len(&self) -> usize {
        self.open.lock().sessions.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reference(name: &'static str, partition: i32) -> PartitionRef {
        PartitionRef { topic: TopicRef::Name(Str::from(name)), partition }
    }

    const PARAMS: FetchParams =
        FetchParams { fetch_offset: 0, max_bytes: 100, current_leader_epoch: -1, last_fetched_epoch: -1 };

    fn order(session: &FetchSession) -> Vec<i32> {
        session.partitions().iter().map(|known| known.partition.partition).collect()
    }

    #[test]
    fn partitions_that_got_data_go_to_the_end() {
        let mut session = FetchSession::lasting();
        session.update((0..4).map(|p| (reference("t", p), PARAMS)));
        let sent = SentPartitionState { high_watermark: 1, log_start_offset: 0 };
        session.record_sent([true, false, false, false].map(|with_data| (sent, with_data)));
        assert_eq!(order(&session), [1, 2, 3, 0]);
        session.forget([reference("t", 2)]);
        assert_eq!(order(&session), [1, 3, 0]);
        session.update([(reference("t", 0), FetchParams { fetch_offset: 7, ..PARAMS })]);
        assert_eq!(session.partitions()[2].params.fetch_offset, 7);
        assert_eq!(session.partitions()[2].sent, Some(sent));
    }

    #[test]
    fn a_session_does_not_keep_the_requests_that_named_its_topics() {
        let (a, b) = (Str::from("a"), Str::from("b"));
        let named = |name: &Str, partition| PartitionRef { topic: TopicRef::Name(name.clone()), partition };
        let mut session = FetchSession::lasting();
        session.update([(named(&a, 0), PARAMS), (named(&a, 1), PARAMS)]);
        session.update([(named(&b, 0), PARAMS), (named(&a, 0), PARAMS)]);
        let kept = session.partitions().iter().map(|known| &known.partition);
        let kept = kept.chain(session.positions.keys());
        let places = kept.map(|partition| match &partition.topic {
            TopicRef::Name(name) => name.as_bytes().as_ptr(),
            TopicRef::Id(_) => panic!("an id"),
        });
        let places: std::collections::BTreeSet<_> = places.collect();
        assert_eq!(places.len(), 2, "a copy for each topic");
        assert!(!places.contains(&a.as_bytes().as_ptr()) && !places.contains(&b.as_bytes().as_ptr()));
    }

    #[test]
    fn epochs_follow_one_another() {
        let cache = SessionCache::new(2);
        let (id, _) = cache.open(FetchSession::default(), true, 0).unwrap();
        assert!(cache.resume(id, 1, true, 0).is_ok());
        assert_eq!(cache.resume(id, 1, true, 0).unwrap_err(), ErrorCode::InvalidFetchSessionEpoch);
        assert_eq!(cache.resume(id, 2, false, 0).unwrap_err(), ErrorCode::FetchSessionTopicIdError);
        assert!(cache.resume(id, 2, true, 0).is_ok());
        cache.close(id);
        assert_eq!(cache.resume(id, 3, true, 0).unwrap_err(), ErrorCode::FetchSessionIdNotFound);
    }

    #[test]
    fn sessions_share_a_memory_limit() {
        // Each partition takes a little over a quarter of the limit.
        let topic = TopicRef::Name(Str::from("t".repeat(CACHE_BYTES / 4)));
        let of = |count: i32| {
            let partition = |partition| SessionPartition {
                partition: PartitionRef { topic: topic.clone(), partition },
                params: PARAMS,
                sent: None,
            };
            FetchSession { partitions: (0..count).map(partition).collect(), ..FetchSession::default() }
        };
        let cache = SessionCache::new(10);
        let (first, _) = cache.open(of(2), false, 0).unwrap();
        assert!(cache.open(of(2), false, 0).is_err());
        assert_eq!(cache.resize(first, &of(1), 0), Ok(()));
        let (second, _) = cache.open(of(2), false, 0).unwrap();
        assert_eq!(cache.resize(first, &of(2), 0), Err(ErrorCode::FetchSessionIdNotFound));
        assert_eq!(cache.len(), 1);
        let (third, _) = cache.open(of(3), false, EVICTION_MS).unwrap();
        assert_eq!(cache.resume(second, 1, false, 0).unwrap_err(), ErrorCode::FetchSessionIdNotFound);
        cache.close(third);
        assert_eq!(cache.open.lock().bytes, 0);
    }

    #[test]
    fn a_full_cache_evicts_only_what_is_unused() {
        let cache = SessionCache::new(1);
        let (first, _) = cache.open(FetchSession::default(), true, 0).unwrap();
        assert!(cache.open(FetchSession::default(), true, EVICTION_MS - 1).is_err());
        let (second, _) = cache.open(FetchSession::default(), true, EVICTION_MS).unwrap();
        assert_ne!(first, second);
        assert_eq!(cache.len(), 1);
    }
}
