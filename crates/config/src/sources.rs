//! Where settings come from: flags, the environment, the configuration file and the metadata.

use std::fmt;

use crate::mode::Mode;
use crate::value::Value;

/// The source of a value, in order of precedence: an earlier variant wins.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SettingSource {
    /// A dynamic setting of this node.
    DynamicNode,
    /// A dynamic cluster-wide default.
    DynamicCluster,
    /// A command line flag.
    Flag,
    /// An environment variable.
    Environment,
    /// A variable of Kafka's images, such as `KAFKA_LISTENERS`, by name.
    KafkaVariable(String),
    /// The configuration file.
    File {
        /// The path, as given.
        path: String,
        /// The line number, starting at 1.
        line: usize,
    },
    /// A default that is lowered to fit the process's memory limit, in bytes.
    MemoryLimit(u64),
    /// The default.
    Default,
}

impl fmt::Display for SettingSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SettingSource::DynamicNode => f.write_str("dynamic, for this node"),
            SettingSource::DynamicCluster => f.write_str("dynamic, for the cluster"),
            SettingSource::Flag => f.write_str("flag"),
            SettingSource::Environment => f.write_str("environment"),
            SettingSource::KafkaVariable(name) => f.write_str(name),
            SettingSource::File { path, line } => write!(f, "{path}:{line}"),
            SettingSource::MemoryLimit(bytes) => write!(f, "memory limit of {} MiB", bytes >> 20),
            SettingSource::Default => f.write_str("default"),
        }
    }
}

/// Reads a text file.
pub type ReadFile = fn(&str) -> std::io::Result<String>;

/// The sources of settings. The caller collects them; this crate reads nothing from the system.
#[derive(Clone, Debug, Default)]
pub struct Sources {
    /// The node's mode. `None` if the settings are only displayed, in which case settings of every mode are accepted.
    pub mode: Option<Mode>,
    /// Flags as (name, value). The name has no leading dashes, as in `message-max-bytes`; dots are treated as dashes.
    pub flags: Vec<(String, String)>,
    /// The environment. You may pass all variables: those that don't begin with `CHRONIK_` are ignored, except
    /// for Kafka's in a container.
    pub environment: Vec<(String, String)>,
    /// The configuration file, if there is one: its path for messages, and its text.
    pub file: Option<(String, String)>,
    /// The paths at which file systems are mounted. In a container, they show which volume is meant for the data.
    pub mount_points: Vec<String>,
    /// Reads the files that Kafka's images read: a mounted `server.properties`, passwords and JAAS files.
    pub read_file: Option<ReadFile>,
}

/// A value and its source.
#[derive(Clone, Debug, PartialEq)]
pub struct Layer {
    /// The source.
    pub source: SettingSource,
    /// The value.
    pub value: Value,
}

/// An environment variable that has the settings prefix but is not a setting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IgnoredVariable {
    /// The variable's name.
    pub name: String,
    /// The most similar setting variable, if any.
    pub near: Option<String>,
}

impl fmt::Display for IgnoredVariable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.near {
            Some(near) => write!(f, "{} (the closest setting is {near})", self.name),
            None => f.write_str(&self.name),
        }
    }
}

/// Whether Kubernetes injects this variable for a Service: `NAME_SERVICE_HOST`, `NAME_SERVICE_PORT[_PORTNAME]`,
/// `NAME_PORT=tcp://…` or `NAME_PORT_9092_TCP[_…]`.
pub(crate) fn is_service_link(variable: &str, value: &str) -> bool {
    let is_protocol =
        |word: &str| ["tcp", "udp", "sctp"].iter().any(|known| word.eq_ignore_ascii_case(known));
    let words: Vec<&str> = variable.split('_').collect();
    let is_port = |three: &[&str]| matches!(three, ["PORT", number, protocol] if number.parse::<u16>().is_ok() && is_protocol(protocol));
    words.ends_with(&["SERVICE", "HOST"])
        || words.windows(2).any(|two| two == ["SERVICE", "PORT"])
        || words.ends_with(&["PORT"])
            && value.split_once("://").is_some_and(|(scheme, _)| is_protocol(scheme))
        || words.windows(3).any(is_port)
}
