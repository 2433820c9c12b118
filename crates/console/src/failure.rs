//! Error pages. The script shows the error of a form inside that form. Without the script, the error page offers the
//! submitted fields again, so no input is lost.

use chronik_http::ApiError;
use chronik_http::axum::extract::Request;
use chronik_http::axum::http::{StatusCode, Uri};
use chronik_http::axum::middleware::Next;
use chronik_http::axum::response::{IntoResponse, Redirect, Response};
use maud::{Html, html};

use crate::form::{Form, SubmittedForm};
use crate::page::{prose, whole};

/// A form with more fields is not offered again: its values came from a page, and were not typed.
const OFFERED_FIELDS_MAX: usize = 100;
/// A longer target is dropped: by default, nginx rejects a response with more than 4 KiB of headers.
const NEXT_BYTES_MAX: usize = 2_048;

/// Redirects unauthenticated users to the login page, and renders other errors as a page.
pub(crate) fn refuse(error: &ApiError, uri: &Uri) -> Response {
    if error.status() != StatusCode::UNAUTHORIZED {
        return error_page(error, &html! {});
    }
    let wanted = uri.path_and_query().map_or("", |wanted| wanted.as_str());
    let next: String = form_urlencoded::byte_serialize(wanted.as_bytes()).collect();
    let next = if next.len() <= NEXT_BYTES_MAX { next.as_str() } else { "" };
    Redirect::to(&format!("/console/sign-in?next={next}")).into_response()
}

/// Renders the error of a form together with its input.
pub(crate) async fn keep_input(mut request: Request, next: Next) -> Response {
    let submitted = SubmittedForm::default();
    request.extensions_mut().insert(submitted.clone());
    let mut response = next.run(request).await;
    let form = submitted.0.get().filter(|form| (1..=OFFERED_FIELDS_MAX).contains(&form.fields().len()));
    let error = response.extensions().get::<ApiError>();
    let (Some(form), Some(error)) = (form, error.filter(|error| error.status() != StatusCode::UNAUTHORIZED))
    else {
        return response;
    };
    let mut page = error_page(error, &form_again(form));
    // The audit log reads them.
    *page.extensions_mut() = std::mem::take(response.extensions_mut());
    page
}

fn form_again(form: &Form) -> Html {
    html! {
        h2 { "Your input" }
        form.fields.wide method="post" {
            @for (name, value) in form.fields() {
                label {
                    (name.replace('_', " ")) " "
                    @if name.contains("password") {
                        input type="password" name=(name) autocomplete="new-password";
                    } @else if value.contains('\n') || value.len() > 80 {
                        // Browsers drop the first line break of a text area.
                        textarea name=(name) rows="8" { "\n" (value) }
                    } @else {
                        input name=(name) value=(value);
                    }
                }
            }
            button { "Submit again" }
        }
    }
}

/// Explains how to get access, if `error` is an ACL denial that does not say so itself.
fn access_remedy(error: &ApiError) -> Option<&'static str> {
    let body = error.body();
    let has_remedy = body.hint.contains("Deny")
        || [&body.message, &body.hint].iter().any(|text| text.contains("chronik acl allow"));
    (body.code.ends_with("_authorization_failed") && !has_remedy).then_some(
        "An administrator can find the denied operation in the audit log. Unless a Deny ACL applies, they can grant it \
         on the Access page or with `chronik acl allow`.",
    )
}

/// Returns the text of an error that is shown inside a page.
pub(crate) fn inline_message(error: &ApiError) -> String {
    let message = &error.body().message;
    access_remedy(error).map_or_else(|| message.clone(), |remedy| format!("{message} {remedy}"))
}

fn error_page(error: &ApiError, below: &Html) -> Response {
    let status = error.status();
    let body = error.body();
    let title = match status {
        StatusCode::NOT_FOUND => "Not found",
        StatusCode::FORBIDDEN => "Not authorized",
        _ if status.is_client_error() => "Request rejected",
        _ => "Something went wrong",
    };
    let content = html! {
        header { a.home href="/console" { "Chronik" } }
        main id="main" {
            h1 { (title) }
            div #failure {
                p { (prose(&body.message)) }
                @if !body.hint.is_empty() { p.hint { (prose(&body.hint)) } }
                @if let Some(remedy) = access_remedy(error) { p.hint { (prose(remedy)) } }
            }
            (below)
            p.actions { a href="/console" { "Go to the overview" } a href="/console/topics" { "Go to the topics" } }
        }
    };
    let mut response = whole(title, &content);
    *response.status_mut() = status;
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_login_redirect_drops_a_target_that_a_proxy_would_reject() {
        let error = ApiError::new(StatusCode::UNAUTHORIZED, "unauthenticated", "Log in.");
        for (query, next) in [("a".to_owned(), "%2Fconsole%3Fa"), ("&".repeat(700), "")] {
            let response = refuse(&error, &format!("/console?{query}").parse().unwrap());
            assert_eq!(response.headers()["location"], format!("/console/sign-in?next={next}"));
        }
    }
}
