//! The type model of an Avro schema.

use serde_json::{Map, Value};

use super::logical::Logical;

/// The index of a type in its schema's type list.
pub(super) type Id = usize;

/// All types of a schema. Types refer to each other by index, so that they can be recursive.
#[derive(Clone, Debug)]
pub(super) struct Types {
    list: Vec<Type>,
    /// The fallback for an invalid index.
    null: Type,
}

/// One type.
#[derive(Clone, Debug)]
pub(super) struct Type {
    pub(super) kind: Kind,
    /// Custom properties, and the attributes of the logical type.
    pub(super) properties: Map<String, Value>,
    pub(super) logical: Option<Logical>,
}

#[derive(Clone, Debug)]
pub(super) enum Kind {
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Bytes,
    String,
    Array(Id),
    Map(Id),
    Union(Vec<Id>),
    Record(Box<Named>, Vec<Field>),
    Enum(Box<Named>, Symbols),
    Fixed(Box<Named>, usize),
    /// A forward reference. None remain once a schema is parsed.
    Later(String),
}

/// The attributes that record, enum and `fixed` types share.
#[derive(Clone, Debug, Default)]
pub(super) struct Named {
    pub(super) name: Name,
    pub(super) doc: Option<String>,
    pub(super) aliases: Vec<Name>,
    /// A record that was declared as an `error`.
    pub(super) is_error: bool,
}

/// A name and its namespace, which is empty if there is none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Name {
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
pub(super) struct Field {
    pub(super) name: String,
    pub(super) of: Id,
    pub(super) doc: Option<String>,
    pub(super) default: Option<Value>,
    pub(super) order: Order,
    pub(super) aliases: Vec<String>,
    pub(super) properties: Map<String, Value>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Order {
    Ascending,
    Descending,
    Ignore,
}

impl Name {
    /// Resolves `text` within a namespace.
    pub(super) fn new(text: &str, space: &str) -> Self {
        let (space, name) = text.rsplit_once('.').unwrap_or((space, text));
        Name { space: space.to_owned(), name: name.to_owned() }
    }

    pub(super) fn full(&self) -> String {
        if self.space.is_empty() { self.name.clone() } else { format!("{}.{}", self.space, self.name) }
    }
}

impl Kind {
    /// Returns the primitive type with this name.
    pub(super) fn primitive(name: &str) -> Option<Kind> {
        Some(match name {
            "null" => Kind::Null,
            "boolean" => Kind::Boolean,
            "int" => Kind::Int,
            "long" => Kind::Long,
            "float" => Kind::Float,
            "double" => Kind::Double,
            "bytes" => Kind::Bytes,
            "string" => Kind::String,
            _ => return None,
        })
    }

    /// Returns the type keyword: `int`, `record` and so on.
    pub(super) fn word(&self) -> &'static str {
        match self {
            Kind::Null => "null",
            Kind::Boolean => "boolean",
            Kind::Int => "int",
            Kind::Long => "long",
            Kind::Float => "float",
            Kind::Double => "double",
            Kind::Bytes => "bytes",
            Kind::String => "string",
            Kind::Array(_) => "array",
            Kind::Map(_) => "map",
            Kind::Union(_) => "union",
            Kind::Record(..) | Kind::Later(_) => "record",
            Kind::Enum(..) => "enum",
            Kind::Fixed(..) => "fixed",
        }
    }

    pub(super) fn named(&self) -> Option<&Named> {
        match self {
            Kind::Record(named, _) | Kind::Enum(named, _) | Kind::Fixed(named, _) => Some(named),
            _ => None,
        }
    }

    /// Returns the name that identifies this type in a union: its full name or its keyword.
    pub(super) fn tag(&self) -> String {
        match self {
            Kind::Later(name) => name.clone(),
            _ => self.named().map_or_else(|| self.word().to_owned(), |named| named.name.full()),
        }
    }
}

impl From<Kind> for Type {
    fn from(kind: Kind) -> Self {
        Type { kind, properties: Map::new(), logical: None }
    }
}

impl Types {
    pub(super) fn new() -> Self {
        Types { list: Vec::new(), null: Kind::Null.into() }
    }

    pub(super) fn add(&mut self, one: Type) -> Id {
        self.list.push(one);
        self.list.len() - 1
    }

    /// Returns a type by index. Indexes come from [`add`](Self::add), so they are always valid.
    pub(super) fn get(&self, id: Id) -> &Type {
        self.list.get(id).unwrap_or(&self.null)
    }

    pub(super) fn iter(&self) -> std::slice::Iter<'_, Type> {
        self.list.iter()
    }

    /// Maps every type reference through `of`, in the types from `start` onwards.
    pub(super) fn replace_uses(&mut self, start: Id, of: impl Fn(Id) -> Id) {
        for each in self.list.iter_mut().skip(start) {
            match &mut each.kind {
                Kind::Array(used) | Kind::Map(used) => *used = of(*used),
                Kind::Union(branches) => branches.iter_mut().for_each(|used| *used = of(*used)),
                Kind::Record(_, fields) => fields.iter_mut().for_each(|field| field.of = of(field.of)),
                _ => {}
            }
        }
    }
}
