//! Login and logout. The session is kept in a cookie that scripts cannot read and other sites cannot use.

use chronik_http::axum::http::{HeaderValue, header};
use chronik_http::axum::response::{IntoResponse, Response};
use chronik_http::{ApiError, Query, Routes, SessionHandle};
use maud::{Markup, html};
use serde::Deserialize;

use crate::SharedConsole;
use crate::form::{Form, go_to};
use crate::page::{own_form, page, whole};

/// The page to return to after login.
#[derive(Deserialize)]
struct LoginQuery {
    #[serde(default)]
    next: String,
}

pub(crate) fn add(routes: Routes<SharedConsole>) -> Routes<SharedConsole> {
    routes
        .add(page("/console/sign-in", "console_login_page").public(), show)
        .add(own_form("/console/sign-in", "console_login").public(), log_in)
        .add(own_form("/console/sign-out", "console_sign_out").public(), log_out)
}

async fn show(Query(LoginQuery { next }): Query<LoginQuery>) -> Response {
    whole("Sign in", &login_form(&next, None))
}

fn login_form(next: &str, refusal: Option<&ApiError>) -> Markup {
    html! {
        main #main .login {
            h1 { "Chronik" }
            @if let Some(refusal) = refusal { p.failing role="alert" { (refusal.body().message) } }
            form.fields method="post" action="/console/sign-in" {
                input type="hidden" name="next" value=(next);
                label { "User " input name="user" required autofocus autocomplete="username" autocapitalize="none"; }
                label { "Password " input name="password" type="password" required autocomplete="current-password"; }
                button { "Sign in" }
            }
        }
    }
}

async fn log_in(sessions: SessionHandle, form: Form) -> Response {
    let next = form.text("next").unwrap_or_default().to_owned();
    let (user, password) = (form.text("user").unwrap_or_default(), form.raw("password").unwrap_or_default());
    match sessions.log_in(user, password).await {
        Ok(cookie) => with_cookie(go_to(own_path(&next)), cookie),
        Err(refusal) => {
            let mut response = whole("Sign in", &login_form(&next, Some(&refusal)));
            *response.status_mut() = refusal.status();
            response
        }
    }
}

async fn log_out(sessions: SessionHandle) -> Response {
    let response = go_to("/console/sign-in");
    match sessions.log_out() {
        Some(cookie) => with_cookie(response, cookie),
        None => response,
    }
}

fn with_cookie(response: Response, cookie: HeaderValue) -> Response {
    ([(header::SET_COOKIE, cookie)], response).into_response()
}

/// Restricts the redirect target, which any link can set, to the console's own pages.
fn own_path(next: &str) -> &str {
    let is_own = next.starts_with("/console") && !next.contains(['\\', '\r', '\n']);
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
