//! The metadata's rules for the names of topics and links, with its messages, for validating arguments.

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
