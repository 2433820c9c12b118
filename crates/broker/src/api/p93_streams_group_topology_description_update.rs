//! StreamsGroupTopologyDescriptionUpdate (93), version 0: stores the processors and stores of a Streams group's topology,
//! which StreamsGroupDescribe returns (KIP-1331).
//!
//! The description is stored with the group. Kafka needs a plugin for that.

use std::sync::Arc;

use chronik_access::Operation;
use chronik_coordination::groups::{Groups, ModernResult};
use chronik_coordinator::{GroupType, ModernOperation};
use chronik_protocol::messages::streams_group_topology_description_update::{
    StreamsGroupTopologyDescriptionUpdateRequest, StreamsGroupTopologyDescriptionUpdateResponse,
};

use super::modern_groups::{admit, forward_one, wire_error};
use crate::call::Call;
use crate::outcome::Outcome;

pub(crate) fn handle(
    call: &Call<'_>,
    request: StreamsGroupTopologyDescriptionUpdateRequest,
    groups: &Arc<Groups>,
) -> Outcome {
    let group = request.group_id.clone();
    match admit(call, groups, GroupType::Streams, Operation::Read, &group) {
        Ok(()) => forward_one(
            call,
            groups,
            &group,
            ModernOperation::StoreTopologyDescription(request),
            build_response,
        ),
        Err(error) => call.ready(&build_response(Err(error))),
    }
}

fn build_response(result: ModernResult) -> StreamsGroupTopologyDescriptionUpdateResponse {
    let (error_code, error_message) = result.err().map(wire_error).unwrap_or_default();
    StreamsGroupTopologyDescriptionUpdateResponse { error_code, error_message, throttle_time_ms: 0 }
}
