//! Routes that belong together. Each has its description and its handler in one place, so that they always
//! match.

use axum::handler::Handler;
use axum::middleware::{from_fn, from_fn_with_state};
use axum::routing::{MethodFilter, MethodRouter, on};

use crate::asker::add_authentication_info;
use crate::document::Tag;
use crate::limiter;
use crate::operation::Operation;

/// One operation and what answers it.
pub(crate) struct Route<S> {
    pub(crate) operation: Operation,
    pub(crate) handler: MethodRouter<S>,
}

/// Routes that one part of the node serves, over a state of theirs.
pub struct Routes<S = ()> {
    pub(crate) tag: &'static str,
    pub(crate) about: &'static str,
    pub(crate) routes: Vec<Route<S>>,
    /// Where they are served as well.
    pub(crate) prefixes: Vec<&'static str>,
    /// What their paths may end with: nothing, or also a slash.
    pub(crate) ends: &'static [&'static str],
}

impl<S: Clone + Send + Sync + 'static> Routes<S> {
    /// Without routes yet. `tag` is their name in the document, `about` their description.
    pub fn new(tag: &'static str, about: &'static str) -> Self {
        Self { tag, about, routes: Vec::new(), prefixes: Vec::new(), ends: &[""] }
    }

    /// Adds an operation with its handler. A method that axum doesn't know is not served.
    #[must_use]
    pub fn add<H, T>(mut self, operation: Operation, handler: H) -> Self
    where
        H: Handler<T, S>,
        T: 'static,
    {
        if let Ok(method) = MethodFilter::try_from(operation.method.clone()) {
            let limited = on(method, handler).layer(from_fn_with_state(operation.need, limiter::serve));
            let handler = limited.layer(from_fn(add_authentication_info));
            self.routes.push(Route { operation, handler });
        }
        self
    }

    /// Serves all of them below this path as well. The document has them once.
    #[must_use]
    pub fn also_below(mut self, prefix: &'static str) -> Self {
        self.prefixes.push(prefix);
        self
    }

    /// Serves each of them also with a slash at the end of its path. The document has them once.
    #[must_use]
    pub fn also_with_slash(self) -> Self {
        Self { ends: &["", "/"], ..self }
    }

    /// What describes them.
    pub(crate) fn as_tag(&self) -> Tag {
        let operations = self
            .routes
            .iter()
            .map(|route| &route.operation)
            .filter(|operation| !operation.is_for_people)
            .cloned()
            .collect();
        Tag { name: self.tag, about: self.about, operations }
    }

    /// Hands the handlers their state.
    pub fn with_state(self, state: S) -> Routes {
        let bind = |route: Route<S>| Route {
            operation: route.operation,
            handler: route.handler.with_state(state.clone()),
        };
        Routes {
            tag: self.tag,
            about: self.about,
            routes: self.routes.into_iter().map(bind).collect(),
            prefixes: self.prefixes,
            ends: self.ends,
        }
    }
}
