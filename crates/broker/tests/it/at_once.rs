//! Concurrent changes to the same configs.

use std::collections::BTreeSet;
use std::sync::Arc;

use chronik_protocol::Str;
use chronik_protocol::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use tokio::task::JoinSet;

use crate::cluster::{create, image};
use crate::common::TestBroker;

const TOPIC: i8 = 2;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;
const LIST: &str = "leader.replication.throttled.replicas";

/// Appends a value to a list config of topic "t", or subtracts it.
async fn alter(broker: Arc<TestBroker>, operation: i8, value: String) {
    let config = AlterableConfig {
        name: Str::from(LIST),
        config_operation: operation,
        value: Some(Str::from(value.as_str())),
    };
    let resource_name = Str::from("t");
    let resource = AlterConfigsResource { resource_type: TOPIC, resource_name, configs: vec![config] };
    let request = IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false };
    let altered = broker.send(1, &request).await.responses.remove(0);
    assert_eq!(altered.error_code, 0, "{value}: {:?}", altered.error_message);
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_list_appends_and_subtracts_all_apply() {
    let directory = tempfile::tempdir().unwrap();
    let broker = Arc::new(TestBroker::start(directory.path(), &[]).await);
    assert_eq!(create(&broker, "t", &[1]).await, 0);
    let value = |number: i32| format!("{number}:1");
    // The second round removes the values that the first one added.
    for first in [0, 20] {
        let mut clients = JoinSet::new();
        for number in first..first + 20 {
            clients.spawn(alter(broker.clone(), APPEND, value(number)));
            if first > 0 {
                clients.spawn(alter(broker.clone(), SUBTRACT, value(number - 20)));
            }
        }
        while let Some(client) = clients.join_next().await {
            client.unwrap();
        }
        let topic = image(&broker).topic("t").unwrap().clone();
        let there: BTreeSet<String> = topic.configs[LIST].split(',').map(str::to_owned).collect();
        let expected: BTreeSet<String> = (first..first + 20).map(value).collect();
        assert_eq!(there, expected);
    }
    Arc::into_inner(broker).unwrap().stop().await;
}
