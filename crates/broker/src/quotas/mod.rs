//! Holds clients back that use more than their quotas allow (KIP-13, KIP-124, KIP-219, KIP-599, KIP-612).
//!
//! A client is answered first, and told how long it is held back; until then the connection reads none of its
//! requests. Producers send on without an answer, so who has produced too much is also answered before the
//! next request is taken. Only what takes more topics or connections than it may is refused. `limiter.rs`
//! decides, and `limits.rs` finds the quota that holds.

mod limiter;
mod limits;

use std::future::poll_fn;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use chronik_access::{Principal, QuotaKey};
use chronik_base::ErrorCode;
use chronik_config::NodeConfig;
use chronik_meta::Image;
use chronik_metrics::Page;
use chronik_protocol::{ApiKey, Str, set_throttle_time};
use prometheus_client::metrics::counter::Counter;

use crate::call::{Call, Responder};
use crate::metric_families as families;
use crate::node::Node;
use crate::outcome::{Outcome, Response};
use crate::refusal::Refusal;
use crate::util::sync::Hold;
use limiter::{Limiter, Windows};
use limits::Client;

/// See the module's documentation.
pub(crate) struct Quotas {
    node: Arc<Node>,
    /// Whether the metadata have any. Where they have none, nothing else here is looked at.
    are_any: AtomicBool,
    limiter: Mutex<Limiter>,
    /// The longest wait for `request_percentage`, as in Kafka: members of groups must go on with their
    /// heartbeats.
    request_wait_ms_max: u64,
    held_back: Counter,
    held_back_ms: Counter,
}

impl Quotas {
    pub(crate) fn new(node: Arc<Node>, config: &NodeConfig) -> Self {
        let window_s = |size_s: u32, number: u32| f64::from(size_s) * f64::from(number);
        let windows = Windows {
            mutations_s: window_s(
                config.controller_quota_window_size_seconds,
                config.controller_quota_window_num,
            ),
            // The last of them is never whole.
            others_s: window_s(config.quota_window_size_seconds, (config.quota_window_num - 1).max(1)),
        };
        Self {
            node,
            are_any: AtomicBool::new(false),
            limiter: Mutex::new(Limiter::new(windows)),
            request_wait_ms_max: u64::from(config.quota_window_size_seconds) * 1_000,
            held_back: Counter::default(),
            held_back_ms: Counter::default(),
        }
    }

    /// Whether there are quotas at all.
    pub(crate) fn are_any(&self) -> bool {
        self.are_any.load(Ordering::Relaxed)
    }

    /// Takes over the quotas of the metadata.
    pub(crate) fn follow(&self, before: &Image, after: &Image) {
        let (before, after) = (before.security(), after.security());
        if !Arc::ptr_eq(before, after) && before.quotas() != after.quotas() {
            let are_any = self.limiter.hold().set(after.quotas());
            self.are_any.store(are_any, Ordering::Relaxed);
        }
    }

    /// Lets a client change `partitions` by creating or deleting topics. Clients that know the error are
    /// refused while they owe; older ones are held back.
    pub(crate) fn change_partitions(&self, call: &Call<'_>, partitions: usize) -> Result<(), Refusal> {
        if !call.is_limited {
            return Ok(());
        }
        let (who, key) = (Who::of(call), QuotaKey::ControllerMutationRate);
        let (now_ms, amount) = (self.node.now_ms(), partitions as f64);
        if !knows_refusal(call) {
            let wait_ms = self.limiter.hold().charge(now_ms, key, who.client(), amount);
            call.wait_ms.set(call.wait_ms.get().max(wait_ms));
            return Ok(());
        }
        self.limiter.hold().take(now_ms, key, who.client(), amount).map_err(|wait_ms| {
            // Producers and consumers ask for metadata by the connections of their records, which go on.
            if call.responder.key != ApiKey::Metadata {
                call.wait_ms.set(call.wait_ms.get().max(wait_ms));
            }
            let message = "The throttling quota has been exceeded.";
            Refusal::new(ErrorCode::ThrottlingQuotaExceeded, message)
        })
    }

    /// The most bytes that one fetch may be answered with.
    pub(crate) fn fetch_bytes_max(&self, call: &Call<'_>) -> usize {
        if !call.is_limited {
            return usize::MAX;
        }
        let most = self.limiter.hold().most(QuotaKey::ConsumerByteRate, Who::of(call).client());
        most.map_or(usize::MAX, |most| most as usize)
    }

    /// The same for a read without a Fetch request.
    pub(crate) fn read_bytes_max(&self, principal: &Principal, client_id: &str) -> usize {
        let client = Client { user: principal.name(), client_id };
        self.limiter.hold().most(QuotaKey::ConsumerByteRate, client).map_or(usize::MAX, |most| most as usize)
    }

    /// Charges bytes that were read without a Fetch request, and returns the throttle time.
    pub(crate) fn charge_read(&self, principal: &Principal, client_id: &str, bytes: u64) -> Duration {
        let (now_ms, client) = (self.node.now_ms(), Client { user: principal.name(), client_id });
        let wait_ms = self.limiter.hold().charge(now_ms, QuotaKey::ConsumerByteRate, client, bytes as f64);
        // Without bytes, the caller only looks up a throttle time that was counted before.
        if wait_ms > 0 && bytes > 0 {
            self.held_back.inc();
            self.held_back_ms.inc_by(wait_ms);
        }
        Duration::from_millis(wait_ms)
    }

    /// Lets a connection from an address in, or says how long it waits until it is closed.
    pub(crate) fn admit_connection(&self, from: IpAddr) -> Result<(), Duration> {
        if !self.are_any() {
            return Ok(());
        }
        let from = from.to_canonical().to_string();
        let client = Client { user: &from, client_id: "" };
        let taken =
            self.limiter.hold().take(self.node.now_ms(), QuotaKey::ConnectionCreationRate, client, 1.0);
        taken.map_err(Duration::from_millis)
    }

    /// The same outcome of a request of `request_bytes`, with how long the client is held back after it.
    pub(crate) fn hold_back(
        self: &Arc<Self>,
        call: &Call<'_>,
        request_bytes: usize,
        outcome: Outcome,
    ) -> Outcome {
        let who = Who::of(call);
        let owes = call.responder.key == ApiKey::Produce && {
            let (now_ms, bytes) = (self.node.now_ms(), request_bytes as f64);
            self.limiter.hold().charge(now_ms, QuotaKey::ProducerByteRate, who.client(), bytes) > 0
        };
        let served = Served {
            quotas: self.clone(),
            who,
            responder: call.responder,
            owes,
            spent: call.began.elapsed(),
            wait_ms: call.wait_ms.get(),
        };
        served.hold_back(outcome)
    }

    /// Writes how often and for how long clients were held back.
    pub(crate) fn write_metrics(&self, page: &mut Page) {
        page.value(&families::HELD_BACK, self.held_back.get());
        page.value(&families::HELD_BACK_TIME, self.held_back_ms.get() as f64 / 1e3);
    }
}

/// Whether the client knows the error of a quota (KIP-599). Topics that are created on the way are missing
/// then.
fn knows_refusal(call: &Call<'_>) -> bool {
    match call.responder.key {
        ApiKey::CreateTopics => call.version >= 6,
        ApiKey::DeleteTopics => call.version >= 5,
        ApiKey::CreatePartitions => call.version >= 3,
        _ => true,
    }
}

/// Who sent a request; outlives it.
struct Who {
    principal: Arc<Principal>,
    client_id: Option<Str>,
}

impl Who {
    fn of(call: &Call<'_>) -> Self {
        Self { principal: call.asker.connection().principal(), client_id: call.client_id.clone() }
    }

    fn client(&self) -> Client<'_> {
        Client { user: self.principal.name(), client_id: self.client_id.as_deref().unwrap_or_default() }
    }
}

/// What a request took, to be charged when it is answered. What it wrote is charged before.
struct Served {
    quotas: Arc<Quotas>,
    who: Who,
    responder: Responder,
    /// It wrote more than the client may produce now.
    owes: bool,
    /// Time of a processor.
    spent: Duration,
    /// How long the client is held back in any case.
    wait_ms: u64,
}

impl Served {
    fn hold_back(self, outcome: Outcome) -> Outcome {
        match outcome {
            // A client that is not answered (`acks=0`) is held back all the same.
            Outcome::NoAnswer => match self.answered(Response::default()) {
                response if response.hold_back_ms == 0 => Outcome::NoAnswer,
                response => Outcome::Ready(response),
            },
            Outcome::Ready(response) => Outcome::Ready(self.answered(response)),
            Outcome::Pending(mut work) => {
                let owes = self.owes;
                let answer = async move {
                    let mut served = self;
                    let response = poll_fn(|cx| {
                        let began = Instant::now();
                        let polled = work.as_mut().poll(cx);
                        served.spent += began.elapsed();
                        polled
                    });
                    let response = response.await;
                    served.answered(response)
                };
                match owes {
                    true => Outcome::Later(Box::pin(async { Outcome::Ready(answer.await) })),
                    false => Outcome::Pending(Box::pin(answer)),
                }
            }
            Outcome::Later(work) => Outcome::Later(Box::pin(async move { self.hold_back(work.await) })),
            Outcome::Close(_) => outcome,
        }
    }

    fn answered(self, mut response: Response) -> Response {
        let (now_ms, client, key) = (self.quotas.node.now_ms(), self.who.client(), self.responder.key);
        let mut limiter = self.quotas.limiter.hold();
        let percent = self.spent.as_secs_f64() * 100.0;
        let request_ms = limiter.charge(now_ms, QuotaKey::RequestPercentage, client, percent);
        let bytes_ms = match key {
            ApiKey::Produce => limiter.charge(now_ms, QuotaKey::ProducerByteRate, client, 0.0),
            ApiKey::Fetch => {
                limiter.charge(now_ms, QuotaKey::ConsumerByteRate, client, response.len() as f64)
            }
            _ => 0,
        };
        drop(limiter);
        let wait_ms = self.wait_ms.max(bytes_ms).max(request_ms.min(self.quotas.request_wait_ms_max));
        if wait_ms > 0 {
            let wait_ms = i32::try_from(wait_ms).unwrap_or(i32::MAX);
            set_throttle_time(&mut response.chunks, key, self.responder.version, wait_ms);
            response.hold_back_ms = wait_ms.unsigned_abs();
            self.quotas.held_back.inc();
            self.quotas.held_back_ms.inc_by(u64::from(response.hold_back_ms));
        }
        response
    }
}
