//! Deliberate bugs that the quorum simulation must find. They exist only in builds with `--cfg simulation`.

/// A deliberate bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutant {
    /// Entries are acknowledged without an fsync.
    NoFlush,
    /// A leader of a recovered quorum and a leader of the old one accept each other's messages.
    NoEras,
    /// A majority of empty nodes starts a new cluster.
    MajorityBootstraps,
    /// A voter with an empty disk votes immediately.
    EmptyVoterVotes,
    /// Nodes don't compare their histories.
    NoLineageCheck,
    /// A leader responds to a read barrier from its own state.
    NoReadBarrier,
    /// A promoted follower keeps the generation.
    NoGeneration,
    /// A second process with a node's id is admitted.
    NoAdmissionControl,
}

#[cfg(simulation)]
thread_local! {
    static PLANTED: std::cell::Cell<Option<Mutant>> = const { std::cell::Cell::new(None) };
}

impl Mutant {
    /// All mutants.
    pub const ALL: [Self; 8] = [
        Self::NoFlush,
        Self::NoEras,
        Self::MajorityBootstraps,
        Self::EmptyVoterVotes,
        Self::NoLineageCheck,
        Self::NoReadBarrier,
        Self::NoGeneration,
        Self::NoAdmissionControl,
    ];

    /// Whether this bug is active on this thread. Never in the product.
    #[inline]
    pub fn is_planted(self) -> bool {
        #[cfg(simulation)]
        return PLANTED.get() == Some(self);
        #[cfg(not(simulation))]
        false
    }

    /// Activates a bug on this thread, or none.
    #[cfg(simulation)]
    pub fn plant(mutant: Option<Self>) {
        PLANTED.set(mutant);
    }
}
