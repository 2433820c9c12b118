//! The topic setting `search.schema`: how fields of JSON values are indexed.

use std::collections::BTreeMap;

/// How a field is indexed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum FieldType {
    /// Inferred from the values.
    #[default]
    Auto,
    /// As a single token of up to 255 bytes.
    Keyword,
    /// As tokenized text.
    Text,
    /// As an integer.
    Long,
    /// As a floating-point number.
    Double,
    /// As a boolean.
    Boolean,
    /// As a time: RFC 3339, or milliseconds since the Unix epoch.
    Date,
    /// Not indexed.
    None,
}

impl FieldType {
    const WORDS: &[(&str, FieldType)] = &[
        ("auto", FieldType::Auto),
        ("keyword", FieldType::Keyword),
        ("text", FieldType::Text),
        ("long", FieldType::Long),
        ("double", FieldType::Double),
        ("boolean", FieldType::Boolean),
        ("date", FieldType::Date),
        ("none", FieldType::None),
    ];
}

/// The field types declared in `search.schema`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SearchSchema {
    named: BTreeMap<String, FieldType>,
    others: FieldType,
}

impl SearchSchema {
    /// Parses `NAME:TYPE,NAME:TYPE…`. The name `*` matches all other fields. If the text is empty, all types are
    /// inferred from the values.
    ///
    /// # Errors
    /// A description of the problem.
    pub fn parse(text: &str) -> Result<Self, String> {
        let mut schema = Self::default();
        for part in text.split(',').map(str::trim).filter(|part| !part.is_empty()) {
            let types = || FieldType::WORDS.iter().map(|(word, _)| *word).collect::<Vec<_>>().join(", ");
            let (name, word) = part.rsplit_once(':').ok_or_else(|| {
                format!("{part:?} is not NAME:TYPE, such as user.id:long; the types are {}", types())
            })?;
            let (name, word) = (name.trim(), word.trim());
            let kind = FieldType::WORDS.iter().find(|(known, _)| *known == word);
            let (_, kind) =
                kind.ok_or_else(|| format!("the type {word:?} of {name:?} is not one of {}", types()))?;
            match name {
                "" => return Err(format!("{part:?} has no field name before the colon")),
                "*" => schema.others = *kind,
                _ => {
                    schema.named.insert(name.to_owned(), *kind);
                }
            }
        }
        Ok(schema)
    }

    /// How the field with this name is indexed. Dots separate the parts of nested names.
    pub fn of(&self, name: &str) -> FieldType {
        self.named.get(name).copied().unwrap_or(self.others)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_have_types() {
        let schema = SearchSchema::parse(" user.id:long, level:keyword ,*:none").unwrap();
        assert_eq!(schema.of("user.id"), FieldType::Long);
        assert_eq!(schema.of("level"), FieldType::Keyword);
        assert_eq!(schema.of("user"), FieldType::None);
        assert_eq!(SearchSchema::parse("").unwrap().of("a"), FieldType::Auto);
    }

    #[test]
    fn invalid_schemas_name_the_cause() {
        for (text, part) in [("level", "NAME:TYPE"), ("a:number", "\"number\""), (":long", "no field")] {
            let error = SearchSchema::parse(text).unwrap_err();
            assert!(error.contains(part), "{error}");
        }
    }
}
