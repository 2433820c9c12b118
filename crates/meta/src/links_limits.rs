//! The limits of what a link stores. Every voter must reach the same verdict, so they are part of the format.

use std::fmt::Display;
use std::ops::RangeInclusive;

use crate::configs::Configs;
use crate::error::MetaError;
use crate::links::{LinkSettings, NamePatterns};
use crate::links_error::LinkRejection;
use crate::links_topic::MirrorOrigin;

pub(crate) const LINKS_MAX: usize = 100;
/// The limit of each of a link's lists of deleted topics, ACLs and quota entities.
pub(crate) const ENTRIES_MAX: usize = 100_000;
pub(crate) const CLUSTER_ID_BYTES_MAX: usize = 255;
pub(crate) const ROLLBACK_BYTES_MAX: usize = 4096;

pub(crate) fn invalid(problem: impl Into<String>) -> MetaError {
    LinkRejection::Invalid(problem.into()).into()
}

pub(crate) fn check_range<T: PartialOrd + Display>(
    what: &str,
    value: T,
    range: RangeInclusive<T>,
) -> Result<(), MetaError> {
    if range.contains(&value) {
        return Ok(());
    }
    Err(invalid(format!("{what} must be between {} and {}, not {value}", range.start(), range.end())))
}

/// Checks the name of a new link, which appears in URLs, metrics and command lines.
pub fn check_link_name(name: &str) -> Result<(), MetaError> {
    chronik_base::link_name_problem(name).map_or(Ok(()), |problem| Err(invalid(problem)))
}

impl LinkSettings {
    /// Checks the sizes and ranges of the settings. The source's client validates addresses and properties.
    pub fn check(&self) -> Result<(), MetaError> {
        check_range("the number of bootstrap servers", self.bootstrap_servers.len(), 1..=100)?;
        for server in &self.bootstrap_servers {
            check_range("the length of a bootstrap server's address", server.len(), 1..=300)?;
            // Addresses are shown to users, and this one may contain a password.
            if server.contains('@') {
                return Err(invalid(
                    "a bootstrap server's address contains '@': write HOST:PORT, and put credentials in the \
                     client properties",
                ));
            }
        }
        check_range(
            "the size of the client properties in bytes",
            size(self.properties.expose()),
            0..=1 << 20,
        )?;
        check_patterns("topic", &self.topics)?;
        check_patterns("group", &self.groups)?;
        if self.throttle_bytes_per_second == Some(0) {
            return Err(invalid(
                "a throttle of 0 bytes per second would stop the link: use `chronik link pause`",
            ));
        }
        check_range("the sync interval in milliseconds", self.sync_interval_ms, 100..=3_600_000)?;
        check_range("the start time in milliseconds", self.start_ms.unwrap_or(1), 1..=i64::MAX)?;
        check_range("the replication factor", self.replication_factor.unwrap_or(1), 1..=32_767)
    }
}

impl MirrorOrigin {
    pub(crate) fn check(&self) -> Result<(), MetaError> {
        check_range("the size of a source topic's configs in bytes", size(&self.configs), 0..=64 << 10)
    }
}

fn check_patterns(kind: &str, patterns: &NamePatterns) -> Result<(), MetaError> {
    let length = format!("the length of a {kind} pattern");
    for list in [&patterns.include, &patterns.exclude] {
        check_range(&format!("the number of {kind} patterns"), list.len(), 0..=10_000)?;
        list.iter().try_for_each(|pattern| check_range(&length, pattern.len(), 1..=255))?;
        let bytes: usize = list.iter().map(String::len).sum();
        check_range(&format!("the size of the {kind} patterns in bytes"), bytes, 0..=256 << 10)?;
    }
    Ok(())
}

fn size(configs: &Configs) -> usize {
    configs.iter().map(|(name, value)| name.len() + value.len()).sum()
}
