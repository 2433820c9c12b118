//! Converts records to index documents.

use std::collections::{BTreeMap, HashMap};

use chronik_config::SearchSchema;
use chronik_records::Record;
use tantivy::DateTime;
use tantivy::schema::Field;

use crate::arena::{ArenaDocument, ArenaNode, ArenaObject, DocumentArena, PendingIndexBytes};
use crate::content::{self, FieldValue, NAME_BYTES_MAX, RecordPiece, TypedParts};
use crate::decimal::{Decimal, integer_term};
use crate::fields::{
    IndexFields, WORD_BYTES_MAX, indexed_word, key_term, lowercase, markers, prefix_of, split_words, tags,
};
use crate::time;

/// The maximum number of JSON fields and headers that are indexed by name, per topic. The values of further fields are
/// indexed as words of the record's value.
pub(crate) const PATHS_MAX: usize = 256;

/// The indexed prefix of a long text: 1 MiB.
const TEXT_BYTES_MAX: usize = 1 << 20;

/// Bit flags for the value types that a field has had.
pub(crate) mod kinds {
    /// Keywords.
    pub(crate) const WORD: u8 = 1;
    /// Full text.
    pub(crate) const TEXT: u8 = 2;
    /// Numbers.
    pub(crate) const NUMBER: u8 = 4;
    /// Booleans.
    pub(crate) const BOOL: u8 = 8;
    /// Dates.
    pub(crate) const DATE: u8 = 16;
    /// Numbers that a column of this type cannot hold exactly.
    pub(crate) const NOT_F64: u8 = 32;
    pub(crate) const NOT_I64: u8 = 64;
    pub(crate) const NOT_U64: u8 = 128;

    /// Returns whether no column type holds all numbers of a field, so that aggregations see some of them rounded.
    pub(crate) fn is_rounded(bits: u8) -> bool {
        !bits & (NOT_F64 | NOT_I64 | NOT_U64) == 0
    }
}

/// The known fields of a topic, with their value types. Names start with the root.
pub(crate) type Paths = BTreeMap<String, u8>;

/// Builds documents from the records of one topic.
pub(crate) struct DocumentBuilder<'a> {
    fields: &'a IndexFields,
    schema: &'a SearchSchema,
    /// Grows as fields are discovered.
    paths: &'a mut Paths,
    /// The finished documents.
    arena: DocumentArena,
    /// The paths that the arena holds, each with the value types that `paths` already has.
    names: HashMap<String, (ArenaNode, u8)>,
    /// The current record's values for the index fields of these names.
    exact: ArenaObject,
    keywords: ArenaObject,
    typed: ArenaObject,
    text: ArenaObject,
    budget: RecordBudget,
}

/// The bytes that remain for the current record's content outside named fields.
struct RecordBudget {
    key_words: usize,
    value_words: usize,
    paths: usize,
    /// Some content was omitted.
    is_exceeded: bool,
}

impl RecordBudget {
    const FULL: Self = Self {
        key_words: TEXT_BYTES_MAX,
        value_words: TEXT_BYTES_MAX,
        paths: TEXT_BYTES_MAX,
        is_exceeded: false,
    };

    /// Returns the part of a text that fits one of the budgets, and deducts it.
    fn spend<'t>(&mut self, which: fn(&mut Self) -> &mut usize, text: &'t str) -> Option<&'t str> {
        let room = which(self);
        let part = prefix_of(text, *room);
        *room = room.saturating_sub(part.len() + 1);
        self.is_exceeded |= part.len() < text.len();
        Some(part).filter(|part| !part.is_empty())
    }
}

impl<'a> DocumentBuilder<'a> {
    pub(crate) fn new(fields: &'a IndexFields, schema: &'a SearchSchema, paths: &'a mut Paths) -> Self {
        Self {
            fields,
            schema,
            paths,
            arena: DocumentArena::default(),
            names: HashMap::new(),
            exact: ArenaObject::default(),
            keywords: ArenaObject::default(),
            typed: ArenaObject::default(),
            text: ArenaObject::default(),
            budget: RecordBudget::FULL,
        }
    }

    /// Returns the memory use of the finished documents.
    pub(crate) fn bytes(&self) -> usize {
        self.arena.bytes()
    }

    /// Takes the finished documents.
    pub(crate) fn take(
        &mut self,
        pending: &PendingIndexBytes,
    ) -> impl ExactSizeIterator<Item = ArenaDocument> + use<> {
        self.names.clear();
        std::mem::take(&mut self.arena).documents(pending)
    }

    /// Builds the document for a record.
    pub(crate) fn add(&mut self, partition: i32, record: &Record<'_>, decoded: TypedParts<'_>) {
        let fields = self.fields;
        let time = DateTime::from_timestamp_millis(time::clamp(record.timestamp));
        self.arena.add(fields.partition, ArenaNode::U64(u64::from(partition.unsigned_abs())));
        self.arena.add(fields.offset, ArenaNode::I64(record.offset));
        self.arena.add(fields.timestamp, ArenaNode::Date(time));
        self.budget = RecordBudget::FULL;
        let mut headers = 0;
        let indexed_headers = record.headers.to_copy().inspect(|_| headers += 1);
        content::visit(record, indexed_headers, decoded, self.schema, &mut |piece| match piece {
            RecordPiece::Key(key) => self.add_text(fields.key, &key_term(key)),
            RecordPiece::KeyWords(text) => {
                if let Some(text) = self.budget.spend(|it| &mut it.key_words, text) {
                    self.add_text(fields.parts, text);
                }
            }
            RecordPiece::Words(text) => self.add_words(text),
            RecordPiece::Field(path, value) => self.add_field(path, value),
            RecordPiece::UnindexedField(path, _) => self.add_exists(path),
            RecordPiece::Unparsed => self.budget.is_exceeded = true,
        });
        if self.budget.is_exceeded || headers < record.headers.len() {
            self.add_marker(markers::PARTIAL, "");
        }
        self.arena.add_object(fields.exact, &mut self.exact);
        self.arena.add_object(fields.keywords, &mut self.keywords);
        self.arena.add_object(fields.typed, &mut self.typed);
        self.arena.add_object(fields.text, &mut self.text);
        self.arena.end();
    }

    fn add_text(&mut self, field: Field, text: &str) {
        let text = self.arena.text(text);
        self.arena.add(field, text);
    }

    fn add_words(&mut self, text: &str) {
        if let Some(text) = self.budget.spend(|it| &mut it.value_words, text) {
            self.add_text(self.fields.value, text);
        }
    }

    fn add_marker(&mut self, marker: char, text: &str) {
        let name = self.arena.text(markers::ROOT);
        self.add_term(name, marker, |term| term.push_str(text));
    }

    /// Makes `field:*` find a field that has no term of its own, and the objects around it.
    fn add_exists(&mut self, path: &str) {
        if let Some(path) = self.budget.spend(|it| &mut it.paths, prefix_of(path, NAME_BYTES_MAX + 1)) {
            self.add_marker(markers::EXISTS, path);
        }
    }

    fn add_keyword(&mut self, name: ArenaNode, text: &str, mut node: ArenaNode) {
        // Lowercasing at most doubles the length.
        if text.len() > WORD_BYTES_MAX / 2
            && let lower = lowercase(text)
            && lower.len() > WORD_BYTES_MAX
        {
            node = self.arena.text(indexed_word(&lower));
            self.add_marker(markers::LONG_KEYWORD, "");
        }
        self.keywords.push(name, node);
    }

    fn add_field(&mut self, path: &str, value: FieldValue<'_>) {
        let Some(name) = self.name(path, kinds_of(&value)) else {
            self.add_exists(path);
            return self.add_as_words(value);
        };
        match value {
            FieldValue::String { text: whole, is_keyword, is_text } => {
                let text = prefix_of(whole, TEXT_BYTES_MAX);
                self.budget.is_exceeded |= text.len() < whole.len();
                let node = self.arena.text(text);
                if is_keyword {
                    self.exact.push(name, node);
                    self.add_keyword(name, text, node);
                } else if split_words(text).next().is_none() {
                    self.add_exists(path);
                }
                if is_text {
                    self.text.push(name, node);
                }
                if value.compound().is_some() {
                    self.arena.add(self.fields.parts, node);
                }
            }
            FieldValue::Number(number) => {
                self.exact.push(name, column_value(&number));
                self.add_term(name, tags::NUMBER, |term| number.write_term(term));
            }
            FieldValue::Bool(value) => {
                self.exact.push(name, ArenaNode::Bool(value));
                self.add_term(name, tags::BOOL, |term| term.push_str(if value { "true" } else { "false" }));
            }
            FieldValue::Date(date, _) => self.exact.push(name, ArenaNode::Date(date)),
            FieldValue::DateText(nanos, text) => {
                self.exact.push(name, self.arena.text(text));
                self.add_term(name, tags::TIME, |term| term.push_str(&integer_term(nanos)));
            }
        }
        if let Some(text) = value.spelling() {
            let lowercase = indexed_word(text).chars().map(|letter| letter.to_ascii_lowercase());
            self.add_term(name, tags::SPELLING, |term| term.extend(lowercase));
        }
    }

    fn add_term(&mut self, name: ArenaNode, tag: char, write: impl FnOnce(&mut String)) {
        let term = self.arena.write(|term| {
            term.push(tag);
            write(term);
        });
        self.typed.push(name, term);
    }

    /// Indexes the value of a field beyond the limit.
    fn add_as_words(&mut self, value: FieldValue<'_>) {
        let text = match value {
            FieldValue::String { text, .. } => Some(text),
            FieldValue::Bool(value) => Some(if value { "true" } else { "false" }),
            other => other.spelling(),
        };
        if let Some(text) = text {
            self.add_words(text);
        }
    }

    /// Records a field's value types, and returns its name in the arena. Returns `None` if the field limit is reached.
    fn name(&mut self, path: &str, bits: u8) -> Option<ArenaNode> {
        let known = self.names.get(path).copied();
        if let Some((name, _)) = known.filter(|(_, known)| known & bits == bits) {
            return Some(name);
        }
        if self.paths.len() >= PATHS_MAX && !self.paths.contains_key(path) {
            return None;
        }
        let all = self.paths.entry(path.to_owned()).or_insert(0);
        *all |= bits;
        let name = known.map_or_else(|| self.arena.text(path), |(name, _)| name);
        self.names.insert(path.to_owned(), (name, *all));
        Some(name)
    }
}

fn kinds_of(value: &FieldValue<'_>) -> u8 {
    let flag = |is_set: bool, bit: u8| if is_set { bit } else { 0 };
    match *value {
        FieldValue::String { is_keyword, is_text, .. } => {
            flag(is_keyword, kinds::WORD) | flag(is_text, kinds::TEXT)
        }
        FieldValue::Number(number) => {
            let integer = number.as_i128();
            kinds::NUMBER
                | flag(!number.fits_float(), kinds::NOT_F64)
                | flag(integer.is_none_or(|integer| i64::try_from(integer).is_err()), kinds::NOT_I64)
                | flag(integer.is_none_or(|integer| u64::try_from(integer).is_err()), kinds::NOT_U64)
        }
        FieldValue::Bool(_) => kinds::BOOL,
        FieldValue::Date(..) => kinds::DATE,
        FieldValue::DateText(..) => kinds::WORD,
    }
}

/// Returns a number as a column holds it: exactly if it is a 64-bit integer, and otherwise as the nearest float.
fn column_value(number: &Decimal<'_>) -> ArenaNode {
    let exact = number.as_i128().and_then(|integer| {
        i64::try_from(integer)
            .map(ArenaNode::I64)
            .or_else(|_| u64::try_from(integer).map(ArenaNode::U64))
            .ok()
    });
    exact.unwrap_or_else(|| ArenaNode::F64(number.nearest_float()))
}
