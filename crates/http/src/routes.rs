//! Groups of routes. Each route declares its description and its handler together, so that they always match.

use axum::extract::Request;
use axum::handler::Handler;
use axum::middleware::{Next, from_fn, from_fn_with_state};
use axum::response::Response;
use axum::routing::{MethodFilter, MethodRouter, on};

use crate::document::Tag;
use crate::limiter;
use crate::operation::Operation;
use crate::requester::add_authentication_info;

/// An operation and its handler.
pub(crate) struct Route<S> {
    pub(crate) operation: Operation,
    pub(crate) handler: MethodRouter<S>,
}

/// The routes of one component, with their shared state.
pub struct Routes<S = ()> {
    pub(crate) tag: &'static str,
    pub(crate) about: &'static str,
    pub(crate) routes: Vec<Route<S>>,
    /// Additional path prefixes.
    pub(crate) prefixes: Vec<&'static str>,
    /// The allowed path suffixes: none, or also a trailing slash.
    pub(crate) ends: &'static [&'static str],
}

impl<S: Clone + Send + Sync + 'static> Routes<S> {
    /// Creates an empty group. `tag` is its name in the OpenAPI document, and `about` its description.
    pub fn new(tag: &'static str, about: &'static str) -> Self {
        Self { tag, about, routes: Vec::new(), prefixes: Vec::new(), ends: &[""] }
    }

    /// Adds an operation with its handler. A method that axum does not support is not served.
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

    /// Wraps the handlers of all routes added so far. `wrapper` runs only for authorized requests.
    #[must_use]
    pub fn around<F>(self, wrapper: fn(Request, Next) -> F) -> Self
    where
        F: Future<Output = Response> + Send + 'static,
    {
        let wrap = |route: Route<S>| Route { handler: route.handler.layer(from_fn(wrapper)), ..route };
        Self { routes: self.routes.into_iter().map(wrap).collect(), ..self }
    }

    /// Also serves all routes under this prefix. The document lists them once.
    #[must_use]
    pub fn also_below(mut self, prefix: &'static str) -> Self {
        self.prefixes.push(prefix);
        self
    }

    /// Also serves each route with a trailing slash. The document lists them once.
    #[must_use]
    pub fn also_with_slash(self) -> Self {
        Self { ends: &["", "/"], ..self }
    }

    /// Returns the group's OpenAPI tag.
    pub(crate) fn as_tag(&self) -> Tag {
        let operations = self
            .routes
            .iter()
            .map(|route| &route.operation)
            .filter(|operation| !operation.is_web_page)
            .cloned()
            .collect();
        Tag { name: self.tag, about: self.about, operations }
    }

    /// Binds the handlers to their state.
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
