//! The generated parts of the docs match the code.

use std::fmt::Write;
use std::path::Path;

use chronik_protocol::ApiKey;

#[test]
fn the_page_of_compatibility_names_what_is_served() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference/compatibility.md");
    let stored = std::fs::read_to_string(&path).unwrap();
    let made = with_part(&stored, "served", &served());
    if std::env::var_os("UPDATE_DOCS").is_some() {
        std::fs::write(&path, &made).unwrap();
        return;
    }
    assert!(
        stored == made,
        "docs/reference/compatibility.md is not what the table of APIs says: run `UPDATE_DOCS=1 cargo xtask test --only crates/broker/tests/it::docs::`"
    );
}

/// Returns the page with `part` between the markers called `name`.
fn with_part(page: &str, name: &str, part: &str) -> String {
    let begin = page.find(&format!("<!-- {name}: begin")).unwrap();
    let start = begin + page[begin..].find("-->\n").unwrap() + "-->\n".len();
    let end = start + page[start..].find(&format!("<!-- {name}: end -->")).unwrap();
    format!("{}{part}{}", &page[..start], &page[end..])
}

fn served() -> String {
    let mut table = String::from("| key | API | versions |\n|---:|---|---|\n");
    for (key, versions) in chronik_broker::served_apis() {
        writeln!(table, "| {} | {} | {}–{} |", key.code(), key.name(), versions.start(), versions.end())
            .unwrap();
    }
    table
}

#[test]
fn every_client_api_is_served() {
    let is_served = |key: ApiKey| chronik_broker::served_apis().any(|(served, _)| served == key);
    let absent = ApiKey::ALL.iter().filter(|key| !is_served(**key) && !is_between_nodes(**key));
    let names: Vec<String> = absent.map(|key| format!("{} ({})", key.name(), key.code())).collect();
    assert!(names.is_empty(), "{names:?}");
}

/// Returns whether only Kafka's brokers and controllers use the API, and no client does.
fn is_between_nodes(key: ApiKey) -> bool {
    matches!(
        key.name(),
        "LeaderAndIsr"
            | "StopReplica"
            | "UpdateMetadata"
            | "ControlledShutdown"
            | "WriteTxnMarkers"
            | "Vote"
            | "BeginQuorumEpoch"
            | "EndQuorumEpoch"
            | "AlterPartition"
            | "Envelope"
            | "FetchSnapshot"
            | "BrokerRegistration"
            | "BrokerHeartbeat"
            | "AllocateProducerIds"
            | "ControllerRegistration"
            | "AssignReplicasToDirs"
            | "InitializeShareGroupState"
            | "ReadShareGroupState"
            | "WriteShareGroupState"
            | "DeleteShareGroupState"
            | "ReadShareGroupStateSummary"
            | "UpdateRaftVoter"
    )
}
