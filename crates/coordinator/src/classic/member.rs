//! One member of a group.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;

use crate::correlation::RequestId;
use crate::departure::{DepartureReason, MemberDeparture};
use crate::limits::{Charge, CoordinatorResource, UsageAccount};
use crate::records::MemberRecord;
use crate::request::JoinGroupRequest;
use crate::timers::TimerHandle;

/// The memory overhead of one of a member's protocols, excluding its name and metadata, in bytes.
const PROTOCOL_OVERHEAD: usize = 160;

/// A member of a group.
#[derive(Debug)]
pub(crate) struct Member {
    pub(crate) id: Arc<str>,
    pub(crate) instance_id: Option<Arc<str>>,
    pub(crate) client_id: Arc<str>,
    pub(crate) client_host: Arc<str>,
    pub(crate) session_timeout_ms: u64,
    pub(crate) rebalance_timeout_ms: u64,
    /// The supported protocols with their metadata, in order of preference.
    pub(crate) protocols: Vec<(Arc<str>, Bytes)>,
    /// Set with [`Member::assign`].
    pub(crate) assignment: Bytes,
    /// The member has never completed a rebalance, so its client cannot send heartbeats yet.
    pub(crate) is_new: bool,
    /// The JoinGroup request that is waiting for the rebalance to complete.
    pub(crate) join: Option<RequestId>,
    /// The SyncGroup request that is waiting for the leader's assignment.
    pub(crate) sync: Option<RequestId>,
    /// When the session expires. The timer may be set earlier: a heartbeat only updates this field, and a timer that
    /// fires too early is rearmed.
    pub(crate) session_deadline: u64,
    pub(crate) session_timer: Option<TimerHandle>,
    charge: Charge,
}

impl Member {
    /// Creates a member that joins for the first time.
    pub(crate) fn joining(id: Arc<str>, request: &JoinGroupRequest, account: &UsageAccount) -> Self {
        let mut member = Self {
            id,
            instance_id: request.group_instance_id.clone(),
            client_id: request.client_id.clone(),
            client_host: request.client_host.clone(),
            session_timeout_ms: 0,
            rebalance_timeout_ms: 0,
            protocols: Vec::new(),
            assignment: Bytes::new(),
            is_new: true,
            join: None,
            sync: None,
            session_deadline: 0,
            session_timer: None,
            charge: account.charge([CoordinatorResource::Members, CoordinatorResource::GroupBytes], [1, 0]),
        };
        member.update(request);
        member
    }

    /// Restores a member of a stable group from the log.
    pub(crate) fn loaded(record: MemberRecord, protocol: Arc<str>, account: &UsageAccount) -> Self {
        let session_timeout_ms = millis(record.session_timeout_ms);
        let mut member = Self {
            id: record.member_id,
            instance_id: record.group_instance_id,
            client_id: record.client_id,
            client_host: record.client_host,
            session_timeout_ms,
            rebalance_timeout_ms: match record.rebalance_timeout_ms {
                ..0 => session_timeout_ms,
                timeout => millis(timeout),
            },
            protocols: vec![(protocol, owned(&record.subscription))],
            assignment: owned(&record.assignment),
            is_new: false,
            join: None,
            sync: None,
            session_deadline: 0,
            session_timer: None,
            charge: account.charge([CoordinatorResource::Members, CoordinatorResource::GroupBytes], [1, 0]),
        };
        member.recharge();
        member
    }

    /// Replaces the member's assignment.
    pub(crate) fn assign(&mut self, assignment: Bytes) {
        self.assignment = assignment;
        self.recharge();
    }

    fn recharge(&mut self) {
        let instance_id = self.instance_id.as_deref().map_or(0, str::len);
        let names = self.id.len() + instance_id + self.client_id.len() + self.client_host.len();
        self.charge.set([1, names + protocol_bytes(&self.protocols) + self.assignment.len()]);
    }

    /// Updates the timeouts and protocols from a JoinGroup request.
    pub(crate) fn update(&mut self, request: &JoinGroupRequest) {
        self.session_timeout_ms = millis(request.session_timeout_ms);
        self.rebalance_timeout_ms = match request.rebalance_timeout_ms {
            ..0 => self.session_timeout_ms,
            timeout => millis(timeout),
        };
        // A protocol that is listed twice must count only once towards the members' common protocols.
        let mut seen = BTreeSet::new();
        self.protocols = request
            .protocols
            .iter()
            .filter(|(name, _)| seen.insert(name))
            .map(|(name, metadata)| (name.clone(), owned(metadata)))
            .collect();
        self.recharge();
    }

    /// Returns true if `protocols` equals the member's protocols.
    pub(crate) fn matches(&self, protocols: &[(Arc<str>, Bytes)]) -> bool {
        self.protocols == protocols
    }

    /// Returns the metadata that the member sent for a protocol.
    pub(crate) fn metadata(&self, protocol: &str) -> Bytes {
        self.protocols
            .iter()
            .find(|(name, _)| **name == *protocol)
            .map(|(_, metadata)| metadata.clone())
            .unwrap_or_default()
    }

    /// Returns the member's preferred protocol among the candidates.
    pub(crate) fn vote(&self, candidates: &BTreeSet<Arc<str>>) -> Option<Arc<str>> {
        self.protocols.iter().map(|(name, _)| name).find(|name| candidates.contains(*name)).cloned()
    }

    /// Returns the member's entry in the group metadata record.
    pub(crate) fn record(&self, protocol: &str, assignment: Bytes) -> MemberRecord {
        MemberRecord {
            member_id: self.id.clone(),
            group_instance_id: self.instance_id.clone(),
            client_id: self.client_id.clone(),
            client_host: self.client_host.clone(),
            rebalance_timeout_ms: i32::try_from(self.rebalance_timeout_ms).unwrap_or(i32::MAX),
            session_timeout_ms: i32::try_from(self.session_timeout_ms).unwrap_or(i32::MAX),
            subscription: self.metadata(protocol),
            assignment,
        }
    }
}

impl MemberDeparture {
    pub(crate) fn new(group: &Arc<str>, generation: i32, member: &Member, why: DepartureReason) -> Self {
        Self {
            group: group.clone(),
            member: member.id.clone(),
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            generation,
            why,
        }
    }
}

/// Returns the memory used by a member's protocols, in bytes.
pub(crate) fn protocol_bytes(protocols: &[(Arc<str>, Bytes)]) -> usize {
    protocols.iter().map(|(name, metadata)| name.len() + metadata.len() + PROTOCOL_OVERHEAD).sum()
}

/// Copies the bytes, so that the member does not keep the request's whole frame alive.
pub(crate) fn owned(bytes: &Bytes) -> Bytes {
    Bytes::copy_from_slice(bytes)
}

fn millis(timeout: i32) -> u64 {
    u64::try_from(timeout).unwrap_or(0)
}
