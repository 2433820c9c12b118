//! A registry of schemas, served over HTTP as Confluent's is, and kept in a topic in its format.
//!
//! - `state/` applies the records of the topic. `decide/` turns a request into an answer, or into records
//!   that make it true. Neither does I/O.
//! - `registry.rs` follows the topic once somebody asks, and writes to it. Any node may write: [`Log`]
//!   appends only if nobody else did meanwhile, and then the request is decided on again.
//! - `routes/` is what clients see.

mod catalog;
mod contract;
mod decide;
mod log;
#[cfg(test)]
mod model_tests;
mod names;
mod on_behalf;
mod parser;
mod record;
mod refusal;
mod registry;
mod rights;
mod routes;
mod schema;
mod settings;
mod state;
mod uses;

pub use catalog::{Decoded, SchemaScope, Subject, SubjectVersion};
pub use chronik_schemas::{ParsedSchema, SchemaType};
pub use contract::Reference;
pub use log::{Log, LogError, Position, Read, TOPIC};
pub use on_behalf::{NewSchema, SubjectSchema, Which};
pub use refusal::Refusal;
pub use registry::Registry;
pub use routes::routes;
pub use uses::RegisteredSchemas;
