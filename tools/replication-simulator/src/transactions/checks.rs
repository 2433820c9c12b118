//! The checks of the transaction invariants.

use std::sync::Arc;

use chronik_base::NodeId;
use chronik_replica::EpochLog;

use crate::checker::Checker;
use crate::event::Tp;
use crate::log::Batch;
use crate::mutant::Mutant;
use crate::world::World;

use super::inputs::INPUT;

impl World {
    /// Verifies and returns a replica's last stable offset.
    pub(crate) fn stable(&mut self, id: NodeId, tp: Tp) -> i64 {
        let committed = self.node(id).high_watermark(tp);
        if !self.plan.has_transactions() {
            return committed;
        }
        let is_early = self.mutant == Some(Mutant::StableBeforeMarker);
        let Some(log) = self.nodes[id as usize - 1].logs.get_mut(&tp) else { return committed };
        let mut stable = log.last_stable_offset(committed);
        if is_early {
            stable = log.transactions.clone().last_stable_offset(log.log_start(), log.log_end(), 0);
            stable = stable.min(committed);
        }
        let start = log.log_start();
        self.checker.on_stable(tp, id, start, committed, stable);
        stable
    }
}

impl Checker {
    fn on_stable(&mut self, tp: Tp, node: NodeId, start: i64, committed: i64, stable: i64) {
        if let Some(text) = self.transactions.wrong_stable(tp, start, committed, stable) {
            self.report(Some(tp), format!("n{node}: {text}"));
        }
    }

    /// Checks a batch that a `read_committed` consumer received, or skipped as aborted.
    pub(super) fn on_committed_read(&mut self, tp: Tp, node: NodeId, batch: &Arc<Batch>, is_shown: bool) {
        self.reads += 1;
        if let Some(text) = self.transactions.wrong_read(tp, batch, is_shown) {
            self.report(Some(tp), format!("n{node}: {text}"));
        }
    }

    pub(crate) fn hanging(&self, healed_us: u64) -> Option<(Tp, String)> {
        self.transactions.hangs(self.now_us, healed_us)
    }

    /// Returns the partition of an open transaction, if any.
    pub(crate) fn open_transaction(&self) -> Option<Tp> {
        self.transactions.is_any_open()
    }

    /// Describes a violation after all transactions have ended, if any.
    pub(crate) fn wrong_transaction(&self) -> Option<String> {
        let inputs = self.committed(INPUT);
        let missing = self.transactions.missing_input(inputs.iter());
        let missing = missing.map(|input| format!("the input at {input} was skipped"));
        self.transactions.wrong_at_end().or(missing)
    }
}
