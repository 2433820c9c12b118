//! Lists the source's groups, and routes queries to their coordinators.

use std::collections::BTreeMap;

use chronik_base::{ErrorCode, NodeId};
use chronik_protocol::Str;
use chronik_protocol::messages::find_coordinator::{FindCoordinatorRequest, FindCoordinatorResponse};
use chronik_protocol::messages::list_groups::{ListGroupsRequest, ListGroupsResponse, ListedGroup};

use super::batches::{BatchQuery, ENTRY_BYTES, ItemRoutes, QueryBatch};
use super::cluster::Source;
use super::error::{ByName, SourceError, SourceResult, printable};

/// The first version of FindCoordinator with several keys (KIP-699).
const BATCHED_VERSION: i16 = 4;

const GROUP_KEY: i8 = 0;

/// A longer id would be truncated in a request, and so name another group.
const GROUP_ID_BYTES_MAX: usize = i16::MAX as usize;

/// The groups of the source's live brokers that the link's principal may describe.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SourceGroupList {
    /// The groups by id.
    pub groups: BTreeMap<String, SourceGroupListing>,
    /// The error of each broker whose groups are missing.
    pub failures: Vec<SourceError>,
}

/// A listed group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SourceGroupListing {
    /// Such as `consumer`, `streams`, `share` or `connect`; empty for a group that only commits offsets.
    pub protocol_type: String,
    /// The group's state, from Kafka 2.6 on.
    pub state: Option<String>,
}

impl Source {
    /// Lists the groups of every broker.
    ///
    /// # Errors
    /// Fails if the brokers cannot be listed.
    pub async fn list_groups(&self) -> SourceResult<SourceGroupList> {
        let brokers = self.metadata(Some(&[])).await?.brokers;
        let routes: ItemRoutes<NodeId> = brokers.into_keys().map(|id| (id, Ok(Some(id)))).collect();
        let by_broker = self.query(&ListGroupsQuery, routes).await;
        let (mut list, mut coordinators) = (SourceGroupList::default(), BTreeMap::new());
        for (broker, groups) in by_broker {
            match groups {
                Ok(groups) => {
                    coordinators.extend(groups.keys().map(|group| (group.clone(), broker)));
                    list.groups.extend(groups);
                }
                Err(error) => list.failures.push(error),
            }
        }
        // This saves a lookup for each group, and forgets deleted groups.
        *self.coordinators().lock() = coordinators;
        Ok(list)
    }

    /// Returns the groups that the link's principal may not describe. They need not exist, and are not created.
    pub(crate) async fn denied_groups(&self, groups: Vec<String>) -> SourceResult<Vec<String>> {
        let routes: ItemRoutes<String> = groups.into_iter().map(|group| (group, Ok(None))).collect();
        let mut denied = Vec::new();
        for (group, coordinator) in self.query(&FindCoordinatorQuery, routes).await {
            let Err(error) = coordinator else { continue };
            match error.code() {
                Some(ErrorCode::GroupAuthorizationFailed) => denied.push(group),
                // A broker authorizes the request before it looks for the coordinator.
                Some(_) => {}
                None => return Err(error),
            }
        }
        Ok(denied)
    }

    /// Runs a query at the coordinators of the groups.
    pub(super) async fn query_groups<Q: BatchQuery<Key = String>>(
        &self,
        query: &Q,
        groups: Vec<String>,
    ) -> ByName<Q::Value> {
        let (mut routes, unknown) = self.cached_routes(groups);
        let found = self.query(&FindCoordinatorQuery, unknown).await;
        for (group, coordinator) in found {
            if let Ok(broker) = &coordinator {
                self.coordinators().lock().insert(group.clone(), *broker);
            }
            routes.insert(group, coordinator.map(Some));
        }
        let results = self.query(query, routes).await;
        for (group, result) in &results {
            if result.as_ref().is_err_and(SourceError::is_retriable) {
                self.coordinators().lock().remove(group);
            }
        }
        results
    }

    /// Returns the routes to the known coordinators, and those for looking up the others.
    fn cached_routes(&self, groups: Vec<String>) -> (ItemRoutes<String>, ItemRoutes<String>) {
        let cached = self.coordinators().lock();
        let routes = groups.into_iter().map(|group| {
            let route: SourceResult<Option<NodeId>> = Ok(cached.get(&group).copied());
            (group, route)
        });
        routes.partition(|(_, route)| matches!(route, Ok(Some(_))))
    }
}

struct ListGroupsQuery;

impl BatchQuery for ListGroupsQuery {
    type Key = NodeId;
    type Value = BTreeMap<String, SourceGroupListing>;
    type Request = ListGroupsRequest;

    fn batch_max(_: i16) -> usize {
        1
    }

    fn request(&self, _: &[NodeId]) -> ListGroupsRequest {
        ListGroupsRequest::default()
    }

    fn read(response: ListGroupsResponse, batch: &mut QueryBatch<'_, NodeId, Self::Value>) {
        batch.set_single(|broker| {
            SourceError::check(response.error_code, None, format_args!("groups of broker {broker}"))?;
            response.groups.iter().map(read_listing).collect()
        });
    }

    fn memory(groups: &Self::Value) -> usize {
        let text = |group: &SourceGroupListing| {
            group.protocol_type.len() + group.state.as_ref().map_or(0, String::len)
        };
        // The cache of coordinators has each id too.
        groups.iter().map(|(id, group)| 2 * (ENTRY_BYTES + id.len()) + text(group)).sum()
    }
}

fn read_listing(group: &ListedGroup) -> SourceResult<(String, SourceGroupListing)> {
    if group.group_id.len() > GROUP_ID_BYTES_MAX {
        return Err(SourceError::invalid(format!("a group id is longer than {GROUP_ID_BYTES_MAX} bytes")));
    }
    let state = (!group.group_state.is_empty()).then(|| printable(&group.group_state));
    Ok((
        group.group_id.to_string(),
        SourceGroupListing { protocol_type: printable(&group.protocol_type), state },
    ))
}

struct FindCoordinatorQuery;

impl BatchQuery for FindCoordinatorQuery {
    type Key = String;
    type Value = NodeId;
    type Request = FindCoordinatorRequest;

    fn batch_max(version: i16) -> usize {
        if version >= BATCHED_VERSION { 500 } else { 1 }
    }

    /// Each version encodes only its own fields.
    fn request(&self, groups: &[String]) -> FindCoordinatorRequest {
        FindCoordinatorRequest {
            key: groups.first().map(Str::from).unwrap_or_default(),
            key_type: GROUP_KEY,
            coordinator_keys: groups.iter().map(Str::from).collect(),
        }
    }

    fn read(response: FindCoordinatorResponse, batch: &mut QueryBatch<'_, String, NodeId>) {
        let check = |group: &str, code: i16| {
            SourceError::check(code, None, format_args!("coordinator of group {group}"))
        };
        if batch.version < BATCHED_VERSION {
            batch.set_single(|group| check(group, response.error_code).map(|()| response.node_id));
        }
        for found in &response.coordinators {
            batch.set(found.key.to_string(), |group| check(group, found.error_code).map(|()| found.node_id));
        }
    }
}
