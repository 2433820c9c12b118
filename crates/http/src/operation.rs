//! The description of a route: for its limits, and for the OpenAPI document.

use std::time::Duration;

use axum::http::{Method, Uri};
use axum::response::Response;
use schemars::{JsonSchema, Schema, SchemaGenerator};

use crate::access::Need;
use crate::error::{ApiError, numbered};

/// The type of most bodies.
pub(crate) const JSON: &str = "application/json";

/// Makes the schema of a type.
pub(crate) type SchemaOf = fn(&mut SchemaGenerator) -> Schema;

/// Makes the answer to a request for this address that is refused.
pub type Refuse = fn(&ApiError, &Uri) -> Response;

fn schema_of<T: JsonSchema>(generator: &mut SchemaGenerator) -> Schema {
    generator.subschema_for::<T>()
}

/// A parameter of the path or the query.
#[derive(Clone, Debug)]
pub(crate) struct Parameter {
    pub(crate) name: &'static str,
    /// `path` or `query`.
    pub(crate) place: &'static str,
    pub(crate) required: bool,
    pub(crate) about: &'static str,
    pub(crate) schema: SchemaOf,
}

/// A body that is sent or answered.
#[derive(Clone, Debug)]
pub(crate) struct Content {
    pub(crate) media_type: &'static str,
    pub(crate) about: &'static str,
    pub(crate) schema: SchemaOf,
}

/// One method of one path.
#[derive(Clone, Debug)]
pub struct Operation {
    pub(crate) method: Method,
    pub(crate) path: &'static str,
    pub(crate) id: &'static str,
    pub(crate) about: &'static str,
    pub(crate) parameters: Vec<Parameter>,
    pub(crate) bodies: Vec<Content>,
    /// It is served without a body as well.
    pub(crate) body_is_optional: bool,
    pub(crate) answers: Vec<(u16, Content)>,
    /// Answers without a body.
    pub(crate) empty_answers: Vec<(u16, &'static str)>,
    pub(crate) refusals: Vec<(u16, Option<Content>, &'static str)>,
    pub(crate) writes: bool,
    /// Whether it is left out of what programs are told.
    pub(crate) is_for_people: bool,
    /// Makes the answer to a request that is refused.
    pub(crate) refuse: Option<Refuse>,
    /// What it changes is recorded elsewhere.
    pub(crate) is_recorded_elsewhere: bool,
    /// It changes data and not the cluster.
    pub(crate) is_data: bool,
    /// Its errors have numbers: see [`NumberedError`](crate::NumberedError).
    pub(crate) numbers_errors: bool,
    pub(crate) need: Need,
    pub(crate) body_bytes_max: Option<usize>,
    pub(crate) time_limit: Option<Duration>,
}

impl Operation {
    /// An operation that only reads. `path` is in axum's syntax (`/v1/topics/{topic}`), `id` is unique in the
    /// document, `about` is one line.
    pub fn get(path: &'static str, id: &'static str, about: &'static str) -> Self {
        Self::new(Method::GET, path, id, about)
    }

    /// An operation with a body. It may still only read: see [`Operation::writes`].
    pub fn post(path: &'static str, id: &'static str, about: &'static str) -> Self {
        Self::new(Method::POST, path, id, about)
    }

    /// An operation of another method.
    pub fn new(method: Method, path: &'static str, id: &'static str, about: &'static str) -> Self {
        Self {
            method,
            path,
            id,
            about,
            parameters: Vec::new(),
            bodies: Vec::new(),
            body_is_optional: false,
            answers: Vec::new(),
            empty_answers: Vec::new(),
            refusals: Vec::new(),
            writes: false,
            is_for_people: false,
            refuse: None,
            is_recorded_elsewhere: false,
            is_data: false,
            numbers_errors: false,
            need: Need::SeeCluster,
            body_bytes_max: None,
            time_limit: None,
        }
    }

    /// It is a page, or a part of one: programs are not told of it, and `refuse` makes the answers to
    /// requests that are refused.
    #[must_use]
    pub fn for_people(self, refuse: Refuse) -> Self {
        Self { is_for_people: true, refuse: Some(refuse), ..self }
    }

    /// A parameter in the path.
    #[must_use]
    pub fn path<T: JsonSchema>(self, name: &'static str, about: &'static str) -> Self {
        self.parameter::<T>(name, "path", true, about)
    }

    /// A parameter of the query that may be left out.
    #[must_use]
    pub fn query<T: JsonSchema>(self, name: &'static str, about: &'static str) -> Self {
        self.parameter::<T>(name, "query", false, about)
    }

    /// A parameter of the query that must be there.
    #[must_use]
    pub fn query_required<T: JsonSchema>(self, name: &'static str, about: &'static str) -> Self {
        self.parameter::<T>(name, "query", true, about)
    }

    fn parameter<T: JsonSchema>(
        mut self,
        name: &'static str,
        place: &'static str,
        required: bool,
        about: &'static str,
    ) -> Self {
        self.parameters.push(Parameter { name, place, required, about, schema: schema_of::<T> });
        self
    }

    /// The body is JSON of this type.
    #[must_use]
    pub fn body<T: JsonSchema>(self, about: &'static str) -> Self {
        self.body_as::<T>(JSON, about)
    }

    /// The body may be of this media type.
    #[must_use]
    pub fn body_as<T: JsonSchema>(mut self, media_type: &'static str, about: &'static str) -> Self {
        self.bodies.push(Content { media_type, about, schema: schema_of::<T> });
        self
    }

    /// A request without a body is served as well.
    #[must_use]
    pub fn body_is_optional(mut self) -> Self {
        self.body_is_optional = true;
        self
    }

    /// It is answered with 200 and JSON of this type.
    #[must_use]
    pub fn answers<T: JsonSchema>(self, about: &'static str) -> Self {
        self.answers_with::<T>(200, JSON, about)
    }

    /// It is answered with 200 and a body of this media type.
    #[must_use]
    pub fn answers_as<T: JsonSchema>(self, media_type: &'static str, about: &'static str) -> Self {
        self.answers_with::<T>(200, media_type, about)
    }

    /// It may answer with this status and a body of this media type. A status may have several types.
    #[must_use]
    pub fn answers_with<T: JsonSchema>(
        mut self,
        status: u16,
        media_type: &'static str,
        about: &'static str,
    ) -> Self {
        self.answers.push((status, Content { media_type, about, schema: schema_of::<T> }));
        self
    }

    /// It may answer with this status and no body.
    #[must_use]
    pub fn answers_nothing(mut self, status: u16, about: &'static str) -> Self {
        self.empty_answers.push((status, about));
        self
    }

    /// It may refuse with this status, in the common form of errors. Leave out those that any operation may
    /// have: 400, 403, 405, 414, 421, 429, 500, 503, and with a body also 413 and 415.
    #[must_use]
    pub fn refuses(mut self, status: u16, about: &'static str) -> Self {
        self.refusals.push((status, None, about));
        self
    }

    /// It may refuse with this status and JSON of another form, for clients that expect that.
    #[must_use]
    pub fn refuses_as<T: JsonSchema>(mut self, status: u16, about: &'static str) -> Self {
        let content = Content { media_type: JSON, about, schema: schema_of::<T> };
        self.refusals.push((status, Some(content), about));
        self
    }

    /// It changes state: who may ask for it is decided in `access.rs`.
    #[must_use]
    pub fn writes(mut self) -> Self {
        self.writes = true;
        self.need = Need::ChangeCluster;
        self
    }

    /// Whoever is served at all may ask for it. Its handler checks what [`Asker`](crate::Asker) may do, or
    /// asks the cluster in their name.
    #[must_use]
    pub fn for_the_served(self) -> Self {
        Self { need: Need::Entry, ..self }
    }

    /// It changes state only by what it asks of the cluster in the name of whoever sent it. So the cluster
    /// checks and records it.
    #[must_use]
    pub fn writes_in_their_name(self) -> Self {
        Self { writes: true, is_recorded_elsewhere: true, need: Need::Entry, ..self }
    }

    /// It changes data, as every producer does, and its handler checks what [`Asker`](crate::Asker) may do. So
    /// it is served by every listener, and only `http.writes = off` refuses it.
    #[must_use]
    pub fn writes_data(self) -> Self {
        Self { writes: true, is_data: true, need: Need::Entry, ..self }
    }

    /// What it changes is recorded by the cluster, or is nothing to record, such as records that are written.
    #[must_use]
    pub fn recorded_by_cluster(self) -> Self {
        Self { is_recorded_elsewhere: true, ..self }
    }

    /// All of its errors have the form of [`NumberedError`](crate::NumberedError), for clients that expect that.
    #[must_use]
    pub fn numbers_errors(self) -> Self {
        Self { numbers_errors: true, refuse: Some(numbered), ..self }
    }

    /// Whoever asks must be allowed to see the cluster. That is so unless something else is said.
    #[must_use]
    pub fn sees_cluster(self) -> Self {
        Self { need: Need::SeeCluster, ..self }
    }

    /// Everybody may ask for it, whoever they are.
    #[must_use]
    pub fn for_everybody(self) -> Self {
        Self { need: Need::Nothing, ..self }
    }

    /// It reads the topics that this parameter of the path names: one, or several with commas between them. A
    /// `*` in a name stands for every topic.
    #[must_use]
    pub fn reads(self, parameter: &'static str) -> Self {
        Self { need: Need::ReadNamed(parameter), ..self }
    }

    /// It may read any topic.
    #[must_use]
    pub fn reads_all(self) -> Self {
        Self { need: Need::ReadAll, ..self }
    }

    /// The largest body, in bytes, instead of [`Options::body_bytes_max`](crate::Options).
    #[must_use]
    pub fn body_limit(mut self, bytes: usize) -> Self {
        self.body_bytes_max = Some(bytes);
        self
    }

    /// The time limit, instead of [`Options::time_limit`](crate::Options). It includes the arrival of the
    /// request's body, and ends with the head of the answer.
    #[must_use]
    pub fn time_limit(mut self, limit: Duration) -> Self {
        self.time_limit = Some(limit);
        self
    }
}
