//! Copies the schemas of a cluster link's source, with their ids, versions, references and configs. Soft deletions
//! follow. Permanent ones do not, because mirrored records may still need the schema; nor do modes.

mod download;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use chronik_client::SchemaRegistry;
use tokio::time::Instant;

use crate::decide;
use crate::error::RegistryError;
use crate::names::{DEFAULT_CONTEXT, NAME_BYTES_MAX, is_valid, join, split};
use crate::record::SchemaValue;
use crate::registry::Registry;

/// The size of the versions in one write, unless a single one is larger.
const WRITE_BYTES: usize = 256 << 10;
/// The number of concurrent requests for configs.
const CONFIG_REQUESTS: usize = 16;
/// How long one copy requests configs. Each takes a request, so those of a large registry are compared in turns.
const CONFIG_TIME: Duration = Duration::from_millis(500);

/// The result of [`Registry::copy_from`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SchemaCopyReport {
    /// The number of versions at the source.
    pub versions: usize,
    /// The versions that cannot be copied, each with the cause.
    pub rejections: Vec<String>,
    /// The position of the next config to compare; 0 once the last one was reached.
    pub next_config: usize,
}

impl Registry {
    /// Copies what differs from `source`, or only compares the versions. `first_config` is the previous report's
    /// [`SchemaCopyReport::next_config`], or `None` to compare all configs. The future may be dropped at any point.
    ///
    /// # Errors
    /// Either registry is unavailable, or the schemas exceed a limit. Some may have been copied.
    pub async fn copy_from(
        &self,
        source: &SchemaRegistry,
        first_config: Option<usize>,
        is_dry_run: bool,
    ) -> Result<SchemaCopyReport, RegistryError> {
        let versions = download::versions(source, self.bytes_max).await?;
        let (count, (highest, names)) = (versions.len(), ids_and_config_names(&versions));
        let plan = self.read(move |state, parser| Ok(decide::plan_copy(state, parser, &versions))).await?;
        let mut report = SchemaCopyReport { versions: count, rejections: plan.rejections, next_config: 0 };
        if is_dry_run {
            return Ok(report);
        }
        self.write_unchecked(move |state, _| Ok(decide::reserve_ids(state, &highest))).await?;
        for batch in batches(plan.changes) {
            let write =
                self.write_unchecked(move |state, parser| Ok(decide::copy_versions(state, parser, &batch)));
            report.rejections.extend(write.await?);
        }
        report.next_config = self.copy_configs(source, &names, first_config).await?;
        Ok(report)
    }

    async fn copy_configs(
        &self,
        source: &SchemaRegistry,
        names: &[String],
        first: Option<usize>,
    ) -> Result<usize, RegistryError> {
        let mut next = first.unwrap_or(0);
        let deadline = Instant::now() + CONFIG_TIME;
        for chunk in names.get(next..).unwrap_or_default().chunks(CONFIG_REQUESTS) {
            let configs = download::configs(source, chunk).await?;
            self.write_unchecked(move |state, _| Ok(decide::copy_configs(state, &configs))).await?;
            next += chunk.len();
            if first.is_some() && next < names.len() && Instant::now() >= deadline {
                return Ok(next);
            }
        }
        Ok(0)
    }
}

/// Returns the highest id of each context, and the names that may have a config: the registry, contexts and subjects.
fn ids_and_config_names(versions: &[SchemaValue]) -> (BTreeMap<String, i32>, Vec<String>) {
    let mut highest = BTreeMap::from([(DEFAULT_CONTEXT.to_owned(), 0_i32)]);
    let mut names = BTreeSet::from([String::new()]);
    for SchemaValue { subject, id, .. } in versions {
        if is_valid(subject, false) && subject.len() <= NAME_BYTES_MAX {
            let context = split(subject).0;
            let known = highest.entry(context.to_owned()).or_default();
            *known = (*known).max(*id);
            names.extend([join(context, ""), subject.clone()]);
        }
    }
    (highest, names.into_iter().collect())
}

fn batches(versions: Vec<SchemaValue>) -> Vec<Vec<SchemaValue>> {
    let mut batches: Vec<Vec<SchemaValue>> = Vec::new();
    let mut bytes = 0;
    for version in versions {
        let size = download::size(&version);
        bytes += size;
        match batches.last_mut() {
            Some(last) if bytes <= WRITE_BYTES => last.push(version),
            _ => {
                bytes = size;
                batches.push(vec![version]);
            }
        }
    }
    batches
}
