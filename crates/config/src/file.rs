//! The configuration file: either TOML, where a setting's name may be dotted, quoted or written as nested tables, or a
//! Java properties file such as Kafka's `server.properties`.

use toml::Spanned;
use toml::de::{DeTable, DeValue};

use crate::error::ConfigError;
use crate::file_entry::FileEntry;
use crate::properties;

/// Reads the file's keys and values, without checking that they are settings. The flag is true for a properties file.
pub(crate) fn read(path: &str, text: &str) -> Result<(Vec<FileEntry>, bool), Vec<ConfigError>> {
    read_toml(path, text).map(|entries| (entries, properties::has_extension(path))).or_else(|errors| {
        let entries = properties::read(text);
        if !properties::is_properties(path, &entries) {
            return Err(errors);
        }
        let error =
            |entry: &FileEntry| Some(ConfigError::file_line(path, entry.line, entry.text.as_ref().err()?));
        let errors: Vec<ConfigError> = entries.iter().filter_map(error).collect();
        if errors.is_empty() { Ok((entries, true)) } else { Err(errors) }
    })
}

fn read_toml(path: &str, text: &str) -> Result<Vec<FileEntry>, Vec<ConfigError>> {
    let original = text;
    let text = quote_dotted_keys(text);
    let table = DeTable::parse(&text).map_err(|error| {
        let line = error.span().map_or(1, |span| line_of(&text, span.start));
        properties::advice(path, original)
            .unwrap_or_else(|| vec![ConfigError::file_syntax(path, line, error.message())])
    })?;
    let mut entries = Vec::new();
    flatten(&text, "", table.get_ref(), &mut entries);
    entries.sort_by_key(|entry| entry.line);
    Ok(entries)
}

/// Quotes dotted keys. Some Kafka settings have another setting's name as a prefix (`max.connections` and
/// `max.connections.per.ip`), which TOML's dotted keys cannot express. Line numbers are preserved.
fn quote_dotted_keys(text: &str) -> String {
    if text.contains("\"\"\"") || text.contains("'''") {
        return text.to_owned();
    }
    let mut result = String::with_capacity(text.len() + 64);
    for line in text.split_inclusive('\n') {
        let key_end = line.find('=').unwrap_or(0);
        let key = line.get(..key_end).unwrap_or("").trim();
        let bare = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '-' | '.');
        if key.contains('.') && key.chars().all(bare) {
            result.push_str(&format!("\"{key}\" {}", line.get(key_end..).unwrap_or("")));
        } else {
            result.push_str(line);
        }
    }
    result
}

fn flatten(text: &str, prefix: &str, table: &DeTable<'_>, entries: &mut Vec<FileEntry>) {
    for (key, value) in table {
        let name = format!("{prefix}{}", key.get_ref());
        if let DeValue::Table(inner) = value.get_ref() {
            flatten(text, &format!("{name}."), inner, entries);
        } else {
            entries.push(FileEntry { name, text: plain(value), line: line_of(text, value.span().start) });
        }
    }
}

/// Returns the value as it would be given in a flag, or the name of its type if it has no such form.
fn plain(value: &Spanned<DeValue<'_>>) -> Result<String, &'static str> {
    match value.get_ref() {
        DeValue::String(text) => Ok(text.to_string()),
        DeValue::Integer(number) if number.radix() == 10 => Ok(number.as_str().replace('_', "")),
        DeValue::Integer(number) => i64::from_str_radix(number.as_str(), number.radix())
            .map(|n| n.to_string())
            .map_err(|_| "number wider than 64 bits"),
        DeValue::Float(number) => Ok(number.as_str().to_owned()),
        DeValue::Boolean(value) => Ok(value.to_string()),
        DeValue::Datetime(_) => Err("date"),
        DeValue::Table(_) => Err("table"),
        DeValue::Array(values) => {
            // A list is passed on as comma-separated text. If the setting is not a list, its parser cannot detect that
            // the value was one.
            let parts: Result<Vec<String>, _> = values.iter().map(plain).collect();
            parts.map_err(|_| "list").and_then(|parts| {
                if values.iter().all(|value| value.get_ref().is_str()) {
                    Ok(parts.join(","))
                } else {
                    Err("list")
                }
            })
        }
    }
}

fn line_of(text: &str, position: usize) -> usize {
    text.bytes().take(position).filter(|byte| *byte == b'\n').count() + 1
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pairs(text: &str) -> Vec<(String, String, usize)> {
        let entries = read_toml("f", text).unwrap();
        entries.into_iter().map(|entry| (entry.name, entry.text.unwrap(), entry.line)).collect()
    }

    #[test]
    fn a_name_has_three_spellings() {
        let expected = |line| vec![("log.retention.ms".to_owned(), "5".to_owned(), line)];
        assert_eq!(pairs("log.retention.ms = 5"), expected(1));
        assert_eq!(pairs("\"log.retention.ms\" = 5"), expected(1));
        assert_eq!(pairs("# hello\n[log.retention]\nms = \"5\" # here"), expected(3));
        assert_eq!(pairs("[log]\n\nretention.ms = 0x5"), expected(3));
    }

    #[test]
    fn one_name_may_begin_with_another() {
        assert_eq!(pairs("flush = \"disk\"\nflush.ms = 1_000\n").len(), 2);
        assert_eq!(pairs("a = [\"x\", \"y\"]")[0].1, "x,y");
    }

    #[test]
    fn errors_name_the_line() {
        let error = |text| read("f", text).unwrap_err()[0].to_string();
        assert!(error("[a]\nb.c = \n").starts_with("f:2: invalid TOML"));
        assert!(error("a = 1\na = 2\n").starts_with("f:2"));
    }
}
