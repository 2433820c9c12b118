//! An ordered map that has no spare capacity while it is small.
//!
//! A `BTreeMap` allocates eleven slots for its first entry, and its nodes are about half full. A sorted vector
//! wastes nothing, but inserting into a long one takes linear time.

use std::collections::BTreeMap;

/// The maximum number of entries stored in a vector.
const SMALL_MAX: usize = 64;

#[derive(Debug)]
pub(crate) enum CompactMap<K, V> {
    Small(Vec<(K, V)>),
    Large(BTreeMap<K, V>),
}

impl<K, V> Default for CompactMap<K, V> {
    fn default() -> Self {
        Self::Small(Vec::new())
    }
}

fn search<K: Ord, V>(entries: &[(K, V)], key: &K) -> Result<usize, usize> {
    entries.binary_search_by(|(other, _)| other.cmp(key))
}

impl<K: Ord, V> CompactMap<K, V> {
    pub(crate) fn len(&self) -> usize {
        match self {
            Self::Small(entries) => entries.len(),
            Self::Large(map) => map.len(),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub(crate) fn get(&self, key: &K) -> Option<&V> {
        match self {
            Self::Small(entries) => entries.get(search(entries, key).ok()?).map(|(_, value)| value),
            Self::Large(map) => map.get(key),
        }
    }

    pub(crate) fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        match self {
            Self::Small(entries) => {
                let at = search(entries, key).ok()?;
                entries.get_mut(at).map(|(_, value)| value)
            }
            Self::Large(map) => map.get_mut(key),
        }
    }

    /// Inserts an entry and returns the key's previous value.
    pub(crate) fn insert(&mut self, key: K, value: V) -> Option<V> {
        let entries = match self {
            Self::Small(entries) => entries,
            Self::Large(map) => return map.insert(key, value),
        };
        match search(entries, &key) {
            Ok(at) => return entries.get_mut(at).map(|(_, old)| std::mem::replace(old, value)),
            Err(at) if entries.len() < SMALL_MAX => {
                entries.reserve_exact(1);
                entries.insert(at, (key, value));
            }
            Err(_) => *self = Self::Large(entries.drain(..).chain([(key, value)]).collect()),
        }
        None
    }

    pub(crate) fn remove(&mut self, key: &K) -> Option<V> {
        match self {
            Self::Small(entries) => {
                let (_, value) = entries.remove(search(entries, key).ok()?);
                entries.shrink_to_fit();
                Some(value)
            }
            Self::Large(map) => {
                let value = map.remove(key);
                if map.len() <= SMALL_MAX / 2 {
                    *self = Self::Small(std::mem::take(map).into_iter().collect());
                }
                value
            }
        }
    }

    /// Iterates over the entries in key order, starting at `first` if it is given.
    pub(crate) fn iter_from<'a>(
        &'a self,
        first: Option<&K>,
    ) -> impl Iterator<Item = (&'a K, &'a V)> + use<'a, K, V> {
        let (small, large) = match (self, first) {
            (Self::Small(entries), _) => {
                let start = first.map_or(0, |first| entries.partition_point(|(key, _)| key < first));
                (entries.get(start..), None)
            }
            (Self::Large(map), Some(first)) => (None, Some(map.range(first..))),
            (Self::Large(map), None) => (None, Some(map.range::<K, _>(..))),
        };
        small.into_iter().flatten().map(|(key, value)| (key, value)).chain(large.into_iter().flatten())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn behaves_like_a_btree_map_while_it_grows_and_shrinks() {
        let (mut map, mut model) = (CompactMap::default(), BTreeMap::new());
        let keys = || (0..300u32).map(|step| (step, step * 37 % 151));
        for (is_insert, (step, key)) in keys().map(|key| (true, key)).chain(keys().map(|key| (false, key))) {
            if is_insert {
                assert_eq!(map.insert(key, step), model.insert(key, step));
            } else {
                assert_eq!(map.remove(&key), model.remove(&key));
            }
            assert_eq!(map.get(&key), model.get(&key));
            assert_eq!(map.get_mut(&75), model.get_mut(&75));
            assert!(map.iter_from(None).eq(&model));
            assert!(map.iter_from(Some(&key)).eq(model.range(key..)));
            match &map {
                CompactMap::Small(entries) => assert!(entries.capacity() <= SMALL_MAX),
                CompactMap::Large(large) => assert!(large.len() > SMALL_MAX / 2),
            }
        }
        assert!(map.is_empty());
    }
}
