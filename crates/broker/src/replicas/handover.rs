//! The leader's side of a follower's truncation: it hands the partition over if it may have lost committed records.
//! [`chronik_replica::Leader::on_truncation_request`] decides.

use std::sync::Arc;

use bytes::Bytes;
use chronik_base::NodeId;
use chronik_meta::{Command, PartitionChange};
use chronik_replica::{TruncationRequest, TruncationVerdict};

use super::eligibility::state_of;
use super::partition::Partition;
use super::role::{ReplicaRole, RoleState};
use super::{Replicas, wire};

impl Replicas {
    /// Responds to a follower's [`CHECK_TRUNCATIONS`](crate::node_calls::CHECK_TRUNCATIONS).
    pub(crate) async fn check_truncations(
        self: Arc<Self>,
        from: NodeId,
        payload: Bytes,
    ) -> Result<Bytes, String> {
        let requests = wire::decode_truncations(payload).map_err(|error| error.to_string())?;
        let (image, now_ms) = (self.metadata.image(), self.node.now_ms());
        let may_lead = image.broker(from).is_some_and(|broker| broker.may_lead());
        let (mut verdicts, mut elections) = (Vec::new(), Vec::new());
        for (key, request) in requests {
            let Some((partition, state)) = self.hosted(key).zip(state_of(&image, key)) else {
                verdicts.push(TruncationVerdict::Retry);
                continue;
            };
            let verdict = partition.check_truncation(state, from, request, may_lead, now_ms);
            if verdict == TruncationVerdict::HandOver {
                let change = PartitionChange::hand_over(key.topic_id, key.partition, state, from);
                elections.push(Command::ChangePartition(change));
                // A tick resumes the commits if the election fails.
                self.waits.add(&partition);
            }
            verdicts.push(verdict);
        }
        let partitions = self.commit_elections(elections).await;
        if partitions > 0 {
            tracing::info!(
                partitions,
                leader = from,
                "handed partitions over to a replica with a longer log"
            );
        }
        Ok(wire::encode_verdicts(&verdicts))
    }
}

impl Partition {
    /// `metadata` is the state on which an election would be based.
    fn check_truncation(
        &self,
        metadata: &chronik_meta::Partition,
        follower: NodeId,
        request: TruncationRequest,
        may_lead: bool,
        now_ms: u64,
    ) -> TruncationVerdict {
        match &mut *self.role.lock() {
            RoleState { role: ReplicaRole::Leader(leader), unconfirmed_end, .. } => {
                let may_lead = may_lead && leader.partition_epoch() == metadata.partition_epoch;
                leader.on_truncation_request(follower, request, *unconfirmed_end, may_lead, now_ms)
            }
            _ => TruncationVerdict::Retry,
        }
    }
}
