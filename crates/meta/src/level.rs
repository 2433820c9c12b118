//! Metadata levels: the command kinds that a node supports, and those that the cluster uses.
//!
//! Two versions run side by side during a rolling upgrade. Each node advertises its level when it registers, and a
//! command of a new level is rejected until all nodes support it. Once such a command is committed, nodes of a lower
//! level cannot register.

use chronik_base::NodeId;

use crate::command::Command;
use crate::error::MetaError;
use crate::features::{METADATA_LEVEL, supported};
use crate::image::{Endpoint, Image};

/// A level of the metadata or of another feature. Metadata level 1 is the first release; 2 adds ACLs, credentials and
/// quotas; 3 adds features and delegation tokens; 4 adds the history epochs; 5 adds the configs of groups and client
/// metrics, yielding single partitions, and remote logs; 6 adds cluster links and user groups, and enables bundles and
/// merged segments in the object store.
pub type FeatureLevel = u16;

/// The level of this build.
pub const LEVEL: FeatureLevel = 6;

/// The level that uploads to tiered storage require.
pub const REMOTE_LOG_LEVEL: FeatureLevel = 5;

/// The level that cluster links require.
pub const LINK_LEVEL: FeatureLevel = 6;

/// The level from which nodes know groups of users.
pub const USER_GROUP_LEVEL: FeatureLevel = 6;
const _: () = assert!(LEVEL as u32 == chronik_base::DATA_FORMAT_VERSION, "see `Image::data_format`");

impl Command {
    /// Returns the lowest metadata level that supports the command.
    pub fn level(&self) -> FeatureLevel {
        match self {
            Command::CreateAcls { .. }
            | Command::DeleteAcls { .. }
            | Command::PutCredential { .. }
            | Command::DeleteCredential { .. }
            | Command::AlterQuotas { .. } => 2,
            Command::PutToken { .. } | Command::RenewToken { .. } | Command::DeleteTokens { .. } => 3,
            Command::BeginEpoch { .. } | Command::RaiseEpochs { .. } => 4,
            Command::AlterResourceConfigs { .. }
            | Command::YieldPartitions { .. }
            | Command::ImportTopic(_) => 5,
            Command::CommitRemoteLog { .. } | Command::ForgetRemoteLog { .. } => REMOTE_LOG_LEVEL,
            Command::Link(_) => LINK_LEVEL,
            Command::AlterUserGroup { .. } => USER_GROUP_LEVEL,
            Command::UpdateFeatures { levels } => {
                let raised = levels.iter().find(|(feature, _)| feature == METADATA_LEVEL);
                raised.map_or(3, |(_, level)| 3.max(*level))
            }
            _ => 1,
        }
    }
}

impl Image {
    /// Returns the level that a node must support to read this image.
    pub fn level(&self) -> FeatureLevel {
        self.level.max(1)
    }

    /// Checks that every registered broker supports `command`. A broker that does not could not continue once the
    /// command is written.
    ///
    /// # Errors
    /// [`MetaError::OlderBrokers`].
    pub fn check_level(&self, command: &Command) -> Result<(), MetaError> {
        let level = command.level();
        if level <= self.level() {
            return Ok(());
        }
        let old = self.brokers_below(METADATA_LEVEL, level);
        if old.is_empty() { Ok(()) } else { Err(MetaError::OlderBrokers { brokers: old }) }
    }

    /// Checks that a broker registering with these endpoints supports the cluster's levels.
    pub(crate) fn check_endpoints(&self, broker: NodeId, endpoints: &[Endpoint]) -> Result<(), MetaError> {
        let (level, needed) = (supported(endpoints, METADATA_LEVEL), self.level());
        if level < needed {
            return Err(MetaError::TooOld { broker, level, needed });
        }
        for (feature, needed) in &*self.features {
            let level = supported(endpoints, feature);
            if level < *needed {
                let (feature, needed) = (feature.clone(), *needed);
                return Err(MetaError::FeatureUnknown { broker, feature, level, needed });
            }
        }
        Ok(())
    }
}
