//! Keeps the credentials in a request out of error responses and the audit log.

use chronik_http::ApiError;
use chronik_http::axum::http::StatusCode;
use chronik_status::LinkChanges;
use serde_json::Value;

/// Reduces a decoding error to what was expected, and where. Serde quotes names and values, which may be misplaced
/// credentials.
pub(super) fn body_error(error: ApiError) -> ApiError {
    let body = error.body();
    if body.code != "bad_body" {
        return error;
    }
    let start = body.message.rfind(", expected ").or_else(|| body.message.rfind(" at line "));
    let detail = start.and_then(|start| body.message.get(start..)).unwrap_or_default();
    ApiError::new(error.status(), "bad_body", format!("the body is invalid{detail}")).hint(
        "send a JSON object as described at /v1/openapi.json, with strings as the values of `properties`; the input \
         is not shown, because it may contain credentials",
    )
}

/// Rejects credentials in an address, which the parser's error would quote.
pub(super) fn check_address(changes: &LinkChanges) -> Result<(), ApiError> {
    if changes.bootstrap_servers.as_ref().is_some_and(|servers| servers.contains('@')) {
        let error =
            ApiError::new(StatusCode::BAD_REQUEST, "invalid_link_request", "bootstrap_servers contains @");
        return Err(error.hint("use HOST:PORT, and put credentials in `properties`"));
    }
    Ok(())
}

/// Lists the given settings as `name=value`.
pub(super) fn audit_text(changes: &LinkChanges) -> String {
    // An invalid address may contain a password.
    let is_address = |text: &str| chronik_base::parse_servers(text).is_ok();
    let setting = |(name, value): (&String, &Value)| match (name.as_str(), value) {
        (_, Value::Null) => None,
        ("properties", _) => Some(format!("{name}=[hidden]")),
        ("bootstrap_servers", Value::String(text)) if !is_address(text) => Some(format!("{name}=[invalid]")),
        _ => Some(format!("{name}={value}")),
    };
    let fields = serde_json::to_value(changes).unwrap_or_default();
    let mut settings: Vec<String> = fields.as_object().into_iter().flatten().filter_map(setting).collect();
    // The audit log truncates the text, and a long list must not displace the other settings.
    settings.sort_by_key(String::len);
    settings.join(", ")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_audit_text_has_the_settings_but_no_credentials() {
        let text = |changes: Value| audit_text(&serde_json::from_value(changes).unwrap());
        assert_eq!(
            text(json!({"bootstrap_servers": "a:1", "properties": {"sasl.password": "x"}, "paused": false})),
            r#"paused=false, properties=[hidden], bootstrap_servers="a:1""#
        );
        assert_eq!(text(json!({"bootstrap_servers": "user:password@a:1"})), "bootstrap_servers=[invalid]");
    }
}
