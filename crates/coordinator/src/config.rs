//! Group coordinator settings, under Kafka's names.

use crate::assignor::Assignor;
use crate::limits::ResourceLimits;

/// Settings of a [`GroupCoordinator`](crate::GroupCoordinator). `Default` gives this broker's defaults, which match
/// Kafka's except for `group.initial.rebalance.delay.ms`, and sets no limits.
#[derive(Clone, Debug)]
pub struct CoordinatorConfig {
    /// `group.min.session.timeout.ms`: the shortest session timeout that a member may request. Kafka: 6,000.
    pub min_session_timeout_ms: i32,
    /// `group.max.session.timeout.ms`: the longest session timeout that a member may request. Kafka: 1,800,000.
    pub max_session_timeout_ms: i32,
    /// `group.max.size`: the maximum number of members in a group. Kafka: 2,147,483,647.
    pub max_group_size: usize,
    /// `group.initial.rebalance.delay.ms`: how long the first rebalance of an empty group waits for more members. Each
    /// member that joins during the delay restarts it, up to [`MAX_INITIAL_DELAYS`] delays in total and never beyond
    /// the members' rebalance timeout.
    ///
    /// Kafka waits 3,000 ms, so no consumer receives a message before then. Members that start together join within a
    /// few milliseconds of each other, so a short delay that each join extends collects them just as well. The default
    /// here is 50 ms. With 0, the first member is served immediately and each further member triggers a rebalance.
    pub initial_rebalance_delay_ms: u64,
    /// How long a new member may wait for its first rebalance to complete before it is removed, in milliseconds. Such a
    /// member has no session yet that could expire. Kafka fixes this at 300,000.
    pub new_member_join_timeout_ms: u64,
    /// `offset.metadata.max.bytes`: the maximum length of a committed offset's metadata, in UTF-16 code units as Kafka
    /// counts it. Kafka: 4,096.
    pub offset_metadata_max: usize,
    /// `offsets.retention.minutes`, in milliseconds: how long offsets are retained (KIP-211). Retention counts from
    /// when the group lost its last member, or from the commit if that was later or the group never had members. Kafka:
    /// 7 days.
    pub offsets_retention_ms: i64,
    /// `offsets.retention.check.interval.ms`: the interval between scans for expired offsets. Kafka: 600,000.
    pub offsets_retention_check_interval_ms: u64,
    /// `group.consumer.assignors`: the assignors that members may request. The first is the default.
    pub assignors: Vec<Assignor>,
    /// `group.consumer.migration.policy`: whether a classic group with members may become a consumer group.
    pub allows_upgrade: bool,
    /// `group.consumer.migration.policy`: whether a consumer group with members may become a classic group.
    pub allows_downgrade: bool,
    /// The limits that all coordinators of the node share.
    pub limits: ResourceLimits,
}

/// The first rebalance of a group waits for at most this multiple of [`CoordinatorConfig::initial_rebalance_delay_ms`].
pub const MAX_INITIAL_DELAYS: u64 = 20;

impl Default for CoordinatorConfig {
    fn default() -> Self {
        Self {
            min_session_timeout_ms: 6_000,
            max_session_timeout_ms: 1_800_000,
            max_group_size: i32::MAX as usize,
            initial_rebalance_delay_ms: 50,
            new_member_join_timeout_ms: 300_000,
            offset_metadata_max: 4_096,
            offsets_retention_ms: 7 * 24 * 60 * 60 * 1_000,
            offsets_retention_check_interval_ms: 600_000,
            assignors: Assignor::ALL.to_vec(),
            allows_upgrade: true,
            allows_downgrade: true,
            limits: ResourceLimits::default(),
        }
    }
}
