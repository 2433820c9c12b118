//! The permissions that HTTP routes require.

/// The permission that an HTTP request requires.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RequiredPermission {
    /// Authentication only: any accepted caller passes, and the handler does further authorization.
    Entry,
    /// Describe the cluster.
    SeeCluster,
    /// Alter the cluster.
    ChangeCluster,
    /// Read these topics.
    ReadTopics(Vec<String>),
    /// Read all topics.
    ReadAllTopics,
}
