//! Raises the default of `max.open.files` to suit the process's limit on file descriptors.

use crate::settings::Settings;
use crate::sources::{Layer, SettingSource};
use crate::value::Value;

/// Enough for the last segment and index of 8,192 partitions.
const FILES_MAX: i64 = 16_384;
/// The descriptors that are neither log files nor client connections.
const OTHERS: i64 = 256;

impl Settings {
    /// Raises the default to a quarter of `limit`, but leaves room for a `max.connections` that was set.
    #[must_use]
    pub fn with_file_limit(mut self, limit: u64) -> Self {
        let (name, limit) = ("max.open.files", i64::try_from(limit).unwrap_or(i64::MAX));
        let connections = match self.layers("max.connections").first() {
            Some(Layer { source, value: Value::Int(count) }) if *source != SettingSource::Default => *count,
            _ => 0,
        };
        let files = (limit / 4).min(limit - connections - OTHERS).min(FILES_MAX);
        if matches!(self.layers(name), [Layer { value: Value::Int(default), .. }] if files > *default) {
            self.put(name, Layer { source: SettingSource::Default, value: Value::Int(files) });
        }
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::NodeConfig;

    #[test]
    fn the_default_grows_with_the_limit_and_yields_to_what_was_set() {
        let files = |limit, pairs: &[(&str, &str)]| {
            NodeConfig::from_settings(&Settings::from_pairs(pairs).unwrap().with_file_limit(limit))
                .max_open_files
        };
        assert_eq!(
            [0, 8_192, 20_000, u64::MAX].map(|limit| files(limit, &[])),
            [2_048, 2_048, 5_000, 16_384]
        );
        assert_eq!(files(20_000, &[("max.open.files", "2048")]), 2_048);
        assert_eq!(files(20_000, &[("max.connections", "17000")]), 2_744);
    }
}
