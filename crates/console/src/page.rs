//! The common page layout, and elements that all pages use.

use chronik_access::{CLUSTER_NAME, Operation as Right, ResourceKind};
use chronik_client::ClientError;
use chronik_http::axum::http::{HeaderValue, header};
use chronik_http::axum::response::{Html as HtmlResponse, IntoResponse, Response};
use chronik_http::{ApiError, Requester};
use maud::{DOCTYPE, Html, html};

use crate::assets;

/// The Content Security Policy: pages load resources only from this node, and cannot be framed.
const POLICY: &str = "default-src 'none'; style-src 'self'; script-src 'self'; img-src 'self'; connect-src 'self'; form-action 'self'; frame-ancestors 'none'; base-uri 'none'";

/// The sections of the console, in menu order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MenuSection {
    Overview,
    Topics,
    Traffic,
    Groups,
    Transactions,
    Schemas,
    Access,
    Audit,
    Storage,
    Links,
    Nodes,
}

impl MenuSection {
    const ALL: [(MenuSection, &'static str, &'static str); 11] = [
        (MenuSection::Overview, "/console", "Overview"),
        (MenuSection::Topics, "/console/topics", "Topics"),
        (MenuSection::Traffic, "/console/traffic", "Traffic"),
        (MenuSection::Groups, "/console/groups", "Groups"),
        (MenuSection::Transactions, "/console/transactions", "Transactions"),
        (MenuSection::Schemas, "/console/schemas", "Schemas"),
        (MenuSection::Access, "/console/access", "Access"),
        (MenuSection::Audit, "/console/audit", "Audit log"),
        (MenuSection::Storage, "/console/storage", "Storage"),
        (MenuSection::Links, "/console/links", "Links"),
        (MenuSection::Nodes, "/console/nodes", "Nodes"),
    ];

    /// Returns whether the section has anything to show to `requester`.
    fn is_open_to(self, requester: &Requester) -> bool {
        let on_cluster = |right| requester.rights.sees(right, ResourceKind::Cluster, CLUSTER_NAME);
        match self {
            Self::Nodes | Self::Storage | Self::Links => on_cluster(Right::Describe),
            Self::Access => on_cluster(Right::Describe) || on_cluster(Right::DescribeConfigs),
            Self::Audit => !requester.rights.is_audit_topic_denied(),
            Self::Overview
            | Self::Topics
            | Self::Traffic
            | Self::Groups
            | Self::Transactions
            | Self::Schemas => true,
        }
    }
}

/// A page for the requesting user.
pub(crate) struct ConsolePage {
    pub(crate) title: String,
    pub(crate) section: MenuSection,
    /// The menu entries that the user can open.
    menu: Vec<(MenuSection, &'static str, &'static str)>,
    pub(crate) user: Option<String>,
    pub(crate) body: Html,
}

impl ConsolePage {
    pub(crate) fn new(
        requester: &Requester,
        section: MenuSection,
        title: impl Into<String>,
        body: Html,
    ) -> Self {
        let name = requester.principal.name();
        let user = (name != "ANONYMOUS").then(|| name.to_owned());
        let menu = MenuSection::ALL.into_iter().filter(|(one, ..)| one.is_open_to(requester)).collect();
        Self { title: title.into(), section, menu, user, body }
    }
}

impl IntoResponse for ConsolePage {
    fn into_response(self) -> Response {
        let Self { title, section, menu, user, body } = self;
        whole(
            &title,
            &html! {
                header {
                    a.home href="/console" { "Chronik" }
                    nav aria-label="Console" {
                        @for (one, path, name) in menu {
                            a href=(path) aria-current=[(one == section).then_some("page")] { (name) }
                        }
                    }
                    @if let Some(user) = user {
                        form.user method="post" action="/console/sign-out" {
                            span { (user) }
                            button.quiet { "Sign out" }
                        }
                    }
                }
                main id="main" { (body) }
            },
        )
    }
}

/// Renders a document with the console's style and scripts.
pub(crate) fn whole(title: &str, content: &Html) -> Response {
    whole_with_head(title, &html! {}, content)
}

/// Like [`whole`], with further elements in the document's head.
pub(crate) fn whole_with_head(title: &str, head: &Html, content: &Html) -> Response {
    let page = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                meta name="color-scheme" content="light dark";
                title { (title) " · Chronik" }
                link rel="icon" href=(assets::ICON.path());
                link rel="stylesheet" href=(assets::STYLE.path());
                script type="module" src=(assets::SCRIPT.path()) {}
                (head)
            }
            body {
                a.skip href="#main" { "Skip to content" }
                (content)
            }
        }
    };
    let mut response = HtmlResponse(page.into_string()).into_response();
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_SECURITY_POLICY, HeaderValue::from_static(POLICY));
    headers.insert(header::REFERRER_POLICY, HeaderValue::from_static("same-origin"));
    response
}

/// Renders the equivalent CLI command. A script adds a copy button.
pub(crate) fn command(command: &str) -> Html {
    html! { p.actions { code.command { (command) } } }
}

/// Returns whether `code` is a command that runs as it is, unlike the name of a command or one with a placeholder.
fn is_complete_command(code: &str) -> bool {
    let words: Vec<&str> = code.split(' ').collect();
    let has_placeholder = words.iter().any(|word| ["TOPIC", "ID@HOST:PORT", "NAME=VALUE"].contains(word));
    let has_arguments = match words[..] {
        ["chronik", "cluster", "status" | "lag" | "balance" | "rebalance", ..]
        | ["chronik", _, "list", ..] => true,
        ["chronik", _, verb, argument, ..] => !verb.starts_with('-') && !argument.starts_with('-'),
        _ => false,
    };
    has_arguments && !has_placeholder
}

/// Renders a message in which backticks mark code. A script adds a copy button to complete commands.
pub(crate) fn prose(text: &str) -> Html {
    let is_balanced = text.matches('`').count().is_multiple_of(2);
    html! {
        @if is_balanced {
            @for (at, part) in text.split('`').enumerate() {
                @if at % 2 == 0 { (part) } @else { code.command[is_complete_command(part)] { (part) } }
            }
        } @else {
            (text)
        }
    }
}

/// Renders a name or a list in a table. A long one wraps, so that it pushes no column out of view.
pub(crate) fn wrapping(text: impl ToString) -> Html {
    /// The length of a UUID in Kafka's notation.
    const UNBROKEN_CHARACTERS: usize = 22;
    let text = text.to_string();
    html! { @if text.chars().nth(UNBROKEN_CHARACTERS).is_some() { span.long { (text) } } @else { (text) } }
}

/// Lets a dotted name or a list wrap between its parts.
pub(crate) fn wrappable(text: &str) -> Html {
    html! { @for part in text.split_inclusive(['.', ',', '/']) { (part) wbr; } }
}

/// Renders an error inside a page or form.
pub(crate) fn error(message: &str) -> Html {
    html! { p.error role="alert" { (prose(message)) } }
}

/// Hides a destructive form behind a first click, and states its consequence in the future tense.
pub(crate) fn confirm(summary: &str, consequence: &str, form: Html) -> Html {
    html! {
        details.confirm {
            summary { (summary) }
            div { p { (consequence) } (form) }
        }
    }
}

/// An error that is rendered as a page.
pub(crate) struct PageError(ApiError);

impl PageError {
    pub(crate) fn message(&self) -> &str {
        &self.0.body().message
    }
}

impl From<ApiError> for PageError {
    fn from(error: ApiError) -> Self {
        Self(error)
    }
}

impl From<ClientError> for PageError {
    fn from(error: ClientError) -> Self {
        Self(chronik_rest::refusal(error))
    }
}

impl IntoResponse for PageError {
    fn into_response(self) -> Response {
        // The middleware renders this as a page: see `failure::refuse`.
        self.0.into_response()
    }
}

/// Returns whether `requester` is authorized for an operation on a topic, so that the page offers it.
pub(crate) fn may_with_topic(requester: &Requester, right: Right, topic: &str) -> bool {
    requester.may_write && requester.rights.sees(right, ResourceKind::Topic, topic)
}

/// Returns whether `requester` is authorized for an operation on a group.
pub(crate) fn may_with_group(requester: &Requester, right: Right, group: &str) -> bool {
    requester.may_write && requester.rights.sees(right, ResourceKind::Group, group)
}

/// Returns whether `requester` is authorized for an operation on the cluster.
pub(crate) fn may_with_cluster(requester: &Requester, right: Right) -> bool {
    requester.may_write && requester.rights.sees(right, ResourceKind::Cluster, CLUSTER_NAME)
}

/// Returns whether `requester` is authorized for an operation that reads the cluster. Unlike a denied request, this leaves
/// no entry in the audit log.
pub(crate) fn sees_cluster(requester: &Requester, right: Right) -> bool {
    requester.rights.sees(right, ResourceKind::Cluster, CLUSTER_NAME)
}

#[cfg(test)]
mod tests {
    use super::{is_complete_command, prose};

    #[test]
    fn only_complete_commands_can_be_copied() {
        for code in ["chronik cluster status", "chronik acl list", "chronik acl allow User:a read --topic t"]
        {
            assert!(is_complete_command(code), "{code}");
        }
        for code in
            ["chronik acl allow", "chronik topic create --search", "chronik topic elect TOPIC --unclean"]
        {
            assert!(!is_complete_command(code), "{code}");
        }
    }

    #[test]
    fn backticks_become_code_and_text_stays_text() {
        let shown = |text| prose(text).into_string();
        assert_eq!(
            shown("run `chronik topic elect <a>`, or set `x`"),
            "run <code class=\"command\">chronik topic elect &lt;a&gt;</code>, or set <code class=\"\">x</code>"
        );
        assert_eq!(shown("one ` <b>"), "one ` &lt;b&gt;");
    }
}
