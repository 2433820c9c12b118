//! A `read_committed` consumer, which skips aborted batches as Kafka's clients do.

use std::collections::BTreeSet;
use std::sync::Arc;

use chronik_replica::EpochLog;

use crate::log::{Batch, SimLog};
use crate::mutant::Mutant;
use crate::world::World;

/// Returns the next batches below `stable`, each with its visibility, and the offset after them. Aborted transactions
/// that began below `known_from` are unknown to the consumer.
pub(crate) fn shown(
    log: &SimLog,
    from: i64,
    stable: i64,
    most: usize,
    known_from: i64,
) -> (Vec<(Arc<Batch>, bool)>, i64) {
    let batches = log.from(from).iter().take_while(|batch| batch.end() <= stable).take(most);
    let next = batches.clone().last().map_or(from, |batch| batch.end());
    let mut aborted = log.transactions.aborted(from, next);
    aborted.retain(|(_, first)| *first >= known_from);
    aborted.sort_by_key(|(_, first)| *first);
    let mut aborted = aborted.into_iter().peekable();
    let mut omitted = BTreeSet::new();
    let mut shown = Vec::new();
    for batch in batches {
        while let Some((id, _)) = aborted.next_if(|(_, first)| *first < batch.end()) {
            omitted.insert(id);
        }
        match batch.transaction.map(|transaction| (transaction.producer.id, transaction.marker)) {
            None => shown.push((batch.clone(), true)),
            Some((id, None)) => shown.push((batch.clone(), !omitted.contains(&id))),
            Some((id, Some(marker))) if !marker.commit && !batch.is_hollow => {
                omitted.remove(&id);
            }
            _ => {}
        }
    }
    (shown, next)
}

impl World {
    /// Reads every partition at some replica, up to what is stable there.
    pub(crate) fn read_committed(&mut self, number: usize) {
        self.again(number, 30_000);
        let Some(positions) = self.clients[number].committed_positions().cloned() else { return };
        let forgets = self.mutant == Some(Mutant::AbortedForgotten);
        for (tp, position) in positions {
            let up: Vec<_> = self.nodes.iter().filter(|node| node.on && !node.paused).map(|n| n.id).collect();
            let Some(&id) = self.clients[number].rng.pick(&up) else { return };
            if !self.node(id).roles.contains_key(&tp) {
                continue;
            }
            let stable = self.stable(id, tp);
            let Some(log) = self.nodes[id as usize - 1].logs.get(&tp) else { continue };
            let known_from = if forgets { log.forgotten_to() } else { i64::MIN };
            let most = self.plan.capacities.fetch_batches;
            let (shown, next) = shown(log, position.max(log.log_start()), stable, most, known_from);
            let has_records =
                |(batch, _): &&(Arc<Batch>, bool)| batch.transaction.is_some() && !batch.is_hollow;
            for (batch, is_shown) in shown.iter().filter(has_records) {
                self.checker.on_committed_read(tp, id, batch, *is_shown);
            }
            if let Some(positions) = self.clients[number].committed_positions() {
                positions.insert(tp, next);
            }
        }
    }
}
