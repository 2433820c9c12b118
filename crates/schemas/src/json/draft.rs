//! JSON Schema drafts.

use serde_json::Value;

/// A JSON Schema draft, which a schema declares in `$schema`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum JsonSchemaDraft {
    Four,
    Six,
    /// The default.
    Seven,
    Of2019,
    Of2020,
}

impl JsonSchemaDraft {
    pub(super) fn of(schema: &Value) -> Self {
        let named = schema.get("$schema").and_then(Value::as_str);
        named.and_then(JsonSchemaDraft::of_address).unwrap_or(JsonSchemaDraft::Seven)
    }

    /// Returns the URI of the meta-schema.
    pub(super) fn address(self) -> &'static str {
        match self {
            JsonSchemaDraft::Four => "http://json-schema.org/draft-04/schema#",
            JsonSchemaDraft::Six => "http://json-schema.org/draft-06/schema#",
            JsonSchemaDraft::Seven => "http://json-schema.org/draft-07/schema#",
            JsonSchemaDraft::Of2019 => "https://json-schema.org/draft/2019-09/schema",
            JsonSchemaDraft::Of2020 => "https://json-schema.org/draft/2020-12/schema",
        }
    }

    /// Returns the draft whose meta-schema has this URI.
    pub(super) fn of_address(address: &str) -> Option<Self> {
        let address = address.trim_end_matches('#');
        let name = ["http://json-schema.org/", "https://json-schema.org/"]
            .iter()
            .find_map(|site| address.strip_prefix(site))?;
        Some(match name {
            "draft-04/schema" | "schema" => JsonSchemaDraft::Four,
            "draft-06/schema" => JsonSchemaDraft::Six,
            "draft-07/schema" => JsonSchemaDraft::Seven,
            "draft/2019-09/schema" => JsonSchemaDraft::Of2019,
            "draft/2020-12/schema" => JsonSchemaDraft::Of2020,
            _ => return None,
        })
    }
}
