//! The reasons why a link's command is rejected.

use chronik_base::{ErrorCode, Uuid};

/// The content of [`MetaError::Link`](crate::MetaError::Link). It never contains client properties.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LinkRejection {
    /// A value is malformed, or beyond a limit.
    #[error("{0}")]
    Invalid(String),
    /// The link with this name has the new link's name or id.
    #[error("link {0} already exists: choose another name, or change it with `chronik link alter {0}`")]
    Exists(String),
    /// No link has this id.
    #[error("the link with id {0} does not exist: `chronik link list` shows the links")]
    Unknown(Uuid),
    /// The link or topic with this name is no longer at the version that the command is based on.
    #[error("{0} was modified concurrently: check `chronik link status`, and retry")]
    Stale(String),
    /// A link with unpromoted topics cannot be deleted.
    #[error(
        "link {link} still has mirror topics ({count}, including {topic}): keep them with `chronik link promote` \
         or `chronik link failover`, or delete them first"
    )]
    InUse {
        /// The link's name.
        link: String,
        /// The number of its unpromoted topics.
        count: usize,
        /// One of them.
        topic: String,
    },
    /// The topic was deleted here, and is not mirrored again.
    #[error("topic {0} was deleted in this cluster: mirror it again with `chronik link recopy`")]
    TopicDeleted(String),
    /// The link did not create the topic with this name.
    #[error("topic {0} is not a mirror topic of this link: `chronik link status` lists them")]
    NotLinked(String),
    /// Only the link adds partitions to the topic with this name.
    #[error(
        "topic {0} is a mirror topic: add the partitions in the source cluster, or run `chronik link promote` first"
    )]
    PartitionsFollowSource(String),
    /// The topic's state does not allow the command.
    #[error("cannot {action} topic {topic}, which is {state}: see `chronik link status`")]
    State {
        /// The topic's name.
        topic: String,
        /// The name of its state.
        state: &'static str,
        /// What the command does.
        action: &'static str,
    },
    /// A topic with a stopped partition cannot be drained.
    #[error(
        "cannot promote topic {topic}, because the mirroring of partition {partition} has stopped: \
         `chronik link status` shows the cause, and `chronik link failover` keeps the topic as it is"
    )]
    Stopped {
        /// The topic's name.
        topic: String,
        /// Its first stopped partition.
        partition: i32,
    },
}

impl LinkRejection {
    pub(crate) fn code(&self) -> ErrorCode {
        match self {
            Self::Invalid(_) => ErrorCode::InvalidConfig,
            Self::Exists(_) => ErrorCode::DuplicateResource,
            Self::Unknown(_) => ErrorCode::ResourceNotFound,
            Self::Stale(_) => ErrorCode::InvalidUpdateVersion,
            Self::InUse { .. }
            | Self::TopicDeleted(_)
            | Self::NotLinked(_)
            | Self::PartitionsFollowSource(_)
            | Self::State { .. }
            | Self::Stopped { .. } => ErrorCode::PolicyViolation,
        }
    }
}
