//! The syntax tree of a `.proto` file. Names are unresolved and the source grouping is preserved. A descriptor loses
//! both, and the text that a registry returns depends on them.

/// The syntax version that a file declares.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Syntax {
    Proto2,
    Proto3,
}

#[derive(Clone, Debug, Default)]
pub(super) struct ProtoFile {
    /// The default is `proto2`.
    pub syntax: Option<Syntax>,
    pub package: Option<String>,
    pub imports: Vec<String>,
    pub public_imports: Vec<String>,
    pub options: Vec<ProtoOption>,
    pub types: Vec<ProtoType>,
    pub extends: Vec<Extend>,
    pub services: Vec<ProtoService>,
}

#[derive(Clone, Debug)]
pub(super) enum ProtoType {
    Message(ProtoMessage),
    Enum(Enum),
}

#[derive(Clone, Debug, Default)]
pub(super) struct ProtoMessage {
    pub name: String,
    pub reserved: Vec<Vec<Range>>,
    pub options: Vec<ProtoOption>,
    pub fields: Vec<ProtoField>,
    pub oneofs: Vec<Oneof>,
    pub groups: Vec<ProtoGroup>,
    pub extensions: Vec<Extensions>,
    pub extends: Vec<Extend>,
    pub types: Vec<ProtoType>,
}

/// An element of a `reserved` or `extensions` statement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Range {
    Number(i32),
    /// An inclusive range.
    Numbers(i32, i32),
    Name(String),
}

#[derive(Clone, Debug)]
pub(super) struct Extensions {
    pub ranges: Vec<Range>,
    pub options: Vec<ProtoOption>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Label {
    Optional,
    Required,
    Repeated,
}

impl Label {
    pub(super) fn word(self) -> &'static str {
        match self {
            Label::Optional => "optional",
            Label::Required => "required",
            Label::Repeated => "repeated",
        }
    }
}

/// A field's type.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum ProtoFieldType {
    /// A scalar, or a message or enum name as written: relative to its scope, or absolute with a leading dot.
    Named(String),
    /// A map, with its key and value types.
    Map(String, String),
}

#[derive(Clone, Debug)]
pub(super) struct ProtoField {
    pub label: Option<Label>,
    pub kind: ProtoFieldType,
    pub name: String,
    pub number: i32,
    pub default: Option<Literal>,
    pub json_name: Option<String>,
    pub options: Vec<ProtoOption>,
}

#[derive(Clone, Debug)]
pub(super) struct Oneof {
    pub name: String,
    pub options: Vec<ProtoOption>,
    pub fields: Vec<ProtoField>,
    pub groups: Vec<ProtoGroup>,
}

#[derive(Clone, Debug)]
pub(super) struct ProtoGroup {
    pub label: Option<Label>,
    pub name: String,
    pub number: i32,
    pub fields: Vec<ProtoField>,
}

#[derive(Clone, Debug)]
pub(super) struct Enum {
    pub name: String,
    pub reserved: Vec<Vec<Range>>,
    pub options: Vec<ProtoOption>,
    pub constants: Vec<Constant>,
}

#[derive(Clone, Debug)]
pub(super) struct Constant {
    pub name: String,
    pub number: i32,
    pub options: Vec<ProtoOption>,
}

/// Fields that extend a message defined elsewhere.
#[derive(Clone, Debug)]
pub(super) struct Extend {
    pub name: String,
    pub fields: Vec<ProtoField>,
}

#[derive(Clone, Debug)]
pub(super) struct ProtoService {
    pub name: String,
    pub options: Vec<ProtoOption>,
    pub calls: Vec<Rpc>,
}

#[derive(Clone, Debug)]
pub(super) struct Rpc {
    pub name: String,
    pub request: String,
    pub request_streams: bool,
    pub response: String,
    pub response_streams: bool,
    pub options: Vec<ProtoOption>,
}

/// An option with its value.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct ProtoOption {
    pub name: String,
    /// Whether this is a custom option, which is written in parentheses.
    pub custom: bool,
    pub value: Literal,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Literal {
    Text(String),
    /// A string whose escape sequences are not valid UTF-8.
    Bytes(Vec<u8>),
    /// `true`, or the name of an enum constant.
    Word(String),
    Number(String),
    Map(Vec<(String, Literal)>),
    List(Vec<Literal>),
    /// The rest of a dotted name, as in `(one).two = 3`.
    Inner(Box<ProtoOption>),
}

impl Literal {
    /// Returns the value if it is a single word, number or text.
    pub(super) fn plain(&self) -> Option<&str> {
        match self {
            Literal::Text(text) | Literal::Word(text) | Literal::Number(text) => Some(text),
            Literal::Bytes(_) | Literal::Map(_) | Literal::List(_) | Literal::Inner(_) => None,
        }
    }
}

impl ProtoFile {
    /// Returns the top-level messages, which clients identify by index.
    pub(super) fn messages(&self) -> impl Iterator<Item = &ProtoMessage> {
        messages(&self.types)
    }
}

impl ProtoMessage {
    /// Returns whether this is a map entry, which is how descriptors represent maps.
    pub(super) fn is_map_entry(&self) -> bool {
        self.options.iter().any(|option| option.name == "map_entry" && option.value.plain() == Some("true"))
    }

    /// Returns the field with this name.
    pub(super) fn field(&self, name: &str) -> Option<&ProtoField> {
        let inner = self.oneofs.iter().flat_map(|oneof| &oneof.fields);
        self.fields.iter().chain(inner).find(|field| field.name == name)
    }
}

impl ProtoType {
    pub(super) fn name(&self) -> &str {
        match self {
            ProtoType::Message(message) => &message.name,
            ProtoType::Enum(one) => &one.name,
        }
    }
}

/// Returns the messages among these types.
pub(super) fn messages(types: &[ProtoType]) -> impl Iterator<Item = &ProtoMessage> {
    types.iter().filter_map(|one| match one {
        ProtoType::Message(message) => Some(message),
        ProtoType::Enum(_) => None,
    })
}

/// Returns the enums among these types.
pub(super) fn enums(types: &[ProtoType]) -> impl Iterator<Item = &Enum> {
    types.iter().filter_map(|one| match one {
        ProtoType::Enum(one) => Some(one),
        ProtoType::Message(_) => None,
    })
}

/// Returns whether this is the name of a scalar type.
pub(super) fn is_scalar(name: &str) -> bool {
    matches!(
        name,
        "bool"
            | "bytes"
            | "double"
            | "fixed32"
            | "fixed64"
            | "float"
            | "int32"
            | "int64"
            | "sfixed32"
            | "sfixed64"
            | "sint32"
            | "sint64"
            | "string"
            | "uint32"
            | "uint64"
    )
}
