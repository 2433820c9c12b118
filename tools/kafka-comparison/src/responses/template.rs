//! A request that is sent to both servers.

use std::fmt::Debug;
use std::future::Future;
use std::ops::RangeInclusive;
use std::pin::Pin;
use std::rc::Rc;

use chronik_client::{Client, To};
use chronik_kafka_comparison::{describe_failure, versions_of};
use chronik_protocol::{ApiKey, Request};

use crate::lines::{Line, flatten};
use crate::namespace::Namespace;
use crate::requests::BatchSpec;

/// A request and its response.
#[derive(Clone)]
pub struct Exchange {
    pub request: Vec<Line>,
    pub response: Vec<Line>,
}

impl Exchange {
    /// Returns how often the response has this field.
    pub fn count(&self, field: &str) -> usize {
        self.response.iter().filter(|line| line.field == field).count()
    }

    /// Returns whether the request has a field with this value.
    pub fn requests(&self, field: &str, value: &str) -> bool {
        self.request.iter().any(|line| line.field == field && line.value == value)
    }

    /// Returns whether the response has a field with this value.
    pub fn returns(&self, field: &str, value: &str) -> bool {
        self.response.iter().any(|line| line.field == field && line.value == value)
    }
}

type ResponseFuture<'a> = Pin<Box<dyn Future<Output = Exchange> + 'a>>;
type SendFn = dyn for<'a> Fn(&'a Client, &'a mut Namespace, i16) -> ResponseFuture<'a>;

/// A request that can be sent repeatedly to any server. Names and ids are filled in when it is sent.
pub struct RequestTemplate {
    pub key: ApiKey,
    /// The versions that can express the request.
    pub versions: RangeInclusive<i16>,
    /// Selects one of the versions that both servers support. Half of the values select the latest.
    pub choice: u64,
    /// A description of the request's record batches.
    pub records: String,
    /// The request's record batches.
    pub batches: Vec<BatchSpec>,
    /// Whether a response is final. Until then, the request is repeated.
    pub is_final: Box<dyn Fn(&Exchange) -> bool>,
    send: Box<SendFn>,
}

impl RequestTemplate {
    /// Creates a template for the request that `make` returns. `normalize` records the ids that later requests
    /// need, and removes from the response what may legitimately differ.
    pub fn new<R>(
        versions: RangeInclusive<i16>,
        make: impl Fn(&Namespace) -> R + 'static,
        normalize: impl Fn(&mut R::Response, &mut Namespace) + 'static,
    ) -> Self
    where
        R: Request + Debug + 'static,
        R::Response: Debug + 'static,
    {
        let normalize = Rc::new(normalize);
        Self {
            key: R::KEY,
            versions: versions_of::<R>(&versions),
            choice: 0,
            records: String::new(),
            batches: Vec::new(),
            is_final: Box::new(|_| true),
            send: Box::new(move |client, namespace, version| {
                let (made, normalize) = (make(namespace), Rc::clone(&normalize));
                Box::pin(async move {
                    let request = flatten(&made, namespace);
                    let response = match client.send_up_to(To::Any, version, |_| made).await {
                        Ok(mut response) => {
                            normalize(&mut response, namespace);
                            flatten(&response, namespace)
                        }
                        // A missing response is compared too.
                        Err(error) => vec![Line::missing_response(describe_failure(&error))],
                    };
                    Exchange { request, response }
                })
            }),
        }
    }

    /// Repeats the request until `is_final` holds, for results of work that a server does in the background.
    pub fn until(self, is_final: impl Fn(&Exchange) -> bool + 'static) -> Self {
        Self { is_final: Box::new(is_final), ..self }
    }

    /// Sends the request in a version that the server supports.
    pub async fn send(&self, client: &Client, namespace: &mut Namespace, version: i16) -> Exchange {
        (self.send)(client, namespace, version).await
    }
}
