//! Levels: what kinds of commands a node understands, and what the cluster uses.
//!
//! Nodes of two versions run side by side while a cluster is upgraded. Each says with its registration what
//! it understands, and a command of a new level is refused until all of them understand it. Once one is
//! decided, a node that does not is refused.

use chronik_base::NodeId;

use crate::command::Command;
use crate::error::MetaError;
use crate::features::{METADATA_LEVEL, supported};
use crate::image::{Endpoint, Image};

/// A level of the metadata, or of another feature. 1 is what the first release understands; 2 adds access
/// control lists, passwords and quotas; 3 features and delegation tokens; 4 the epochs of the metadata
/// history.
pub type Level = u16;

/// The level of this build.
pub const LEVEL: Level = 4;

impl Command {
    /// The lowest level whose nodes understand the command.
    pub fn level(&self) -> Level {
        match self {
            Command::CreateAcls { .. }
            | Command::DeleteAcls { .. }
            | Command::PutCredential { .. }
            | Command::DeleteCredential { .. }
            | Command::AlterQuotas { .. } => 2,
            Command::PutToken { .. } | Command::RenewToken { .. } | Command::DeleteTokens { .. } => 3,
            Command::BeginEpoch { .. } | Command::RaiseEpochs { .. } => 4,
            Command::UpdateFeatures { levels } => {
                let raised = levels.iter().find(|(feature, _)| feature == METADATA_LEVEL);
                raised.map_or(3, |(_, level)| 3.max(*level))
            }
            _ => 1,
        }
    }
}

impl Image {
    /// The level that a node must understand to read this image.
    pub fn level(&self) -> Level {
        self.level.max(1)
    }

    /// Whether every registered broker understands `command`. One that does not could not go on once it has
    /// been written.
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

    /// Whether a broker that registers with these endpoints understands what the cluster uses.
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
