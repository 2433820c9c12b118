//! The JSON form of a change in the audit topic. `docs/guides/audit-log.md` explains the fields.

use chronik_base::{NodeId, Timestamp};
use serde::Serialize;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use super::{AuditEntry, AuditOrigin};
use chronik_base::random;

#[derive(Debug, Serialize)]
pub(crate) struct AuditRecord<'a> {
    /// Identical in both copies of a record that was written twice.
    id: String,
    time: String,
    node: NodeId,
    principal: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    display_name: Option<&'a str>,
    host: &'a str,
    api: &'a str,
    operation: &'a str,
    resource_type: &'a str,
    resource: &'a str,
    outcome: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    change: Option<&'a str>,
}

impl<'a> AuditRecord<'a> {
    pub(super) fn new(node: NodeId, time: Timestamp, by: &'a AuditOrigin, change: &'a AuditEntry) -> Self {
        Self {
            id: random::uuid().to_string(),
            time: iso(time),
            node,
            principal: &by.principal,
            display_name: by.display_name.as_deref(),
            host: &by.host,
            api: by.api,
            operation: change.operation.name(),
            resource_type: change.kind.name(),
            resource: &change.resource,
            outcome: change.outcome(),
            error: change.error_name(),
            change: change.what(),
        }
    }
}

fn iso(time: Timestamp) -> String {
    let time = OffsetDateTime::from_unix_timestamp_nanos(i128::from(time) * 1_000_000);
    time.ok().and_then(|time| time.format(&Rfc3339).ok()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use chronik_access::{Operation, ResourceKind};

    use super::*;

    #[test]
    fn the_fields_are_those_of_the_documentation() {
        let by = AuditOrigin {
            principal: "User:alice".to_owned(),
            display_name: None,
            host: "10.0.0.7".to_owned(),
            connection: Some(1),
            api: "CreateTopics",
        };
        let change = AuditEntry::new(Operation::Create, ResourceKind::Topic, "orders", 0, "partitions=6");
        let record =
            AuditRecord { id: "x".to_owned(), ..AuditRecord::new(1, 1_768_903_200_250, &by, &change) };
        assert_eq!(
            serde_json::to_string(&record).unwrap(),
            r#"{"id":"x","time":"2026-01-20T10:00:00.25Z","node":1,"principal":"User:alice","host":"10.0.0.7","api":"CreateTopics","operation":"Create","resource_type":"Topic","resource":"orders","outcome":"done","change":"partitions=6"}"#
        );
    }
}
