//! One request to both servers.

use std::fmt::Debug;
use std::future::Future;
use std::ops::RangeInclusive;
use std::pin::Pin;

use chronik_client::{Client, To};
use chronik_kafka_comparison::{no_answer, versions_of};
use chronik_protocol::{ApiKey, Request};

use crate::shown::{Line, shown};
use crate::world::World;

/// What was asked and answered.
#[derive(Clone)]
pub struct Exchange {
    pub request: Vec<Line>,
    pub answer: Vec<Line>,
}

type Asking<'a> = Pin<Box<dyn Future<Output = Exchange> + 'a>>;
type Ask = dyn for<'a> Fn(&'a Client, &'a mut World, i16) -> Asking<'a>;

/// A request that can be sent to any server, again and again: names and ids are filled in when it is sent.
pub struct Question {
    pub key: ApiKey,
    /// The versions that can say all that is asked.
    pub versions: RangeInclusive<i16>,
    /// Which of the versions that both servers have is taken: every other time the last.
    pub choice: u64,
    /// The records in words, which the request has in bytes.
    pub records: String,
    ask: Box<Ask>,
}

impl Question {
    /// The request that `make` returns. Of its answer `tidy` notes what later requests need, and takes out what
    /// may differ.
    pub fn new<R>(
        versions: RangeInclusive<i16>,
        make: impl Fn(&World) -> R + 'static,
        tidy: fn(&mut R::Response, &mut World),
    ) -> Self
    where
        R: Request + Debug + 'static,
        R::Response: Debug + 'static,
    {
        Self {
            key: R::KEY,
            versions: versions_of::<R>(&versions),
            choice: 0,
            records: String::new(),
            ask: Box::new(move |client, world, version| {
                let made = make(world);
                Box::pin(async move {
                    let request = shown(&made, world);
                    let answer = match client.send_up_to(To::Any, version, |_| made).await {
                        Ok(mut answer) => {
                            tidy(&mut answer, world);
                            shown(&answer, world)
                        }
                        // That is an answer as well.
                        Err(error) => vec![Line::instead(no_answer(&error))],
                    };
                    Exchange { request, answer }
                })
            }),
        }
    }

    /// Asks in a version that the server has.
    pub async fn ask(&self, client: &Client, world: &mut World, version: i16) -> Exchange {
        (self.ask)(client, world, version).await
    }
}
