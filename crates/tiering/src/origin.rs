//! Records where the data directory was when its node last used the store, which helps to distinguish it from its
//! copies, and the marks that the node has left in `file://` stores.

use chronik_base::Uuid;
use chronik_context::Node;
use chronik_identity::PlaceEvidence;
use chronik_store::DirectoryMark;
use serde::{Deserialize, Serialize};

const FILE: &str = "storage-owner.json";
const MAX_MARKS: usize = 16;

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
    /// Whether the node has found that it is a copy.
    pub(crate) is_copy: bool,
    /// The latest first. Those of earlier URLs stay, because a URL may have been a mistake.
    #[serde(default)]
    pub(crate) marks: Vec<DirectoryMark>,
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

    /// Sets the marks to `current`, and those of `recorded` for other paths.
    pub(crate) fn set_marks(&mut self, current: Option<DirectoryMark>, recorded: &Self) {
        let others = recorded
            .marks
            .iter()
            .filter(|mark| current.as_ref().is_none_or(|current| current.path != mark.path));
        self.marks = current.iter().chain(others).take(MAX_MARKS).cloned().collect();
    }

    /// Notes how this place differs from the recorded one.
    pub(crate) fn compare(&self, recorded: &Self, evidence: &mut PlaceEvidence) {
        let created_ms = self.created_ns.and_then(|ns| (ns / 1_000_000).try_into().ok()).unwrap_or(0);
        *evidence = PlaceEvidence {
            unrecorded_since: (self.cluster != recorded.cluster).then_some(created_ms),
            is_known_copy: recorded.is_copy,
            is_recreated: self.created_ns.zip(recorded.created_ns).is_some_and(|(now, before)| now != before),
            has_moved: (&self.path, &self.host, &self.boot_id)
                != (&recorded.path, &recorded.host, &recorded.boot_id),
            has_other_port: self.port != recorded.port,
            ..*evidence
        };
    }
}

#[cfg(test)]
mod tests {
    use chronik_identity::DirectoryOrigin::*;
    use chronik_identity::DiskEvidence;

    use super::*;

    #[test]
    fn origins() {
        let origin = |present: &DirectoryPlace, recorded| {
            let mut evidence = DiskEvidence::default();
            present.compare(&recorded, &mut evidence.place);
            evidence.verdict().origin
        };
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
            assert_eq!(origin(&present, same()), expected, "{present:?}");
        }
        assert_eq!(origin(&same(), DirectoryPlace { is_copy: true, ..same() }), Copy);
    }
}
