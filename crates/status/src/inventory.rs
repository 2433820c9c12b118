//! The kinds of state that a cluster holds for its users.

/// A kind of state. A feature that moves state matches on this exhaustively: it carries each kind, or reports what
/// stays behind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum StateKind {
    /// Topics with their configs.
    Topics,
    /// The committed offsets of consumer and Streams groups.
    CommittedOffsets,
    /// The configs of groups of every type.
    GroupConfigs,
    /// The waiting, delayed and dead jobs of share groups.
    QueueState,
    /// Schemas with their ids.
    Schemas,
    /// SCRAM users.
    Users,
    /// Local user groups.
    UserGroups,
    /// ACLs.
    Acls,
    /// Quotas.
    Quotas,
    /// Cluster links.
    Links,
}

impl StateKind {
    /// All kinds.
    pub const ALL: [Self; 10] = [
        Self::Topics,
        Self::CommittedOffsets,
        Self::GroupConfigs,
        Self::QueueState,
        Self::Schemas,
        Self::Users,
        Self::UserGroups,
        Self::Acls,
        Self::Quotas,
        Self::Links,
    ];

    /// Returns the name for messages.
    pub fn name(self) -> &'static str {
        match self {
            Self::Topics => "topics",
            Self::CommittedOffsets => "committed offsets",
            Self::GroupConfigs => "group configs",
            Self::QueueState => "queue state",
            Self::Schemas => "schemas",
            Self::Users => "users",
            Self::UserGroups => "user groups",
            Self::Acls => "ACLs",
            Self::Quotas => "quotas",
            Self::Links => "cluster links",
        }
    }
}
