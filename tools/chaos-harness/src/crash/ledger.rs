//! The ledger of a producer's records and their outcomes.

/// The delivery state of a record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DeliveryState {
    /// Passed to the client, with no response yet.
    Sent,
    /// The client gave up. The record may or may not be in the log.
    Failed,
    /// Acknowledged, with the offset if the response had one.
    Acknowledged(Option<i64>),
}

/// One producer's records: for each target, in the order of their sequence numbers.
pub struct Ledger {
    fates: Vec<Vec<DeliveryState>>,
    unsettled: u64,
    acknowledged: u64,
}

impl Ledger {
    pub fn new(targets: usize) -> Self {
        Self { fates: vec![Vec::new(); targets], unsettled: 0, acknowledged: 0 }
    }

    /// Returns the sequence number of the target's next record.
    pub fn next(&self, target: usize) -> u64 {
        self.fates.get(target).map_or(0, |fates| fates.len() as u64)
    }

    /// Adds the target's next record.
    pub fn sent(&mut self, target: usize) {
        if let Some(fates) = self.fates.get_mut(target) {
            fates.push(DeliveryState::Sent);
            self.unsettled += 1;
        }
    }

    /// Removes the last record, which the client rejected.
    pub fn not_sent(&mut self, target: usize) {
        if self.fates.get_mut(target).and_then(Vec::pop).is_some() {
            self.unsettled -= 1;
        }
    }

    /// Stores the outcome of a record.
    pub fn settled(&mut self, target: usize, sequence: u64, fate: DeliveryState) {
        let slot = self.fates.get_mut(target).and_then(|fates| fates.get_mut(sequence as usize));
        if let Some(slot @ DeliveryState::Sent) = slot {
            *slot = fate;
            self.unsettled -= 1;
            self.acknowledged += u64::from(matches!(fate, DeliveryState::Acknowledged(_)));
        }
    }

    pub fn fate(&self, target: usize, sequence: u64) -> Option<DeliveryState> {
        self.fates.get(target)?.get(usize::try_from(sequence).ok()?).copied()
    }

    /// Counts the acknowledged records.
    pub fn acknowledged(&self) -> u64 {
        self.acknowledged
    }

    /// Counts the records without a response.
    pub fn unsettled(&self) -> u64 {
        self.unsettled
    }
}
