//! Finds a table that is ahead of the cluster's metadata, as after a restore of the data directories from a backup.
//!
//! Its earlier state may no longer have its files, and continuing that would delete the later rows as orphans.

use chronik_meta::Table;

use crate::bucket::{FileName, Folder, TableFiles, TablePart, store_failure};
use crate::error::Result;

/// The ending of the metadata file that a commit writes. Its table's generation is one more than that in its name.
pub(super) const COMMITTED: &str = ".metadata.json";
/// That of a new table, which has generation 0.
pub(super) const CREATED: &str = "-new.metadata.json";

/// Such a folder has the files of about 1,000 snapshots.
const LISTED_MAX: usize = 100_000;

/// Returns the entry with the newest metadata files, if they are of commits that it lacks. A forgotten commit cannot be
/// distinguished from a failed one, whose files are complete too.
pub(super) async fn later_state(files: &TableFiles, entry: &Table) -> Result<Option<Table>> {
    let mut later = entry.clone();
    // In this order, the dead letters are never ahead of the records.
    let urls = [
        (TablePart::DeadLetters, &mut later.dead_letters_metadata),
        (TablePart::Records, &mut later.records_metadata),
    ];
    for (part, url) in urls {
        let Some(name) = url.as_deref().and_then(FileName::parse) else { continue };
        let generation = name.generation + u64::from(name.ending == COMMITTED);
        let folder = files.folder_key(Folder::Metadata(part));
        let after = Some(format!("{folder}/{generation:010}"));
        let keys = files.store.list(folder, after, LISTED_MAX).await.map_err(store_failure)?;
        let is_commit = |key: &&String| FileName::parse(key).is_some_and(|name| name.ending == COMMITTED);
        if let Some(key) = keys.iter().rfind(is_commit) {
            *url = Some(files.url(key));
        }
    }
    Ok((later != *entry).then_some(later))
}
