//! Administration of subjects and their versions.

use reqwest::Method;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{FetchedSchema, GivenId, ReferenceJson, SchemaReference, SchemaRegistry, encoded, known};
use crate::HttpError;

/// A schema as it is registered: its references are not resolved.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct SchemaDefinition {
    /// `AVRO`, `JSON` or `PROTOBUF`.
    #[serde(rename = "type")]
    pub kind: String,
    /// The schema text.
    #[serde(rename = "schema")]
    pub text: String,
    /// The direct references.
    pub references: Vec<SchemaReference>,
}

/// A version of a subject.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct SubjectSchema {
    /// The subject.
    pub subject: String,
    /// The version number, from 1.
    pub version: i32,
    /// The schema id.
    pub id: i32,
    /// The schema.
    #[serde(flatten)]
    pub definition: SchemaDefinition,
}

/// What a registration keeps from another registry. Both parts need Alter on the subject's topic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SchemaImport {
    /// The id that the schema must get. Only Chronik's registry accepts one outside of IMPORT mode.
    pub id: Option<i32>,
    /// Whether to skip the compatibility check.
    pub is_unchecked: bool,
}

/// The result of a compatibility check.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct CompatibilityVerdict {
    /// Whether the schema is valid, and compatible at the subject's level.
    pub is_compatible: bool,
    /// The reasons why it is not.
    #[serde(default)]
    pub messages: Vec<String>,
}

#[derive(Deserialize)]
struct IdUse {
    subject: String,
    version: i32,
}

impl From<FetchedSchema> for SchemaDefinition {
    fn from(found: FetchedSchema) -> Self {
        let reference = |ReferenceJson { name, subject, version }| SchemaReference {
            name,
            subject,
            version: Some(version),
        };
        Self {
            kind: found.schema_type.unwrap_or_else(|| "AVRO".to_owned()),
            text: found.schema,
            references: found.references.into_iter().flatten().map(reference).collect(),
        }
    }
}

impl SchemaRegistry {
    /// Lists the subjects of all contexts. `with_deleted` includes soft-deleted ones.
    ///
    /// # Errors
    /// Fails if the request fails.
    pub async fn subjects(&self, with_deleted: bool) -> Result<Vec<String>, HttpError> {
        self.send_request(&format!("/subjects?deleted={with_deleted}"), None).await
    }

    /// Lists the version numbers of a subject; none if the subject does not exist.
    ///
    /// # Errors
    /// Fails if the request fails.
    pub async fn versions(&self, subject: &str, with_deleted: bool) -> Result<Vec<i32>, HttpError> {
        let path = format!("/subjects/{}/versions?deleted={with_deleted}", encoded(subject));
        Ok(known(self.send_request(&path, None).await)?.unwrap_or_default())
    }

    /// Fetches a version of a subject, or its latest. Returns `None` if it does not exist.
    ///
    /// # Errors
    /// Fails if the request fails.
    pub async fn version(
        &self,
        subject: &str,
        version: Option<i32>,
        with_deleted: bool,
    ) -> Result<Option<SubjectSchema>, HttpError> {
        let version = version.map_or_else(|| "latest".to_owned(), |version| version.to_string());
        let path = format!("/subjects/{}/versions/{version}?deleted={with_deleted}", encoded(subject));
        self.find_version(subject, &path, None).await
    }

    /// Fetches all fields of a version, even of a soft-deleted one. Returns `None` if it does not exist.
    ///
    /// # Errors
    /// Fails if the request fails.
    pub async fn whole_version<T: serde::de::DeserializeOwned>(
        &self,
        subject: &str,
        version: i32,
    ) -> Result<Option<T>, HttpError> {
        let path = format!("/subjects/{}/versions/{version}?deleted=true", encoded(subject));
        known(self.send_request(&path, None).await)
    }

    /// Lists the subjects and version numbers that have an id, including soft-deleted ones.
    ///
    /// # Errors
    /// Fails if the request fails.
    pub async fn uses_of(&self, id: i32) -> Result<Vec<(String, i32)>, HttpError> {
        let path = format!("/schemas/ids/{id}/versions?deleted=true");
        let uses: Vec<IdUse> = known(self.send_request(&path, None).await)?.unwrap_or_default();
        Ok(uses.into_iter().map(|found| (found.subject, found.version)).collect())
    }

    /// Fetches all fields of the schema with an id.
    ///
    /// # Errors
    /// Fails if the request fails, or the id does not exist.
    pub async fn whole_schema(&self, id: i32) -> Result<serde_json::Map<String, Value>, HttpError> {
        self.send_request(&format!("/schemas/ids/{id}"), None).await
    }

    /// Fetches the schema with an id. Returns `None` if it does not exist.
    ///
    /// # Errors
    /// Fails if the request fails.
    pub async fn definition(&self, id: i32) -> Result<Option<SchemaDefinition>, HttpError> {
        let found = self.send_request::<FetchedSchema>(&format!("/schemas/ids/{id}"), None).await;
        Ok(known(found)?.map(SchemaDefinition::from))
    }

    /// Returns the version of a subject that has this schema, if there is one.
    ///
    /// # Errors
    /// Fails if the request fails, or the schema or a reference is invalid.
    pub async fn lookup(
        &self,
        subject: &str,
        schema: &SchemaDefinition,
    ) -> Result<Option<SubjectSchema>, HttpError> {
        let path = format!("/subjects/{}", encoded(subject));
        self.find_version(subject, &path, Some(&self.body_of(schema).await?)).await
    }

    /// Registers a schema, unless the subject has it, and returns its id.
    ///
    /// # Errors
    /// Fails if the request fails or is rejected.
    pub async fn add_version(&self, subject: &str, schema: &SchemaDefinition) -> Result<i32, HttpError> {
        self.import_version(subject, schema, SchemaImport::default()).await
    }

    /// Like [`SchemaRegistry::add_version`], for a schema from another registry.
    ///
    /// # Errors
    /// Fails if the request fails or is rejected, as when another schema has the id.
    pub async fn import_version(
        &self,
        subject: &str,
        schema: &SchemaDefinition,
        import: SchemaImport,
    ) -> Result<i32, HttpError> {
        let flags = [("force=true", import.is_unchecked), ("keepId=true", import.id.is_some())];
        let query =
            Vec::from_iter(flags.into_iter().filter(|(_, is_set)| *is_set).map(|(flag, _)| flag)).join("&");
        let path = format!(
            "/subjects/{}/versions{}{query}",
            encoded(subject),
            if query.is_empty() { "" } else { "?" }
        );
        let mut body = self.body_of(schema).await?;
        if let Some((body, id)) = body.as_object_mut().zip(import.id) {
            body.insert("id".to_owned(), id.into());
        }
        let GivenId { id } = self.send_request(&path, Some(&body)).await?;
        Ok(id)
    }

    /// Returns a version, possibly soft-deleted, that has an id. It is in the context of `subject` if that has the id.
    ///
    /// # Errors
    /// Fails if the request fails.
    pub async fn version_with_id(&self, id: i32, subject: &str) -> Result<Option<SubjectSchema>, HttpError> {
        let path = format!("/schemas/ids/{id}/versions?subject={}&deleted=true&limit=1", encoded(subject));
        match known(self.send_request::<Vec<IdUse>>(&path, None).await)?.unwrap_or_default().first() {
            Some(found) => self.version(&found.subject, Some(found.version), true).await,
            None => Ok(None),
        }
    }

    /// Returns the highest id that a schema has ever had in the context of `subject`. Only Chronik's registry knows it.
    ///
    /// # Errors
    /// Fails if the request fails.
    pub async fn max_id(&self, subject: &str) -> Result<Option<i32>, HttpError> {
        match self.send_request(&format!("/schemas/maxId?subject={}", encoded(subject)), None).await {
            Err(HttpError::NotFound { .. } | HttpError::Refused { status: 404, .. }) => Ok(None),
            id => id.map(Some),
        }
    }

    /// Checks a schema against one version or, by default, as a registration would. Changes nothing.
    ///
    /// # Errors
    /// Fails if the request fails, or the version or a reference does not exist.
    pub async fn check_compatibility(
        &self,
        subject: &str,
        version: Option<i32>,
        schema: &SchemaDefinition,
    ) -> Result<CompatibilityVerdict, HttpError> {
        let version = version.map(|version| format!("/{version}")).unwrap_or_default();
        let path = format!("/compatibility/subjects/{}/versions{version}?verbose=true", encoded(subject));
        self.send_request(&path, Some(&self.body_of(schema).await?)).await
    }

    /// Soft-deletes one version of a subject, or all, and returns their numbers. With `is_permanent`, removes versions
    /// that are already soft-deleted.
    ///
    /// # Errors
    /// Fails if the request fails or is rejected.
    pub async fn delete(
        &self,
        subject: &str,
        version: Option<i32>,
        is_permanent: bool,
    ) -> Result<Vec<i32>, HttpError> {
        let one = version.map(|version| format!("/versions/{version}")).unwrap_or_default();
        let path = format!("/subjects/{}{one}?permanent={is_permanent}", encoded(subject));
        match version {
            Some(_) => Ok(vec![self.send(Method::DELETE, &path, None).await?]),
            None => self.send(Method::DELETE, &path, None).await,
        }
    }

    async fn find_version(
        &self,
        subject: &str,
        path: &str,
        body: Option<&Value>,
    ) -> Result<Option<SubjectSchema>, HttpError> {
        let Some(found) = known(self.send_request::<FetchedSchema>(path, body).await)? else {
            return Ok(None);
        };
        let numbers = found.id.zip(found.version);
        let (id, version) = numbers.ok_or_else(|| self.unreadable(path, "the id or version is missing"))?;
        Ok(Some(SubjectSchema { subject: subject.to_owned(), version, id, definition: found.into() }))
    }

    async fn body_of(&self, schema: &SchemaDefinition) -> Result<Value, HttpError> {
        let references = self.with_versions(&schema.references).await?;
        Ok(json!({"schemaType": schema.kind, "schema": schema.text, "references": references}))
    }
}
