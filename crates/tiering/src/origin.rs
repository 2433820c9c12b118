//! Distinguishes a data directory from its copies, by recording where it was when its node last used the store.

use chronik_base::{Timestamp, Uuid};
use chronik_context::Node;
use serde::{Deserialize, Serialize};

const FILE: &str = "storage-owner.json";

/// How a data directory relates to the one that last used the store. The lowest value among the nodes decides.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum DirectoryOrigin {
    /// It is the same, so its lock excludes any other user.
    Original,
    /// Its files were copied to another path, address or machine.
    Copy,
    /// It was moved or restored in place, its volume was cloned, or the machine has rebooted.
    Uncertain,
    /// It has no recorded place for this cluster id: it is new, or version 0.2.0 was the last to run on it. The value
    /// is its creation time, or 0 if that is unknown.
    Unrecorded(Timestamp),
}

/// The contents of the file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DirectoryPlace {
    cluster: String,
    /// The directory's creation time, which a copy of its files does not preserve.
    created_ns: Option<u128>,
    path: String,
    host: String,
    port: u16,
    boot_id: String,
    /// Whether the node has found the original running.
    pub(crate) is_copy: bool,
}

impl DirectoryPlace {
    /// Returns the recorded place, and the present one without a cluster. Blocks on disk I/O.
    pub(crate) fn read(node: &Node) -> (Self, Self) {
        let bytes = node.host.read(&node.data_path.join(FILE)).ok().flatten().unwrap_or_default();
        let present = Self {
            created_ns: node.host.disk().created_ns(&node.data_path),
            path: std::path::absolute(&node.data_path).unwrap_or_default().to_string_lossy().into_owned(),
            host: node.address.ip().to_string(),
            port: node.address.port(),
            boot_id: chronik_platform::boot_id(),
            ..Self::default()
        };
        (serde_json::from_slice(&bytes).unwrap_or_default(), present)
    }

    /// Blocks on disk I/O.
    pub(crate) fn write(&self, node: &Node) {
        let bytes = serde_json::to_vec(self).unwrap_or_default();
        if let Err(error) = node.host.replace(&node.data_path.join(FILE), &bytes, true) {
            tracing::warn!(%error, "failed to record the data directory's place; a copy of it may not be detected");
        }
    }

    pub(crate) fn in_cluster(&self, cluster: Uuid) -> Self {
        Self { cluster: cluster.to_string(), ..self.clone() }
    }

    /// Returns a record that makes this place [`DirectoryOrigin::Uncertain`].
    pub(crate) fn before_reboot(self) -> Self {
        Self { boot_id: "unknown".to_owned(), ..self }
    }

    pub(crate) fn origin(&self, recorded: &Self) -> DirectoryOrigin {
        let is_recreated =
            self.created_ns.zip(recorded.created_ns).is_some_and(|(now, before)| now != before);
        let has_moved =
            (&self.path, &self.host, &self.boot_id) != (&recorded.path, &recorded.host, &recorded.boot_id);
        if self.cluster != recorded.cluster {
            DirectoryOrigin::Unrecorded(
                self.created_ns.and_then(|ns| (ns / 1_000_000).try_into().ok()).unwrap_or(0),
            )
        } else if recorded.is_copy || (is_recreated && (has_moved || self.port != recorded.port)) {
            DirectoryOrigin::Copy
        } else if is_recreated || has_moved {
            DirectoryOrigin::Uncertain
        } else {
            DirectoryOrigin::Original
        }
    }
}

#[cfg(test)]
mod tests {
    use super::DirectoryOrigin::*;
    use super::*;

    #[test]
    fn origins() {
        let same = || DirectoryPlace { created_ns: Some(1), ..DirectoryPlace::default() };
        let (recreated, other) = (|| DirectoryPlace { created_ns: Some(2), ..same() }, || "other".to_owned());
        let table = [
            (same(), Original),
            (DirectoryPlace { port: 1, ..same() }, Original),
            (DirectoryPlace { boot_id: other(), ..same() }, Uncertain),
            (DirectoryPlace { created_ns: None, path: other(), ..same() }, Uncertain),
            (recreated(), Uncertain),
            (DirectoryPlace { path: other(), ..recreated() }, Copy),
            (DirectoryPlace { boot_id: other(), ..recreated() }, Copy),
            (DirectoryPlace { cluster: other(), path: other(), ..recreated() }, Unrecorded(0)),
        ];
        for (present, expected) in table {
            assert_eq!(present.origin(&same()), expected, "{present:?}");
        }
        assert_eq!(same().origin(&DirectoryPlace { is_copy: true, ..same() }), Copy);
    }
}
