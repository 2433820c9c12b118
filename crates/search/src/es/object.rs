//! Strict parsing of body objects and URL parameters. The caller consumes the entries that it knows. If any remain, the
//! request is rejected with an error that names them.

use std::collections::BTreeMap;

use serde_json::{Map, Value};

use super::EsError;

/// An object that is being parsed.
pub(crate) struct Object<'a> {
    path: String,
    left: BTreeMap<&'a str, &'a Value>,
    /// The entries that the parser looked for, for error messages.
    known: Vec<&'static str>,
}

/// Parses an object with `read`, and rejects the entries that `read` did not consume.
pub(crate) fn object<'a, T>(
    value: &'a Value,
    path: &str,
    read: impl FnOnce(&mut Object<'a>) -> Result<T, EsError>,
) -> Result<T, EsError> {
    let entries = value
        .as_object()
        .ok_or_else(|| EsError::new(path, format!("invalid value {}: expected an object", short(value))))?;
    let left = entries.iter().map(|(name, value)| (name.as_str(), value)).collect();
    let mut object = Object { path: path.to_owned(), left, known: Vec::new() };
    let read = read(&mut object)?;
    match object.left.first_key_value() {
        None => Ok(read),
        Some((name, _)) => {
            let known = object.known.join(", ");
            let expected = if known.is_empty() { "nothing".to_owned() } else { known };
            Err(EsError::new(&object.at(name), format!("unsupported option: expected {expected}")))
        }
    }
}

impl<'a> Object<'a> {
    /// Returns the path of this object.
    pub(crate) fn path(&self) -> &str {
        &self.path
    }

    /// Returns the path of the entry with this name.
    pub(crate) fn at(&self, name: &str) -> String {
        if self.path.is_empty() { name.to_owned() } else { format!("{}.{name}", self.path) }
    }

    /// Consumes the entry with this name. `null` counts as missing.
    pub(crate) fn take(&mut self, name: &'static str) -> Option<&'a Value> {
        self.known.push(name);
        self.take_any(name)
    }

    /// Consumes an entry whose name is not a fixed option.
    pub(crate) fn take_any(&mut self, name: &str) -> Option<&'a Value> {
        self.left.remove(name).filter(|value| !value.is_null())
    }

    /// Returns the names of the unconsumed entries.
    pub(crate) fn names(&self) -> Vec<&'a str> {
        self.left.keys().copied().collect()
    }

    /// Accepts and ignores entries whose values cannot affect the response.
    pub(crate) fn without_effect(&mut self, names: &[&'static str]) {
        for name in names {
            self.take(name);
        }
    }

    /// Rejects every value except those that match the actual behavior.
    pub(crate) fn only(
        &mut self,
        name: &'static str,
        served: &[&str],
        otherwise: &str,
    ) -> Result<(), EsError> {
        let Some(value) = self.take(name) else { return Ok(()) };
        let text = text_of(value).unwrap_or_else(|| value.to_string());
        if served.iter().any(|served| served.eq_ignore_ascii_case(&text)) {
            return Ok(());
        }
        Err(EsError::new(
            &self.at(name),
            format!(
                "unsupported value {}: only {} is supported{otherwise}",
                short(value),
                served.join(" or ")
            ),
        ))
    }

    pub(crate) fn text(&mut self, name: &'static str) -> Result<Option<String>, EsError> {
        let path = self.at(name);
        self.take(name).map(|value| scalar(value, &path)).transpose()
    }

    pub(crate) fn required_text(&mut self, name: &'static str) -> Result<String, EsError> {
        let path = self.at(name);
        self.text(name)?.ok_or_else(|| EsError::new(&path, "is missing"))
    }

    /// Consumes a non-negative integer.
    pub(crate) fn number(&mut self, name: &'static str) -> Result<Option<usize>, EsError> {
        let path = self.at(name);
        let Some(value) = self.take(name) else { return Ok(None) };
        let number = match value {
            Value::Number(number) => number.as_u64().and_then(|number| usize::try_from(number).ok()),
            Value::String(text) => text.trim().parse().ok(),
            _ => None,
        };
        let number = number.filter(|number| i32::try_from(*number).is_ok());
        number.map(Some).ok_or_else(|| {
            EsError::new(&path, format!("invalid value {}: expected a non-negative integer", short(value)))
        })
    }

    /// Consumes a boolean. In a URL, a name without a value is true.
    pub(crate) fn flag(&mut self, name: &'static str) -> Result<Option<bool>, EsError> {
        let path = self.at(name);
        let Some(value) = self.take(name) else { return Ok(None) };
        match value {
            Value::Bool(flag) => Ok(Some(*flag)),
            Value::String(text) if text == "true" || text.is_empty() => Ok(Some(true)),
            Value::String(text) if text == "false" => Ok(Some(false)),
            _ => Err(EsError::new(&path, format!("invalid value {}: expected true or false", short(value)))),
        }
    }

    /// Consumes `boost`, the score multiplier.
    pub(crate) fn boost(&mut self) -> Result<f32, EsError> {
        let Some(value) = self.take("boost") else { return Ok(1.0) };
        let number = value.as_f64().or_else(|| value.as_str()?.parse().ok());
        let number = number.map(|number| number as f32).filter(|number| (0.0..=1e6).contains(number));
        number.ok_or_else(|| {
            EsError::new(
                &self.at("boost"),
                format!("invalid value {}: expected a non-negative number", short(value)),
            )
        })
    }

    /// Consumes one or more strings, in an array or separated by commas.
    pub(crate) fn texts(&mut self, name: &'static str) -> Result<Option<Vec<String>>, EsError> {
        let path = self.at(name);
        let Some(value) = self.take(name) else { return Ok(None) };
        match value {
            Value::Array(list) => {
                list.iter().map(|one| scalar(one, &path)).collect::<Result<_, _>>().map(Some)
            }
            one => Ok(Some(scalar(one, &path)?.split(',').map(|one| one.trim().to_owned()).collect())),
        }
    }
}

/// Parses URL parameters into an object of strings.
///
/// # Errors
/// A parameter occurs twice.
pub(crate) fn parameters(query: &str) -> Result<Value, EsError> {
    let mut entries = Map::new();
    for pair in query.split('&').filter(|pair| !pair.is_empty()) {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        let (name, value) = (unescape(name), unescape(value));
        if entries.insert(name.clone(), Value::String(value)).is_some() {
            return Err(EsError::new(&name, "duplicate parameter"));
        }
    }
    Ok(Value::Object(entries))
}

/// Decodes `%20` and `+`.
fn unescape(text: &str) -> String {
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text.as_bytes();
    while let Some((first, after)) = rest.split_first() {
        let hex = after.get(..2).filter(|digits| *first == b'%' && digits.iter().all(u8::is_ascii_hexdigit));
        let hex = hex.and_then(|digits| std::str::from_utf8(digits).ok());
        let escaped = hex.and_then(|hex| u8::from_str_radix(hex, 16).ok());
        rest = match escaped {
            Some(byte) => {
                bytes.push(byte);
                after.get(2..).unwrap_or_default()
            }
            None => {
                bytes.push(if *first == b'+' { b' ' } else { *first });
                after
            }
        };
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

/// Converts a string, number or boolean to a string.
pub(crate) fn scalar(value: &Value, path: &str) -> Result<String, EsError> {
    text_of(value).ok_or_else(|| {
        EsError::new(path, format!("invalid value {}: expected a string or a number", short(value)))
    })
}

fn text_of(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(number) => Some(number.to_string()),
        Value::Bool(flag) => Some(flag.to_string()),
        _ => None,
    }
}

/// Abbreviates a value for an error message.
pub(crate) fn short(value: &Value) -> String {
    match value {
        Value::Object(_) => "(an object)".to_owned(),
        Value::Array(_) => "(an array)".to_owned(),
        other => other.to_string().chars().take(100).collect(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn unconsumed_entries_are_rejected() {
        let read = |value: &Value| object(value, "query", |object| object.number("size"));
        assert_eq!(read(&json!({"size": 5})), Ok(Some(5)));
        assert_eq!(read(&json!({"size": null})), Ok(None));
        let error = read(&json!({"size": 5, "sise": 6})).unwrap_err();
        assert_eq!(error.to_string(), "query.sise: unsupported option: expected size");
        assert_eq!(read(&json!({"size": -1})).unwrap_err().path, "query.size");
        assert_eq!(read(&json!([])).unwrap_err().path, "query");
    }

    #[test]
    fn each_of_many_entries_is_found_at_once() {
        let many = (0..200_000).map(|number| (number.to_string(), json!(number)));
        let (many, began) = (Value::Object(many.collect()), std::time::Instant::now());
        let taken = object(&many, "header", |header| {
            Ok(header.names().into_iter().filter_map(|name| header.take_any(name)).count())
        });
        assert_eq!(taken, Ok(200_000));
        assert!(began.elapsed().as_secs() < 20, "{:?}", began.elapsed());
    }

    #[test]
    fn parameters_are_read() {
        let read = |query| parameters(query).map(|value| value.to_string());
        let expected = json!({"q": "a:\"b c\" é%", "pretty": "", "x": "%zz"}).to_string();
        assert_eq!(read("q=a%3A%22b+c%22%20%C3%A9%&pretty&x=%zz"), Ok(expected));
        assert!(read("a=1&a=2").is_err());
    }
}
