//! Validation of user-supplied names.

/// The maximum length of a topic name, in characters.
const MAX_TOPIC_NAME: usize = 249;

/// The maximum length of a link's name, in characters.
const LINK_NAME_MAX: usize = 100;

/// Validates a topic name. Returns Kafka's error message, or `None` if the name is valid.
pub fn topic_name_problem(name: &str) -> Option<String> {
    if name.is_empty() {
        return Some("Topic name is invalid: the empty string is not allowed".to_owned());
    }
    if name == "." || name == ".." {
        return Some("Topic name is invalid: '.' or '..' is not allowed".to_owned());
    }
    if name.len() > MAX_TOPIC_NAME {
        return Some(format!(
            "Topic name is invalid: the length of '{}' is longer than the max allowed length {MAX_TOPIC_NAME}",
            name.chars().take(MAX_TOPIC_NAME).collect::<String>()
        ));
    }
    if !name.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-')) {
        return Some(format!(
            "Topic name is invalid: '{name}' contains one or more characters other than ASCII alphanumerics, '.', '_' and '-'"
        ));
    }
    None
}

/// Validates a link's name. Returns the error message, or `None` if the name is valid.
pub fn link_name_problem(name: &str) -> Option<String> {
    let length = name.chars().count();
    if !(1..=LINK_NAME_MAX).contains(&length) {
        return Some(format!(
            "the length of a link's name must be between 1 and {LINK_NAME_MAX}, not {length}"
        ));
    }
    if name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-'))
    {
        return None;
    }
    Some(format!(
        "invalid link name {name:?}: use ASCII letters, digits, '.', '_' and '-', and begin with a letter or digit"
    ))
}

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
        _ if text.len() > MAX_TOPIC_NAME => Err(format!(
            "the name has {} characters, which exceeds the limit of {MAX_TOPIC_NAME}",
            text.len()
        )),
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
