//! The limits that the group and transaction coordinators of a node share: settings, metrics and log line.

use chronik_base::LogLimiter;
use chronik_config::NodeConfig;
use chronik_context::metric_families as families;
use chronik_coordinator::{CoordinatorResource, LimitExceeded, ResourceLimits};
use chronik_metrics::MetricsPage;
use prometheus_client::metrics::counter::Counter;

/// How a resource appears to operators.
struct ResourceLabels {
    label: &'static str,
    setting: &'static str,
    /// How to free some of it.
    remedy: &'static str,
}

fn names(resource: CoordinatorResource) -> ResourceLabels {
    let unused_groups = "delete unused groups, or lower offsets.retention.minutes";
    let (label, setting, remedy) = match resource {
        CoordinatorResource::Groups => ("groups", "max.groups.per.node", unused_groups),
        CoordinatorResource::Offsets => ("offsets", "max.offsets.per.node", unused_groups),
        CoordinatorResource::Members => ("members", "max.group.members.per.node", "stop unused consumers"),
        CoordinatorResource::GroupBytes => (
            "group_bytes",
            "max.group.bytes.per.node",
            "stop consumers with large metadata, or delete unused groups",
        ),
        CoordinatorResource::TransactionalIds => {
            ("transactional_ids", "max.transactional.ids.per.node", "lower transactional.id.expiration.ms")
        }
        CoordinatorResource::TransactionPartitions => (
            "transaction_partitions",
            "max.transaction.partitions.per.node",
            "abort long-running transactions",
        ),
        CoordinatorResource::TransactionProducerIds => {
            ("transaction_producer_ids", "max.transaction.producer.ids.per.node", "reuse transactional ids")
        }
    };
    ResourceLabels { label, setting, remedy }
}

/// The limits of this node, and the requests that they rejected.
#[derive(Default)]
pub(crate) struct CoordinatorLimits {
    pub(crate) shared: ResourceLimits,
    rejections: [(Counter, LogLimiter); CoordinatorResource::ALL.len()],
}

impl CoordinatorLimits {
    /// Applies the limits from the settings.
    pub(crate) fn configure(&self, config: &NodeConfig) {
        for resource in CoordinatorResource::ALL {
            let max = match resource {
                CoordinatorResource::Groups => config.max_groups_per_node,
                CoordinatorResource::Offsets => config.max_offsets_per_node,
                CoordinatorResource::Members => config.max_group_members_per_node,
                CoordinatorResource::GroupBytes => config.max_group_bytes_per_node,
                CoordinatorResource::TransactionalIds => config.max_transactional_ids_per_node,
                CoordinatorResource::TransactionPartitions => config.max_transaction_partitions_per_node,
                CoordinatorResource::TransactionProducerIds => config.max_transaction_producer_ids_per_node,
            };
            self.shared.set_max(resource, max);
        }
        self.shared.set_principal_percent(config.max_usage_percent_per_principal);
    }

    /// Counts and logs a rejection. The responses have no field for a message, so only the log names the limit.
    pub(crate) fn report(&self, exceeded: &LimitExceeded, now_ms: u64) {
        let Some((count, line)) = self.rejections.get(exceeded.resource as usize) else { return };
        count.inc();
        if let Some(suppressed) = line.allow(now_ms) {
            let ResourceLabels { setting, remedy, .. } = names(exceeded.resource);
            // The client controls the id. Truncate and quote it to prevent log injection.
            let id: String = exceeded.name.chars().take(256).collect();
            if let Some(principal) = &exceeded.principal {
                tracing::warn!(
                    suppressed,
                    ?id,
                    principal = ?principal.name,
                    setting,
                    limit = principal.limit,
                    used = principal.used,
                    requested = exceeded.requested,
                    remedy,
                    "rejected a request at a coordinator limit for one principal; raise the setting or \
                     max.usage.percent.per.principal, or apply the remedy"
                );
                return;
            }
            tracing::warn!(
                suppressed,
                ?id,
                setting,
                limit = self.shared.max(exceeded.resource),
                used = self.shared.used(exceeded.resource),
                requested = exceeded.requested,
                remedy,
                "rejected a request at a coordinator limit; raise the setting or apply the remedy"
            );
        }
    }

    pub(super) fn write_metrics(&self, page: &mut MetricsPage) {
        let lines = |value: fn(&ResourceLimits, CoordinatorResource) -> usize| {
            CoordinatorResource::ALL
                .map(|resource| ([names(resource).label], value(&self.shared, resource) as f64))
        };
        page.lines(&families::COORDINATOR_USAGE, lines(ResourceLimits::used));
        page.lines(&families::COORDINATOR_LIMIT, lines(ResourceLimits::max));
        let counts = CoordinatorResource::ALL.into_iter().zip(&self.rejections);
        let counts = counts.map(|(resource, (count, _))| ([names(resource).label], count.get() as f64));
        page.lines(&families::COORDINATOR_REJECTIONS, counts);
    }
}
