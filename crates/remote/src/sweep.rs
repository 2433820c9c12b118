//! Finds and deletes a partition's objects that no manifest needs, in batches of bounded size.

use std::collections::BTreeSet;

use chronik_base::Capacity;
use chronik_store::ObjectStore;

use crate::error::RemoteError;
use crate::format::Manifest;
use crate::manifests;
use crate::mutant::Mutant;
use crate::names::PartitionPrefix;

/// The number of keys that are listed at once.
const LISTED_MAX: Capacity = Capacity::new(10_000, 7);
/// The number of objects that are deleted at once with their topic.
const DELETED_MAX: Capacity = Capacity::new(1_000, 2);

/// The progress of a search for orphans, in the order of the keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Sweep {
    /// An earlier leader or a failed change may have left objects behind.
    Due,
    /// The objects up to this key have been checked.
    After(String),
    Done,
}

impl Sweep {
    /// Checks the next keys. Returns the objects that neither the committed `manifest` nor any later one lists, and
    /// the progress once they are deleted.
    pub(crate) async fn next_orphans(
        &self,
        store: &dyn ObjectStore,
        prefix: &PartitionPrefix,
        manifest: &Manifest,
    ) -> Result<(Vec<String>, Self), RemoteError> {
        let after = match self {
            Self::Due => None,
            Self::After(key) => Some(key.clone()),
            Self::Done => return Ok((Vec::new(), Self::Done)),
        };
        let highest = if Mutant::SweepAboveCommitted.is_planted() { u64::MAX } else { manifest.number };
        let keys = store.list(prefix.directory(), after, LISTED_MAX.get()).await?;
        let next = match keys.last() {
            Some(last) if keys.len() == LISTED_MAX.get() && prefix.number_of(last) <= Some(highest) => {
                Self::After(last.clone())
            }
            _ => Self::Done,
        };
        let kept = [manifest.number, manifest.previous].map(|number| prefix.manifest(number));
        let mut orphans = BTreeSet::new();
        for key in keys.into_iter().filter(|key| !kept.contains(key)) {
            if prefix.number_of(&key).is_some_and(|number| number <= highest) {
                orphans.insert((PartitionPrefix::base_of(&key), key));
            }
        }
        let mut unvisited = manifest.extents.clone();
        while let Some(extent) = unvisited.pop() {
            orphans.remove(&(Some(extent.base), prefix.extent(&extent)));
            // A page lists only objects that start in its offset range.
            let first = orphans.range((Some(extent.base), String::new())..).next();
            let may_list = first.is_some_and(|(base, _)| *base < Some(extent.end));
            if may_list
                && extent.is_page()
                && extent.origin.is_none()
                && !Mutant::SweepSkipsPages.is_planted()
            {
                unvisited.extend(manifests::load_page(store, prefix, &extent).await?);
            }
        }
        Ok((orphans.into_iter().map(|(_, key)| key).collect(), next))
    }
}

/// Deletes all objects of a partition whose topic was deleted.
///
/// # Errors
/// A request failed. The call can be repeated.
pub async fn delete_partition(store: &dyn ObjectStore, prefix: &PartitionPrefix) -> Result<(), RemoteError> {
    let mut after = None;
    loop {
        let mut keys = store.list(prefix.directory(), after, LISTED_MAX.get()).await?;
        after = keys.last().filter(|_| keys.len() == LISTED_MAX.get()).cloned();
        keys.retain(|key| prefix.number_of(key).is_some());
        for some in keys.chunks(DELETED_MAX.get()) {
            store.delete(some.to_vec()).await?;
        }
        if after.is_none() {
            return Ok(());
        }
    }
}
