//! The identity of this node: `node.toml` in the data directory, written at the first start and checked at
//! every later one.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use chronik_base::{NodeId, Timestamp, Uuid};

use crate::store_error::StoreError;

const FILE: &str = "node.toml";

/// The newest layout of a data directory that this version of Chronik knows.
pub const FORMAT: u32 = 1;

/// The persistent identity of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeIdentity {
    /// The node id.
    pub node_id: NodeId,
    /// The cluster id; `None` until the node has learned it.
    pub cluster_id: Option<Uuid>,
    /// The wall-clock creation time of the directory, in milliseconds.
    pub created: Timestamp,
    /// A random id of the directory itself. A node that returns with a different one has lost its data. [`Uuid::ZERO`]
    /// if an old version wrote the file: the caller then generates and persists one.
    pub directory: Uuid,
    /// The node's metadata role.
    pub role: IdentityRole,
}

/// A node's metadata role in its cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum IdentityRole {
    /// The only voter: a quorum of one.
    #[default]
    Standalone,
    /// A voter of a Raft quorum.
    Voter,
    /// Replicates the metadata without voting.
    Observer,
}

impl IdentityRole {
    /// Returns the role's name in `node.toml`.
    pub fn name(self) -> &'static str {
        match self {
            IdentityRole::Standalone => "standalone",
            IdentityRole::Voter => "voter",
            IdentityRole::Observer => "observer",
        }
    }

    fn from_name(name: &str) -> Option<Self> {
        [IdentityRole::Standalone, IdentityRole::Voter, IdentityRole::Observer]
            .into_iter()
            .find(|role| role.name() == name)
    }
}

/// An error in reading, validating or writing `node.toml`.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    /// The directory belongs to another node.
    #[error("{} belongs to node {found}, but this node has node.id = {configured}: use --node-id {found}, or \
         another --data-dir", path.display())]
    OtherNode {
        /// The file.
        path: PathBuf,
        /// The node that the directory belongs to.
        found: NodeId,
        /// The id that the node was started with.
        configured: NodeId,
    },
    /// The directory has a newer layout.
    #[error("{} has data format {found}, but this version of Chronik supports up to {FORMAT}: run the newer \
         version, or use another --data-dir", path.display())]
    Newer {
        /// The file.
        path: PathBuf,
        /// The format found.
        found: u32,
    },
    /// The file cannot be parsed.
    #[error("{} line {line}: {problem}; restore the file", path.display())]
    Malformed {
        /// The file.
        path: PathBuf,
        /// The line number; 0 for the file as a whole.
        line: usize,
        /// The cause.
        problem: String,
    },
    /// An I/O error.
    #[error(transparent)]
    Io(#[from] StoreError),
}

impl NodeIdentity {
    /// Reads the identity of `data_directory`; `None` if it has none yet. It must belong to `node_id`.
    pub fn read(data_directory: &Path, node_id: NodeId) -> Result<Option<Self>, IdentityError> {
        let identity = Self::find(data_directory)?;
        match &identity {
            Some(Self { node_id: found, .. }) if *found != node_id => Err(IdentityError::OtherNode {
                path: data_directory.join(FILE),
                found: *found,
                configured: node_id,
            }),
            _ => Ok(identity),
        }
    }

    /// Reads the identity of `data_directory`, whatever its node id; `None` if it has none yet, or has lost
    /// it.
    pub fn find(data_directory: &Path) -> Result<Option<Self>, IdentityError> {
        let path = data_directory.join(FILE);
        let Some(bytes) = chronik_files::read(&path).map_err(StoreError::from)? else { return Ok(None) };
        let text = String::from_utf8_lossy(&bytes);
        let malformed = |(line, problem)| IdentityError::Malformed { path: path.clone(), line, problem };
        let (format, identity) = parse(&text).map_err(malformed)?;
        if format > FORMAT {
            return Err(IdentityError::Newer { path, found: format });
        }
        identity.map(Some).map_err(malformed)
    }

    /// Writes the identity into `data_directory`.
    pub fn write(&self, data_directory: &Path, flush: bool) -> Result<(), IdentityError> {
        let mut text = format!(
            "# Who this data directory belongs to. Written by the node itself; do not edit.\n\
             format = {FORMAT}\nnode_id = {}\ncreated_ms = {}\ndirectory = \"{}\"\nrole = \"{}\"\n",
            self.node_id,
            self.created,
            self.directory,
            self.role.name()
        );
        if let Some(id) = self.cluster_id {
            text.push_str(&format!("cluster_id = \"{id}\"\n"));
        }
        let written = chronik_files::replace(&data_directory.join(FILE), text.as_bytes(), flush);
        Ok(written.map_err(StoreError::from)?)
    }
}

/// A line number and an error message.
type ParseProblem = (usize, String);

/// Parses the format version and, as far as this version can, the identity. Unknown keys are ignored, because a newer
/// format may add some.
fn parse(text: &str) -> Result<(u32, Result<NodeIdentity, ParseProblem>), ParseProblem> {
    let mut keys = BTreeMap::new();
    for (number, line) in (1..).zip(text.lines()) {
        let line = line.trim();
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let (key, value) = line.split_once('=').ok_or((number, format!("{line:?} is not KEY = VALUE")))?;
        keys.insert(key.trim(), (number, value.trim().trim_matches('"')));
    }
    let format = value(&keys, "format", |text| text.parse().ok())?.ok_or_else(|| missing("format"))?;
    Ok((format, identity(&keys)))
}

type IdentityFields<'a> = BTreeMap<&'a str, (usize, &'a str)>;

fn missing(key: &str) -> ParseProblem {
    (0, format!("the key {key} is missing"))
}

fn value<T>(
    keys: &IdentityFields<'_>,
    key: &str,
    read: impl Fn(&str) -> Option<T>,
) -> Result<Option<T>, ParseProblem> {
    let Some((line, text)) = keys.get(key) else { return Ok(None) };
    read(text).map(Some).ok_or_else(|| (*line, format!("invalid value {text:?} for {key}")))
}

fn identity(keys: &IdentityFields<'_>) -> Result<NodeIdentity, ParseProblem> {
    let id = |text: &str| text.parse::<Uuid>().ok();
    let node_id = value(keys, "node_id", |text| text.parse().ok())?.ok_or_else(|| missing("node_id"))?;
    let created =
        value(keys, "created_ms", |text| text.parse().ok())?.ok_or_else(|| missing("created_ms"))?;
    Ok(NodeIdentity {
        node_id,
        cluster_id: value(keys, "cluster_id", id)?,
        created,
        directory: value(keys, "directory", id)?.unwrap_or(Uuid::ZERO),
        role: value(keys, "role", IdentityRole::from_name)?.unwrap_or_default(),
    })
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn another_node_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        assert_eq!(NodeIdentity::read(directory.path(), 1).unwrap(), None);
        let mut identity = NodeIdentity {
            node_id: 1,
            cluster_id: None,
            created: 12,
            directory: Uuid::from_random([9; 16]),
            role: IdentityRole::Observer,
        };
        identity.write(directory.path(), true).unwrap();
        assert_eq!(NodeIdentity::read(directory.path(), 1).unwrap().as_ref(), Some(&identity));
        identity.cluster_id = Some(Uuid::from_random([7; 16]));
        identity.write(directory.path(), true).unwrap();
        assert_eq!(NodeIdentity::find(directory.path()).unwrap(), Some(identity));
        let error = NodeIdentity::read(directory.path(), 2).unwrap_err().to_string();
        assert!(error.contains("belongs to node 1, but this node has node.id = 2"), "{error}");
    }

    #[test]
    fn a_file_without_directory_and_role_is_a_lone_nodes() {
        let directory = tempfile::tempdir().unwrap();
        let text = "format = 1\nnode_id = 3\ncluster_id = \"AAAAAAAAAAAAAAAAAAAAAQ\"\ncreated_ms = 5\n";
        fs::write(directory.path().join(FILE), text).unwrap();
        let identity = NodeIdentity::read(directory.path(), 3).unwrap().unwrap();
        let cluster_id = Some(Uuid::METADATA_TOPIC);
        let expected = NodeIdentity {
            node_id: 3,
            cluster_id,
            created: 5,
            directory: Uuid::ZERO,
            role: IdentityRole::Standalone,
        };
        assert_eq!(identity, expected);
    }

    #[test]
    fn a_newer_or_damaged_file_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        let read = |text: &str| {
            fs::write(directory.path().join(FILE), text).unwrap();
            NodeIdentity::read(directory.path(), 1).unwrap_err().to_string()
        };
        assert!(read("format = 2\nshape = \"round\"\n").contains("data format 2"));
        assert!(read("format = 1\n").contains("the key node_id is missing"));
        assert!(
            read("format = 1\nnode_id = 1\ncreated_ms = 1\nrole = \"king\"\n")
                .contains("invalid value \"king\" for role")
        );
        assert!(read("format = 1\nnode_id = x\n").contains("line 2"));
        assert!(read("# nothing\n").contains("the key format is missing"));
        for blank in ["", "\0\0\0\0"] {
            fs::write(directory.path().join(FILE), blank).unwrap();
            assert_eq!(NodeIdentity::read(directory.path(), 1).unwrap(), None);
        }
    }
}
