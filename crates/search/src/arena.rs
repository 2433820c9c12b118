//! Documents for the index writer. Documents that are built together share an arena; separate ones would each need
//! dozens of allocations, which another thread would free.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use tantivy::DateTime;
use tantivy::schema::Field;
use tantivy::schema::document::{Document, ReferenceValue, ReferenceValueLeaf, Value};

/// A node of a document. Its children follow it.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum ArenaNode {
    /// The next node is the value of this field.
    Field(Field),
    /// A string, as a range of [`DocumentArena::texts`].
    Text {
        start: usize,
        len: u32,
    },
    U64(u64),
    I64(i64),
    F64(f64),
    Bool(bool),
    Date(DateTime),
    /// An array, with the number of descendant nodes that follow.
    Array(usize),
    /// An object, with the number of descendant nodes that follow: names and values alternate.
    Object(usize),
}

/// An object whose values are arrays of scalars. A name may occur more than once.
#[derive(Default)]
pub(crate) struct ArenaObject {
    nodes: Vec<ArenaNode>,
    /// The index of the last name.
    last: usize,
}

impl ArenaObject {
    /// Adds a scalar. Consecutive ones of the same name share an entry.
    pub(crate) fn push(&mut self, name: ArenaNode, value: ArenaNode) {
        match self.nodes.get_mut(self.last..) {
            Some([last, ArenaNode::Array(count), ..]) if *last == name => *count += 1,
            _ => {
                self.last = self.nodes.len();
                self.nodes.extend([name, ArenaNode::Array(1)]);
            }
        }
        self.nodes.push(value);
    }
}

/// The bytes of documents that the writer has received but not yet indexed.
#[derive(Clone, Default)]
pub(crate) struct PendingIndexBytes(Arc<AtomicUsize>);

impl PendingIndexBytes {
    pub(crate) fn bytes(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }

    fn hold(&self, bytes: usize) -> PendingGuard {
        self.0.fetch_add(bytes, Ordering::Relaxed);
        PendingGuard { pending: self.clone(), bytes }
    }
}

/// Counts this many bytes as pending until it is dropped.
struct PendingGuard {
    pending: PendingIndexBytes,
    bytes: usize,
}

impl Drop for PendingGuard {
    fn drop(&mut self) {
        self.pending.0.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

/// Documents that share their memory.
#[derive(Default)]
pub(crate) struct DocumentArena {
    nodes: Vec<ArenaNode>,
    texts: String,
    /// The end index of each document's nodes.
    ends: Vec<usize>,
    /// Counts the arena's memory as pending until its last document is dropped.
    _held: Option<PendingGuard>,
}

impl DocumentArena {
    /// Stores a string and returns its node.
    pub(crate) fn text(&mut self, text: &str) -> ArenaNode {
        self.write(|texts| texts.push_str(text))
    }

    /// Stores the string that `append` appends, and returns its node.
    pub(crate) fn write(&mut self, append: impl FnOnce(&mut String)) -> ArenaNode {
        let start = self.texts.len();
        append(&mut self.texts);
        // No record is this long.
        ArenaNode::Text { start, len: u32::try_from(self.texts.len() - start).unwrap_or(0) }
    }

    /// Adds the value of a field to the current document.
    pub(crate) fn add(&mut self, field: Field, value: ArenaNode) {
        self.nodes.extend([ArenaNode::Field(field), value]);
    }

    /// Adds an object unless it is empty, and empties it.
    pub(crate) fn add_object(&mut self, field: Field, object: &mut ArenaObject) {
        if !object.nodes.is_empty() {
            self.add(field, ArenaNode::Object(object.nodes.len()));
            self.nodes.append(&mut object.nodes);
        }
    }

    /// Finishes the current document.
    pub(crate) fn end(&mut self) {
        self.ends.push(self.nodes.len());
    }

    /// Returns the arena's memory use.
    pub(crate) fn bytes(&self) -> usize {
        self.texts.len() + size_of_val(self.nodes.as_slice())
    }

    /// Returns the documents in insertion order. Their memory counts as pending until the last one is dropped.
    pub(crate) fn documents(
        mut self,
        pending: &PendingIndexBytes,
    ) -> impl ExactSizeIterator<Item = ArenaDocument> + use<> {
        let ends = std::mem::take(&mut self.ends);
        self._held = Some(pending.hold(self.bytes()));
        let arena = Arc::new(self);
        let mut start = 0;
        ends.into_iter().map(move |end| {
            let nodes = start..end;
            start = end;
            ArenaDocument { arena: Arc::clone(&arena), nodes }
        })
    }

    /// Returns the index after the node at `node_index` and its descendants.
    fn behind(&self, node_index: usize) -> usize {
        match self.nodes.get(node_index) {
            Some(ArenaNode::Array(nodes) | ArenaNode::Object(nodes)) => node_index + 1 + nodes,
            _ => node_index + 1,
        }
    }

    fn text_at(&self, start: usize, len: u32) -> &str {
        self.texts.get(start..start + len as usize).unwrap_or_default()
    }
}

/// One document of an arena.
pub(crate) struct ArenaDocument {
    arena: Arc<DocumentArena>,
    nodes: Range<usize>,
}

impl Document for ArenaDocument {
    type Value<'a> = ArenaValue<'a>;
    type FieldsValuesIter<'a> = Values<'a>;

    fn iter_fields_and_values(&self) -> Values<'_> {
        Values(ArenaSiblings { arena: &self.arena, nodes: self.nodes.clone() })
    }
}

/// A value within a document.
#[derive(Clone, Copy)]
pub(crate) struct ArenaValue<'a> {
    arena: &'a DocumentArena,
    node_index: usize,
}

impl fmt::Debug for ArenaValue<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.arena.nodes.get(self.node_index).fmt(f)
    }
}

impl<'a> Value<'a> for ArenaValue<'a> {
    type ArrayIter = ArenaSiblings<'a>;
    type ObjectIter = ArenaEntries<'a>;

    fn as_value(&self) -> ReferenceValue<'a, Self> {
        let parts = |nodes| ArenaSiblings {
            arena: self.arena,
            nodes: self.node_index + 1..self.node_index + 1 + nodes,
        };
        ReferenceValue::Leaf(match self.arena.nodes.get(self.node_index) {
            Some(ArenaNode::Array(nodes)) => return ReferenceValue::Array(parts(*nodes)),
            Some(ArenaNode::Object(nodes)) => return ReferenceValue::Object(ArenaEntries(parts(*nodes))),
            Some(ArenaNode::Text { start, len }) => ReferenceValueLeaf::Str(self.arena.text_at(*start, *len)),
            Some(ArenaNode::U64(value)) => ReferenceValueLeaf::U64(*value),
            Some(ArenaNode::I64(value)) => ReferenceValueLeaf::I64(*value),
            Some(ArenaNode::F64(value)) => ReferenceValueLeaf::F64(*value),
            Some(ArenaNode::Bool(value)) => ReferenceValueLeaf::Bool(*value),
            Some(ArenaNode::Date(value)) => ReferenceValueLeaf::Date(*value),
            Some(ArenaNode::Field(_)) | None => ReferenceValueLeaf::Null,
        })
    }
}

/// Consecutive nodes.
pub(crate) struct ArenaSiblings<'a> {
    arena: &'a DocumentArena,
    nodes: Range<usize>,
}

impl<'a> Iterator for ArenaSiblings<'a> {
    type Item = ArenaValue<'a>;

    fn next(&mut self) -> Option<ArenaValue<'a>> {
        if self.nodes.is_empty() {
            return None;
        }
        let part = ArenaValue { arena: self.arena, node_index: self.nodes.start };
        self.nodes.start = self.arena.behind(part.node_index);
        Some(part)
    }
}

/// The names and values of an object.
pub(crate) struct ArenaEntries<'a>(ArenaSiblings<'a>);

impl<'a> Iterator for ArenaEntries<'a> {
    type Item = (&'a str, ArenaValue<'a>);

    fn next(&mut self) -> Option<Self::Item> {
        let name = self.0.next()?.as_str()?;
        Some((name, self.0.next()?))
    }
}

/// The fields of a document and their values.
pub(crate) struct Values<'a>(ArenaSiblings<'a>);

impl<'a> Iterator for Values<'a> {
    type Item = (Field, ArenaValue<'a>);

    fn next(&mut self) -> Option<Self::Item> {
        let field = self.0.next()?;
        match field.arena.nodes.get(field.node_index) {
            Some(ArenaNode::Field(field)) => Some((*field, self.0.next()?)),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use tantivy::schema::OwnedValue;

    use super::*;

    const FIRST: Field = Field::from_field_id(0);
    const SECOND: Field = Field::from_field_id(1);

    /// `{"list": [7, "x"], "last": [1.5]}`
    fn add_object(arena: &mut DocumentArena) {
        let mut object = ArenaObject::default();
        let list = arena.text("list");
        object.push(list, ArenaNode::I64(7));
        object.push(list, arena.text("x"));
        object.push(arena.text("last"), ArenaNode::F64(1.5));
        arena.add_object(FIRST, &mut object);
    }

    fn values(document: &ArenaDocument) -> Vec<(Field, OwnedValue)> {
        document
            .iter_fields_and_values()
            .map(|(field, value)| (field, OwnedValue::from(value.as_value())))
            .collect()
    }

    #[test]
    fn each_document_has_its_own_values() {
        let pending = PendingIndexBytes::default();
        let mut arena = DocumentArena::default();
        add_object(&mut arena);
        let after = arena.text("after");
        arena.add(SECOND, after);
        arena.end();
        // A document without any fields, and one after it.
        arena.add_object(FIRST, &mut ArenaObject::default());
        arena.end();
        arena.add(SECOND, ArenaNode::U64(9));
        arena.end();
        let documents: Vec<_> = arena.documents(&pending).collect();
        let [first, second, third] = documents.as_slice() else { panic!("{} documents", documents.len()) };

        let name = |name: &str| name.to_owned();
        let list = OwnedValue::Array(vec![OwnedValue::I64(7), OwnedValue::Str(name("x"))]);
        let last = OwnedValue::Array(vec![OwnedValue::F64(1.5)]);
        let whole = OwnedValue::Object(vec![(name("list"), list), (name("last"), last)]);
        assert_eq!(values(first), [(FIRST, whole), (SECOND, OwnedValue::Str(name("after")))]);
        assert_eq!(values(second), []);
        assert_eq!(values(third), [(SECOND, OwnedValue::U64(9))]);
        assert!(pending.bytes() > 0);
        drop(documents);
        assert_eq!(pending.bytes(), 0);
    }
}
