//! Decides whether a client may commit or fetch the offsets of a consumer or Streams group.

use chronik_base::ErrorCode;

use super::group::ModernGroup;
use super::member::ModernMember;
use crate::group_type::GroupType;
use crate::member_profile::WorkSource;
use crate::request::{OffsetCommitRequest, OffsetFetchRequest};

/// The first OffsetCommit version that has a member epoch.
const MEMBER_EPOCH_FROM: i16 = 9;

impl ModernGroup {
    /// Checks the sender of a commit. An earlier epoch is accepted for partitions that the member has held ever since
    /// (KIP-1251), because a commit can cross a heartbeat that raises the epoch.
    pub(crate) fn check_commit(
        &self,
        request: &OffsetCommitRequest,
        in_transaction: bool,
    ) -> Result<(), ErrorCode> {
        if self.group_type == GroupType::Share {
            return Err(ErrorCode::GroupIdNotFound);
        }
        let epoch = request.generation;
        let is_anonymous = epoch == -1 && request.member_id.is_empty() && request.group_instance_id.is_none();
        if (epoch < 0 && self.members.is_empty()) || (in_transaction && is_anonymous) {
            return Ok(());
        }
        let member = self.member(&request.member_id).map_err(|error| error.code)?;
        if !in_transaction && !member.is_classic() && request.api_version < MEMBER_EPOCH_FROM {
            return Err(ErrorCode::UnsupportedVersion);
        }
        let has_held_all = || {
            request.topics.iter().all(|topic| {
                let source = match &self.streams {
                    Some(streams) => streams.subtopology_of(&topic.topic).map(WorkSource::Active),
                    None => Some(WorkSource::Topic(topic.topic_id)),
                };
                topic.partitions.iter().all(|partition| {
                    let since =
                        source.clone().and_then(|source| member.held_since(&(source, partition.partition)));
                    since.is_some_and(|since| since <= epoch)
                })
            })
        };
        if epoch == member.epoch || (epoch < member.epoch && has_held_all()) {
            Ok(())
        } else {
            Err(stale(member))
        }
    }

    /// Checks the sender of an OffsetFetch request, if it names itself.
    pub(crate) fn check_fetch(&self, request: &OffsetFetchRequest) -> Result<(), ErrorCode> {
        let Some((id, epoch)) = request.member.as_ref().filter(|_| self.group_type != GroupType::Share)
        else {
            return Ok(());
        };
        let member = self.member(id).map_err(|error| error.code)?;
        if *epoch == member.epoch { Ok(()) } else { Err(stale(member)) }
    }
}

fn stale(member: &ModernMember) -> ErrorCode {
    if member.is_classic() { ErrorCode::IllegalGeneration } else { ErrorCode::StaleMemberEpoch }
}
