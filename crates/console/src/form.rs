//! Form data: names and values, where a name may repeat.

use std::borrow::Cow;
use std::sync::{Arc, OnceLock};

use chronik_http::ApiError;
use chronik_http::axum::body::Bytes;
use chronik_http::axum::extract::{FromRequest, Request};
use chronik_http::axum::http::{StatusCode, header};
use chronik_http::axum::response::{IntoResponse, Redirect, Response};

/// The content type of a form. Cross-site pages can send it too, so the middleware rejects those by their origin.
const FORM: &str = "application/x-www-form-urlencoded";

/// The maximum number of fields in a form: far more than any page has.
const FIELDS_MAX: usize = 32_768;

/// The fields of a form.
#[derive(Clone, Debug, Default)]
pub(crate) struct Form(Arc<[(String, String)]>);

impl Form {
    /// Parses a URL query.
    pub(crate) fn of_query(query: &str) -> Self {
        Self(pairs(query.as_bytes()))
    }

    /// Returns all names and values, in order.
    pub(crate) fn fields(&self) -> &[(String, String)] {
        &self.0
    }

    /// Returns all values of a repeated field.
    pub(crate) fn all(&self, name: &str) -> impl Iterator<Item = &str> {
        self.0.iter().filter(move |(field, _)| field == name).map(|(_, value)| value.trim())
    }

    /// Returns the first value of a field, trimmed, or `None` if it is empty or missing.
    pub(crate) fn text(&self, name: &str) -> Option<&str> {
        let value = self.0.iter().find(|(field, _)| field == name).map(|(_, value)| value.trim());
        value.filter(|value| !value.is_empty())
    }

    /// Returns the value of a required field.
    pub(crate) fn needed(&self, name: &str) -> Result<&str, ApiError> {
        self.text(name).ok_or_else(|| bad(format!("{name} is required")))
    }

    /// Parses a numeric field, which may group its digits: `4,711`.
    pub(crate) fn number<T: std::str::FromStr>(&self, name: &str) -> Result<Option<T>, ApiError> {
        let parse = |text: &str| {
            without_grouping(text).parse().map_err(|_| bad(format!("{name} is {text:?}: expected a number")))
        };
        self.text(name).map(parse).transpose()
    }

    /// Returns a value without trimming it.
    pub(crate) fn raw(&self, name: &str) -> Option<&str> {
        self.0.iter().find(|(field, _)| field == name).map(|(_, value)| value.as_str())
    }

    /// Parses lines of the form `name=value`.
    pub(crate) fn settings(&self, name: &str) -> Result<Vec<(String, String)>, ApiError> {
        let lines =
            self.text(name).unwrap_or_default().lines().map(str::trim).filter(|line| !line.is_empty());
        let pair = |line: &str| {
            let (name, value) = line
                .split_once('=')
                .ok_or_else(|| bad(format!("invalid config {line:?}: expected name=value")))?;
            Ok((name.trim().to_owned(), value.trim().to_owned()))
        };
        lines.map(pair).collect()
    }
}

pub(crate) fn bad(message: String) -> ApiError {
    ApiError::new(StatusCode::BAD_REQUEST, "bad_form", message)
}

/// Redirects the browser after a change.
pub(crate) fn go_to(path: &str) -> Response {
    Redirect::to(path).into_response()
}

impl<S: Send + Sync> FromRequest<S> for Form {
    type Rejection = ApiError;

    async fn from_request(request: Request, state: &S) -> Result<Self, ApiError> {
        let kind = request.headers().get(header::CONTENT_TYPE).and_then(|kind| kind.to_str().ok());
        if !kind.is_some_and(|kind| kind.starts_with(FORM)) {
            return Err(bad(format!("the content type is {:?}: expected {FORM}", kind.unwrap_or_default())));
        }
        let submitted = request.extensions().get::<SubmittedForm>().cloned();
        let body = Bytes::from_request(request, state).await.map_err(|error| bad(error.body_text()))?;
        if body.split(|byte| *byte == b'&').nth(FIELDS_MAX).is_some() {
            return Err(bad(format!("the form exceeds the limit of {FIELDS_MAX} fields")));
        }
        let form = Self(pairs(&body));
        if let Some(submitted) = submitted {
            submitted.0.get_or_init(|| form.clone());
        }
        Ok(form)
    }
}

#[cfg(test)]
impl FromIterator<(&'static str, String)> for Form {
    fn from_iter<T: IntoIterator<Item = (&'static str, String)>>(fields: T) -> Self {
        Self(fields.into_iter().map(|(name, value)| (name.to_owned(), value)).collect())
    }
}

fn pairs(body: &[u8]) -> Arc<[(String, String)]> {
    form_urlencoded::parse(body).into_owned().collect()
}

/// A request extension in which the [`Form`] extractor stores what it parsed.
#[derive(Clone, Default)]
pub(crate) struct SubmittedForm(pub(crate) Arc<OnceLock<Form>>);

/// Removes the separators from a number whose digits are grouped in threes: `4,711`, `4 711`, `4_711` or `4'711`. Other
/// text, such as `1,5`, is unchanged.
pub(crate) fn without_grouping(text: &str) -> Cow<'_, str> {
    let text = text.trim();
    let is_separator = |c: char| matches!(c, ',' | '_' | '\'' | '’' | ' ' | '\u{a0}' | '\u{202f}');
    let is_digits = |group: &str| group.bytes().all(|byte| byte.is_ascii_digit());
    let mut groups = text.trim_start_matches(['-', '+']).split(is_separator);
    let is_first =
        |group: &str| (1..=3).contains(&group.len()) && !group.starts_with('0') && is_digits(group);
    if groups.next().is_some_and(is_first) && groups.all(|group| group.len() == 3 && is_digits(group)) {
        Cow::Owned(text.replace(is_separator, ""))
    } else {
        Cow::Borrowed(text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_are_read_as_browsers_send_them() {
        let form = Form(pairs(
            "name=+a%20b&config=a%3D1%0D%0Ab+%3D+2%3D3&n=4%2C711&empty=&odd=100%&u=%C3%A9".as_bytes(),
        ));
        assert_eq!(form.text("name"), Some("a b"));
        assert_eq!(form.text("empty"), None);
        assert_eq!(form.text("odd"), Some("100%"));
        assert_eq!(form.text("u"), Some("é"));
        assert_eq!(form.number("n"), Ok(Some(4_711)));
        assert!(form.number::<i32>("name").is_err() && form.needed("empty").is_err());
        let pair = |name: &str, value: &str| (name.to_owned(), value.to_owned());
        assert_eq!(form.settings("config"), Ok(vec![pair("a", "1"), pair("b", "2=3")]));
    }
}
