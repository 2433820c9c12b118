//! The type model of an Avro schema.

use serde_json::{Map, Value};

/// The index of a type in its schema's type list.
pub(super) type AvroTypeId = usize;

/// All types of a schema. Types refer to each other by index, so that they can be recursive.
#[derive(Clone, Debug)]
pub(super) struct Types {
    list: Vec<AvroType>,
    /// The fallback for an invalid index.
    null: AvroType,
}

/// One type.
#[derive(Clone, Debug)]
pub(super) struct AvroType {
    pub(super) kind: AvroKind,
    /// Custom properties, and the attributes of the logical type.
    pub(super) properties: Map<String, Value>,
    pub(super) logical: Option<Logical>,
}

#[derive(Clone, Debug)]
pub(super) enum AvroKind {
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Bytes,
    String,
    Array(AvroTypeId),
    Map(AvroTypeId),
    Union(Vec<AvroTypeId>),
    Record(Box<NamedType>, Vec<AvroField>),
    Enum(Box<NamedType>, Symbols),
    Fixed(Box<NamedType>, usize),
    /// A forward reference. None remain once a schema is parsed.
    Later(String),
}

/// The attributes that record, enum and `fixed` types share.
#[derive(Clone, Debug, Default)]
pub(super) struct NamedType {
    pub(super) name: AvroName,
    pub(super) doc: Option<String>,
    pub(super) aliases: Vec<AvroName>,
    /// A record that was declared as an `error`.
    pub(super) is_error: bool,
}

/// A name and its namespace, which is empty if there is none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct AvroName {
    pub(super) space: String,
    pub(super) name: String,
}

#[derive(Clone, Debug)]
pub(super) struct Symbols {
    pub(super) list: Vec<String>,
    /// The symbol that a reader substitutes for unknown symbols.
    pub(super) default: Option<String>,
}

#[derive(Clone, Debug)]
pub(super) struct AvroField {
    pub(super) name: String,
    pub(super) of: AvroTypeId,
    pub(super) doc: Option<String>,
    pub(super) default: Option<Value>,
    pub(super) order: FieldOrder,
    pub(super) aliases: Vec<String>,
    pub(super) properties: Map<String, Value>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FieldOrder {
    Ascending,
    Descending,
    Ignore,
}

impl AvroName {
    /// Resolves `text` within a namespace.
    pub(super) fn new(text: &str, space: &str) -> Self {
        let (space, name) = text.rsplit_once('.').unwrap_or((space, text));
        AvroName { space: space.to_owned(), name: name.to_owned() }
    }

    pub(super) fn full(&self) -> String {
        if self.space.is_empty() { self.name.clone() } else { format!("{}.{}", self.space, self.name) }
    }
}

impl AvroKind {
    /// Returns the primitive type with this name.
    pub(super) fn primitive(name: &str) -> Option<AvroKind> {
        Some(match name {
            "null" => AvroKind::Null,
            "boolean" => AvroKind::Boolean,
            "int" => AvroKind::Int,
            "long" => AvroKind::Long,
            "float" => AvroKind::Float,
            "double" => AvroKind::Double,
            "bytes" => AvroKind::Bytes,
            "string" => AvroKind::String,
            _ => return None,
        })
    }

    /// Returns the type keyword: `int`, `record` and so on.
    pub(super) fn word(&self) -> &'static str {
        match self {
            AvroKind::Null => "null",
            AvroKind::Boolean => "boolean",
            AvroKind::Int => "int",
            AvroKind::Long => "long",
            AvroKind::Float => "float",
            AvroKind::Double => "double",
            AvroKind::Bytes => "bytes",
            AvroKind::String => "string",
            AvroKind::Array(_) => "array",
            AvroKind::Map(_) => "map",
            AvroKind::Union(_) => "union",
            AvroKind::Record(..) | AvroKind::Later(_) => "record",
            AvroKind::Enum(..) => "enum",
            AvroKind::Fixed(..) => "fixed",
        }
    }

    pub(super) fn named(&self) -> Option<&NamedType> {
        match self {
            AvroKind::Record(named, _) | AvroKind::Enum(named, _) | AvroKind::Fixed(named, _) => Some(named),
            _ => None,
        }
    }

    /// Returns the name that identifies this type in a union: its full name or its keyword.
    pub(super) fn tag(&self) -> String {
        match self {
            AvroKind::Later(name) => name.clone(),
            _ => self.named().map_or_else(|| self.word().to_owned(), |named| named.name.full()),
        }
    }
}

impl From<AvroKind> for AvroType {
    fn from(kind: AvroKind) -> Self {
        AvroType { kind, properties: Map::new(), logical: None }
    }
}

impl Types {
    pub(super) fn new() -> Self {
        Types { list: Vec::new(), null: AvroKind::Null.into() }
    }

    pub(super) fn add(&mut self, one: AvroType) -> AvroTypeId {
        self.list.push(one);
        self.list.len() - 1
    }

    /// Returns a type by index. Indexes come from [`add`](Self::add), so they are always valid.
    pub(super) fn get(&self, id: AvroTypeId) -> &AvroType {
        self.list.get(id).unwrap_or(&self.null)
    }

    pub(super) fn iter(&self) -> std::slice::Iter<'_, AvroType> {
        self.list.iter()
    }

    /// Maps every type reference through `of`, in the types from `start` onwards.
    pub(super) fn replace_uses(&mut self, start: AvroTypeId, of: impl Fn(AvroTypeId) -> AvroTypeId) {
        for each in self.list.iter_mut().skip(start) {
            match &mut each.kind {
                AvroKind::Array(used) | AvroKind::Map(used) => *used = of(*used),
                AvroKind::Union(branches) => branches.iter_mut().for_each(|used| *used = of(*used)),
                AvroKind::Record(_, fields) => fields.iter_mut().for_each(|field| field.of = of(field.of)),
                _ => {}
            }
        }
    }
}

/// A logical type that is valid for its underlying type. Invalid ones are ignored, as the specification requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Logical {
    Decimal { precision: u32, scale: u32 },
    BigDecimal,
    Uuid,
    Date,
    Time(TimeUnit),
    Timestamp(TimeUnit),
    LocalTimestamp(TimeUnit),
    Duration,
}

/// The unit of a time value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TimeUnit {
    Millis,
    Micros,
    Nanos,
}
