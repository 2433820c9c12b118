//! Declares the routes of pages and forms, whose errors are rendered as pages.

use chronik_http::Operation;

use crate::failure::refuse;

/// Declares a page route.
pub(crate) fn page(path: &'static str, id: &'static str) -> Operation {
    Operation::get(path, id, "A page").as_web_page(refuse)
}

/// Declares a form route that does not change the cluster.
pub(crate) fn own_form(path: &'static str, id: &'static str) -> Operation {
    Operation::post(path, id, "A form").as_web_page(refuse)
}

/// Declares a form route that changes the cluster.
pub(crate) fn page_form(path: &'static str, id: &'static str) -> Operation {
    own_form(path, id).writes_on_behalf()
}

/// Declares a form route that changes the cluster without a Kafka request. The middleware requires Alter on the
/// cluster, and audits the change.
pub(crate) fn direct_form(path: &'static str, id: &'static str) -> Operation {
    own_form(path, id).writes()
}
