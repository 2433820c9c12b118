//! Formats distinguished names as Java does, because ACLs and mapping rules assume that format.

use std::fmt::Write;

use x509_parser::der_parser::asn1_rs::{Tag, ToDer};
use x509_parser::x509::{AttributeTypeAndValue, X509Name};

/// The attributes that have a keyword in RFC 2253. All others are written as OIDs.
const KEYWORDS: [(&str, &str); 9] = [
    ("2.5.4.3", "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("2.5.4.9", "STREET"),
    ("0.9.2342.19200300.100.1.25", "DC"),
    ("0.9.2342.19200300.100.1.1", "UID"),
];

/// Formats a name like `X500Principal.getName()`: in reverse order, separated by commas.
pub(super) fn distinguished_name(name: &X509Name<'_>) -> String {
    let parts: Vec<String> =
        name.iter_rdn().map(|part| part.iter().map(attribute).collect::<Vec<String>>().join("+")).collect();
    parts.into_iter().rev().collect::<Vec<String>>().join(",")
}

fn attribute(attribute: &AttributeTypeAndValue<'_>) -> String {
    let oid = attribute.attr_type().to_id_string();
    let value = attribute.attr_value();
    let keyword = KEYWORDS.iter().find(|(known, _)| *known == oid).map(|(_, keyword)| keyword);
    let is_text = [
        Tag::PrintableString,
        Tag::Utf8String,
        Tag::T61String,
        Tag::Ia5String,
        Tag::GeneralString,
        Tag::BmpString,
        Tag::UniversalString,
    ]
    .contains(&value.tag());
    match keyword {
        Some(keyword) if is_text => format!("{keyword}={}", escaped(&String::from_utf8_lossy(value.data))),
        _ => {
            let mut text = format!("{}=#", keyword.copied().unwrap_or(&oid));
            for byte in value.to_der_vec().unwrap_or_default() {
                // Writing to a string can't fail.
                let _ = write!(text, "{byte:02x}");
            }
            text
        }
    }
}

/// Escapes separators, and leading and trailing spaces, with a backslash.
fn escaped(text: &str) -> String {
    let is_space = |c: char| c == ' ' || c == '\r';
    let lead = text.len() - text.trim_start_matches(is_space).len();
    let trail = text.trim_end_matches(is_space).len();
    let mut escaped = String::with_capacity(text.len());
    for (at, c) in text.char_indices() {
        match c {
            '\0' => escaped.push_str("\\00"),
            ',' | '=' | '+' | '<' | '>' | '#' | ';' | '"' | '\\' => escaped.extend(['\\', c]),
            _ if at < lead || at >= trail => escaped.extend(['\\', c]),
            _ => escaped.push(c),
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use x509_parser::prelude::FromDer;

    use super::*;

    /// Each line has a name in DER, and the result of Java's `new X500Principal(der).getName()` for it.
    #[test]
    fn names_are_written_as_java_writes_them() {
        for line in include_str!("names.txt").lines() {
            let (der, expected) = line.split_once(' ').unwrap();
            let byte = |at| u8::from_str_radix(&der[at..at + 2], 16).unwrap();
            let der: Vec<u8> = (0..der.len()).step_by(2).map(byte).collect();
            let (_, name) = X509Name::from_der(&der).unwrap();
            assert_eq!(distinguished_name(&name), expected);
        }
    }
}
