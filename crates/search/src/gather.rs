//! Scatter-gather search: queries one replica of each partition of a topic, and merges the responses.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use chronik_base::{BoxFuture, NodeId, TopicId};
use chronik_http::{MemoryLease, ResponseMemory};
use chronik_tasks::ThreadGroup;
use tantivy::aggregation::intermediate_agg_result::IntermediateAggregationResults;
use tokio::task::JoinSet;

use crate::document::Paths;
use crate::engine::{Engine, SearchOptions};
use crate::execute::{RESPONSE_BYTES_MAX, read_records};
use crate::fields::EXACT;
use crate::host::{SearchHost, TopicInfo};
use crate::model::PartitionIndex;
use crate::problem::{Problem, ProblemKind};
use crate::query::{Ast, QueryTarget};
use crate::shard::{
    Rank, RawHit, RecordsRequest, ResponseTrailer, SearchPeerRequest, SearchPeerResponse, ShardError,
    ShardRecordsResponse, ShardRequest, ShardResponse,
};
use crate::state::FORMAT;

/// The protocol version, which is the first byte of messages between nodes.
const VERSION: u8 = 1;
/// The maximum bytes of hits in memory at once.
const HELD_BYTES_MAX: usize = 4 * RESPONSE_BYTES_MAX;
/// The extra time allowed for the round trip to another node.
const ROUND_TRIP_ALLOWANCE: Duration = Duration::from_secs(2);
/// The maximum number of concurrent queries on a node. Further queries wait.
const AT_ONCE: usize = 4;
/// The same for reads of records by offset or time.
const READS_AT_ONCE: usize = 32;
/// The memory for records that other nodes request. It is a pool of its own, so that no slow client delays them.
const PEER_MEMORY_BYTES: usize = 64 << 20;

/// A node's entry point for cluster-wide search.
#[derive(Clone)]
pub struct Search {
    pub(crate) host: Arc<dyn SearchHost>,
    /// `None` if the node keeps no indexes (`search.enabled=false`).
    pub(crate) engine: Option<Arc<Engine>>,
    pub(crate) options: SearchOptions,
    queries: ThreadGroup,
    pub(crate) reads: ThreadGroup,
    /// Charged for the records that this handle returns.
    memory: MemoryLease,
    peer_memory: Arc<ResponseMemory>,
}

/// The combined results of all nodes.
#[derive(Debug, Default)]
pub(crate) struct Gathered {
    pub(crate) count: u64,
    pub(crate) hits: Vec<RawHit>,
    /// If there are more hits, the rank after which they resume.
    pub(crate) upto: Option<Rank>,
    /// The intermediate aggregation results of all nodes.
    pub(crate) aggregations: Option<IntermediateAggregationResults>,
    pub(crate) index: Vec<PartitionIndex>,
    /// The partitions that no node searched, each with the reason.
    pub(crate) unsearched: BTreeMap<i32, String>,
    pub(crate) problems: Vec<Problem>,
}

impl Search {
    /// Starts search. If it is not `enabled`, this node keeps no indexes, but can still read records.
    ///
    /// # Errors
    /// The indexing thread cannot be started.
    pub fn start(
        enabled: bool,
        options: SearchOptions,
        host: Arc<dyn SearchHost>,
    ) -> std::io::Result<Arc<Self>> {
        let engine = enabled.then(|| Engine::start(&options, host.clone())).transpose()?.map(Arc::new);
        Ok(Arc::new(Self {
            host,
            engine,
            options,
            queries: ThreadGroup::new("search-query", AT_ONCE),
            reads: ThreadGroup::new("search-read", READS_AT_ONCE),
            memory: MemoryLease::unlimited(),
            peer_memory: ResponseMemory::new(PEER_MEMORY_BYTES),
        }))
    }

    /// Returns a handle for one request.
    pub(crate) fn charging(&self, memory: &MemoryLease) -> Arc<Self> {
        Arc::new(Self { memory: memory.clone(), ..self.clone() })
    }

    /// Stops the indexing thread, and waits for it.
    pub fn stop(&self) {
        if let Some(engine) = &self.engine {
            engine.stop();
        }
    }

    /// Handles another node's [`SearchHost::call`].
    pub fn handle_peer_call(self: &Arc<Self>, payload: &Bytes) -> BoxFuture<Result<Bytes, String>> {
        let request = match payload.split_first() {
            Some((&VERSION, rest)) => postcard::take_from_bytes(rest)
                .map(|(request, rest)| (request, postcard::from_bytes(rest).unwrap_or(false)))
                .map_err(|error| error.to_string()),
            _ => Err("unsupported search request version".to_owned()),
        };
        let search = self.charging(&self.peer_memory.lease());
        Box::pin(async move {
            let (request, with_base64) = request?;
            let mut response = match request {
                SearchPeerRequest::Search(request) => SearchPeerResponse::Search(
                    search.search_here(ShardRequest { with_base64, ..request }).await,
                ),
                SearchPeerRequest::Records(request) => SearchPeerResponse::Records(
                    search.read_here(RecordsRequest { with_base64, ..request }).await,
                ),
                SearchPeerRequest::Fields(topic) => SearchPeerResponse::Fields(search.fields_here(&topic)),
            };
            let exact =
                Vec::from_iter(response.records_mut().into_iter().filter_map(|record| record.base64.take()));
            let problems =
                if let SearchPeerResponse::Search(Ok(found)) = &response { &found.problems[..] } else { &[] };
            let codes = problems.iter().map(|problem| problem.kind.code().to_owned()).collect();
            encode(&(&response, ResponseTrailer { format: FORMAT, codes }, exact))
        })
    }

    async fn search_here(&self, request: ShardRequest) -> Result<ShardResponse, ShardError> {
        let Some(engine) = self.engine.clone() else {
            return Err(ShardError::NotReady(
                "this node keeps no indexes (search.enabled = false)".to_owned(),
            ));
        };
        // Waiting for memory must not occupy a thread.
        loop {
            let (engine, request, memory) = (engine.clone(), request.clone(), self.memory.clone());
            let response = Self::blocking(&self.queries, move || engine.search(&request, &memory)).await?;
            let Some(shortfall) = response.shortfall else { return Ok(response) };
            self.memory.wait_for(shortfall).await;
        }
    }

    async fn read_here(&self, request: RecordsRequest) -> Result<ShardRecordsResponse, ShardError> {
        let most = self.options.max_decompressed;
        loop {
            let (host, request, memory) = (self.host.clone(), request.clone(), self.memory.clone());
            let response =
                Self::blocking(&self.reads, move || read_records(&*host, most, &request, &memory)).await?;
            let Some(shortfall) = response.shortfall else { return Ok(response) };
            self.memory.wait_for(shortfall).await;
        }
    }

    async fn blocking<T: Send + 'static>(
        threads: &ThreadGroup,
        work: impl FnOnce() -> Result<T, ShardError> + Send + 'static,
    ) -> Result<T, ShardError> {
        match threads.run(work).await {
            Ok(done) => done,
            Err(error) => Err(ShardError::Failed(error.to_string())),
        }
    }

    /// Queries one replica of each partition: the local one if it is in sync, otherwise the leader, and the next one
    /// after a failure. A partition without a response is reported as a problem in the result.
    ///
    /// # Errors
    /// The query is invalid.
    pub(crate) async fn gather(
        self: &Arc<Self>,
        topic: &TopicInfo,
        request: &ShardRequest,
    ) -> Result<Gathered, ShardError> {
        let mut gathered = Gathered::default();
        let mut left: BTreeSet<i32> = request.partitions.iter().copied().collect();
        let mut failed: BTreeMap<(i32, NodeId), String> = BTreeMap::new();
        let began = Instant::now();
        while !left.is_empty() {
            let mut queried: BTreeMap<NodeId, Vec<i32>> = BTreeMap::new();
            left.retain(|partition| match self.choose(topic, *partition, &failed) {
                Some(node) => {
                    queried.entry(node).or_default().push(*partition);
                    true
                }
                None => {
                    let why = failed.range((*partition, NodeId::MIN)..=(*partition, NodeId::MAX)).next_back();
                    let why = why.map_or("no replica is reachable", |(_, why)| why.as_str());
                    let message = format!("partition {partition} was not searched: {why}");
                    gathered.add_problem(ProblemKind::NotSearched.with(message));
                    gathered.unsearched.insert(*partition, why.to_owned());
                    false
                }
            });
            let mut responses = JoinSet::new();
            for (node, partitions) in &queried {
                let spent = u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX);
                let timeout_ms = request.timeout_ms.saturating_sub(spent).max(1);
                let part = ShardRequest { partitions: partitions.clone(), timeout_ms, ..request.clone() };
                let (search, node) = (self.clone(), *node);
                responses.spawn(chronik_tasks::panics::contained_task(async move {
                    (node, search.query_node(node, part).await)
                }));
            }
            let mut why: BTreeMap<NodeId, String> = BTreeMap::new();
            while let Some(response) = responses.join_next().await {
                match response {
                    Ok((node, Ok(response))) => {
                        for indexed in &response.indexed {
                            left.remove(&indexed.partition);
                            if !topic.nodes_in_sync(indexed.partition).contains(&node) {
                                gathered.add_problem(ProblemKind::IndexBehind.with(format!(
                                    "partition {} was searched on node {node}, whose replica is out of \
                                     sync: the latest records may be missing",
                                    indexed.partition
                                )));
                            }
                        }
                        gathered.merge(node, response);
                    }
                    Ok((_, Err(error @ ShardError::Query(_)))) => return Err(error),
                    Ok((node, Err(error))) => {
                        why.insert(node, format!("node {node}: {error}"));
                    }
                    // The task failed, so its partitions remain to be searched.
                    Err(_) => {}
                }
            }
            // Retry on another node the partitions that a node did not cover.
            for (node, partitions) in queried {
                for partition in partitions.into_iter().filter(|partition| left.contains(partition)) {
                    let why = why.get(&node).cloned();
                    let why = why.unwrap_or_else(|| format!("node {node} no longer has a replica of it"));
                    failed.insert((partition, node), why);
                }
            }
        }
        gathered.index.sort_by_key(|index| index.partition);
        gathered.hold(request.limit, usize::MAX);
        Ok(gathered)
    }

    fn choose(
        &self,
        topic: &TopicInfo,
        partition: i32,
        failed: &BTreeMap<(i32, NodeId), String>,
    ) -> Option<NodeId> {
        let me = self.host.node_id();
        let nodes = topic.replicas.get(usize::try_from(partition).ok()?)?;
        let usable = |node: &&NodeId| !failed.contains_key(&(partition, **node));
        let in_sync = topic.nodes_in_sync(partition);
        let here = in_sync.iter().filter(usable).find(|node| **node == me && self.engine.is_some());
        here.or_else(|| nodes.iter().find(usable)).copied()
    }

    async fn query_node(
        self: Arc<Self>,
        node: NodeId,
        request: ShardRequest,
    ) -> Result<ShardResponse, ShardError> {
        if node == self.host.node_id() {
            return self.search_here(request).await;
        }
        let timeout = Duration::from_millis(request.timeout_ms) + ROUND_TRIP_ALLOWANCE;
        // Every format finds the same records by their key and attributes.
        let depends_on_format =
            request.query.find(&|_, target| !target.is_attribute() && *target != QueryTarget::Key);
        let depends_on_format = depends_on_format.is_some()
            || request.aggregations.as_ref().is_some_and(|wanted| wanted.contains(&format!("\"{EXACT}.")));
        let has_pattern = request.query.find(&|clause, _| matches!(clause, Ast::Pattern(..))).is_some();
        let (response, trailer) = match self
            .exchange(node, &SearchPeerRequest::Search(request), timeout)
            .await
        {
            Err(error) if has_pattern => {
                return Err(ShardError::NotReady(format!(
                    "{error} (if the node runs version 0.2.0, it cannot search within words: finish the rolling upgrade)"
                )));
            }
            exchanged => exchanged?,
        };
        let SearchPeerResponse::Search(response) = response else {
            return Err(ShardError::Failed("unexpected response type".to_owned()));
        };
        let mut response = response?;
        for (index, problem) in response.problems.iter_mut().enumerate() {
            problem.kind = match trailer.as_ref().and_then(|trailer| trailer.codes.get(index)) {
                Some(code) => ProblemKind::of_code(code),
                None => ProblemKind::of_earlier_version(&problem.message),
            };
        }
        if depends_on_format && trailer.is_none_or(|trailer| trailer.format < FORMAT) {
            response.problems.push(ProblemKind::EarlierVersion.with(format!(
                "node {node} runs an earlier version, whose index compares decimals as text and finds fewer \
                 words; finish the rolling upgrade"
            )));
        }
        Ok(response)
    }

    /// Reads records from a replica, preferably the leader.
    pub(crate) async fn read(
        &self,
        topic: &TopicInfo,
        request: RecordsRequest,
    ) -> Result<ShardRecordsResponse, ShardError> {
        let me = self.host.node_id();
        let nodes = usize::try_from(request.partition).ok().and_then(|index| topic.replicas.get(index));
        let mut problem = ShardError::NotReady("no replica of the partition is reachable".to_owned());
        for node in nodes.into_iter().flatten() {
            let response = if *node == me {
                self.read_here(request.clone()).await
            } else {
                match self
                    .call(*node, &SearchPeerRequest::Records(request.clone()), ROUND_TRIP_ALLOWANCE)
                    .await
                {
                    Ok(SearchPeerResponse::Records(response)) => response,
                    Ok(_) => continue,
                    Err(error) => Err(error),
                }
            };
            match response {
                Err(error @ (ShardError::NotReady(_) | ShardError::Failed(_))) => problem = error,
                response => return response,
            }
        }
        Err(problem)
    }

    pub(crate) fn fields_here(&self, topic: &str) -> Result<Paths, ShardError> {
        let known = self.engine.as_ref().zip(TopicId::from_hex(topic));
        let known = known.and_then(|(engine, id)| engine.shared.topic(&id)?.snapshot);
        known
            .map(|snapshot| snapshot.state.paths.clone())
            .ok_or_else(|| ShardError::NotReady("this node has no index for the topic yet".to_owned()))
    }

    /// Returns the known fields of a topic, from all its partitions.
    ///
    /// # Errors
    /// No replica of some partition responds.
    pub(crate) async fn fields_of(&self, topic: &TopicInfo) -> Result<Paths, ShardError> {
        let id = topic.id.to_hex();
        let (mut all, mut queried) = (Paths::new(), BTreeMap::new());
        for (partition, nodes) in topic.replicas.iter().enumerate() {
            let mut problem = ShardError::NotReady("no replica is reachable".to_owned());
            let mut is_known = nodes.iter().any(|node| queried.get(node) == Some(&true));
            for node in nodes {
                if is_known {
                    break;
                }
                if queried.contains_key(node) {
                    continue;
                }
                let response = if *node == self.host.node_id() {
                    self.fields_here(&id)
                } else {
                    match self.call(*node, &SearchPeerRequest::Fields(id.clone()), ROUND_TRIP_ALLOWANCE).await
                    {
                        Ok(SearchPeerResponse::Fields(response)) => response,
                        Ok(_) => Err(ShardError::Failed("unexpected response type".to_owned())),
                        Err(error) => Err(error),
                    }
                };
                is_known = response.is_ok();
                queried.insert(*node, is_known);
                match response {
                    Ok(paths) => {
                        paths.into_iter().for_each(|(path, bits)| *all.entry(path).or_insert(0) |= bits)
                    }
                    Err(error) => problem = error,
                }
            }
            if !is_known {
                let why = format!(
                    "failed to get the fields of partition {partition} of {:?}: {problem}",
                    topic.name
                );
                return Err(ShardError::NotReady(why));
            }
        }
        Ok(all)
    }

    async fn call(
        &self,
        node: NodeId,
        request: &SearchPeerRequest,
        timeout: Duration,
    ) -> Result<SearchPeerResponse, ShardError> {
        Ok(self.exchange(node, request, timeout).await?.0)
    }

    /// Calls a node, and charges the records of its response. Without room for them, it waits and calls again.
    async fn exchange(
        &self,
        node: NodeId,
        request: &SearchPeerRequest,
        timeout: Duration,
    ) -> Result<(SearchPeerResponse, Option<ResponseTrailer>), ShardError> {
        loop {
            let (mut response, trailer) = self.exchange_once(node, request, timeout).await?;
            let bytes = response.records_mut().iter().map(|record| record.memory_bytes()).sum();
            let Err(shortfall) = self.memory.try_charge(bytes) else { return Ok((response, trailer)) };
            drop(response);
            self.memory.wait_for(shortfall).await;
        }
    }

    async fn exchange_once(
        &self,
        node: NodeId,
        request: &SearchPeerRequest,
        timeout: Duration,
    ) -> Result<(SearchPeerResponse, Option<ResponseTrailer>), ShardError> {
        let with_base64 = match request {
            SearchPeerRequest::Search(request) => request.with_base64,
            SearchPeerRequest::Records(request) => request.with_base64,
            SearchPeerRequest::Fields(_) => false,
        };
        let payload = encode(&(request, with_base64)).map_err(ShardError::Failed)?;
        let response = self.host.call(node, payload, timeout).await.map_err(ShardError::NotReady)?;
        match response.split_first() {
            Some((&VERSION, rest)) => {
                let (mut response, rest): (SearchPeerResponse, _) =
                    postcard::take_from_bytes(rest).map_err(|error| ShardError::Failed(error.to_string()))?;
                let (trailer, rest) = postcard::take_from_bytes(rest).ok().unzip();
                let exact: Vec<_> = postcard::from_bytes(rest.unwrap_or_default()).unwrap_or_default();
                response
                    .records_mut()
                    .into_iter()
                    .zip(exact)
                    .for_each(|(record, exact)| record.base64 = Some(exact));
                Ok((response, trailer))
            }
            _ => Err(ShardError::Failed("unsupported search response version".to_owned())),
        }
    }
}

fn encode(message: &impl serde::Serialize) -> Result<Bytes, String> {
    let mut bytes = vec![VERSION];
    postcard::to_extend(message, &mut bytes).map_err(|error| error.to_string())?;
    Ok(bytes.into())
}

impl Gathered {
    /// Adds a problem, unless it is already listed.
    pub(crate) fn add_problem(&mut self, problem: Problem) {
        if !self.problems.contains(&problem) {
            self.problems.push(problem);
        }
    }

    /// Merges a node's results.
    fn merge(&mut self, node: NodeId, response: ShardResponse) {
        self.count += response.count;
        self.hits.extend(response.hits);
        self.upto = self.upto.into_iter().chain(response.upto).min();
        // Several nodes together may return more than the limit.
        self.hold(usize::MAX, HELD_BYTES_MAX);
        response.problems.into_iter().for_each(|problem| self.add_problem(problem));
        self.index.extend(response.indexed.into_iter().map(|indexed| PartitionIndex {
            partition: indexed.partition.unsigned_abs(),
            node,
            indexed_to: indexed.to,
            high_watermark: indexed.high_watermark,
        }));
        let Some(bytes) = response.aggregations else { return };
        let part = postcard::from_bytes(&bytes).map_err(|error| error.to_string());
        if let Err(problem) = part.and_then(|part| self.add_aggregations(part)) {
            self.add_problem(Problem::aggregations_omitted(&format!(
                "cannot decode the results of node {node}: {problem}"
            )));
        }
    }

    /// Adds the aggregations of another node.
    pub(crate) fn add_aggregations(&mut self, part: IntermediateAggregationResults) -> Result<(), String> {
        match &mut self.aggregations {
            Some(all) => all.merge_fruits(part).map_err(|error| error.to_string()),
            none => {
                *none = Some(part);
                Ok(())
            }
        }
    }

    /// Keeps only the first hits, within both limits but at least one. Sets `upto` to where the next ones resume.
    pub(crate) fn hold(&mut self, limit: usize, bytes_max: usize) {
        self.hits.sort_by_key(|hit| hit.rank);
        if let Some(upto) = self.upto {
            self.hits.retain(|hit| hit.rank <= upto);
        }
        let mut bytes = 0_usize;
        let fit = self.hits.iter().take(limit).take_while(|hit| {
            let is_first = bytes == 0;
            bytes = bytes.saturating_add(hit.record.bytes());
            is_first || bytes <= bytes_max
        });
        let fit = fit.count();
        if fit < self.hits.len() {
            self.hits.truncate(fit);
            self.upto = self.hits.last().map(|hit| hit.rank);
        }
    }
}
