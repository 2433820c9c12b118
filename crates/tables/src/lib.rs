//! Topics as Apache Iceberg tables. `docs/internals/tables.md` explains the protocol and the layout in the bucket.
//!
//! [`Tables`] runs on every node. It commits the tables of the topics whose first partition the node leads, serves the
//! other committers' reads, and reports the status. [`catalog_routes`] serves the built-in catalog.

mod bucket;
mod catalog;
mod commit;
mod committer;
mod error;
mod history;
mod host;
mod maintenance;
mod manifests;
mod options;
mod parquet_file;
mod partitions;
mod properties;
mod rest_catalog;
mod round;
mod rows;
mod service;
mod staging;
mod status;

pub use catalog::{CatalogFailure, CatalogRequest, CatalogTransport, HttpCatalog};
pub use chronik_store::ObjectStore;
pub use error::TableError;
pub use host::{LedPartition, SchemaWithId, TableHost};
pub use options::TableOptions;
pub use rest_catalog::catalog_routes;
pub use service::Tables;
pub use status::CommitterFigures;
