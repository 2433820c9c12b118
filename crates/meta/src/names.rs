//! Topic name validation and collision detection, as in Kafka.

pub use chronik_base::topic_name_problem;

/// The key that is equal for names which differ only in `.` and `_`; `None` for a name with neither.
pub(crate) fn collision_key(name: &str) -> Option<String> {
    name.contains(['.', '_']).then(|| name.replace('.', "_"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kafkas_names() {
        for good in ["a", "A-Z_0.9", "...", &"x".repeat(249), "__consumer_offsets"] {
            assert_eq!(topic_name_problem(good), None, "{good}");
        }
        for bad in ["", ".", "..", &"x".repeat(250), "a b", "ä", "a/b", "a:b"] {
            assert!(topic_name_problem(bad).is_some(), "{bad}");
        }
    }

    #[test]
    fn dots_and_underscores_are_alike() {
        assert_eq!(collision_key("a.b"), collision_key("a_b"));
        assert_eq!(collision_key("ab"), None);
    }
}
