//! The JSON forms to which values are decoded.

/// The JSON representation of values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum JsonForm {
    /// The human-readable form.
    #[default]
    Readable,
    /// The form that the schema language defines. In Avro, a union's value names its branch, and logical types are
    /// ignored. In Protobuf, 64-bit integers are strings.
    Standard,
    /// The form that search indexes: like `Readable`, but decimals and 64-bit integers are always JSON numbers, and a
    /// union's value never names its branch. It is only for decoding.
    Typed,
}
