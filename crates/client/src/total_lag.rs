//! The total lag of a group.

use std::fmt;

use schemars::JsonSchema;
use serde::Serialize;

use crate::GroupOffset;

/// The lag of a group in the partitions that have a committed offset.
#[derive(Debug, Serialize, JsonSchema)]
pub struct TotalLag {
    /// The sum of the group's `chronik_consumer_lag` series. Partitions without a committed offset do not count.
    pub total_lag: i64,
    /// Partitions with a committed offset whose leader did not respond. The total omits them.
    pub partitions_with_unknown_lag: usize,
}

impl TotalLag {
    /// Sums the lag.
    pub fn of(offsets: &[GroupOffset]) -> Self {
        let lags = || offsets.iter().filter(|offset| offset.committed.is_some()).map(|offset| offset.lag);
        Self {
            total_lag: lags().flatten().fold(0, i64::saturating_add),
            partitions_with_unknown_lag: lags().filter(Option::is_none).count(),
        }
    }
}

impl fmt::Display for TotalLag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", if self.partitions_with_unknown_lag > 0 { ">=" } else { "" }, self.total_lag)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_unknown_lag_makes_the_total_a_lower_bound() {
        let offsets = [(Some(1), Some(5)), (Some(9), Some(3)), (None, None), (Some(1), None)]
            .map(|(committed, lag)| GroupOffset { committed, lag, ..GroupOffset::default() });
        assert_eq!(TotalLag::of(&offsets[..3]).to_string(), "8");
        assert_eq!(TotalLag::of(&offsets).to_string(), ">=8");
    }
}
