//! Java properties files, such as Kafka's `server.properties`.

use toml::de::DeTable;

use crate::error::ConfigError;
use crate::file_entry::FileEntry;
use crate::kafka_names;
use crate::node;
use crate::setting::ValueType;

const JOINS_SETTING: &str =
    "a backslash at the end of a line makes the following setting part of this value, as in Kafka: remove it";

/// Returns whether a file that is not valid TOML is meant as a properties file. Mostly quoted values indicate TOML with
/// a syntax error, regardless of the file name: read as properties, the quotes would become part of the values.
pub(crate) fn is_properties(path: &str, entries: &[FileEntry]) -> bool {
    let quoted = entries.iter().filter(|entry| entry.text.as_deref().is_ok_and(is_quoted)).count();
    let is_kafkas = |entry: &FileEntry| match &*entry.name {
        "process.roles" | "zookeeper.connect" => true,
        "broker.id" | "log.dirs" | "listeners" => !path.ends_with(".toml"),
        _ => false,
    };
    (has_extension(path) || entries.iter().any(is_kafkas)) && (quoted == 0 || 2 * quoted < entries.len())
}

/// Returns whether a value begins like a quoted string.
pub(crate) fn is_quoted(value: &str) -> bool {
    value.starts_with(['"', '\''])
}

/// Whether the file is named like a properties file.
pub(crate) fn has_extension(path: &str) -> bool {
    path.ends_with(".properties")
}

/// Parses the `java.util.Properties` format. For a repeated key, the last line wins, and the others follow at the end.
/// An entry whose continuation line is a setting of its own has an error instead of its text.
pub(crate) fn read(text: &str) -> Vec<FileEntry> {
    let (mut entries, mut overridden) = (std::collections::BTreeMap::new(), Vec::new());
    let text = text.trim_start_matches('\u{feff}').replace("\r\n", "\n");
    let mut lines = text.split(['\r', '\n']).map(str::trim_start).zip(1..);
    while let Some((first, line)) = lines.next() {
        if first.is_empty() || first.starts_with(['#', '!']) {
            continue;
        }
        let (mut whole, mut last, mut joins_setting) = (first.to_owned(), first, false);
        while continues(last) {
            whole.pop();
            last = lines.next().map_or("", |(next, _)| next);
            whole.push_str(last);
            joins_setting |= last.split_once('=').is_some_and(|(name, _)| is_setting(name.trim_end()));
        }
        let key_end = whole.find(|c: char| matches!(c, '=' | ':') || c.is_whitespace());
        let (name, rest) = whole.split_at(key_end.unwrap_or(whole.len()));
        let rest = rest.trim_start();
        // Kafka trims values.
        let value = unescape(rest.strip_prefix(['=', ':']).unwrap_or(rest)).trim().to_owned();
        // JAAS options may be named like settings.
        let text =
            if joins_setting && !name.ends_with("jaas.config") { Err(JOINS_SETTING) } else { Ok(value) };
        overridden.extend(entries.insert(name.to_owned(), FileEntry { name: name.to_owned(), text, line }));
    }
    let mut entries: Vec<FileEntry> = entries.into_values().collect();
    entries.sort_by_key(|entry| entry.line);
    entries.append(&mut overridden);
    entries
}

fn is_setting(name: &str) -> bool {
    name.starts_with("listener.name.") || name.ends_with("jaas.config") || node::setting(name).is_some()
}

/// Parses the value of a property, which may span lines.
pub(crate) fn value(text: &str) -> String {
    let mut whole = String::with_capacity(text.len());
    let mut is_continued = false;
    for line in text.lines() {
        whole.push_str(if is_continued { line.trim_start() } else { line });
        is_continued = continues(line);
        if is_continued {
            whole.pop();
        } else {
            whole.push('\n');
        }
    }
    unescape(&whole).trim().to_owned()
}

/// Returns whether a line ends with a backslash that is not itself escaped.
fn continues(line: &str) -> bool {
    line.bytes().rev().take_while(|byte| *byte == b'\\').count() % 2 == 1
}

fn unescape(text: &str) -> String {
    let (mut result, mut chars) = (String::with_capacity(text.len()), text.chars());
    while let Some(c) = chars.next() {
        if c != '\\' {
            result.push(c);
            continue;
        }
        result.extend(chars.next().map(|escaped| match escaped {
            'n' => '\n',
            'r' => '\r',
            't' => '\t',
            'f' => '\u{c}',
            'u' => {
                let digits: String = chars.by_ref().take(4).collect();
                let code = u32::from_str_radix(&digits, 16).ok();
                code.and_then(char::from_u32).unwrap_or(char::REPLACEMENT_CHARACTER)
            }
            other => other,
        }));
    }
    result
}

/// Returns advice on what to write in a TOML file instead of `name = value`, if it has to change.
fn instead(name: &str, value: &str) -> Option<String> {
    if let Some(instead) = kafka_names::instead(name, value) {
        return Some(instead);
    }
    let text = || match node::setting(name) {
        Some(setting) if setting.inert => format!("remove {name}: it has no effect"),
        Some(setting) if setting.kind != ValueType::Secret => {
            format!("strings must be quoted: use {name} = {value:?}")
        }
        // It may be a password, and errors end up in logs.
        _ => format!("strings must be quoted: use {name} = \"…\""),
    };
    // TOML accepts the value as it is, or quotes would not help.
    let is_toml = DeTable::parse(&format!("x = {value}")).is_ok() || value.contains(['=', '"', '\'']);
    (!is_toml).then(text)
}

/// Returns advice for each properties-style line of a TOML file, or `None` if the file has a different problem.
pub(crate) fn advice(path: &str, text: &str) -> Option<Vec<ConfigError>> {
    let mut errors = Vec::new();
    for (line, number) in text.lines().map(str::trim).zip(1..) {
        if line.is_empty() || line.starts_with(['#', '!']) {
            continue;
        }
        let (name, value) = line.split_once('=')?;
        let (name, value) = (name.trim(), value.trim());
        let is_name = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_');
        if name.is_empty() || !name.chars().all(is_name) {
            return None;
        }
        errors.extend(instead(name, value).map(|what| ConfigError::file_line(path, number, &what)));
    }
    (!errors.is_empty()).then_some(errors)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(path: &str, text: &str) -> Vec<String> {
        advice(path, text).unwrap_or_default().iter().map(ToString::to_string).collect()
    }

    #[test]
    fn the_syntax_is_javas() {
        let text =
            "\u{feff}# a \\\na=0\r\n  ! b\nb : x\\:y \nc  one,\\\n    two\\\\\nd\na = \\u00e4\\n=#\ne=\\";
        let read: Vec<_> =
            read(text).into_iter().map(|one| (one.line, one.name, one.text.unwrap())).collect();
        let expected = [
            (4, "b", "x:y"),
            (5, "c", "one,two\\"),
            (7, "d", ""),
            (8, "a", "ä\n=#"),
            (9, "e", ""),
            (2, "a", "0"),
        ];
        assert_eq!(read, expected.map(|(line, name, value)| (line, name.to_owned(), value.to_owned())));
    }

    #[test]
    fn kafkas_lines_in_a_toml_file_are_translated() {
        let text = "# the node\nbroker.id=3\nnum.io.threads=8\nlog.dir=/tmp/kafka-logs\ncontroller.quorum.bootstrap.servers=localhost:9093\n";
        let found = lines("chronik.toml", text);
        assert_eq!(found.len(), 3, "{found:#?}");
        assert!(found[0].starts_with("chronik.toml:2: ") && found[0].ends_with("use node.id = 3"));
        assert!(found[1].contains("use data.dir = \"/tmp/kafka-logs\". An empty directory"));
        assert!(!found[2].contains("9093"), "nothing listens on a controller's port: {}", found[2]);
    }

    #[test]
    fn unquoted_strings_get_a_hint() {
        assert_eq!(
            lines("chronik.toml", "num.partitions = 3\nlisten = 0.0.0.0:9092\n"),
            ["chronik.toml:2: strings must be quoted: use listen = \"0.0.0.0:9092\""]
        );
        assert_eq!(
            lines("f", "ssl.key.password = hidden\nlistener.name.a.ssl.key.password = hidden\n"),
            [
                "f:1: strings must be quoted: use ssl.key.password = \"…\"",
                "f:2: strings must be quoted: use listener.name.a.ssl.key.password = \"…\""
            ]
        );
        // These files have a different problem.
        assert!(advice("f", "[node]\nid = x\n").is_none());
        assert!(advice("f", "a = 1\na = 2\n").is_none());
        assert!(advice("f", "a = = 1\nb = \"x\n").is_none());
    }
}
