//! A client for schema registries with Confluent's API: the cluster's built-in registry or an external one.

mod settings;
mod subjects;
pub(crate) mod within;

use std::collections::HashSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_base::SchemaName;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::Method;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

pub use self::settings::RegistrySetting;
pub use self::subjects::{CompatibilityVerdict, SchemaDefinition, SchemaImport, SubjectSchema};
pub use self::within::InProcessRoutes;
use crate::http::exchange;
use crate::{HttpError, HttpUrl, Login, Security, SecuritySettings};

/// The maximum number of transitive references of a schema.
const REFERENCES_MAX: usize = 1_000;
/// The error codes for an unknown subject, version and schema.
const UNKNOWN: [u64; 3] = [40401, 40402, 40403];

/// A registered schema.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RegisteredSchema {
    /// The schema id, as it appears in records.
    pub id: i32,
    /// `AVRO`, `JSON` or `PROTOBUF`.
    pub kind: String,
    /// The schema text.
    pub text: String,
    /// All transitively referenced schemas, dependencies first.
    pub references: Vec<ReferredSchema>,
}

/// A referenced schema.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReferredSchema {
    /// The name by which it is referenced.
    pub name: String,
    /// The schema text.
    pub text: String,
}

/// A reference from a new schema.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct SchemaReference {
    /// The reference name: a file in Protobuf, a type name in Avro, a URL in JSON Schema.
    pub name: String,
    /// The subject of the referenced schema.
    pub subject: String,
    /// The version in that subject; `None` for the latest.
    pub version: Option<i32>,
}

/// A schema registry client, with its credentials.
#[derive(Clone, Debug)]
pub struct SchemaRegistry {
    endpoints: Vec<RegistryServer>,
    limit: Duration,
    /// The in-process transport, for a client inside a node.
    within: Option<Arc<dyn InProcessRoutes>>,
    is_external: bool,
}

/// One of the registry's servers.
#[derive(Clone, Debug)]
struct RegistryServer {
    address: String,
    /// The path prefix.
    base: String,
    security: Security,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct FetchedSchema {
    id: Option<i32>,
    version: Option<i32>,
    schema: String,
    schema_type: Option<String>,
    references: Option<Vec<ReferenceJson>>,
}

#[derive(Clone, Deserialize, Serialize)]
struct ReferenceJson {
    name: String,
    subject: String,
    version: i32,
}

#[derive(Deserialize)]
struct GivenId {
    id: i32,
}

impl SchemaRegistry {
    /// Creates a client for the built-in registry of the nodes at `servers` (`HOST:PORT`). `limit` is the timeout per
    /// node.
    pub fn of_cluster(servers: Vec<String>, security: &Security, limit: Duration) -> Self {
        let server =
            |address| RegistryServer { address, base: String::new(), security: security.with_http_session() };
        Self { endpoints: servers.into_iter().map(server).collect(), limit, within: None, is_external: false }
    }

    /// Creates an in-process client that acts as the principal of `api`.
    pub fn within(api: Arc<dyn InProcessRoutes>) -> Self {
        Self { endpoints: Vec::new(), limit: Duration::ZERO, within: Some(api), is_external: false }
    }

    /// Creates a client for an external registry. `https` uses the TLS configuration of `settings`, and `login`
    /// authenticates.
    ///
    /// # Errors
    /// Fails if a certificate file is unusable.
    pub fn elsewhere(
        urls: &[HttpUrl],
        settings: &SecuritySettings,
        login: Option<&Login>,
        limit: Duration,
    ) -> Result<Self, chronik_auth::TlsError> {
        let tls = settings.tls.clone().unwrap_or_default();
        let server = |url: &HttpUrl| {
            let security = Security::new(url.is_tls.then_some(&tls), login.cloned())?.with_http_session();
            let base = url.path.trim_end_matches('/').to_owned();
            Ok(RegistryServer { address: url.address.clone(), base, security })
        };
        Ok(Self {
            endpoints: urls.iter().map(server).collect::<Result<_, _>>()?,
            limit,
            within: None,
            is_external: true,
        })
    }

    /// Returns whether the registry was given by its URLs, and so may not be Chronik's.
    pub fn is_external(&self) -> bool {
        self.is_external
    }

    /// Fetches a schema by id, preferring its registration under `subject`. Returns `None` if it does not exist.
    ///
    /// # Errors
    /// Fails if the request fails.
    pub async fn by_id(&self, id: i32, subject: &str) -> Result<Option<RegisteredSchema>, HttpError> {
        let path = format!("/schemas/ids/{id}?subject={}", encoded(subject));
        match known(self.send_request(&path, None).await)? {
            Some(found) => self.with_references(id, found).await.map(Some),
            None => Ok(None),
        }
    }

    /// Fetches a schema by the identifier in a record.
    ///
    /// # Errors
    /// Fails if the request fails.
    pub async fn by_name(
        &self,
        schema: SchemaName,
        subject: &str,
    ) -> Result<Option<RegisteredSchema>, HttpError> {
        let guid = match schema {
            SchemaName::Id(id) => return self.by_id(id, subject).await,
            SchemaName::Guid(guid) => guid,
        };
        let path = format!("/schemas/guids/{guid}");
        let Some(found) = known(self.send_request::<FetchedSchema>(&path, None).await)? else {
            return Ok(None);
        };
        // The schema has one id per context. The default context comes first.
        let path = format!("{path}/ids");
        let ids: Vec<GivenId> = self.send_request(&path, None).await?;
        let GivenId { id } = ids.first().ok_or_else(|| self.unreadable(&path, "no id is listed"))?;
        self.with_references(*id, found).await.map(Some)
    }

    /// Fetches the latest schema of a subject. Returns `None` if the subject does not exist.
    ///
    /// # Errors
    /// Fails if the request fails.
    pub async fn latest(&self, subject: &str) -> Result<Option<RegisteredSchema>, HttpError> {
        let path = format!("/subjects/{}/versions/latest", encoded(subject));
        match known(self.send_request::<FetchedSchema>(&path, None).await)? {
            Some(found) => {
                let id = found.id.ok_or_else(|| self.unreadable(&path, "the id is missing"))?;
                self.with_references(id, found).await.map(Some)
            }
            None => Ok(None),
        }
    }

    /// Lists one page of the versions of the subjects with a prefix.
    ///
    /// # Errors
    /// Fails if the request fails.
    pub async fn schemas_page<T: DeserializeOwned>(
        &self,
        prefix: &str,
        with_deleted: bool,
        offset: usize,
        limit: usize,
    ) -> Result<Vec<T>, HttpError> {
        let prefix = encoded(prefix);
        let path =
            format!("/schemas?subjectPrefix={prefix}&deleted={with_deleted}&offset={offset}&limit={limit}");
        self.send_request(&path, None).await
    }

    /// Registers a schema under a subject, unless it is already registered.
    ///
    /// # Errors
    /// Fails if the request fails or is rejected.
    pub async fn register(
        &self,
        subject: &str,
        kind: &str,
        text: &str,
        references: &[SchemaReference],
    ) -> Result<RegisteredSchema, HttpError> {
        let found = self.with_versions(references).await?;
        let path = format!("/subjects/{}/versions", encoded(subject));
        let body = json!({"schemaType": kind, "schema": text, "references": found});
        let GivenId { id } = self.send_request(&path, Some(&body)).await?;
        let registered = FetchedSchema {
            id: Some(id),
            version: None,
            schema: text.to_owned(),
            schema_type: Some(kind.to_owned()),
            references: Some(found),
        };
        self.with_references(id, registered).await
    }

    /// Gives each reference without a version the latest one of its subject.
    async fn with_versions(&self, references: &[SchemaReference]) -> Result<Vec<ReferenceJson>, HttpError> {
        let mut found = Vec::new();
        for SchemaReference { name, subject, version } in references {
            let version = match version {
                Some(version) => *version,
                None => self.latest_version(subject).await?,
            };
            found.push(ReferenceJson { name: name.clone(), subject: subject.clone(), version });
        }
        Ok(found)
    }

    async fn latest_version(&self, subject: &str) -> Result<i32, HttpError> {
        let path = format!("/subjects/{}/versions/latest", encoded(subject));
        let found: FetchedSchema = self.send_request(&path, None).await?;
        found.version.ok_or_else(|| self.unreadable(&path, "the version is missing"))
    }

    async fn with_references(&self, id: i32, found: FetchedSchema) -> Result<RegisteredSchema, HttpError> {
        enum Step {
            Fetch(ReferenceJson),
            Add(ReferredSchema),
        }
        let mut references = Vec::new();
        let mut seen = HashSet::new();
        // A stack of steps. A schema is added after the schemas that it references.
        let fetch =
            |all: Option<Vec<ReferenceJson>>| all.unwrap_or_default().into_iter().rev().map(Step::Fetch);
        let mut steps: Vec<Step> = fetch(found.references).collect();
        while let Some(step) = steps.pop() {
            let ReferenceJson { name, subject, version } = match step {
                Step::Fetch(reference) => reference,
                Step::Add(referred) => {
                    references.push(referred);
                    continue;
                }
            };
            if !seen.insert((name.clone(), subject.clone(), version)) {
                continue;
            }
            let path = format!("/subjects/{}/versions/{version}?deleted=true", encoded(&subject));
            if seen.len() > REFERENCES_MAX {
                let problem = format!("schema {id} references more than {REFERENCES_MAX} schemas");
                return Err(self.unreadable(&path, &problem));
            }
            let referred: FetchedSchema = self.send_request(&path, None).await?;
            steps.push(Step::Add(ReferredSchema { name, text: referred.schema }));
            steps.extend(fetch(referred.references));
        }
        let kind = found.schema_type.unwrap_or_else(|| "AVRO".to_owned());
        Ok(RegisteredSchema { id, kind, text: found.schema, references })
    }

    /// Sends a POST if there is a body, otherwise a GET.
    async fn send_request<T: DeserializeOwned>(
        &self,
        path: &str,
        body: Option<&Value>,
    ) -> Result<T, HttpError> {
        self.send(if body.is_some() { Method::POST } else { Method::GET }, path, body).await
    }

    /// Sends a request to the first server that responds.
    async fn send<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        body: Option<&Value>,
    ) -> Result<T, HttpError> {
        let body = Bytes::from(body.map(Value::to_string).unwrap_or_default());
        if let Some(api) = &self.within {
            return within::send(&**api, "the schema registry", method, path, body).await;
        }
        let mut problem = None;
        for RegistryServer { address, base, security } in &self.endpoints {
            let path = format!("{base}{path}");
            let response =
                exchange(security, None, address, method.clone(), &path, body.clone(), self.limit).await;
            match response {
                Err(HttpError::Refused { status, .. }) if status < 500 => return response,
                Err(error) => problem = problem.or(Some(error)),
                Ok(_) => return response,
            }
        }
        Err(problem.unwrap_or_else(|| HttpError::Unreachable {
            address: "the schema registry".to_owned(),
            source: io::Error::other("no server is configured"),
        }))
    }

    fn unreadable(&self, path: &str, reason: &str) -> HttpError {
        let address = self.endpoints.first().map_or("", |server| &server.address).to_owned();
        HttpError::Unreadable { address, path: path.to_owned(), reason: reason.to_owned() }
    }
}

/// Maps the registry's not-found errors to `None`.
fn known<T>(response: Result<T, HttpError>) -> Result<Option<T>, HttpError> {
    match response {
        Err(HttpError::Refused { code: Some(code), .. }) if UNKNOWN.contains(&code) => Ok(None),
        other => other.map(Some),
    }
}

/// Percent-encodes a path segment.
pub(crate) fn encoded(name: &str) -> String {
    utf8_percent_encode(name, NON_ALPHANUMERIC).to_string()
}
