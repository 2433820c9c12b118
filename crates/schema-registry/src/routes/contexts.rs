//! `/contexts`.

use std::sync::Arc;

use chronik_access::Operation as Right;
use chronik_http::axum::extract::State as Shared;
use chronik_http::axum::http::{Method, StatusCode};
use chronik_http::axum::response::{IntoResponse, Response};
use chronik_http::{Operation, Query, Routes};

use super::options::{SubjectQuery, common, paged, with_response};
use super::request::RegistryRequest;
use crate::decide;
use crate::names::DEFAULT_CONTEXT;
use crate::parser::CachingParser;
use crate::registry::Registry;
use crate::state::RegistryState;

/// Adds the routes.
pub(super) fn add(routes: Routes<Arc<Registry>>) -> Routes<Arc<Registry>> {
    let delete_about = "Deletes an empty context";
    let listing = |path, id| {
        let operation = paged(common(Operation::get(path, id, "Lists all contexts")));
        let operation = operation.query::<String>("contextPrefix", "Filter by context name prefix");
        with_response::<Vec<String>>(operation, "The context names")
    };
    // Clients whose base URL names a context append their usual paths to it.
    let below = listing("/contexts/{context}/contexts", "contexts_list_below");
    routes
        .add(listing("/contexts", "contexts_list"), list)
        .add(below.path::<String>("context", "Any context name"), list)
        .add(
            common(Operation::new(Method::DELETE, "/contexts/{context}", "contexts_delete", delete_about))
                .path::<String>("context", "The context name")
                .responds_empty(204, "The context was deleted")
                .refuses(422, "The context is not empty (42211)")
                .writes_data(),
            delete,
        )
}

async fn list(
    Shared(registry): Shared<Arc<Registry>>,
    incoming: RegistryRequest,
    Query(options): Query<SubjectQuery>,
) -> Response {
    let look = move |state: &RegistryState, _: &CachingParser| {
        let shown = state.contexts().filter(|name| name.starts_with(&options.context_prefix));
        Ok(options.page().of(shown.map(str::to_owned), usize::MAX))
    };
    incoming.respond(registry.read(look).await)
}

async fn delete(Shared(registry): Shared<Arc<Registry>>, incoming: RegistryRequest) -> Response {
    let context = incoming.path_params.context.clone().unwrap_or_else(|| DEFAULT_CONTEXT.to_owned());
    let what = format!("deleted context {context}");
    let rights = incoming.rights.clone();
    let done = registry.write(move |state, _| {
        rights.check(Right::Alter, "")?;
        decide::delete_context(state, &context)
    });
    let done = done.await;
    let is_done = done.is_ok();
    let mut response = incoming.changed(done.map(|()| ((), what)));
    if is_done {
        let extensions = std::mem::take(response.extensions_mut());
        response = StatusCode::NO_CONTENT.into_response();
        *response.extensions_mut() = extensions;
    }
    response
}
