//! The heading and the tabs of a topic's pages.

use chronik_access::{Operation as Right, ResourceKind};
use chronik_http::Requester;
use maud::{Html, html};

use crate::page::may_with_topic;

/// Renders the tabs of a topic that the principal may use.
pub(crate) fn tabs(requester: &Requester, topic: &str, here: &str) -> Html {
    let may_read = requester.rights.sees(Right::Read, ResourceKind::Topic, topic);
    let may_write = may_with_topic(requester, Right::Write, topic);
    let tabs = [("", "Details", true), ("/records", "Records", may_read), ("/produce", "Produce", may_write)];
    let base = format!("/console/topics/{topic}");
    html! {
        div.title { h1 { (topic) } span data-favourite=(topic) {} }
        nav.tabs aria-label="Topic" {
            @for (path, name, _) in tabs.into_iter().filter(|(path, _, is_allowed)| *is_allowed || *path == here) {
                a href={ (base) (path) } aria-current=[(here == path).then_some("page")] { (name) }
            }
        }
    }
}
