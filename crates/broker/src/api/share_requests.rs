//! Logic shared by ShareFetch and ShareAcknowledge: the session, acknowledgements and leader hints.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_access::{Operation, ResourceKind};
use chronik_base::{ErrorCode, NodeId, TopicId};
use chronik_coordination::shares::{PendingAcknowledgement, ShareGroups, ShareSession};
use chronik_coordinator::share_partition::{AcknowledgeType, RangeAcknowledgement};
use chronik_coordinator::{GroupError, GroupType};
use chronik_log::PartitionKey;
use chronik_protocol::Str;
use chronik_security::access::ConnectionContext;
use tokio::time::Instant;

use super::modern_groups::admit;
use crate::call::Call;
use crate::cluster::{Address, Cluster, LeaderHints};

/// The maximum length of a member id, which is that of a UUID.
const MEMBER_ID_MAX: usize = 36;
/// Chronik's own acknowledge types.
const RELEASE_AFTER: i8 = 100;
const UNDELIVERED: i8 = 101;

/// An acknowledgement batch: the first and the last offset, and one type for all or one for each.
pub(super) type AcknowledgedRange<'a> = (i64, i64, &'a [i8]);
/// The acknowledgements of a request, by partition.
pub(super) type Acknowledgements<T> = BTreeMap<PartitionKey, Result<T, GroupError>>;

pub(super) fn invalid(message: impl Into<String>) -> GroupError {
    GroupError::new(ErrorCode::InvalidRequest, message)
}

pub(super) fn check_member_id(id: &str) -> Result<(), GroupError> {
    if (1..=MEMBER_ID_MAX).contains(&id.len()) {
        Ok(())
    } else {
        Err(invalid(format!("MemberId must have 1 to {MEMBER_ID_MAX} characters.")))
    }
}

/// Authorizes the request, and returns its member.
pub(super) fn identify(
    call: &Call<'_>,
    shares: &ShareGroups,
    group: Option<&Str>,
    member: Option<&Str>,
) -> Result<ShareSession, GroupError> {
    let group = group.filter(|group| !group.is_empty()).ok_or_else(|| invalid("GroupId can't be empty."))?;
    admit(call, &shares.groups, GroupType::Share, Operation::Read, group)?;
    let member = member.map_or("", Str::as_str);
    check_member_id(member)?;
    Ok(ShareSession::new(group, member))
}

/// Returns true for a request on behalf of an HTTP client. It needs no session, and its locks outlive it.
pub(super) fn is_sessionless(call: &Call<'_>) -> bool {
    call.requester.connection().preauthorization().is_some()
}

/// Checks that the client may read a topic.
pub(super) fn may_read(call: &Call<'_>, shares: &ShareGroups, topic: TopicId) -> Result<(), ErrorCode> {
    let topic = shares.groups.replicas.topics().by_id(topic).ok_or(ErrorCode::UnknownTopicId)?;
    if call.requester.may(Operation::Read, ResourceKind::Topic, &topic.name) {
        Ok(())
    } else {
        Err(ErrorCode::TopicAuthorizationFailed)
    }
}

/// Applies a request's acknowledgements. Partitions without any are omitted.
pub(super) fn acknowledge<'a>(
    call: &Call<'_>,
    shares: &Arc<ShareGroups>,
    session: &ShareSession,
    partitions: impl Iterator<Item = (PartitionKey, AcknowledgedRange<'a>)>,
    (may_renew, delay_ms): (bool, i64),
) -> Acknowledgements<PendingAcknowledgement> {
    let type_of = |code| match code {
        RELEASE_AFTER if is_sessionless(call) => Some(AcknowledgeType::ReleaseAfter(delay_ms.max(0))),
        UNDELIVERED if is_sessionless(call) => Some(AcknowledgeType::Undelivered),
        _ => AcknowledgeType::from_code(code).filter(|action| may_renew || *action != AcknowledgeType::Renew),
    };
    let mut batches: BTreeMap<PartitionKey, Vec<AcknowledgedRange<'_>>> = BTreeMap::new();
    partitions.for_each(|(key, batch)| batches.entry(key).or_default().push(batch));
    let apply = |key: PartitionKey, batches: &[AcknowledgedRange<'_>]| {
        may_read(call, shares, key.topic_id)?;
        shares.acknowledge(session, key, &parse(batches, type_of)?)
    };
    batches.into_iter().map(|(key, batches)| (key, apply(key, &batches))).collect()
}

/// Waits until the acknowledgements are durable.
pub(super) async fn confirm(pending: Acknowledgements<PendingAcknowledgement>) -> Acknowledgements<()> {
    let (since, mut confirmed) = (Instant::now(), BTreeMap::new());
    for (key, pending) in pending {
        let result = match pending {
            Ok(pending) => pending.confirmed(since).await,
            Err(error) => Err(error),
        };
        confirmed.insert(key, result);
    }
    confirmed
}

/// Validates the batches of one partition, and joins consecutive offsets of one type.
fn parse(
    batches: &[AcknowledgedRange<'_>],
    type_of: impl Fn(i8) -> Option<AcknowledgeType>,
) -> Result<Vec<RangeAcknowledgement>, GroupError> {
    let mut ranges: Vec<RangeAcknowledgement> = Vec::new();
    for &(first, last, types) in batches {
        if first < 0
            || first > last
            || last == i64::MAX
            || ranges.last().is_some_and(|before| before.last >= first)
        {
            return Err(invalid(format!(
                "Acknowledged offsets must ascend without overlap, but a batch is {first} to {last}."
            )));
        }
        if types.len() != 1 && types.len() as u64 != last.abs_diff(first) + 1 {
            return Err(invalid(format!(
                "Offsets {first} to {last} need one acknowledge type, or one each, but have {}.",
                types.len()
            )));
        }
        for (offset, code) in (first..=last).zip(types) {
            let action = type_of(*code)
                .ok_or_else(|| invalid(format!("Acknowledge type {code} is not valid in this request.")))?;
            let last = if types.len() == 1 { last } else { offset };
            match ranges.last_mut() {
                Some(before) if before.action == action && before.last + 1 == offset => before.last = last,
                _ => ranges.push(RangeAcknowledgement { first: offset, last, action }),
            }
        }
    }
    Ok(ranges)
}

/// Returns the lock duration that a response reports, in milliseconds.
pub(super) fn lock_duration_ms(shares: &ShareGroups, session: &ShareSession) -> i32 {
    shares.groups.view().config(&session.group).share_record_lock_duration_ms
}

/// Returns the leader and its epoch for each of these partitions, or -1 if it is unknown, and the leaders' addresses
/// (KIP-951). An isolated node names none, and redirects the client with its next Metadata response.
pub(super) fn current_leaders(
    cluster: &Arc<Cluster>,
    connection: &ConnectionContext,
    keys: &[PartitionKey],
) -> (BTreeMap<PartitionKey, (NodeId, i32)>, Vec<Address>) {
    if keys.is_empty() {
        return Default::default();
    }
    let image = cluster.image();
    let mut hints = LeaderHints::new(cluster.gone_nodes(&image));
    let is_informed = !cluster.is_isolated();
    if !is_informed {
        connection.note_stale_leadership();
    }
    let leaders = keys.iter().map(|key| {
        let topic = image.topic_by_id(&key.topic_id).filter(|_| is_informed).map(|topic| &**topic);
        (*key, hints.leader(&image, topic, key.partition).unwrap_or((-1, -1)))
    });
    (leaders.collect(), hints.addresses(cluster, &image, connection))
}

/// Groups sorted partitions by topic.
pub(super) fn by_topic<T>(partitions: impl Iterator<Item = (PartitionKey, T)>) -> Vec<(TopicId, Vec<T>)> {
    let mut topics: Vec<(TopicId, Vec<T>)> = Vec::new();
    for (key, partition) in partitions {
        match topics.last_mut() {
            Some((id, partitions)) if *id == key.topic_id => partitions.push(partition),
            _ => topics.push((key.topic_id, vec![partition])),
        }
    }
    topics
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn consecutive_offsets_of_one_type_are_joined() {
        let ranges =
            parse(&[(0, 3, &[1, 1, 2, 1]), (4, 9, &[1]), (11, 11, &[1])], AcknowledgeType::from_code)
                .unwrap();
        let ranges: Vec<_> = ranges.iter().map(|range| (range.first, range.last, range.action)).collect();
        use AcknowledgeType::{Accept, Release};
        assert_eq!(ranges, [(0, 1, Accept), (2, 2, Release), (3, 9, Accept), (11, 11, Accept)]);
    }

    #[test]
    fn malformed_batches_are_rejected() {
        let cases: [&[AcknowledgedRange<'_>]; 8] = [
            &[(-1, 0, &[1])],
            &[(2, 1, &[1])],
            &[(0, i64::MAX, &[1])],
            &[(0, 1, &[1]), (1, 2, &[1])],
            &[(0, 2, &[1, 1])],
            &[(0, 0, &[])],
            &[(0, 0, &[5])],
            &[(0, 0, &[UNDELIVERED])],
        ];
        for batches in cases {
            assert_eq!(
                parse(batches, AcknowledgeType::from_code).unwrap_err().code,
                ErrorCode::InvalidRequest,
                "{batches:?}"
            );
        }
    }
}
