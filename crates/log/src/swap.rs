//! Atomic segment swap: after a crash, recovery finds either the old segments or the new one.

use std::io;
use std::path::Path;

use crate::disk::{Disk, SyncDir};
use crate::segment::{index_name, log_name, parse_log_name};

/// Suffix of a segment that compaction is writing.
const CLEANED: &str = ".cleaned";

/// The list of a partition's sealed segments. Versions that do not maintain it remove all files with this suffix before
/// they change a sealed segment, so a rollback never leaves an outdated list.
pub(crate) const MANIFEST: &str = "segments.cleaned";

/// An unfinished copy of a removed segment. Its suffix has a leftover removed.
pub(crate) const RESCUED: &str = "rescued.cleaned";

/// Returns the name of an unfinished segment that may replace those from `base` on.
pub(crate) fn cleaned_name(base: i64) -> String {
    format!("{base:020}{CLEANED}")
}

/// Returns the name that commits a segment as the replacement for those from `first` to `last`.
pub(crate) fn swap_name(first: i64, last: i64) -> String {
    format!("{first:020}-{last:020}.swap")
}

fn parse_swap_name(name: &str) -> Option<(i64, i64)> {
    let (first, last) = name.strip_suffix(".swap")?.split_once('-')?;
    Some((first.parse().ok()?, last.parse().ok()?))
}

/// Completes interrupted swaps. A swap file was fsynced before it got its name.
pub(crate) fn finish_swaps(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    let names = disk.list(dir)?;
    for name in &names {
        if name.ends_with(CLEANED) && name != MANIFEST {
            disk.remove(&dir.join(name))?;
        }
        let Some((first, last)) = parse_swap_name(name) else { continue };
        let old = names.iter().filter_map(|n| parse_log_name(n)).filter(|base| (first..=last).contains(base));
        remove_indexes(disk, dir, old.clone())?;
        let sync_dir = disk.open_dir(dir)?;
        // The process may have crashed before the rename was fsynced.
        sync_dir()?;
        exchange(disk, &sync_dir, &dir.join(name), first, old)?;
    }
    Ok(())
}

/// Removes the indexes of the segments that a swap replaces. An fsync must follow before [`exchange`], because an index
/// without its segment shows a loss.
pub(crate) fn remove_indexes(
    disk: &dyn Disk,
    dir: &Path,
    mut old: impl Iterator<Item = i64>,
) -> io::Result<()> {
    old.try_for_each(|base| disk.remove(&dir.join(index_name(base))))
}

/// Replaces the segments `old` with `swap`, whose data and name are durable, giving it base offset `first`. It opens
/// no file, because readers need the new segment once the old ones are gone. After an error, recovery completes it.
pub(crate) fn exchange(
    disk: &dyn Disk,
    sync_dir: &SyncDir<'_>,
    swap: &Path,
    first: i64,
    old: impl Iterator<Item = i64>,
) -> io::Result<()> {
    for base in old {
        disk.remove(&swap.with_file_name(log_name(base)))?;
    }
    // Recovery removes the old segments only if it finds the swap file's name, so that must outlast them.
    sync_dir()?;
    if disk.file_len(swap)? > 0 {
        disk.rename(swap, &swap.with_file_name(log_name(first)))?;
    } else {
        disk.remove(swap)?;
    }
    sync_dir()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn swap_names_encode_the_replaced_range() {
        assert_eq!(parse_swap_name(&swap_name(7, 900)), Some((7, 900)));
        assert_eq!(parse_swap_name(&log_name(7)), None);
    }
}
