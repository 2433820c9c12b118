//! Login and logout. The session is kept in a cookie that scripts cannot read and other sites cannot use.

use chronik_http::axum::http::{HeaderValue, Uri, header};
use chronik_http::axum::response::Response;
use chronik_http::{ApiError, Query, Routes, SessionHandle};
use maud::html;
use serde::Deserialize;

use crate::form::{Form, go_to};
use crate::operations::{own_form, page};
use crate::page::{prose, whole, whole_with_head};
use crate::state::SharedConsole;

/// The login page, to which the identity provider redirects after a logout.
pub const LOGIN_PATH: &str = "/console/sign-in";

/// The target of the identity provider's redirect after a login.
pub const SSO_CALLBACK_PATH: &str = "/console/sso/callback";

const SSO_PATH: &str = "/console/sso";

/// The longest address in a response header or cookie. By default, nginx accepts 4 KiB for all headers together.
const HEADER_URL_BYTES_MAX: usize = 2_000;

/// The page to return to after login.
#[derive(Deserialize)]
struct LoginQuery {
    #[serde(default)]
    next: String,
}

pub(crate) fn add(routes: Routes<SharedConsole>) -> Routes<SharedConsole> {
    routes
        .add(page(LOGIN_PATH, "console_login_page").public(), show)
        .add(own_form(LOGIN_PATH, "console_login").public(), log_in)
        .add(page(SSO_PATH, "console_sso").public(), begin_sso)
        .add(page(SSO_CALLBACK_PATH, "console_sso_callback").public(), finish_sso)
        .add(own_form("/console/sign-out", "console_sign_out").public(), log_out)
}

async fn show(sessions: SessionHandle, Query(LoginQuery { next }): Query<LoginQuery>) -> Response {
    login_page(&sessions, &next, None)
}

/// The password form does not depend on the identity provider.
fn login_page(sessions: &SessionHandle, next: &str, refusal: Option<&ApiError>) -> Response {
    // The login's cookie must be set at the origin that the provider returns to.
    let sso_url = sessions.sso_base_url().map(|base| format!("{base}{SSO_PATH}?{}", next_query(next)));
    let content = html! {
        main #main .login {
            h1 { "Chronik" }
            @if let Some(refusal) = refusal {
                p.failing role="alert" { (refusal.body().message) }
                @if refusal.body().code.starts_with("sso_") { p.hint { (prose(&refusal.body().hint)) } }
            }
            @if let Some(url) = &sso_url {
                a.sso href=(url) { "Sign in with single sign-on" }
                p.hint { "Or as a local user:" }
            }
            form.fields method="post" action=(LOGIN_PATH) {
                input type="hidden" name="next" value=(next);
                label {
                    "User "
                    input name="user" required autofocus[sso_url.is_none()] autocomplete="username" autocapitalize="none";
                }
                label { "Password " input name="password" type="password" required autocomplete="current-password"; }
                button.quiet[sso_url.is_some()] { "Sign in" }
            }
        }
    };
    let mut response = whole("Sign in", &content);
    if let Some(refusal) = refusal {
        *response.status_mut() = refusal.status();
    }
    response
}

fn next_query(next: &str) -> String {
    let query = form_urlencoded::Serializer::new(String::new()).append_pair("next", own_path(next)).finish();
    if query.len() <= HEADER_URL_BYTES_MAX { query } else { String::new() }
}

async fn log_in(sessions: SessionHandle, form: Form) -> Response {
    let next = form.text("next").unwrap_or_default().to_owned();
    let (user, password) = (form.text("user").unwrap_or_default(), form.raw("password").unwrap_or_default());
    match sessions.log_in(user, password).await {
        Ok(cookie) => with_cookies(go_to(own_path(&next)), [cookie]),
        Err(refusal) => login_page(&sessions, &next, Some(&refusal)),
    }
}

async fn begin_sso(sessions: SessionHandle, Query(LoginQuery { next }): Query<LoginQuery>) -> Response {
    match sessions.begin_sso(&next_query(&next)).await {
        Ok((url, cookie)) => with_cookies(go_to(&url), [cookie]),
        Err(refusal) => login_page(&sessions, &next, Some(&refusal)),
    }
}

async fn finish_sso(sessions: SessionHandle, uri: Uri) -> Response {
    let kept = form_urlencoded::parse(sessions.sso_text().unwrap_or_default().as_bytes()).next();
    let next = kept.map(|(_, next)| next.into_owned()).unwrap_or_default();
    match sessions.finish_sso(uri.query().unwrap_or_default()).await {
        Ok(cookies) => with_cookies(continue_to("Authenticated", own_path(&next)), cookies),
        Err(refusal) => login_page(&sessions, &next, Some(&refusal)),
    }
}

async fn log_out(sessions: SessionHandle) -> Response {
    let response = match sessions.log_out().await {
        Ok(Some(provider)) => continue_to("Signed out", &provider),
        Ok(None) => go_to(LOGIN_PATH),
        Err(refusal) => login_page(&sessions, "", Some(&refusal)),
    };
    with_cookies(response, sessions.clear_cookie())
}

/// Starts a new navigation. A redirect would not do: after another site's redirect, browsers omit the session cookie,
/// and the Content Security Policy forbids a form to end at another site.
fn continue_to(title: &str, url: &str) -> Response {
    let refresh = format!("0; url={url}");
    let in_header = HeaderValue::try_from(&refresh).ok().filter(|_| url.len() <= HEADER_URL_BYTES_MAX);
    let head = html! { @if in_header.is_none() { meta http-equiv="refresh" content=(refresh); } };
    let content = html! { main #main .login { h1 { (title) } p { a href=(url) { "Continue" } } } };
    let mut response = whole_with_head(title, &head, &content);
    response.headers_mut().extend(in_header.map(|value| (header::REFRESH, value)));
    response
}

fn with_cookies(mut response: Response, cookies: impl IntoIterator<Item = HeaderValue>) -> Response {
    for cookie in cookies {
        response.headers_mut().append(header::SET_COOKIE, cookie);
    }
    response
}

/// Restricts the redirect target, which any link can set, to the console's own pages.
fn own_path(next: &str) -> &str {
    let is_own = next.starts_with("/console") && !next.contains(|c: char| c == '\\' || c.is_control());
    if is_own { next } else { "/console" }
}

#[cfg(test)]
mod tests {
    use super::own_path;

    #[test]
    fn login_never_redirects_to_another_site() {
        assert_eq!(own_path("/console/topics/a?b=c"), "/console/topics/a?b=c");
        for other in
            ["", "//evil.example", "https://evil.example/console", "/\\evil.example", "/console\r\nx"]
        {
            assert_eq!(own_path(other), "/console", "{other}");
        }
    }
}
