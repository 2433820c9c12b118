//! `/associations`: explicit bindings of subjects to topics. Here a subject belongs to the topic that it is named
//! after, so there are none. Serializers still query them before falling back to the name.

use std::sync::Arc;

use chronik_http::axum::response::Response;
use chronik_http::{Operation, Routes};
use serde_json::Value;

use super::options::{common, with_response};
use super::request::RegistryRequest;
use crate::registry::Registry;

/// Adds the routes.
pub(super) fn add(routes: Routes<Arc<Registry>>) -> Routes<Arc<Registry>> {
    const OF_RESOURCE: &str = "/associations/resources/{namespace}/{resource}";
    const OF_ID: &str = "/associations/resources/{resource}";
    const OF_SUBJECT: &str = "/associations/subjects/{subject}";
    let about = "Lists the subjects associated with a topic (always empty)";
    let get = |path, id, about| {
        with_response::<Vec<Value>>(common(Operation::get(path, id, about)), "An empty list")
    };
    routes
        .add(
            get(OF_RESOURCE, "associations_list", about)
                .path::<String>("namespace", "The cluster id, or `-`")
                .path::<String>("resource", "The topic"),
            list,
        )
        .add(get(OF_ID, "associations_of_id", about).path::<String>("resource", "The topic id"), list)
        .add(
            get(OF_SUBJECT, "associations_of_subject", "Lists the topics associated with a subject")
                .path::<String>("subject", "The subject"),
            list,
        )
}

async fn list(incoming: RegistryRequest) -> Response {
    incoming.respond(Ok([(); 0]))
}
