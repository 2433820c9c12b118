//! Consumer subscriptions and manual assignments.

use std::time::{Duration, Instant};

use chronik_client::{Client, ClientError, TopicPartition};
use chronik_http::axum::extract::State;
use chronik_http::axum::http::{Method, StatusCode};
use chronik_http::schemars::JsonSchema;
use chronik_http::{ApiError, Json, Path, Requester, Routes};
use regex::bytes::{Regex, RegexBuilder};
use serde::{Deserialize, Serialize};

use super::request::{InstancePath, RequestedPartitions, of};
use crate::client::{client_of, numbered as error};
use crate::v2::instance::{Consumers, InstanceState, PatternSubscription, find};
use crate::v2::response::{MEDIA_TYPE, Typed, refusal};
use crate::v2::state::V2State;

/// How often a pattern subscription checks for new topics.
const LOOK_INTERVAL: Duration = Duration::from_secs(30);

/// The memory limit for a compiled `topic_pattern`, and again for its cache, in bytes.
const PATTERN_BYTES_MAX: usize = 256 << 10;
/// The longest `topic_pattern`, in bytes. Parsing takes 200 times that, before the limit above applies.
const PATTERN_LENGTH_MAX: usize = 16 << 10;
/// The longest `topic_pattern` that may have Unicode classes, in bytes: each can take milliseconds to compile.
const UNICODE_PATTERN_LENGTH_MAX: usize = 128;

#[derive(Deserialize, JsonSchema)]
struct NewSubscription {
    topics: Option<Vec<String>>,
    /// A regular expression that matches whole topic names, instead of `topics`. Internal topics are excluded.
    topic_pattern: Option<String>,
}

#[derive(Serialize, JsonSchema)]
struct ConsumerSubscription {
    topics: Vec<String>,
}

#[derive(Serialize, JsonSchema)]
struct ConsumerPartition {
    topic: String,
    partition: i32,
}

#[derive(Serialize, JsonSchema)]
struct ConsumerPartitions {
    partitions: Vec<ConsumerPartition>,
}

/// How a consumer gets its partitions. As in Kafka's consumer, it must unsubscribe to change that.
#[derive(Clone, Copy, PartialEq, Eq)]
enum SubscriptionType {
    Topics,
    Pattern,
    Manual,
}

pub(super) fn add(routes: Routes<V2State>) -> Routes<V2State> {
    let subscription = "/consumers/{group}/instances/{instance}/subscription";
    let assignments = "/consumers/{group}/instances/{instance}/assignments";
    routes
        .add(
            of(Method::POST, subscription, "rest_consumer_subscribe", "Subscribes a consumer to topics")
                .body_as::<NewSubscription>(MEDIA_TYPE, "The topics; an empty list unsubscribes")
                .responds_empty(204, "The consumer joins the group on its next fetch")
                .refuses(409, "The consumer has assigned partitions, or the other type of subscription"),
            subscribe,
        )
        .add(
            of(Method::GET, subscription, "rest_consumer_subscription", "Returns a consumer's subscription")
                .responds_as::<ConsumerSubscription>(MEDIA_TYPE, "The topics"),
            subscribed,
        )
        .add(
            of(Method::DELETE, subscription, "rest_consumer_unsubscribe", "Unsubscribes a consumer")
                .responds_empty(204, "The consumer has left its group"),
            unsubscribe,
        )
        .add(
            of(
                Method::POST,
                assignments,
                "rest_consumer_assign",
                "Manually assigns partitions to a consumer",
            )
            .body_as::<RequestedPartitions>(MEDIA_TYPE, "The partitions; an empty list unsubscribes")
            .responds_empty(204, "The partitions were assigned")
            .refuses(409, "The consumer has a subscription"),
            assign,
        )
        .add(
            of(
                Method::GET,
                assignments,
                "rest_consumer_assignment",
                "Returns a consumer's assigned partitions",
            )
            .responds_as::<ConsumerPartitions>(MEDIA_TYPE, "The partitions"),
            assigned,
        )
}

async fn subscribe(
    State(consumers): State<Consumers>,
    requester: Requester,
    Path(key): InstancePath,
    Json(requested): Json<NewSubscription>,
) -> Result<StatusCode, ApiError> {
    let instance = find(&consumers, &requester, key)?;
    let mut reading = instance.consumer.lock().await;
    match (requested.topics, requested.topic_pattern) {
        (Some(topics), _) if topics.is_empty() => reading.unsubscribe().await,
        (Some(topics), _) => {
            reading.check_type(SubscriptionType::Topics)?;
            reading.consumer.subscribe(topics);
        }
        (None, Some(pattern)) => {
            let names = compile(&pattern)
                .map_err(|problem| error(400, 400, format!("invalid topic_pattern: {problem}")))?;
            reading.check_type(SubscriptionType::Pattern)?;
            reading.pattern = Some(PatternSubscription { names, looked: None });
            reading.refresh_pattern(&client_of(&requester), false).await.map_err(refusal)?;
        }
        (None, None) => return Err(error(400, 400, "specify topics or topic_pattern")),
    }
    Ok(StatusCode::NO_CONTENT)
}

/// Topic names are ASCII, so Unicode classes, which are large, are used only where the pattern needs them.
fn compile(pattern: &str) -> Result<Regex, regex::Error> {
    if pattern.len() > PATTERN_LENGTH_MAX {
        let message = format!("{} bytes exceeds the limit of {PATTERN_LENGTH_MAX}", pattern.len());
        return Err(regex::Error::Syntax(message));
    }
    let mut builder = RegexBuilder::new(&format!("^(?:{pattern})$"));
    builder.size_limit(PATTERN_BYTES_MAX).dfa_size_limit(PATTERN_BYTES_MAX);
    if pattern.len() <= UNICODE_PATTERN_LENGTH_MAX {
        return builder.unicode(false).build().or_else(|_| builder.unicode(true).build());
    }
    // The flag `u`, as in `(?u)` and `(?iu:...)`, would turn the classes on again.
    let sets_flag = |rest: &str| {
        let end = rest.find(|c| !"imsxRUu-".contains(c)).and_then(|at| rest.split_at_checked(at));
        end.is_some_and(|(flags, rest)| flags.contains('u') && rest.starts_with([')', ':']))
    };
    if pattern.split('?').skip(1).any(sets_flag) {
        let message =
            format!("the flag u is allowed only in patterns of up to {UNICODE_PATTERN_LENGTH_MAX} bytes");
        return Err(regex::Error::Syntax(message));
    }
    builder.unicode(false).build()
}

async fn subscribed(
    State(consumers): State<Consumers>,
    requester: Requester,
    Path(key): InstancePath,
) -> Result<Typed<ConsumerSubscription>, ApiError> {
    let instance = find(&consumers, &requester, key)?;
    let topics = instance.consumer.lock().await.consumer.subscription().to_vec();
    Ok(Typed(MEDIA_TYPE, ConsumerSubscription { topics }))
}

async fn unsubscribe(
    State(consumers): State<Consumers>,
    requester: Requester,
    Path(key): InstancePath,
) -> Result<StatusCode, ApiError> {
    let instance = find(&consumers, &requester, key)?;
    instance.consumer.lock().await.unsubscribe().await;
    Ok(StatusCode::NO_CONTENT)
}

async fn assign(
    State(consumers): State<Consumers>,
    requester: Requester,
    Path(key): InstancePath,
    Json(places): Json<RequestedPartitions>,
) -> Result<StatusCode, ApiError> {
    let instance = find(&consumers, &requester, key)?;
    let partitions = places.into_vec();
    let mut reading = instance.consumer.lock().await;
    if partitions.is_empty() {
        reading.unsubscribe().await;
    } else {
        reading.check_type(SubscriptionType::Manual)?;
        reading.consumer.assign(partitions).await.map_err(refusal)?;
    }
    Ok(StatusCode::NO_CONTENT)
}

async fn assigned(
    State(consumers): State<Consumers>,
    requester: Requester,
    Path(key): InstancePath,
) -> Result<Typed<ConsumerPartitions>, ApiError> {
    let instance = find(&consumers, &requester, key)?;
    let reading = instance.consumer.lock().await;
    let place = |(topic, partition): &TopicPartition| ConsumerPartition {
        topic: topic.clone(),
        partition: *partition,
    };
    Ok(Typed(
        MEDIA_TYPE,
        ConsumerPartitions { partitions: reading.consumer.positions().keys().map(place).collect() },
    ))
}

impl InstanceState {
    async fn unsubscribe(&mut self) {
        self.pattern = None;
        self.consumer.leave().await;
    }

    /// Rejects a subscription or an assignment if the consumer has one of another type.
    fn check_type(&self, requested: SubscriptionType) -> Result<(), ApiError> {
        let (current, description) = if self.pattern.is_some() {
            (SubscriptionType::Pattern, "is subscribed to a topic_pattern")
        } else if !self.consumer.subscription().is_empty() {
            (SubscriptionType::Topics, "is subscribed to topics")
        } else if !self.consumer.positions().is_empty() {
            (SubscriptionType::Manual, "has manually assigned partitions")
        } else {
            return Ok(());
        };
        if current == requested {
            return Ok(());
        }
        let message = format!(
            "Illegal state: topics, partitions and pattern are mutually exclusive, and the consumer {description}"
        );
        Err(error(409, 40_903, message).hint("DELETE its subscription first"))
    }

    /// Refreshes a pattern subscription, unless it was refreshed recently. With `commits`, commits the current
    /// positions first.
    pub(super) async fn refresh_pattern(
        &mut self,
        client: &Client,
        commits: bool,
    ) -> Result<(), ClientError> {
        let Some(pattern) = &mut self.pattern else { return Ok(()) };
        if pattern.looked.is_some_and(|looked| looked.elapsed() < LOOK_INTERVAL) {
            return Ok(());
        }
        let metadata = client.metadata(None, false).await?;
        let known = metadata.topics.iter().filter(|topic| !topic.is_internal);
        let names = known.filter_map(|topic| topic.name.as_deref());
        let mut topics: Vec<String> =
            names.filter(|name| pattern.names.is_match(name.as_bytes())).map(str::to_owned).collect();
        topics.sort();
        let is_first = pattern.looked.replace(Instant::now()).is_none();
        if is_first || topics != self.consumer.subscription() {
            if commits {
                self.commit().await;
            }
            self.consumer.subscribe(topics);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_takes_bounded_memory() {
        assert!(compile(r"\w{1,249}").unwrap().is_match(b"orders"));
        assert!(compile(r"\p{L}+-.*").unwrap().is_match(b"orders-eu"));
        assert!(matches!(compile("(a{200}){200}"), Err(regex::Error::CompiledTooBig(_))));
        let padded = |start: &str, length: usize| compile(&format!("(?x){start:<0$}", length - 4));
        for (start, most) in [("a", 16 << 10), (r"\pL", 128), ("(?iu)a", 128)] {
            assert!(padded(start, most).is_ok() && padded(start, most + 1).is_err(), "{start}");
        }
    }
}
