//! The reasons for an incompatibility, as people read them.

/// Extracts the description from a reason in the format of Confluent's registry. Other text is unchanged.
pub fn readable_reason(reason: &str) -> String {
    // The description contains quotes, and only this field follows it.
    const DETAIL: &str = "', additionalInfo:'";
    let Some((_, description)) = reason.split_once("description:") else { return reason.to_owned() };
    let description = description.trim_start_matches(['\'', '"']);
    let description =
        description.strip_suffix("'}").or_else(|| description.strip_suffix("\"}")).unwrap_or(description);
    match description.split_once(DETAIL) {
        Some((description, detail)) if description.contains(detail) => description.to_owned(),
        Some((description, detail)) => format!("{description} ({detail})"),
        None => description.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::readable_reason;

    #[test]
    fn reasons_are_made_human_readable() {
        for (reason, words) in [
            (
                "Incompatible because of different schema type",
                "Incompatible because of different schema type",
            ),
            (
                "{errorType:'A', description:'The field 'b' is new', additionalInfo:'b'}",
                "The field 'b' is new",
            ),
            ("{errorType:'A', description:'At '/a'', additionalInfo:'expected: S'}", "At '/a' (expected: S)"),
            (r#"{errorType:"A", description:"What is at '#/a'"}"#, "What is at '#/a'"),
        ] {
            assert_eq!(readable_reason(reason), words);
        }
    }
}
