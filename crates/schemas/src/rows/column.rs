//! The columns that a schema gives.

/// The type of a column, or of the elements, keys or values in one. All but map keys are nullable.
#[derive(Clone, Debug, PartialEq)]
pub enum ColumnType {
    /// True or false.
    Boolean,
    /// A signed 32-bit integer.
    Int,
    /// A signed 64-bit integer.
    Long,
    /// A 32-bit IEEE 754 number.
    Float,
    /// A 64-bit IEEE 754 number.
    Double,
    /// A fixed-point number.
    Decimal {
        /// The number of digits, from 1 to 38.
        precision: u8,
        /// The digits after the point, at most `precision`.
        scale: u8,
    },
    /// Days since 1970-01-01, in a [`Cell::Int`](crate::Cell::Int).
    Date,
    /// Microseconds since midnight, less than a day, in a [`Cell::Long`](crate::Cell::Long).
    Time,
    /// Microseconds since 1970-01-01T00:00 in no time zone, in a [`Cell::Long`](crate::Cell::Long).
    Timestamp,
    /// Microseconds since 1970-01-01T00:00Z, in a [`Cell::Long`](crate::Cell::Long).
    TimestampTz,
    /// UTF-8 text.
    String,
    /// Compact JSON of a value that no other type can hold, in a [`Cell::String`](crate::Cell::String).
    JsonText,
    /// Bytes.
    Binary,
    /// A list, with the type of its elements.
    List(Box<ColumnType>),
    /// A map, with the types of its keys and of its values.
    Map(Box<ColumnType>, Box<ColumnType>),
    /// Nested columns, at least one of which is not an overflow column.
    Struct(Vec<Column>),
}

/// A column of a table, or a field of a struct in one.
#[derive(Clone, Debug, PartialEq)]
pub struct Column {
    /// The name in the schema. A sibling can have the same one.
    pub name: String,
    /// The description in the schema.
    pub doc: Option<String>,
    /// The former names of an Avro field.
    pub aliases: Vec<String>,
    /// What identifies a Protobuf field when it is renamed: `full.MessageName#NUMBER`.
    pub tag: Option<String>,
    /// Whether the column holds what its siblings cannot, and is otherwise null: `NAME_nanos` has the 1 to 999
    /// nanoseconds that a timestamp was rounded down by, `_additional` the undeclared properties of a JSON object, and
    /// `_unknown` the unknown fields of a Protobuf message.
    pub is_overflow: bool,
    /// The type of the column's cells.
    pub kind: ColumnType,
}

impl Column {
    pub(crate) fn new(name: &str, kind: ColumnType) -> Self {
        Column { name: name.to_owned(), doc: None, aliases: Vec::new(), tag: None, is_overflow: false, kind }
    }

    pub(crate) fn overflow(name: &str, kind: ColumnType) -> Self {
        Column { is_overflow: true, ..Column::new(name, kind) }
    }

    /// Appends the column, and then its `_nanos` sibling if it has one. Returns the column's position.
    pub(crate) fn append_to(self, columns: &mut Vec<Column>, has_nanos: bool) -> usize {
        let position = columns.len();
        let suffixed = |name: &String| format!("{name}_nanos");
        let sibling = has_nanos.then(|| Column {
            aliases: self.aliases.iter().map(suffixed).collect(),
            tag: self.tag.as_ref().map(suffixed),
            ..Column::overflow(&suffixed(&self.name), ColumnType::Int)
        });
        columns.push(self);
        columns.extend(sibling);
        position
    }
}
