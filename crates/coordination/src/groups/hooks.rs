//! What a group coordinator does beyond its state machine: background assignments, and following the topics.

use std::sync::Arc;

use chronik_coordinator::{Action, Event};

use super::{ConsumerGroups, Groups, modern};
use crate::coordinators::{CoordinatorHooks, Shard};

impl CoordinatorHooks for ConsumerGroups {
    fn carry_out(groups: &Arc<Groups>, shard: &Arc<Shard<Self>>, other: Action) {
        match other {
            Action::Assign(job) => {
                let (weak, shard, turn) =
                    (Arc::downgrade(groups), Arc::downgrade(shard), groups.kind.assignor.clone());
                groups.runtime.spawn(async move {
                    let _turn = turn.lock().await;
                    let computed = chronik_tasks::spawn_blocking(move || job.run()).await;
                    if let (Ok(computed), Some(groups), Some(shard)) =
                        (computed, weak.upgrade(), shard.upgrade())
                    {
                        shard.handle_event(&groups, Event::Assigned(Box::new(computed)));
                    }
                });
            }
            Action::MemberLeft(gone) => groups.kind.departures.record(&gone, groups.node.now_ms()),
            Action::LimitExceeded(exceeded) => groups.kind.limits.report(&exceeded, groups.node.now_ms()),
            // The shard executes these: see `todo`.
            Action::Reply { .. } | Action::Persist { .. } | Action::PersistInTransaction { .. } => {}
        }
    }

    /// Removes the offsets of topics that were deleted, whether or not they were created again, and clamps the synced
    /// offsets of promoted ones.
    fn on_loaded(groups: &Arc<Groups>, shard: &Arc<Shard<Self>>) {
        let topics: Vec<Arc<str>> = shard.inspect(|coordinator| coordinator.topics().cloned().collect());
        for topic in topics {
            if let Some(event) = modern::promotion(&groups.view().image, &topic) {
                shard.handle_event(groups, event);
            }
            let event = match groups.replicas.topics().by_name(&topic) {
                Some(current) => Event::TopicIdentified { topic, topic_id: current.id },
                None => Event::TopicDeleted { topic },
            };
            shard.handle_event(groups, event);
        }
    }

    /// Removes the offsets of a deleted topic.
    fn on_topic_deleted(groups: &Arc<Groups>, topic: &str) {
        for shard in groups.shards() {
            shard.handle_event(groups, Event::TopicDeleted { topic: topic.into() });
        }
    }
}
