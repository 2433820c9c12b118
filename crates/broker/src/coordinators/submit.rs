//! Submits requests to coordinators and collects their responses.

use std::sync::Arc;

use chronik_base::{BoxFuture, ErrorCode};
use tokio::sync::oneshot;

use super::{CoordinatorKind, Coordinators};

/// The coordinators' responses, in request order.
pub(crate) enum CoordinatorResponses<K: CoordinatorKind> {
    /// All responses are ready.
    Ready(Vec<K::Response>),
    /// The future yields the responses, or `None` if the node shuts down first. It only waits: the coordinators make
    /// progress without it being polled.
    Later(BoxFuture<Option<Vec<K::Response>>>),
}

/// A response, or the channel that will deliver it.
enum PendingResponse<R> {
    Answered(R),
    Waiting(oneshot::Receiver<R>),
}

impl<R> PendingResponse<R> {
    fn new(mut answer: oneshot::Receiver<R>) -> Self {
        match answer.try_recv() {
            Ok(response) => PendingResponse::Answered(response),
            Err(_) => PendingResponse::Waiting(answer),
        }
    }
}

impl<K: CoordinatorKind> Coordinators<K> {
    /// Submits requests to the coordinators of these keys. If all are on this node, they process requests in call
    /// order, which preserves the request order of a connection.
    pub(crate) fn submit(self: &Arc<Self>, requests: Vec<(Arc<str>, K::Request)>) -> CoordinatorResponses<K> {
        self.kind.apply_settings(&self.settings.now().config);
        let shards: Option<Vec<_>> = requests.iter().map(|(name, _)| self.shard_of(name).ok()).collect();
        if let Some(shards) = shards {
            let is_cut_off = self.is_cut_off();
            let asked = shards.iter().zip(requests).map(|(shard, (name, request))| {
                // Heartbeats would succeed, and a transaction would be "still ending", for as long as the network
                // partition lasts: the client would never look for the new coordinator.
                if is_cut_off && !K::is_query(&request) && self.may_be_elsewhere(&name) {
                    return PendingResponse::Answered(K::refusal(ErrorCode::NotCoordinator, &request));
                }
                PendingResponse::new(shard.submit_in_turn(self, request))
            });
            return collect_responses(asked.collect());
        }
        let coordinators = self.clone();
        let task = self.runtime.spawn(async move {
            let mut asked = Vec::with_capacity(requests.len());
            for (name, request) in requests {
                asked.push(match coordinators.shard(&name).await {
                    Ok(shard) => PendingResponse::new(shard.submit_in_turn(&coordinators, request)),
                    Err(error) => PendingResponse::Answered(K::refusal(error, &request)),
                });
            }
            wait(asked).await
        });
        CoordinatorResponses::Later(Box::pin(async move { task.await.ok().flatten() }))
    }

    /// Submits a request to the coordinator of one key. Returns `None` if the node shuts down first.
    pub(crate) async fn ask_one(
        self: &Arc<Self>,
        name: Arc<str>,
        request: K::Request,
    ) -> Option<K::Response> {
        let answers = match self.submit(vec![(name, request)]) {
            CoordinatorResponses::Ready(answers) => Some(answers),
            CoordinatorResponses::Later(answers) => answers.await,
        };
        answers?.pop()
    }

    /// Submits the same request to every coordinator on this node. There are no responses while the topic does not
    /// exist.
    pub(crate) fn ask_all(self: &Arc<Self>, request: &K::Request) -> CoordinatorResponses<K> {
        let shards = self.shards();
        collect_responses(
            shards.iter().map(|shard| PendingResponse::new(shard.submit(self, request.clone()))).collect(),
        )
    }
}

fn collect_responses<K: CoordinatorKind>(
    asked: Vec<PendingResponse<K::Response>>,
) -> CoordinatorResponses<K> {
    if !asked.iter().all(|asked| matches!(asked, PendingResponse::Answered(_))) {
        return CoordinatorResponses::Later(Box::pin(wait(asked)));
    }
    let answered = asked.into_iter().filter_map(|asked| match asked {
        PendingResponse::Answered(response) => Some(response),
        PendingResponse::Waiting { .. } => None,
    });
    CoordinatorResponses::Ready(answered.collect())
}

async fn wait<R>(asked: Vec<PendingResponse<R>>) -> Option<Vec<R>> {
    let mut responses = Vec::with_capacity(asked.len());
    for asked in asked {
        responses.push(match asked {
            PendingResponse::Answered(response) => response,
            PendingResponse::Waiting(answer) => answer.await.ok()?,
        });
    }
    Some(responses)
}
