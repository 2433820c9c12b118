//! Submits requests to coordinators and collects their responses.

use std::sync::Arc;

use chronik_base::{BoxFuture, ErrorCode};
use tokio::sync::oneshot;

use super::{Coordinators, Kind};

/// The coordinators' responses, in request order.
pub(crate) enum Answers<K: Kind> {
    /// All responses are ready.
    Ready(Vec<K::Response>),
    /// The future yields the responses, or `None` if the node shuts down first. It only waits: the coordinators make
    /// progress without it being polled.
    Later(BoxFuture<Option<Vec<K::Response>>>),
}

/// A response, or the channel that will deliver it.
enum Asked<R> {
    Answered(R),
    Waiting(oneshot::Receiver<R>),
}

impl<R> Asked<R> {
    fn new(mut answer: oneshot::Receiver<R>) -> Self {
        match answer.try_recv() {
            Ok(response) => Asked::Answered(response),
            Err(_) => Asked::Waiting(answer),
        }
    }
}

impl<K: Kind> Coordinators<K> {
    /// Submits requests to the coordinators of these keys. If all are on this node, they process requests in call
    /// order, which preserves the request order of a connection.
    pub(crate) fn ask(self: &Arc<Self>, requests: Vec<(Arc<str>, K::Request)>) -> Answers<K> {
        self.kind.apply_settings(&self.settings.now().config);
        let shards: Option<Vec<_>> = requests.iter().map(|(name, _)| self.shard_of(name).ok()).collect();
        if let Some(shards) = shards {
            let is_cut_off = self.is_cut_off();
            let asked = shards.iter().zip(requests).map(|(shard, (name, request))| {
                // Heartbeats would succeed, and a transaction would be "still ending", for as long as the network
                // partition lasts: the client would never look for the new coordinator.
                if is_cut_off && !K::is_query(&request) && self.may_be_elsewhere(&name) {
                    return Asked::Answered(K::refusal(ErrorCode::NotCoordinator, &request));
                }
                Asked::new(shard.submit_in_turn(self, request))
            });
            return answers(asked.collect());
        }
        let coordinators = self.clone();
        let task = self.runtime.spawn(async move {
            let mut asked = Vec::with_capacity(requests.len());
            for (name, request) in requests {
                asked.push(match coordinators.shard(&name).await {
                    Ok(shard) => Asked::new(shard.submit_in_turn(&coordinators, request)),
                    Err(error) => Asked::Answered(K::refusal(error, &request)),
                });
            }
            wait(asked).await
        });
        Answers::Later(Box::pin(async move { task.await.ok().flatten() }))
    }

    /// Submits a request to the coordinator of one key. Returns `None` if the node shuts down first.
    pub(crate) async fn ask_one(
        self: &Arc<Self>,
        name: Arc<str>,
        request: K::Request,
    ) -> Option<K::Response> {
        let answers = match self.ask(vec![(name, request)]) {
            Answers::Ready(answers) => Some(answers),
            Answers::Later(answers) => answers.await,
        };
        answers?.pop()
    }

    /// Submits the same request to every coordinator on this node. There are no responses while the topic does not
    /// exist.
    pub(crate) fn ask_all(self: &Arc<Self>, request: &K::Request) -> Answers<K> {
        let shards = self.shards();
        answers(shards.iter().map(|shard| Asked::new(shard.submit(self, request.clone()))).collect())
    }
}

fn answers<K: Kind>(asked: Vec<Asked<K::Response>>) -> Answers<K> {
    if !asked.iter().all(|asked| matches!(asked, Asked::Answered(_))) {
        return Answers::Later(Box::pin(wait(asked)));
    }
    let answered = asked.into_iter().filter_map(|asked| match asked {
        Asked::Answered(response) => Some(response),
        Asked::Waiting { .. } => None,
    });
    Answers::Ready(answered.collect())
}

async fn wait<R>(asked: Vec<Asked<R>>) -> Option<Vec<R>> {
    let mut responses = Vec::with_capacity(asked.len());
    for asked in asked {
        responses.push(match asked {
            Asked::Answered(response) => response,
            Asked::Waiting(answer) => answer.await.ok()?,
        });
    }
    Some(responses)
}
