//! A test case: one request, and the parts of its response that must match on both servers.

use std::fmt::Display;
use std::future::Future;
use std::ops::RangeInclusive;
use std::pin::Pin;

use chronik_base::ErrorCode;
use chronik_client::{Client, ClientError, To};
use chronik_kafka_comparison::{ANY_VERSION, Topics, describe_failure, versions_of};
use chronik_protocol::{ApiKey, Request};

/// The authorization-related parts of a response, as unordered lines.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Outcome(pub Vec<String>);

impl Outcome {
    /// Records a listed item.
    pub fn item(&mut self, what: impl Display) {
        self.0.push(what.to_string());
    }

    /// Records the error code of a resource.
    pub fn code(&mut self, what: impl Display, code: i16) {
        let name = ErrorCode::from_code(code).map_or_else(|| code.to_string(), |code| code.name().to_owned());
        self.0.push(format!("{what}: {name}"));
    }

    /// Records only whether authorization failed. Used where the servers otherwise behave differently.
    pub fn denial(&mut self, what: impl Display, code: i16) {
        let name = ErrorCode::from_code(code).map_or("", |code| code.name());
        let is_denied = name.ends_with("_AUTHORIZATION_FAILED");
        self.item(format!("{what}: {}", if is_denied { "denied" } else { "not denied" }));
    }
}

type ResponseFuture<'a> = Pin<Box<dyn Future<Output = Result<Outcome, ClientError>> + 'a>>;

type SendFn = dyn for<'a> Fn(&'a Client, &'a Topics, i16) -> ResponseFuture<'a>;

/// A request to send to both servers.
pub struct Case {
    pub key: ApiKey,
    pub what: &'static str,
    /// The versions in which the request can be sent.
    pub versions: RangeInclusive<i16>,
    /// Runs in the first round only, because it is slow and independent of ACLs.
    pub is_once: bool,
    send: Box<SendFn>,
}

impl Case {
    /// Creates a case for the request that `make` returns. `extract` extracts the parts of the response to compare.
    pub fn new<R>(
        what: &'static str,
        versions: RangeInclusive<i16>,
        make: fn(&Topics) -> R,
        extract: fn(&Topics, R::Response, &mut Outcome),
    ) -> Self
    where
        R: Request + 'static,
        R::Response: 'static,
    {
        Self {
            key: R::KEY,
            what,
            versions: versions_of::<R>(&versions),
            is_once: false,
            send: Box::new(move |client, topics, version| {
                Box::pin(send(client, topics, version, make, extract))
            }),
        }
    }

    /// Creates a case that takes several requests, each in the latest version.
    pub fn sequence(
        key: ApiKey,
        what: &'static str,
        send: for<'a> fn(&'a Client, &'a Topics) -> ResponseFuture<'a>,
    ) -> Self {
        Self {
            key,
            what,
            versions: ANY_VERSION,
            is_once: false,
            send: Box::new(move |client, topics, _| send(client, topics)),
        }
    }

    /// Restricts the case to the first round.
    pub fn once(self) -> Self {
        Self { is_once: true, ..self }
    }

    /// Sends the request in a version that the server supports. A missing response counts as an outcome.
    pub async fn send(&self, client: &Client, topics: &Topics, version: i16) -> Outcome {
        let sent = (self.send)(client, topics, version).await;
        let mut outcome = sent.unwrap_or_else(|error| Outcome(vec![describe_failure(&error)]));
        outcome.0.sort();
        outcome
    }
}

async fn send<R: Request>(
    client: &Client,
    topics: &Topics,
    version: i16,
    make: fn(&Topics) -> R,
    extract: fn(&Topics, R::Response, &mut Outcome),
) -> Result<Outcome, ClientError> {
    let response = client.send_up_to(To::Any, version, |_| make(topics)).await?;
    let mut outcome = Outcome::default();
    extract(topics, response, &mut outcome);
    Ok(outcome)
}
