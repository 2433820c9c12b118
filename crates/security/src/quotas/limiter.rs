//! Computes throttle times. It has no clock: the caller passes the time in milliseconds.
//!
//! Each quota owner has a token bucket (its allowance) that refills at the quota's rate, up to one window's worth. A
//! request's cost is known only after it is served, so the balance may go negative, and the client is then throttled
//! until it recovers. Over any period, all requests but the last use at most the quota plus one window's worth.

use std::cell::Cell;
use std::collections::HashMap;

use chronik_access::{QuotaEntity, QuotaKey, Quotas};
use chronik_base::OrderedMap;

use super::limits::{QuotaClient, QuotaOwner, QuotaTable};

/// No allowance is evicted while there are fewer than this.
const KEPT: usize = 1_024;

/// The window lengths in seconds, which bound an allowance's burst.
#[derive(Clone, Copy, Debug)]
pub(super) struct Windows {
    /// For topic mutations (`controller.quota.window.*`).
    pub(super) mutations_s: f64,
    /// For everything else (`quota.window.*`).
    pub(super) others_s: f64,
}

#[derive(Clone, Copy, Debug)]
struct Allowance {
    /// The current balance, negative if overdrawn.
    left: f64,
    at_ms: u64,
    /// The quota: the refill per second.
    rate: f64,
    /// The maximum balance.
    most: f64,
}

impl Allowance {
    /// Returns the allowance refilled up to `now_ms`.
    fn at(self, now_ms: u64) -> Self {
        let grown = now_ms.saturating_sub(self.at_ms) as f64 / 1e3 * self.rate;
        Self { left: (self.left + grown).min(self.most), at_ms: now_ms.max(self.at_ms), ..self }
    }

    /// Returns the time until the balance is no longer negative.
    fn wait_ms(self) -> u64 {
        // The cast saturates, and maps NaN to 0.
        (-self.left / self.rate * 1e3).ceil() as u64
    }
}

/// The token buckets of all quota owners.
pub(super) struct Limiter {
    windows: Windows,
    limits: QuotaTable,
    allowances: HashMap<QuotaOwner<'static>, Cell<Allowance>>,
    /// At this many allowances, the full ones are evicted.
    sweep_at: usize,
}

impl Limiter {
    pub(super) fn new(windows: Windows) -> Self {
        Self { windows, limits: QuotaTable::default(), allowances: HashMap::new(), sweep_at: KEPT }
    }

    /// Replaces the quotas. Earlier usage still counts. Returns whether there are any.
    pub(super) fn set(&mut self, quotas: &OrderedMap<QuotaEntity, Quotas>) -> bool {
        self.limits.set(quotas);
        if self.limits.is_empty() {
            self.allowances = HashMap::new();
        }
        !self.limits.is_empty()
    }

    /// Charges `amount` to the client. Returns the throttle time in milliseconds.
    pub(super) fn charge(&mut self, now_ms: u64, key: QuotaKey, client: QuotaClient<'_>, amount: f64) -> u64 {
        self.change(now_ms, key, client, |allowance| {
            allowance.left -= amount;
            allowance.wait_ms()
        })
    }

    /// Charges `amount` to the client unless it is already over its quota.
    ///
    /// # Errors
    /// The client is over its quota, and may retry after this many milliseconds.
    pub(super) fn take(
        &mut self,
        now_ms: u64,
        key: QuotaKey,
        client: QuotaClient<'_>,
        amount: f64,
    ) -> Result<(), u64> {
        let wait_ms = self.change(now_ms, key, client, |allowance| {
            let wait_ms = allowance.wait_ms();
            if wait_ms == 0 {
                allowance.left -= amount;
            }
            wait_ms
        });
        if wait_ms == 0 { Ok(()) } else { Err(wait_ms) }
    }

    /// Returns the client's maximum burst, if it has a quota.
    pub(super) fn most(&self, key: QuotaKey, client: QuotaClient<'_>) -> Option<f64> {
        self.limits.find(key, client).map(|(rate, _)| rate * self.window_s(key))
    }

    fn window_s(&self, key: QuotaKey) -> f64 {
        match key {
            QuotaKey::ControllerMutationRate => self.windows.mutations_s,
            _ => self.windows.others_s,
        }
    }

    /// Applies `change` to the client's current allowance and returns its result, or 0 if the client has no quota.
    fn change(
        &mut self,
        now_ms: u64,
        key: QuotaKey,
        client: QuotaClient<'_>,
        change: impl FnOnce(&mut Allowance) -> u64,
    ) -> u64 {
        let Some((rate, owner)) = self.limits.find(key, client) else { return 0 };
        let most = rate * self.window_s(key);
        let whole = Allowance { left: most, at_ms: now_ms, rate, most };
        let known: Option<&Cell<Allowance>> = get(&self.allowances, &owner);
        let before = known.map_or(whole, Cell::get).at(now_ms);
        let mut allowance = Allowance { left: before.left.min(most), rate, most, ..before };
        let wait_ms = change(&mut allowance);
        match known {
            Some(known) => known.set(allowance),
            None => {
                if self.allowances.len() >= self.sweep_at {
                    self.allowances.retain(|_, one| one.get().at(now_ms).left < one.get().most);
                    self.sweep_at = (2 * self.allowances.len()).max(KEPT);
                }
                self.allowances.insert(owner.into_owned(), Cell::new(allowance));
            }
        }
        wait_ms
    }
}

/// Looks up a key whose names have a shorter lifetime than the table's.
fn get<'m, 'a>(
    allowances: &'m HashMap<QuotaOwner<'a>, Cell<Allowance>>,
    owner: &QuotaOwner<'a>,
) -> Option<&'m Cell<Allowance>> {
    allowances.get(owner)
}

#[cfg(test)]
mod tests {
    use chronik_access::EntityKind;
    use proptest::prelude::*;

    use super::*;

    const KEY: QuotaKey = QuotaKey::ProducerByteRate;
    const ALICE: QuotaClient<'_> = QuotaClient { user: "alice", client_id: "app" };
    const BOB: QuotaClient<'_> = QuotaClient { user: "bob", client_id: "app" };

    fn of_alice(rate: f64) -> OrderedMap<QuotaEntity, Quotas> {
        let entity = QuotaEntity::from([(EntityKind::User, Some("alice".to_owned()))]);
        [(entity, Quotas::from([(KEY, rate.into()), (QuotaKey::ControllerMutationRate, rate.into())]))]
            .into_iter()
            .collect()
    }

    fn limiter(rate: f64, window_s: f64) -> Limiter {
        let mut limiter = Limiter::new(Windows { mutations_s: window_s, others_s: window_s });
        assert!(limiter.set(&of_alice(rate)));
        limiter
    }

    #[test]
    fn excess_usage_is_throttled() {
        let mut limiter = limiter(100.0, 10.0);
        assert_eq!(limiter.most(KEY, ALICE), Some(1_000.0));
        assert_eq!(limiter.charge(0, KEY, ALICE, 1_000.0), 0, "one window's worth at once");
        assert_eq!(limiter.charge(0, KEY, ALICE, 50.0), 500);
        assert_eq!(limiter.charge(500, KEY, ALICE, 0.0), 0);
        assert_eq!(limiter.charge(1_500, KEY, ALICE, 100.0), 0);
        assert_eq!(limiter.charge(1_500, KEY, BOB, 1e18), 0);
        assert_eq!(limiter.charge(1_500, KEY, ALICE, 100.0), 1_000);
        assert!(limiter.set(&of_alice(200.0)));
        assert_eq!(limiter.charge(1_500, KEY, ALICE, 0.0), 500, "a quota that is changed holds at once");
        assert!(!limiter.set(&OrderedMap::new()));
        assert_eq!(limiter.charge(1_500, KEY, ALICE, 1e18), 0);
    }

    #[test]
    fn a_client_over_its_quota_is_rejected_until_it_recovers() {
        let mut limiter = limiter(1.0, 5.0);
        let key = QuotaKey::ControllerMutationRate;
        assert_eq!(limiter.take(0, key, ALICE, 8.0), Ok(()));
        assert_eq!(limiter.take(1_000, key, ALICE, 1.0), Err(2_000), "what is refused does not count");
        assert_eq!(limiter.take(3_000, key, ALICE, 1.0), Ok(()));
        assert_eq!(limiter.take(3_000, key, BOB, 1e9), Ok(()));
    }

    #[test]
    fn full_allowances_are_evicted() {
        let mut limiter = limiter(100.0, 10.0);
        let entity = QuotaEntity::from([(EntityKind::ClientId, None)]);
        limiter.set(&[(entity, Quotas::from([(KEY, 10.0.into())]))].into_iter().collect());
        for number in 0..10 * KEPT as u64 {
            let client_id = format!("client-{number}");
            limiter.charge(number * 100, KEY, QuotaClient { user: "alice", client_id: &client_id }, 10.0);
        }
        assert!(limiter.allowances.len() <= KEPT, "{}", limiter.allowances.len());
    }

    proptest! {
        /// Simulates several connections of one user, each of which sends whenever it is not throttled.
        #[test]
        fn no_client_gets_more_than_the_quota_plus_one_window(
            rate in 1.0..1e6f64,
            window_s in 1.0..20.0f64,
            steps in prop::collection::vec((0..4usize, 0..3_000u64, 0.0..3.0f64), 1..120),
        ) {
            let mut limiter = limiter(rate, window_s);
            let mut held_until = [0; 4];
            let (mut now_ms, mut served) = (0, Vec::new());
            for (connection, pause_ms, share) in steps {
                now_ms += pause_ms;
                if now_ms < held_until[connection] {
                    continue;
                }
                let amount = rate * share;
                let is_owing = limiter.charge(now_ms, KEY, ALICE, 0.0) > 0;
                held_until[connection] = now_ms + limiter.charge(now_ms, KEY, ALICE, amount);
                prop_assert_eq!(limiter.charge(now_ms, KEY, BOB, amount), 0, "a client without a quota is never throttled");
                // Each connection that was unthrottled while another exceeded the quota gets one extra request.
                if !is_owing {
                    served.push((now_ms, amount));
                }
            }
            for (first, (from_ms, _)) in served.iter().enumerate() {
                let mut taken = 0.0;
                for (until_ms, amount) in &served[first..] {
                    let allowed = rate * ((until_ms - from_ms) as f64 / 1e3 + window_s);
                    prop_assert!(taken <= allowed * (1.0 + 1e-9), "{taken} of {allowed} from {from_ms} to {until_ms} ms");
                    taken += amount;
                }
            }
        }

        #[test]
        fn a_client_within_its_quota_is_never_throttled(
            rate in 1.0..1e6f64,
            steps in prop::collection::vec((1..5_000u64, 0.0..1.0f64), 1..100),
        ) {
            let mut limiter = limiter(rate, 1.0);
            let mut now_ms = 0;
            for (pause_ms, share) in steps {
                now_ms += pause_ms;
                let amount = rate * share * (pause_ms as f64 / 1e3).min(1.0);
                prop_assert_eq!(limiter.charge(now_ms, KEY, ALICE, amount), 0);
            }
        }
    }
}
