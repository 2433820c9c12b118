//! Messages for the differences between two JSON Schemas.

/// Returns the message for a difference, with `%s` placeholders for the names of the new and the old schema.
pub(super) fn message(name: &str, path: &str) -> String {
    let at = format!("'#/{path}'");
    let words = match name {
        _ if name.contains("_ADDED_TO_OPEN_") => {
            format!("The %s schema constrains {at}, where the %s schema allows any value")
        }
        "REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL" => {
            format!("The %s schema requires {at}, which the %s schema does not define")
        }
        _ if name.ends_with("_REMOVED_FROM_CLOSED_CONTENT_MODEL") => {
            format!("The %s schema forbids {at}, which the %s schema defines")
        }
        _ if name.contains("_NOT_COVERED_BY_") => {
            format!("The %s schema constrains {at} more strictly than the %s schema")
        }
        "REQUIRED_ATTRIBUTE_ADDED" => format!("The %s schema requires {at}, but the %s schema does not"),
        "ENUM_ARRAY_NARROWED" | "SUM_TYPE_NARROWED" => {
            format!("The %s schema has fewer alternatives at {at} than the %s schema")
        }
        "PRODUCT_TYPE_EXTENDED" | "NOT_TYPE_EXTENDED" | "DEPENDENCY_ARRAY_EXTENDED" => {
            format!("The %s schema has more constraints at {at} than the %s schema")
        }
        "TYPE_NARROWED" => {
            format!("The %s schema accepts only integers at {at}, but the %s schema accepts any number")
        }
        _ if name.ends_with("_INCREASED") || name.ends_with("_EXPANDED") => {
            format!("The value at {at} is larger in the %s schema than in the %s schema")
        }
        _ if name.ends_with("_DECREASED") => {
            format!("The value at {at} is smaller in the %s schema than in the %s schema")
        }
        _ if name.ends_with("_CHANGED") => {
            format!("The definition at {at} in the %s schema is incompatible with the %s schema")
        }
        _ => format!("The %s schema has a constraint at {at} that the %s schema does not have"),
    };
    format!("{{errorType:\"{name}\", description:\"{words}\"}}")
}
