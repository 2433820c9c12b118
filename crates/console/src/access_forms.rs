//! The path of the access page, and the form fields that its sections share.

use chronik_access::ResourceKind;
use chronik_http::ApiError;
use maud::{Html, html};

use crate::form::{Form, bad};
use crate::values::{from_hexadecimal, hexadecimal};

pub(crate) const PATH: &str = "/console/access";

/// The resource types that the form offers, with their CLI names.
pub(crate) const KINDS: [(ResourceKind, &str); 4] = [
    (ResourceKind::Topic, "topic"),
    (ResourceKind::Group, "group"),
    (ResourceKind::TransactionalId, "transactional-id"),
    (ResourceKind::Cluster, "cluster"),
];

/// Renders a hidden field for [`exact_value`]. Browsers change control characters, and [`Form`] trims whitespace, so
/// such values are sent in hexadecimal.
pub(crate) fn exact_field(name: &str, value: &str) -> Html {
    html! {
        @if value.contains(char::is_control) || value.trim() != value {
            input type="hidden" name={ (name) "_hex" } value=(hexadecimal(value.as_bytes()));
        } @else {
            input type="hidden" name=(name) value=(value);
        }
    }
}

/// Returns the value of an [`exact_field`].
pub(crate) fn exact_value(form: &Form, name: &str) -> Result<String, ApiError> {
    let Some(digits) = form.text(&format!("{name}_hex")) else { return form.needed(name).map(str::to_owned) };
    let value = from_hexadecimal(digits).and_then(|bytes| String::from_utf8(bytes).ok());
    value.ok_or_else(|| bad(format!("invalid {name}_hex: expected UTF-8 in hexadecimal")))
}
