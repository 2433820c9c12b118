//! Submits requests to coordinators and collects their responses.

use std::sync::Arc;

use chronik_base::{BoxFuture, ErrorCode};
use chronik_coordinator::RequestSource;
use tokio::sync::oneshot;

use super::{CoordinatorHooks, CoordinatorKind, Coordinators};

/// The coordinators' responses, in request order.
pub enum CoordinatorResponses<K: CoordinatorKind> {
    /// All responses are ready.
    Ready(Vec<K::Response>),
    /// The future yields the responses, or `None` if the node shuts down first. It only waits: the coordinators make
    /// progress without it being polled.
    Deferred(BoxFuture<Option<Vec<K::Response>>>),
}

/// A response, or the channel that will deliver it.
enum CoordinatorReply<R> {
    Ready(R),
    Waiting(oneshot::Receiver<R>),
}

impl<R> CoordinatorReply<R> {
    fn new(mut receiver: oneshot::Receiver<R>) -> Self {
        match receiver.try_recv() {
            Ok(response) => CoordinatorReply::Ready(response),
            Err(_) => CoordinatorReply::Waiting(receiver),
        }
    }
}

impl<K: CoordinatorHooks> Coordinators<K> {
    /// Submits requests to the coordinators of these keys. If all are on this node, they process requests in call
    /// order, which preserves the request order of a connection.
    pub fn submit(
        self: &Arc<Self>,
        source: RequestSource,
        requests: Vec<(Arc<str>, K::Request)>,
    ) -> CoordinatorResponses<K> {
        self.kind.apply_settings(&self.settings.now().config);
        let shards: Option<Vec<_>> = requests.iter().map(|(name, _)| self.shard_of(name).ok()).collect();
        if let Some(shards) = shards {
            let is_isolated = self.is_isolated();
            let pending = shards.iter().zip(requests).map(|(shard, (name, request))| {
                // Heartbeats would succeed, and a transaction would be "still ending", for as long as the network
                // partition lasts: the client would never look for the new coordinator.
                if is_isolated && !K::is_query(&request) && self.may_be_elsewhere(&name) {
                    return CoordinatorReply::Ready(K::refusal(ErrorCode::NotCoordinator, &request));
                }
                CoordinatorReply::new(shard.submit_in_turn(self, source.clone(), request))
            });
            return collect_responses(pending.collect());
        }
        let coordinators = self.clone();
        let task = self.runtime.spawn(async move {
            let mut pending = Vec::with_capacity(requests.len());
            for (name, request) in requests {
                pending.push(match coordinators.shard(&name).await {
                    Ok(shard) => {
                        CoordinatorReply::new(shard.submit_in_turn(&coordinators, source.clone(), request))
                    }
                    Err(error) => CoordinatorReply::Ready(K::refusal(error, &request)),
                });
            }
            wait(pending).await
        });
        CoordinatorResponses::Deferred(Box::pin(async move { task.await.ok().flatten() }))
    }

    /// Submits a request to the coordinator of one key. Returns `None` if the node shuts down first.
    pub async fn submit_one(
        self: &Arc<Self>,
        source: RequestSource,
        name: Arc<str>,
        request: K::Request,
    ) -> Option<K::Response> {
        let responses = match self.submit(source, vec![(name, request)]) {
            CoordinatorResponses::Ready(responses) => Some(responses),
            CoordinatorResponses::Deferred(responses) => responses.await,
        };
        responses?.pop()
    }

    /// Submits the same request to every coordinator on this node. There are no responses while the topic does not
    /// exist.
    pub fn submit_to_all(self: &Arc<Self>, request: &K::Request) -> CoordinatorResponses<K> {
        let shards = self.shards();
        collect_responses(
            shards.iter().map(|shard| CoordinatorReply::new(shard.submit(self, request.clone()))).collect(),
        )
    }
}

fn collect_responses<K: CoordinatorKind>(
    pending: Vec<CoordinatorReply<K::Response>>,
) -> CoordinatorResponses<K> {
    if !pending.iter().all(|pending| matches!(pending, CoordinatorReply::Ready(_))) {
        return CoordinatorResponses::Deferred(Box::pin(wait(pending)));
    }
    let ready = pending.into_iter().filter_map(|pending| match pending {
        CoordinatorReply::Ready(response) => Some(response),
        CoordinatorReply::Waiting { .. } => None,
    });
    CoordinatorResponses::Ready(ready.collect())
}

async fn wait<R>(pending: Vec<CoordinatorReply<R>>) -> Option<Vec<R>> {
    let mut responses = Vec::with_capacity(pending.len());
    for pending in pending {
        responses.push(match pending {
            CoordinatorReply::Ready(response) => response,
            CoordinatorReply::Waiting(receiver) => receiver.await.ok()?,
        });
    }
    Some(responses)
}
