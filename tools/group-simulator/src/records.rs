//! The history of each shared record, and its invariants. It is kept independently of the share-partitions' state.

use chronik_coordinator::share_partition::{AcknowledgeType, DeliveryRules};

/// One acquisition of a record.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RecordLock {
    /// Identifies the acquisition. Later acquisitions and confirmations have higher numbers.
    pub(crate) number: u64,
    /// Identifies the loaded state of a leader. Locks do not survive a reload.
    pub(crate) load: u64,
    pub(crate) member: usize,
    pub(crate) until_ms: u64,
}

#[derive(Debug, Default)]
pub(crate) struct RecordHistory {
    /// The offset belongs to a transaction marker.
    pub(crate) is_gap: bool,
    pub(crate) is_dead_letter: bool,
    locks: Vec<RecordLock>,
    /// The acquisitions that were neither reverted nor interrupted by a reload.
    attempts: i16,
    /// The delivery count and the load of each delivery.
    deliveries: Vec<(i16, u64)>,
    /// The load and the delivery count of each acquisition.
    acquisitions: Vec<(u64, i16)>,
    /// The releases, each with the number of its request, its delivery count, and the number of its confirmation.
    releases: Vec<(u64, i16, Option<u64>)>,
    was_accepted: bool,
    was_rejected: bool,
    /// The number of the first confirmation that the record was accepted or rejected.
    confirmed: Option<u64>,
}

impl RecordHistory {
    pub(crate) fn new(is_gap: bool) -> Self {
        Self { is_gap, ..Self::default() }
    }

    pub(crate) fn holder(&self, load: u64, now: u64) -> Option<usize> {
        self.locks.iter().find(|lock| lock.load == load && lock.until_ms > now).map(|lock| lock.member)
    }

    pub(crate) fn on_acquired(&mut self, lock: RecordLock, count: i16, now: u64) -> Result<(), String> {
        if let Some(holder) = self.holder(lock.load, now) {
            return Err(format!("is acquired by m{} while m{holder} holds it", lock.member));
        }
        self.locks.push(lock);
        self.acquisitions.push((lock.load, count));
        self.attempts += 1;
        Ok(())
    }

    /// Ends the selected locks without a failed delivery, unless they have expired.
    pub(crate) fn on_interrupted(&mut self, now: u64, is_selected: impl Fn(&RecordLock) -> bool) {
        self.attempts -=
            self.locks.extract_if(.., |held| is_selected(held) && held.until_ms > now).count() as i16;
    }

    pub(crate) fn on_released(&mut self, load: u64, member: usize) {
        self.locks.retain(|lock| (lock.load, lock.member) != (load, member));
    }

    /// Records an acknowledgement that a leader applied. `renewed` identifies its sender.
    pub(crate) fn on_acknowledged(&mut self, action: AcknowledgeType, renewed: RecordLock) {
        self.was_accepted |= action == AcknowledgeType::Accept;
        self.was_rejected |= action == AcknowledgeType::Reject;
        if action == AcknowledgeType::Release
            && self.locks.iter().any(|lock| (lock.load, lock.member) == (renewed.load, renewed.member))
        {
            let latest = self.acquisitions.iter().rfind(|(load, _)| *load == renewed.load);
            self.releases.extend(latest.map(|(_, count)| (renewed.number, *count, None)));
        }
        if action != AcknowledgeType::Renew {
            self.on_released(renewed.load, renewed.member);
        } else if let Some(lock) =
            self.locks.iter_mut().rfind(|lock| (lock.load, lock.member) == (renewed.load, renewed.member))
        {
            lock.until_ms = renewed.until_ms;
        }
    }

    pub(crate) fn on_confirmed(&mut self, number: u64) {
        self.confirmed.get_or_insert(number);
    }

    pub(crate) fn on_release_confirmed(&mut self, request: u64, number: u64) {
        for (.., confirmed) in self.releases.iter_mut().filter(|(own, ..)| *own == request) {
            *confirmed = Some(number);
        }
    }

    /// A delivery that was acquired before the confirmation may arrive after it, like any delayed response.
    pub(crate) fn on_delivered(&mut self, lock: RecordLock, count: i16, limit: i16) -> Result<(), String> {
        if self.is_gap {
            Err("is delivered, but is a marker".to_owned())
        } else if self.confirmed.is_some_and(|confirmed| confirmed < lock.number) {
            Err("is delivered after its acknowledgement was confirmed".to_owned())
        } else if !(1..=limit).contains(&count) {
            Err(format!("has delivery count {count}, but the limit is {limit}"))
        } else if self.deliveries.contains(&(count, lock.load)) {
            Err(format!("is delivered twice with delivery count {count}"))
        } else if self
            .releases
            .iter()
            .any(|(_, failed, at)| at.is_some_and(|at| at < lock.number) && (count..limit).contains(failed))
        {
            Err(format!("has delivery count {count} after the release of that delivery was confirmed"))
        } else {
            self.deliveries.push((count, lock.load));
            Ok(())
        }
    }

    /// Returns whether the group may have completed the record.
    pub(crate) fn is_accounted_for(&self, rules: &DeliveryRules) -> bool {
        let has_failed = self.was_rejected || self.attempts >= rules.delivery_limit;
        self.is_gap || self.was_accepted || (has_failed && self.is_dead_letter == rules.has_dead_letters)
    }
}
