//! One question to a server, and what of its answer has to be the same on both.

use std::fmt::Display;
use std::future::Future;
use std::ops::RangeInclusive;
use std::pin::Pin;

use chronik_base::ErrorCode;
use chronik_client::{Client, ClientError, To};
use chronik_kafka_comparison::{ANY_VERSION, Topics, no_answer, versions_of};
use chronik_protocol::{ApiKey, Request};

/// What an answer says of access, in lines. Their order does not count.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Seen(pub Vec<String>);

impl Seen {
    /// Something that is listed.
    pub fn item(&mut self, what: impl Display) {
        self.0.push(what.to_string());
    }

    /// What became of something.
    pub fn code(&mut self, what: impl Display, code: i16) {
        let name = ErrorCode::from_code(code).map_or_else(|| code.to_string(), |code| code.name().to_owned());
        self.0.push(format!("{what}: {name}"));
    }

    /// Whether something was refused for want of rights, and no more: for what the servers do in different
    /// ways, or one of them not at all.
    pub fn denial(&mut self, what: impl Display, code: i16) {
        let name = ErrorCode::from_code(code).map_or("", |code| code.name());
        let is_denied = name.ends_with("_AUTHORIZATION_FAILED");
        self.item(format!("{what}: {}", if is_denied { "denied" } else { "not denied" }));
    }
}

type Asking<'a> = Pin<Box<dyn Future<Output = Result<Seen, ClientError>> + 'a>>;

type Ask = dyn for<'a> Fn(&'a Client, &'a Topics, i16) -> Asking<'a>;

/// One question.
pub struct Case {
    pub key: ApiKey,
    pub what: &'static str,
    /// The versions that it can be asked in.
    pub versions: RangeInclusive<i16>,
    /// Asked in the first round only: access control lists have no part in it, and it takes long.
    pub is_once: bool,
    ask: Box<Ask>,
}

impl Case {
    /// The request that `make` returns, in any of `versions`; `see` picks what counts of the answer.
    pub fn new<R>(
        what: &'static str,
        versions: RangeInclusive<i16>,
        make: fn(&Topics) -> R,
        see: fn(&Topics, R::Response, &mut Seen),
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
            ask: Box::new(move |client, topics, version| Box::pin(ask(client, topics, version, make, see))),
        }
    }

    /// A question that is more than one request.
    pub fn once(key: ApiKey, what: &'static str, ask: for<'a> fn(&'a Client) -> Asking<'a>) -> Self {
        Self {
            key,
            what,
            versions: ANY_VERSION,
            is_once: true,
            ask: Box::new(move |client, _, _| ask(client)),
        }
    }

    /// Asks in a version that the server has. No answer is an answer as well.
    pub async fn ask(&self, client: &Client, topics: &Topics, version: i16) -> Seen {
        let asked = (self.ask)(client, topics, version).await;
        let mut seen = asked.unwrap_or_else(|error| Seen(vec![no_answer(&error)]));
        seen.0.sort();
        seen
    }
}

async fn ask<R: Request>(
    client: &Client,
    topics: &Topics,
    version: i16,
    make: fn(&Topics) -> R,
    see: fn(&Topics, R::Response, &mut Seen),
) -> Result<Seen, ClientError> {
    let answer = client.send_up_to(To::Any, version, |_| make(topics)).await?;
    let mut seen = Seen::default();
    see(topics, answer, &mut seen);
    Ok(seen)
}
