//! Submits the requests of consumer, share and Streams groups, and keeps the coordinators' view of the metadata current.

use std::sync::Arc;

use chronik_base::ErrorCode;
use chronik_context::BorrowingFuture;
use chronik_coordinator::{
    Event, GroupError, GroupRequest, GroupResponse, GroupType, MirroredLogEnd, ModernOperation,
    ModernRequest, ModernResponse, RequestSource,
};
use chronik_meta::{Image, TopicChange};

use super::{Groups, GroupsView};

/// The outcome of a [`ModernOperation`].
pub type ModernResult = Result<ModernResponse, GroupError>;

/// Wraps an operation for [`Groups::submit`].
pub fn modern_request(group_id: Arc<str>, operation: ModernOperation) -> (Arc<str>, GroupRequest) {
    (group_id.clone(), GroupRequest::Modern(Box::new(ModernRequest { group_id, operation })))
}

/// Unwraps the response to a [`modern_request`]. There is none if the node is shutting down.
pub fn modern_result(response: Option<GroupResponse>) -> ModernResult {
    match response {
        Some(GroupResponse::Modern(result)) => result.map(|response| *response),
        _ => Err(ErrorCode::NotCoordinator.into()),
    }
}

/// Returns the coordinators' event for a topic, if it is a promoted mirror.
pub(super) fn promotion(image: &Image, topic: &Arc<str>) -> Option<Event> {
    let linked = image.linked_topic(&image.topic(topic)?.id).filter(|linked| linked.state.is_promoted())?;
    let ends = linked.ends.iter().map(|(index, end)| {
        (*index, MirroredLogEnd { offset: end.local_end, has_stopped: linked.stopped.contains_key(index) })
    });
    Some(Event::MirrorPromoted { topic: topic.clone(), ends: Arc::new(ends.collect()) })
}

impl Groups {
    /// Returns the metadata and the settings that the coordinators have.
    pub fn view(&self) -> Arc<GroupsView> {
        self.kind.view.read().clone()
    }

    /// Passes a metadata change on to the coordinators.
    pub fn follow(self: &Arc<Self>, after: &Arc<Image>, changes: &[TopicChange]) {
        let Some(view) = self.view().next(after, changes, self.settings.now()).map(Arc::new) else { return };
        *self.kind.view.write() = view.clone();
        let changed = changes.iter().filter(|change| change.mirror_state_changed);
        let promotions: Vec<Event> =
            changed.filter_map(|change| promotion(after, &change.after.as_ref()?.name)).collect();
        for shard in self.shards() {
            shard.handle_event(self, Event::MetadataChanged(view.clone()));
            promotions.iter().for_each(|event| shard.handle_event(self, event.clone()));
        }
    }

    /// Checks that the cluster serves groups of this type. Its feature turns on only when every node supports it.
    pub fn check_enabled(&self, group_type: GroupType) -> Result<(), GroupError> {
        let feature = match group_type {
            GroupType::Classic => return Ok(()),
            GroupType::Consumer => "group.version",
            GroupType::Share => "share.version",
            GroupType::Streams => "streams.version",
        };
        if !self.metadata.is_loaded() {
            // A client that finds its protocol disabled does not retry.
            return Err(ErrorCode::NotCoordinator.into());
        }
        let protocols = &self.settings.fixed.group_coordinator_rebalance_protocols;
        let remedy = if self.metadata.image().feature(feature) == 0 {
            format!(
                "the feature {feature} is 0. Upgrade every node and run `chronik cluster upgrade finalize`, or raise it with kafka-features.sh"
            )
        } else if group_type == GroupType::Share || protocols.iter().any(|name| name == group_type.name()) {
            return Ok(());
        } else {
            format!("add {group_type} to group.coordinator.rebalance.protocols")
        };
        Err(GroupError::new(
            ErrorCode::UnsupportedVersion,
            format!("Groups of type {group_type} are turned off: {remedy}."),
        ))
    }

    /// Executes an operation on a group that this node coordinates.
    pub fn execute<'a>(
        self: &'a Arc<Self>,
        source: RequestSource,
        group_id: Arc<str>,
        operation: ModernOperation,
    ) -> BorrowingFuture<'a, ModernResult> {
        Box::pin(async move {
            let (group_id, request) = modern_request(group_id, operation);
            modern_result(self.submit_one(source, group_id, request).await)
        })
    }
}
