//! Lowers the defaults of buffers and connection counts to fit a memory limit.
//!
//! The sizes of accepted requests and the limits on stored state stay as they are: lowering them would reject what
//! the same node accepted with more memory.

use crate::node::NodeConfig;
use crate::settings::Settings;
use crate::sources::{Layer, SettingSource};
use crate::value::Value;

const MIB: i64 = 1 << 20;

/// From this limit on, all defaults apply unchanged: 2 GiB.
const FULL_SIZE_BYTES: i64 = 2 << 30;

/// The memory that a node needs besides its buffers.
const BASE_BYTES: u64 = 32 << 20;

/// Each setting is the limit divided by the first number, but at least the second, and at most its default.
const SHARES: [(&str, i64, i64); 9] = [
    ("queued.max.request.bytes", 16, 4 * MIB),
    ("connection.queued.max.bytes", 64, MIB),
    ("journal.memory.bytes", 32, 4 * MIB),
    ("log.cleaner.dedupe.buffer.size", 32, 2 * MIB),
    ("fetch.max.bytes", 32, 4 * MIB),
    ("search.memory", 16, 32 * MIB),
    ("search.response.max.bytes", 32, 4 * MIB),
    // The kernel's socket buffers count towards the limit too.
    ("max.connections", 64 << 10, 1_000),
    ("http.max.connections", MIB, 100),
];

impl Settings {
    /// Lowers the defaults to fit `limit` bytes of memory. A value from any other source takes precedence.
    #[must_use]
    pub fn within_memory(mut self, limit: u64) -> Self {
        let Some(bytes) = i64::try_from(limit).ok().filter(|bytes| *bytes < FULL_SIZE_BYTES) else {
            return self;
        };
        for (name, divisor, minimum) in SHARES {
            let share = (bytes / divisor).max(minimum);
            if matches!(self.layers(name).last(), Some(Layer { value: Value::Int(default), .. }) if share < *default)
            {
                self.put(name, Layer { source: SettingSource::MemoryLimit(limit), value: Value::Int(share) });
            }
        }
        self
    }
}

impl NodeConfig {
    /// Returns the bytes that the node can need for Kafka producers that send the largest requests allowed.
    pub fn peak_produce_memory(&self) -> u64 {
        let pool = self.queued_max_request_bytes as u64;
        let largest = self.socket_request_max_bytes as u64 + self.max_decompressed_bytes as u64;
        BASE_BYTES + pool + pool / 3 + largest + self.journal_memory_bytes
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    fn lowered(limit: u64) -> Vec<(&'static str, String)> {
        let settings = Settings::defaults().within_memory(limit);
        let lowered = settings.effective().filter(|(.., source)| **source != SettingSource::Default);
        lowered.map(|(setting, value, _)| (setting.name, value.unwrap().to_string())).collect()
    }

    #[test]
    fn a_large_limit_changes_nothing() {
        for limit in [2 << 30, 64 << 30, u64::MAX] {
            assert_eq!(Settings::defaults().within_memory(limit), Settings::defaults());
        }
    }

    #[test]
    fn the_largest_request_fits_from_256_mib_on() {
        let config = |limit| NodeConfig::from_settings(&Settings::defaults().within_memory(limit));
        for limit in (256..4_096).step_by(32).map(|mib| mib << 20) {
            assert!(config(limit).peak_produce_memory() <= limit, "{limit}");
        }
        assert!(NodeConfig::default().peak_produce_memory() > 256 << 20);
        let small = config(256 << 20);
        assert_eq!((small.queued_max_request_bytes, small.max_connections), (16 << 20, 4_096));
        assert_eq!((small.socket_request_max_bytes, small.max_decompressed_bytes), (100 << 20, 64 << 20));
    }

    #[test]
    fn every_lowered_value_is_valid() {
        assert_eq!(lowered(0).len(), SHARES.len());
        for limit in [0, 1, 64 << 20, 500_000_000, (2 << 30) - 1] {
            for (name, value) in lowered(limit) {
                assert!(Settings::from_pairs(&[(name, &value)]).is_ok(), "{name} = {value}");
            }
        }
    }

    #[test]
    fn explicit_and_dynamic_values_win() {
        let settings = Settings::from_pairs(&[("search.memory", "128MiB")]).unwrap().within_memory(256 << 20);
        assert_eq!(settings.get("search.memory"), Some(&Value::Int(128 * MIB)));
        let name = "log.cleaner.dedupe.buffer.size";
        assert_eq!(settings.source(name).to_string(), "memory limit of 256 MiB");
        let none = BTreeMap::new();
        let changed = settings.with_dynamic(&[(name.to_owned(), (64 * MIB).to_string())].into(), &none);
        assert_eq!(changed.get(name), Some(&Value::Int(64 * MIB)));
        assert_eq!(changed.with_dynamic(&none, &none).get(name), Some(&Value::Int(8 * MIB)));
    }
}
