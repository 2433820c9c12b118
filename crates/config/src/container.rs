//! The defaults of a node that runs in a container (`container`).

use crate::settings::Settings;
use crate::sources::{Layer, SettingSource};
use crate::value::Value;

/// The data directory of Chronik's image.
const DATA_DIR: &str = "/var/lib/chronik";

/// Where volumes are mounted for Chronik's and Kafka's images, each with the data directory in it. The first one wins.
const VOLUMES: [(&str, &str); 8] = [
    ("/var/lib/kafka/data", "/var/lib/kafka/data"),
    ("/var/lib/kafka", "/var/lib/kafka/data"),
    ("/bitnami/kafka/data", "/bitnami/kafka/data"),
    ("/bitnami/kafka", "/bitnami/kafka/data"),
    ("/bitnami", "/bitnami/kafka/data"),
    ("/tmp/kraft-combined-logs", "/tmp/kraft-combined-logs"),
    ("/tmp/kafka-logs", "/tmp/kafka-logs"),
    (DATA_DIR, DATA_DIR),
];

/// Returns whether the node runs in the compatible image.
pub(crate) fn is_compat(settings: &Settings) -> bool {
    settings.get("container.compat") == Some(&Value::Bool(true))
}

/// Replaces the defaults that do not suit a container. The values still count as defaults, so any source overrides them.
pub(crate) fn apply_defaults(settings: &mut Settings, mount_points: &[String]) {
    let volume = VOLUMES.iter().find(|(volume, _)| mount_points.iter().any(|mounted| mounted == volume));
    let data_dir = volume.map_or(DATA_DIR, |(_, data_dir)| data_dir);
    for (name, text) in [("listen", "0.0.0.0:9092"), ("data.dir", data_dir)] {
        settings.put(name, Layer { source: SettingSource::Default, value: Value::Text(text.to_owned()) });
    }
}

#[cfg(test)]
mod tests {
    use crate::{NodeConfig, Settings, Sources};

    fn load(variables: &[(&str, &str)], mount_points: &[&str]) -> (String, String) {
        let sources = Sources {
            environment: variables.iter().map(|(a, b)| ((*a).to_owned(), (*b).to_owned())).collect(),
            mount_points: mount_points.iter().map(|path| (*path).to_owned()).collect(),
            ..Sources::default()
        };
        let config = NodeConfig::from_settings(&Settings::load(&sources).unwrap());
        (config.listen, config.data_dir)
    }

    #[test]
    fn a_container_has_its_own_defaults() {
        let container = ("CHRONIK_CONTAINER", "true");
        assert_eq!(load(&[], &["/bitnami"]), ("127.0.0.1:9092".into(), "./chronik-data".into()));
        assert_eq!(load(&[container], &["/"]), ("0.0.0.0:9092".into(), "/var/lib/chronik".into()));
        assert_eq!(load(&[container], &["/var/lib/chronik", "/bitnami/kafka"]).1, "/bitnami/kafka/data");
        let explicit = [container, ("CHRONIK_LISTENERS", "A://a:1"), ("CHRONIK_DATA_DIR", "/d")];
        assert_eq!(load(&explicit, &["/var/lib/kafka/data"]), ("a:1".into(), "/d".into()));
    }
}
