//! Validation of user-supplied names.

/// Validates a topic name.
///
/// # Errors
/// The reason why the name is invalid.
pub fn topic_name(text: &str) -> Result<String, String> {
    const ALLOWED: &str = "a topic name may contain only letters, digits, dots, dashes and underscores";
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    match text.chars().find(|c| !is_allowed(*c)) {
        _ if text.is_empty() => Err("the name is empty: is a shell variable unset?".to_owned()),
        _ if text == "." || text == ".." => Err(format!("{ALLOWED}, and cannot be \".\" or \"..\"")),
        _ if text.len() > 249 => {
            Err(format!("the name has {} characters, which exceeds the limit of 249", text.len()))
        }
        None => Ok(text.to_owned()),
        Some(',') => Err(format!("{ALLOWED}; separate multiple topics with spaces")),
        Some(':') if crate::parse_servers(text).is_ok() => {
            Err(format!("{ALLOWED}; if this is an address, remove the spaces from --bootstrap-server"))
        }
        Some(wrong) => Err(format!("{ALLOWED}; found {wrong:?}")),
    }
}

#[cfg(test)]
mod tests {
    use super::topic_name;

    #[test]
    fn invalid_topic_names_are_rejected() {
        assert_eq!(topic_name("my.topic_1-a"), Ok("my.topic_1-a".to_owned()));
        for (name, expected) in [
            ("", "shell variable unset"),
            ("..", "cannot be \".\" or \"..\""),
            ("a,b", "separate multiple topics with spaces"),
            ("b:9092", "--bootstrap-server"),
            ("größe", "'ö'"),
            (&"a".repeat(250), "249"),
        ] {
            let error = topic_name(name).unwrap_err();
            assert!(error.contains(expected), "{name}: {error}");
        }
    }
}
