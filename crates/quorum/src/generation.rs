//! `quorum.toml`: records which node is the voter, if that is not simply this one. A node that has always been its own
//! voter has no such file.
//!
//! The generation is incremented when an operator promotes a follower. Every call carries the highest generation that
//! its sender knows, so a previous voter that returns learns of the promotion and steps down.

use std::io;
use std::path::{Path, PathBuf};

use chronik_base::NodeId;
use chronik_files::FileError;

use crate::data_dir::QuorumDataDir;

const FILE: &str = "quorum.toml";

/// The newest format of the file that this build knows.
const FORMAT: u32 = 1;

/// The content of `quorum.toml`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct VoterState {
    /// The highest generation that this node knows.
    pub(crate) generation: u64,
    /// The generation of the metadata in the data directory. Metadata of an earlier generation may hold
    /// changes that the later one never had.
    pub(crate) data: u64,
    /// Whether this node is the voter, if that differs from its start mode: true on a promoted follower, false on the
    /// voter that it replaced.
    pub(crate) decides: Option<bool>,
    /// The voter of that generation, if it is known.
    pub(crate) voter: Option<NodeId>,
    /// The last known voters.
    pub(crate) sources: Vec<NodeId>,
    /// The state of this node's Raft quorum, if it was ever part of one.
    pub(crate) quorum: Option<FormationPhase>,
    /// The last term of the Raft quorum that this node left. Its next quorum continues from there.
    pub(crate) term: u64,
}

/// The state of a Raft quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FormationPhase {
    /// This node bootstrapped the quorum from its standalone metadata, and is admitting the listed nodes.
    TakingIn,
    /// The quorum is running, and includes the listed nodes.
    Formed,
}

/// Whether the node with this data directory was ever a voter of a Raft quorum.
///
/// # Errors
/// `quorum.toml` cannot be used.
pub fn has_voted(data_dir: &Path) -> Result<bool, VoterStateError> {
    Ok(VoterState::read(&QuorumDataDir::at(data_dir))?.quorum.is_some())
}

/// An error in reading or writing `quorum.toml`.
#[derive(Debug, thiserror::Error)]
pub enum VoterStateError {
    /// An I/O error.
    #[error("cannot {action} {}: {source}", path.display())]
    Io {
        /// The failed operation.
        action: &'static str,
        /// The file.
        path: PathBuf,
        /// The OS error.
        source: io::Error,
    },
    /// The content is invalid.
    #[error("{}: {problem}; restore the file", path.display())]
    Malformed {
        /// The file.
        path: PathBuf,
        /// The cause.
        problem: String,
    },
}

impl From<FileError> for VoterStateError {
    fn from(FileError { action, path, source }: FileError) -> Self {
        VoterStateError::Io { action, path, source }
    }
}

impl VoterState {
    /// Reads the file. If it is missing, the node is standalone.
    pub(crate) fn read(data_dir: &QuorumDataDir) -> Result<Self, VoterStateError> {
        let path = data_dir.path.join(FILE);
        let Some(bytes) = data_dir.host.read(&path)? else { return Ok(Self::default()) };
        parse(&String::from_utf8_lossy(&bytes))
            .map_err(|problem| VoterStateError::Malformed { path, problem })
    }

    /// Replaces the file atomically.
    pub(crate) fn write(&self, data_dir: &QuorumDataDir) -> Result<(), VoterStateError> {
        let quorum = match self.quorum {
            Some(FormationPhase::TakingIn) => "quorum = taking-in\n",
            Some(FormationPhase::Formed) => "quorum = formed\n",
            None => "",
        };
        let sources: Vec<_> = self.sources.iter().map(NodeId::to_string).collect();
        let decides = self.decides.map(|decides| format!("decides = {decides}\n")).unwrap_or_default();
        let voter = self.voter.map(|voter| format!("voter = {voter}\n")).unwrap_or_default();
        let term = if self.term > 0 { format!("term = {}\n", self.term) } else { String::new() };
        let text = format!(
            "# Who decides about this node's metadata. Kept by the node; do not edit.\nformat = {FORMAT}\ngeneration = {}\ndata_generation = {}\n{decides}{voter}{quorum}{term}sources = \"{}\"\n",
            self.generation,
            self.data,
            sources.join(" ")
        );
        Ok(data_dir.host.replace(&data_dir.path.join(FILE), text.as_bytes(), data_dir.durable)?)
    }
}

fn parse(text: &str) -> Result<VoterState, String> {
    let mut standing = VoterState::default();
    let mut format = None;
    for line in text.lines().map(str::trim) {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let (key, value) = line.split_once('=').ok_or_else(|| format!("{line:?} is not KEY = VALUE"))?;
        let (key, value) = (key.trim(), value.trim().trim_matches('"'));
        let bad = |_: std::num::ParseIntError| format!("invalid value {value:?} for {key}");
        match key {
            "format" => format = Some(value.parse().map_err(bad)?),
            "generation" => standing.generation = value.parse().map_err(bad)?,
            "term" => standing.term = value.parse().map_err(bad)?,
            "data_generation" => standing.data = value.parse().map_err(bad)?,
            "decides" => {
                standing.decides = match value {
                    "true" => Some(true),
                    "false" => Some(false),
                    _ => return Err(format!("invalid value {value:?} for decides")),
                };
            }
            "voter" => standing.voter = Some(value.parse().map_err(bad)?),
            "quorum" => {
                standing.quorum = match value {
                    "taking-in" => Some(FormationPhase::TakingIn),
                    "formed" => Some(FormationPhase::Formed),
                    _ => return Err(format!("invalid value {value:?} for quorum")),
                };
            }
            "sources" => {
                standing.sources =
                    value.split_whitespace().map(str::parse).collect::<Result<_, _>>().map_err(bad)?;
            }
            _ => {}
        }
    }
    match format {
        Some(1..=FORMAT) => Ok(standing),
        Some(other) => {
            Err(format!("unsupported format {other}: this version of Chronik supports up to {FORMAT}"))
        }
        None => Err("the key format is missing".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn voter_state_round_trips() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(VoterState::read(&QuorumDataDir::at(dir.path())).unwrap(), VoterState::default());
        for standing in [
            VoterState {
                generation: 3,
                data: 2,
                decides: Some(false),
                voter: Some(2),
                sources: vec![2, 1],
                quorum: None,
                term: 7,
            },
            VoterState {
                generation: 4,
                data: 4,
                decides: Some(true),
                voter: None,
                sources: Vec::new(),
                quorum: Some(FormationPhase::Formed),
                term: 7,
            },
        ] {
            standing.write(&QuorumDataDir::at(dir.path())).unwrap();
            assert_eq!(VoterState::read(&QuorumDataDir::at(dir.path())).unwrap(), standing);
        }
    }

    #[test]
    fn a_newer_or_damaged_file_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let read = |text: &str| {
            fs::write(dir.path().join(FILE), text).unwrap();
            VoterState::read(&QuorumDataDir::at(dir.path())).unwrap_err().to_string()
        };
        assert!(read("format = 2\n").contains("format 2"));
        assert!(read("generation = 2\n").contains("format is missing"));
        assert!(read("format = 1\ngeneration = many\n").contains("\"many\""));
    }
}
