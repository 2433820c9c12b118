//! Applies a member's acknowledgements, and waits until they are durable.

use std::sync::Arc;

use chronik_base::ErrorCode;
use chronik_coordinator::GroupError;
use chronik_coordinator::share_partition::{AcknowledgeType, RangeAcknowledgement};
use chronik_log::PartitionKey;
use tokio::time::Instant;

use super::{LedSharePartition, ShareGroups, ShareSession};

/// Acknowledgements that took effect in memory.
pub struct PendingAcknowledgement(Arc<LedSharePartition>, u64);

impl PendingAcknowledgement {
    /// Waits until they are durable. `since` is when the request started to wait for the coordinator.
    pub async fn confirmed(self, since: Instant) -> Result<(), GroupError> {
        self.0.stored(self.1, since).await.map_err(|code| match code {
            ErrorCode::FencedStateEpoch => {
                GroupError::new(ErrorCode::InvalidRecordState, "The group's offsets were reset or deleted.")
            }
            ErrorCode::RequestTimedOut => GroupError::new(
                code,
                "The group coordinator did not store the acknowledgements in time: the records may be delivered again.",
            ),
            code => code.into(),
        })
    }
}

impl ShareGroups {
    /// Applies a member's acknowledgements in one partition.
    pub fn acknowledge(
        self: &Arc<Self>,
        session: &ShareSession,
        key: PartitionKey,
        acknowledgements: &[RangeAcknowledgement],
    ) -> Result<PendingAcknowledgement, GroupError> {
        let topic = self.groups.replicas.topics().by_id(key.topic_id).ok_or(ErrorCode::UnknownTopicId)?;
        let epoch = topic.led(key.partition)?.leader_epoch();
        let not_held = |message| GroupError::new(ErrorCode::InvalidRecordState, message);
        let unknown = || {
            not_held(
                "The member holds no records of this partition: its leader changed, or the locks expired.",
            )
        };
        let led =
            self.loaded(&session.group, key).filter(|led| led.leader_epoch == epoch).ok_or_else(unknown)?;
        let now_ms = self.groups.node.now_ms();
        let changed = led.change(|loaded| {
            self.refresh_config(&led, loaded);
            let renews = acknowledgements.iter().any(|one| one.action == AcknowledgeType::Renew);
            if renews && !loaded.config.share_renew_acknowledge_enable {
                return Err(not_held(
                    "Locks cannot be renewed: the group's share.renew.acknowledge.enable is false.",
                ));
            }
            let delays = acknowledgements.iter().any(|one| matches!(one.action, AcknowledgeType::ReleaseAfter(1..)));
if delays && !loaded.machine.rules.has_pages {
  let message = "Delays need a later data format: upgrade every node, and run `chronik cluster upgrade finalize`.";
  return Err(GroupError::new(ErrorCode::InvalidRequest, message));
}
loaded.machine.acknowledge(&session.member, acknowledgements, now_ms)
        });
        let (result, revision) = changed.ok_or_else(unknown)?;
        result?;
        self.end_pause(session, false);
        let [accepted, released, rejected, renewed] = &self.counters.acknowledged;
        for one in acknowledgements {
            let count = match one.action {
                AcknowledgeType::Gap | AcknowledgeType::Undelivered => continue,
                AcknowledgeType::Accept => accepted,
                AcknowledgeType::Release | AcknowledgeType::ReleaseAfter(_) => released,
                AcknowledgeType::Reject => rejected,
                AcknowledgeType::Renew => renewed,
            };
            count.inc_by(one.last.abs_diff(one.first) + 1);
        }
        Ok(PendingAcknowledgement(led, revision))
    }
}
