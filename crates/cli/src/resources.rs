//! Applies the limits on memory and open files to the settings, and logs the result.

use chronik_config::{NodeConfig, SettingSource, Settings};
use chronik_node::MemoryLimit;

/// Fits the defaults to the limits. Also returns the memory limit, if there is one.
pub fn fit(settings: Settings) -> (Settings, Option<MemoryLimit>) {
    let settings = settings.with_file_limit(chronik_node::raise_open_file_limit());
    match MemoryLimit::of_this_process() {
        Some(limit) => (settings.within_memory(limit.bytes), Some(limit)),
        None => (settings, None),
    }
}

/// Logs the number of workers, the limit, and the defaults that it has lowered.
pub fn log(settings: &Settings, config: &NodeConfig, limit: Option<&MemoryLimit>, worker_threads: usize) {
    let Some(limit) = limit else {
        tracing::info!(worker_threads, "found no cgroup memory limit");
        return;
    };
    let lowered: Vec<String> = settings
        .effective()
        .filter(|(.., source)| matches!(source, SettingSource::MemoryLimit(_)))
        .filter_map(|(setting, value, _)| Some(format!("{}={}", setting.name, value?)))
        .collect();
    let lowered = if lowered.is_empty() { "none".to_owned() } else { lowered.join(",") };
    let (limit_mib, file) = (limit.bytes >> 20, limit.file.display());
    tracing::info!(worker_threads, limit_mib, %file, lowered_defaults = %lowered, "found a cgroup memory limit");
    if config.peak_produce_memory() > limit.bytes {
        tracing::warn!(
            limit_mib,
            needed_mib = config.peak_produce_memory().div_ceil(1 << 20),
            "large requests can exceed the memory limit: raise it, or lower socket.request.max.bytes, \
             max.decompressed.bytes, queued.max.request.bytes or journal.memory.bytes"
        );
    }
}
