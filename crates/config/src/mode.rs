//! A node's mode.

/// A node's mode. It is chosen by the command; `chronik start` derives it from the settings.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Mode {
    /// `chronik standalone`: the only voter, with or without followers, or one of its followers.
    #[default]
    Standalone,
    /// `chronik raft-cluster`: one of several voters, or an observer.
    RaftCluster,
}
