//! Group ids and subject names in paths. Browsers resolve the segments `.` and `..`, even if they are percent-encoded,
//! so those two names get a suffix.

use chronik_http::axum::extract::FromRequestParts;
use chronik_http::axum::http::request::Parts;
use chronik_http::{ApiError, Path};

/// The suffix of a dot segment. Where a name has this character, it is percent-encoded.
const SUFFIX: char = '!';

fn is_dot_segment(name: &str) -> bool {
    matches!(name, "." | "..")
}

/// Encodes a name as the path segment that [`PathName`] extracts.
pub(crate) fn segment(name: &str) -> String {
    if is_dot_segment(name) { format!("{name}{SUFFIX}") } else { in_path(name) }
}

/// The name that is a route's only path parameter.
pub(crate) struct PathName(pub(crate) String);

impl<S: Send + Sync> FromRequestParts<S> for PathName {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, ApiError> {
        let Path(name): Path<String> = Path::from_request_parts(parts, state).await?;
        let mut marked = parts.uri.path().split('/').filter_map(|segment| segment.strip_suffix(SUFFIX));
        Ok(Self(marked.find(|name| is_dot_segment(name)).map_or(name, str::to_owned)))
    }
}

/// Percent-encodes a group id, which may contain any character, as a path segment.
pub(crate) fn in_path(name: &str) -> String {
    form_urlencoded::byte_serialize(name.as_bytes()).collect::<String>().replace('+', "%20")
}
