//! Bounds the memory that parsing a JSON text takes.

/// The maximum number of values in a JSON text to be parsed. Two bytes of text can be a value that takes 72 bytes of
/// memory or more. A record of the default `message.max.bytes` has fewer.
pub(crate) const VALUES_MAX: usize = 1_000_000;

/// Returns whether a JSON text has more than a million values, too many to parse into a tree.
pub fn has_too_many_values(json: &[u8]) -> bool {
    let (mut in_string, mut is_escaped) = (false, false);
    let mut starts = json.iter().filter(|byte| {
        let starts_value = !in_string && matches!(byte, b',' | b'[' | b'{');
        in_string ^= **byte == b'"' && !is_escaped;
        is_escaped = in_string && **byte == b'\\' && !is_escaped;
        starts_value
    });
    json.len() > VALUES_MAX && starts.nth(VALUES_MAX).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_counted_outside_of_strings() {
        let list = |item: &str, count| format!("[{}0]", format!("{item},").repeat(count));
        assert!(!has_too_many_values(list("0", VALUES_MAX - 1).as_bytes()));
        assert!(has_too_many_values(list("0", VALUES_MAX).as_bytes()));
        assert!(has_too_many_values(list(r#""\\""#, VALUES_MAX).as_bytes()));
        assert!(!has_too_many_values(format!(r#""\"{}""#, ",".repeat(2 * VALUES_MAX)).as_bytes()));
    }
}
