//! The configs of groups.

use chronik_base::ErrorCode;
use chronik_protocol::messages::list_config_resources::ListConfigResourcesRequest;

use crate::admin::{alter, describe, value};
use crate::common::TestBroker;

const GROUP: i8 = 32;

#[tokio::test(flavor = "multi_thread")]
async fn group_configs_are_validated_described_listed_and_persisted() {
    const TIMEOUT: &str = "consumer.session.timeout.ms";
    const TAGS: &str = "streams.rack.aware.assignment.tags";
    let directory = tempfile::tempdir().unwrap();
    let settings = [
        ("group.consumer.session.timeout.ms", "46000"),
        ("group.streams.rack.aware.assignment.tags", "zone"),
    ];
    let broker = TestBroker::start(directory.path(), &settings).await;
    assert_eq!(value(&describe(&broker, GROUP, "g").await, TIMEOUT), ("46000".to_owned(), 4));
    assert_eq!(alter(&broker, GROUP, "g", TIMEOUT, 0, Some("50000")).await.0, 0);
    assert_eq!(alter(&broker, GROUP, "g", TAGS, 2, Some("host")).await.0, 0);
    let (code, message) = alter(&broker, GROUP, "g", TIMEOUT, 0, Some("60001")).await;
    assert!(
        code == ErrorCode::InvalidConfig.code() && message.contains("group.consumer.max.session"),
        "{message}"
    );
    for (name, tags) in [("g".repeat(1025), "a".to_owned()), ("g".to_owned(), "a".repeat(4096))] {
        assert_eq!(
            alter(&broker, GROUP, &name, TAGS, 0, Some(&tags)).await.0,
            ErrorCode::PolicyViolation.code()
        );
    }
    broker.stop().await;

    let broker = TestBroker::start(directory.path(), &settings).await;
    let described = describe(&broker, GROUP, "g").await;
    assert_eq!(value(&described, TAGS), ("zone,host".to_owned(), 8));
    let timeout = described.configs.iter().find(|config| &*config.name == TIMEOUT).unwrap();
    let synonyms: Vec<_> =
        timeout.synonyms.iter().map(|one| (one.value.as_deref().unwrap(), one.source)).collect();
    assert_eq!(synonyms, [("50000", 8), ("46000", 4), ("45000", 5)]);
    let request = ListConfigResourcesRequest { resource_types: vec![GROUP] };
    assert_eq!(&*broker.send(1, &request).await.config_resources[0].resource_name, "g");
    for name in [TIMEOUT, TAGS] {
        assert_eq!(alter(&broker, GROUP, "g", name, 1, None).await.0, 0);
    }
    assert_eq!(broker.send(1, &request).await.config_resources, []);
    broker.stop().await;
}
