//! A persistent ordered map. A snapshot costs one reference count, and a change copies only the path to the entry: a
//! few hundred entries in a map of a million. Readers keep their snapshot while the writer continues.
//!
//! It is a B+ tree: the leaves hold the values, and each inner node stores the first key of each child.
//!
//! `imbl::OrdMap` is not used because its licence, MPL-2.0, is not among those that `cargo xtask tidy` allows. Neither
//! map is faster throughout: `imbl` 7.0 builds, looks up and updates faster, and this map iterates and diffs faster and
//! is smaller. With 1,000,000 entries inserted in random order, keyed by 16-byte ID / by name:
//!
//! | operation                         | this map     | `imbl`       |
//! |-----------------------------------|--------------|--------------|
//! | build                             | 1.1 / 3.6 s  | 0.7 / 2.1 s  |
//! | random lookup                     | 1.3 / 4.8 µs | 1.1 / 2.6 µs |
//! | clone and update one entry        | 4.0 / 10 µs  | 3.3 / 6.9 µs |
//! | iterate over all entries          | 6.8 / 8.2 ms | 28 / 26 ms   |
//! | diff after one update             | 3.7 / 5.4 µs | 10 / 13 µs   |
//! | memory, without names and values  | 37.0 MB      | 40.5 MB      |
//!
//! Times are CPU time, the median of three runs of a release build on a busy two-core AMD EPYC machine. Only their
//! ratios are meaningful.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::ops::Bound;
use std::sync::Arc;

use crate::Capacity;

/// The maximum number of entries in a node.
const FULL: Capacity = Capacity::new(64, 4);

/// A persistent ordered map with structural sharing.
#[derive(Clone, Debug)]
pub struct OrderedMap<K, V> {
    root: Arc<TreeNode<K, V>>,
    len: usize,
}

#[derive(Clone, Debug)]
enum TreeNode<K, V> {
    Leaf(Vec<(K, V)>),
    Inner(Vec<(K, Arc<TreeNode<K, V>>)>),
}

impl<K, V> Default for OrderedMap<K, V> {
    fn default() -> Self {
        Self { root: Arc::new(TreeNode::Leaf(Vec::new())), len: 0 }
    }
}

impl<K: Ord + Clone, V: Clone> OrderedMap<K, V> {
    /// Creates an empty map.
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns the number of entries.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether the map is empty.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The value at `key`.
    pub fn get<Q>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
        Q: Ord + ?Sized,
    {
        let mut node = &*self.root;
        loop {
            match node {
                TreeNode::Leaf(entries) => {
                    let at = entries.binary_search_by(|(own, _)| own.borrow().cmp(key)).ok()?;
                    return entries.get(at).map(|(_, value)| value);
                }
                TreeNode::Inner(children) => node = &children.get(child_of(children, key))?.1,
            }
        }
    }

    /// Returns the value at `key` for a change. Copies the path to it, if a snapshot shares that.
    pub fn get_mut<Q>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
        Q: Ord + ?Sized,
    {
        let mut node = Arc::make_mut(&mut self.root);
        loop {
            match node {
                TreeNode::Leaf(entries) => {
                    let at = entries.binary_search_by(|(own, _)| own.borrow().cmp(key)).ok()?;
                    return entries.get_mut(at).map(|(_, value)| value);
                }
                TreeNode::Inner(children) => {
                    let at = child_of(children, key);
                    node = Arc::make_mut(&mut children.get_mut(at)?.1);
                }
            }
        }
    }

    /// Changes the value at `key`, which starts as the default if there is none.
    pub fn update<R>(&mut self, key: K, change: impl FnOnce(&mut V) -> R) -> R
    where
        V: Default,
    {
        if let Some(value) = self.get_mut(&key) {
            return change(value);
        }
        let mut value = V::default();
        let result = change(&mut value);
        self.insert(key, value);
        result
    }

    /// True if there is an entry at `key`.
    pub fn contains_key<Q>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
        Q: Ord + ?Sized,
    {
        self.get(key).is_some()
    }

    /// Sets the value for `key`, and returns the earlier one.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        let (old, split) = insert(&mut self.root, key, value);
        if let Some((right_key, right)) = split {
            let left = Arc::clone(&self.root);
            if let Some(left_key) = first_key(&left) {
                self.root = Arc::new(TreeNode::Inner(vec![(left_key, left), (right_key, right)]));
            }
        }
        self.len += usize::from(old.is_none());
        old
    }

    /// Removes the entry for `key`, and returns its value.
    pub fn remove<Q>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
        Q: Ord + ?Sized,
    {
        if !self.contains_key(key) {
            return None;
        }
        let old = remove(&mut self.root, key);
        self.len -= usize::from(old.is_some());
        while let TreeNode::Inner(children) = &*self.root {
            match children.as_slice() {
                [] => self.root = Arc::new(TreeNode::Leaf(Vec::new())),
                [(_, only)] => self.root = Arc::clone(only),
                _ => break,
            }
        }
        old
    }

    /// Every entry, in the order of the keys.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&K, &V)> + Clone {
        let mut iter = Iter { stack: Vec::new(), leaf: [].iter(), remaining: self.len };
        iter.descend_first(&self.root);
        iter
    }

    /// Every key, in order.
    pub fn keys(&self) -> impl Iterator<Item = &K> {
        self.iter().map(|(key, _)| key)
    }

    /// Every value, in the order of the keys.
    pub fn values(&self) -> impl Iterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }

    /// Iterates from the first key that is not less than `from`. Does not allocate.
    pub fn iter_from<Q>(&self, from: &Q) -> EntriesFrom<'_, K, V>
    where
        K: Borrow<Q>,
        Q: Ord + ?Sized,
    {
        EntriesFrom { root: &self.root, leaf: leaf_after(&self.root, &|key: &K| key.borrow() < from) }
    }

    /// Returns the last entry whose key is within `upper`.
    pub fn last_within<Q>(&self, upper: Bound<&Q>) -> Option<(&K, &V)>
    where
        K: Borrow<Q>,
        Q: Ord + ?Sized,
    {
        let is_within = |key: &K| match upper {
            Bound::Included(upper) => key.borrow() <= upper,
            Bound::Excluded(upper) => key.borrow() < upper,
            Bound::Unbounded => true,
        };
        last_of(&self.root, &is_within).map(|(key, value)| (key, value))
    }

    /// Calls `each` in key order for every key at which this map and `other` differ, with both values. `same` compares
    /// two values. Shared nodes are skipped, so the cost is proportional to the changes between two copies, not to
    /// their size.
    pub fn difference(
        &self,
        other: &Self,
        same: impl Fn(&V, &V) -> bool,
        mut each: impl FnMut(&K, Option<&V>, Option<&V>),
    ) {
        if Arc::ptr_eq(&self.root, &other.root) {
            return;
        }
        let (mut left, mut right) = (vec![DiffStep::Node(&self.root)], vec![DiffStep::Node(&other.root)]);
        loop {
            match (left.last().copied(), right.last().copied()) {
                (None, None) => return,
                (Some(DiffStep::Node(a)), Some(DiffStep::Node(b))) if Arc::ptr_eq(a, b) => {
                    left.pop();
                    right.pop();
                }
                (Some(DiffStep::Node(a)), Some(DiffStep::Node(b))) => {
                    // Descend into the node that is higher, or begins earlier: its children may be shared
                    // with the other one. If neither is, descend into both.
                    let order = (height(b), lowest(a)).cmp(&(height(a), lowest(b)));
                    if order.is_le() {
                        expand(&mut left, a);
                    }
                    if order.is_ge() {
                        expand(&mut right, b);
                    }
                }
                (Some(DiffStep::Node(a)), Some(DiffStep::Entry(key, value))) => {
                    if lowest(a).is_some_and(|lowest| lowest > key) {
                        right.pop();
                        each(key, None, Some(value));
                    } else {
                        expand(&mut left, a);
                    }
                }
                (Some(DiffStep::Entry(key, value)), Some(DiffStep::Node(b))) => {
                    if lowest(b).is_some_and(|lowest| lowest > key) {
                        left.pop();
                        each(key, Some(value), None);
                    } else {
                        expand(&mut right, b);
                    }
                }
                (Some(DiffStep::Entry(a, old)), Some(DiffStep::Entry(b, new))) => {
                    let order = a.cmp(b);
                    if order.is_le() {
                        left.pop();
                    }
                    if order.is_ge() {
                        right.pop();
                    }
                    match order {
                        Ordering::Less => each(a, Some(old), None),
                        Ordering::Greater => each(b, None, Some(new)),
                        Ordering::Equal if !same(old, new) => each(a, Some(old), Some(new)),
                        Ordering::Equal => {}
                    }
                }
                (Some(DiffStep::Node(a)), None) => expand(&mut left, a),
                (None, Some(DiffStep::Node(b))) => expand(&mut right, b),
                (Some(DiffStep::Entry(key, value)), None) => {
                    left.pop();
                    each(key, Some(value), None);
                }
                (None, Some(DiffStep::Entry(key, value))) => {
                    right.pop();
                    each(key, None, Some(value));
                }
            }
        }
    }
}

/// The next part of one side of a [`OrderedMap::difference`].
enum DiffStep<'a, K, V> {
    Node(&'a Arc<TreeNode<K, V>>),
    Entry(&'a K, &'a V),
}

impl<K, V> Clone for DiffStep<'_, K, V> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<K, V> Copy for DiffStep<'_, K, V> {}

/// Replaces `node`, the last of `steps`, by its content.
fn expand<'a, K, V>(steps: &mut Vec<DiffStep<'a, K, V>>, node: &'a TreeNode<K, V>) {
    steps.pop();
    match node {
        TreeNode::Leaf(entries) => {
            steps.extend(entries.iter().rev().map(|(key, value)| DiffStep::Entry(key, value)))
        }
        TreeNode::Inner(children) => {
            steps.extend(children.iter().rev().map(|(_, child)| DiffStep::Node(child)))
        }
    }
}

/// Returns the number of levels below a node.
fn height<K, V>(node: &TreeNode<K, V>) -> usize {
    match node {
        TreeNode::Leaf(_) => 0,
        TreeNode::Inner(children) => children.first().map_or(0, |(_, child)| 1 + height(child)),
    }
}

/// A lower bound for the keys in the node.
fn lowest<K, V>(node: &TreeNode<K, V>) -> Option<&K> {
    match node {
        TreeNode::Leaf(entries) => entries.first().map(|(key, _)| key),
        TreeNode::Inner(children) => children.first().map(|(key, _)| key),
    }
}

/// Returns the index of the child that `key` belongs to.
fn child_of<K, V, Q>(children: &[(K, Arc<TreeNode<K, V>>)], key: &Q) -> usize
where
    K: Borrow<Q>,
    Q: Ord + ?Sized,
{
    children.partition_point(|(first, _)| first.borrow() <= key).saturating_sub(1)
}

/// Skips the low keys, and returns the rest of the first leaf that has others.
fn leaf_after<'a, K, V>(node: &'a TreeNode<K, V>, is_low: &impl Fn(&K) -> bool) -> &'a [(K, V)] {
    match node {
        TreeNode::Leaf(entries) => {
            entries.get(entries.partition_point(|(key, _)| is_low(key))..).unwrap_or(&[])
        }
        TreeNode::Inner(children) => {
            let at = children.partition_point(|(first, _)| is_low(first)).saturating_sub(1);
            let mut leaves = children.iter().skip(at).map(|(_, child)| leaf_after(child, is_low));
            leaves.find(|leaf| !leaf.is_empty()).unwrap_or(&[])
        }
    }
}

/// Returns the last entry with a low key. After a removal, a child may have none although its lower bound is low.
fn last_of<'a, K, V>(node: &'a TreeNode<K, V>, is_low: &impl Fn(&K) -> bool) -> Option<&'a (K, V)> {
    match node {
        TreeNode::Leaf(entries) => entries.get(..entries.partition_point(|(key, _)| is_low(key)))?.last(),
        TreeNode::Inner(children) => {
            let low = children.get(..children.partition_point(|(first, _)| is_low(first)))?;
            low.iter().rev().find_map(|(_, child)| last_of(child, is_low))
        }
    }
}

fn first_key<K: Clone, V>(node: &TreeNode<K, V>) -> Option<K> {
    match node {
        TreeNode::Leaf(entries) => entries.first().map(|(key, _)| key.clone()),
        TreeNode::Inner(children) => children.first().map(|(key, _)| key.clone()),
    }
}

type Split<K, V> = Option<(K, Arc<TreeNode<K, V>>)>;

/// Returns the split point of a full node. A node that grew at its end is split there, so that sequential inserts fill
/// their nodes.
fn split_at(len: usize, grew_at: usize) -> usize {
    if grew_at + 1 == len { len - 1 } else { len / 2 }
}

fn insert<K: Ord + Clone, V: Clone>(
    node: &mut Arc<TreeNode<K, V>>,
    key: K,
    value: V,
) -> (Option<V>, Split<K, V>) {
    match Arc::make_mut(node) {
        TreeNode::Leaf(entries) => match entries.binary_search_by(|(own, _)| own.cmp(&key)) {
            Ok(at) => (entries.get_mut(at).map(|(_, own)| std::mem::replace(own, value)), None),
            Err(at) => {
                entries.insert(at, (key, value));
                if entries.len() <= FULL.get() {
                    return (None, None);
                }
                let right = entries.split_off(split_at(entries.len(), at));
                let first = right.first().map(|(key, _)| key.clone());
                (None, first.map(|first| (first, Arc::new(TreeNode::Leaf(right)))))
            }
        },
        TreeNode::Inner(children) => {
            let at = child_of(children, &key);
            let Some((first, child)) = children.get_mut(at) else { return (None, None) };
            if key < *first {
                *first = key.clone();
            }
            let (old, split) = insert(child, key, value);
            let Some(split) = split else { return (old, None) };
            children.insert(at + 1, split);
            if children.len() <= FULL.get() {
                return (old, None);
            }
            let right = children.split_off(split_at(children.len(), at + 1));
            let first = right.first().map(|(key, _)| key.clone());
            (old, first.map(|first| (first, Arc::new(TreeNode::Inner(right)))))
        }
    }
}

fn remove<K, V, Q>(node: &mut Arc<TreeNode<K, V>>, key: &Q) -> Option<V>
where
    K: Ord + Clone + Borrow<Q>,
    V: Clone,
    Q: Ord + ?Sized,
{
    match Arc::make_mut(node) {
        TreeNode::Leaf(entries) => {
            let at = entries.binary_search_by(|(own, _)| own.borrow().cmp(key)).ok()?;
            Some(entries.remove(at).1)
        }
        TreeNode::Inner(children) => {
            let at = child_of(children, key);
            let old = remove(&mut children.get_mut(at)?.1, key);
            let emptied = children.get(at).is_some_and(|(_, child)| match &**child {
                TreeNode::Leaf(entries) => entries.is_empty(),
                TreeNode::Inner(children) => children.is_empty(),
            });
            if emptied {
                children.remove(at);
            }
            old
        }
    }
}

/// The entries from some key on. It finds each leaf from the root, and so needs no stack.
#[derive(Debug)]
pub struct EntriesFrom<'a, K, V> {
    root: &'a TreeNode<K, V>,
    leaf: &'a [(K, V)],
}

impl<'a, K: Ord, V> Iterator for EntriesFrom<'a, K, V> {
    type Item = (&'a K, &'a V);

    fn next(&mut self) -> Option<Self::Item> {
        let ((key, value), rest) = self.leaf.split_first()?;
        self.leaf = if rest.is_empty() { leaf_after(self.root, &|other: &K| other <= key) } else { rest };
        Some((key, value))
    }
}

type Children<'a, K, V> = std::slice::Iter<'a, (K, Arc<TreeNode<K, V>>)>;

/// Entries in the order of their keys.
#[derive(Clone, Debug)]
struct Iter<'a, K, V> {
    stack: Vec<Children<'a, K, V>>,
    leaf: std::slice::Iter<'a, (K, V)>,
    remaining: usize,
}

impl<'a, K, V> Iter<'a, K, V> {
    fn descend_first(&mut self, mut node: &'a TreeNode<K, V>) {
        loop {
            match node {
                TreeNode::Leaf(entries) => {
                    self.leaf = entries.iter();
                    return;
                }
                TreeNode::Inner(children) => {
                    let mut rest = children.iter();
                    let first = rest.next();
                    self.stack.push(rest);
                    match first {
                        Some((_, child)) => node = child,
                        None => return,
                    }
                }
            }
        }
    }
}

impl<'a, K, V> Iterator for Iter<'a, K, V> {
    type Item = (&'a K, &'a V);

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some((key, value)) = self.leaf.next() {
                self.remaining -= 1;
                return Some((key, value));
            }
            match self.stack.last_mut()?.next() {
                Some((_, child)) => self.descend_first(child),
                None => {
                    self.stack.pop();
                }
            }
        }
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.remaining, Some(self.remaining))
    }
}

impl<K, V> ExactSizeIterator for Iter<'_, K, V> {}

impl<K: PartialEq, V: PartialEq> PartialEq for OrderedMap<K, V>
where
    K: Ord + Clone,
    V: Clone,
{
    fn eq(&self, other: &Self) -> bool {
        self.len == other.len && (Arc::ptr_eq(&self.root, &other.root) || self.iter().eq(other.iter()))
    }
}

impl<K: Ord + Clone, V: Clone + Eq> Eq for OrderedMap<K, V> {}

impl<K: Ord + Clone, V: Clone> FromIterator<(K, V)> for OrderedMap<K, V> {
    fn from_iter<T: IntoIterator<Item = (K, V)>>(entries: T) -> Self {
        let mut map = Self::new();
        entries.into_iter().for_each(|(key, value)| drop(map.insert(key, value)));
        map
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::cell::Cell;
    use std::collections::{BTreeMap, BTreeSet};

    proptest! {
        #[test]
        fn does_what_a_btreemap_does(steps in prop::collection::vec((0u16..600, any::<bool>()), 0..3000), from in 0u16..600) {
            let mut map: OrderedMap<u16, usize> = OrderedMap::new();
            let mut model: BTreeMap<u16, usize> = BTreeMap::new();
            let mut snapshots = Vec::new();
            for (i, (key, put)) in steps.into_iter().enumerate() {
                if put && i % 3 == 0 {
                    map.update(key, |value| *value += i);
                    *model.entry(key).or_default() += i;
                } else if put {
                    prop_assert_eq!(map.insert(key, i), model.insert(key, i));
                } else {
                    prop_assert_eq!(map.remove(&key), model.remove(&key));
                }
                prop_assert_eq!(map.len(), model.len());
                if i % 500 == 0 {
                    snapshots.push((map.clone(), model.clone()));
                }
            }
            snapshots.push((map, model));
            for (map, model) in &snapshots {
                prop_assert!(map.iter().eq(model.iter()));
                prop_assert!(map.iter_from(&from).eq(model.range(from..)));
                prop_assert_eq!(map.get(&from), model.get(&from));
                for upper in [Bound::Included(&from), Bound::Excluded(&from), Bound::Unbounded] {
                    prop_assert_eq!(map.last_within(upper), model.range::<u16, _>((Bound::Unbounded, upper)).next_back());
                }
            }
            for pair in [(0, snapshots.len() - 1), (snapshots.len() - 1, 0), (0, snapshots.len() / 2)] {
                let (a, b) = (&snapshots[pair.0], &snapshots[pair.1]);
                let mut found = Vec::new();
                a.0.difference(&b.0, |a, b| a == b, |key, a, b| found.push((*key, a.copied(), b.copied())));
                let keys: BTreeSet<u16> = a.1.keys().chain(b.1.keys()).copied().collect();
                let differs = keys.into_iter().map(|key| (key, a.1.get(&key).copied(), b.1.get(&key).copied()));
                prop_assert_eq!(found, differs.filter(|(_, a, b)| a != b).collect::<Vec<_>>());
            }
        }
    }

    #[test]
    fn a_change_copies_a_path_only() {
        let mut map = OrderedMap::new();
        for key in 0..100_000 {
            map.insert(key, Arc::new(key));
        }
        let snapshot = map.clone();
        map.insert(50_000, Arc::new(0));
        let shared = map.iter().filter(|(_, value)| Arc::strong_count(value) == 1).count();
        assert!(shared > 99_900, "{shared} entries of the snapshot are not copied");
        assert_eq!(**snapshot.get(&50_000).unwrap(), 50_000);
        map.insert(100_000, Arc::new(0));
        map.remove(&7);
        let (compared, found) = (Cell::new(0), Cell::new(0));
        let same = |a: &Arc<i32>, b: &Arc<i32>| {
            compared.set(compared.get() + 1);
            Arc::ptr_eq(a, b)
        };
        snapshot.difference(&map, same, |_, _, _| found.set(found.get() + 1));
        assert_eq!(found.get(), 3);
        assert!(compared.get() < 4 * FULL.get(), "{} entries compared", compared.get());
    }
}
