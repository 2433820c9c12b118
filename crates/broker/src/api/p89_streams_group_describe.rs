//! StreamsGroupDescribe (89), versions 0 and 1: returns the topology, members and tasks of Streams groups.
//!
//! A group of another type gets `GROUP_ID_NOT_FOUND`, and one with topics that the client may not describe gets
//! `TOPIC_AUTHORIZATION_FAILED`. Duplicate groups are listed again, up to a limit.

use std::sync::Arc;

use chronik_access::ResourceKind;
use chronik_coordination::groups::{Groups, ModernResult};
use chronik_coordinator::{GroupError, GroupType, ModernOperation, ModernResponse};
use chronik_protocol::messages::streams_group_describe::{
    DescribedGroup, StreamsGroupDescribeRequest, StreamsGroupDescribeResponse,
};
use chronik_security::access::RequestContext;

use super::modern_groups::{describe, failure, may_see, wire_error};
use crate::call::Call;
use crate::outcome::Outcome;

pub(crate) fn handle(call: &Call<'_>, request: StreamsGroupDescribeRequest, groups: &Arc<Groups>) -> Outcome {
    let (operation, with_operations) = (
        ModernOperation::DescribeStreams { with_description: request.include_topology_description },
        request.include_authorized_operations,
    );
    let kind = (GroupType::Streams, operation);
    describe(call, groups, kind, request.group_ids, move |requester, results, repeated| {
        let groups = results.into_iter().map(|(group_id, result)| match visible(requester, result) {
            Ok(group) => DescribedGroup {
                authorized_operations: requester.operations(ResourceKind::Group, &group_id, with_operations),
                ..group
            },
            Err(error) => {
                let (error_code, error_message) = wire_error(error);
                DescribedGroup { group_id, error_code, error_message, ..DescribedGroup::default() }
            }
        });
        StreamsGroupDescribeResponse { groups: repeated.restore(groups.collect()), throttle_time_ms: 0 }
    })
}

fn visible(requester: RequestContext<'_>, result: ModernResult) -> Result<DescribedGroup, GroupError> {
    let Ok(ModernResponse::StreamsDescription(group)) = result else { return Err(failure(result)) };
    let subtopologies = group.topology.iter().flat_map(|topology| topology.subtopologies.iter().flatten());
    let topics = subtopologies.flat_map(|one| {
        let internal = one.repartition_source_topics.iter().chain(&one.state_changelog_topics);
        one.source_topics.iter().chain(&one.repartition_sink_topics).chain(internal.map(|topic| &topic.name))
    });
    may_see(requester, topics)?;
    Ok(*group)
}
