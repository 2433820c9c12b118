//! The positions that `--from` and `--until` select.

use chronik_client::{Client, ClientError, EARLIEST, LATEST, TopicPartition};

/// A value of `--from` or `--until`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RangeBound {
    Earliest,
    Latest,
    /// Milliseconds since the Unix epoch.
    Time(i64),
    Offset(i64),
    /// This many offsets before the end.
    Last(i64),
}

impl RangeBound {
    /// Parses a position. The words of kcat and rpk work too.
    pub fn parse(text: &str) -> Result<Self, String> {
        match (text, text.parse::<i64>()) {
            ("earliest" | "beginning" | "start", _) => Ok(Self::Earliest),
            ("latest" | "end", _) => Ok(Self::Latest),
            (_, Ok(offset)) if offset >= 0 => Ok(Self::Offset(offset)),
            (_, Ok(before_end)) => Ok(Self::Last(before_end.saturating_neg())),
            // Negative timestamps have special meanings in requests.
            _ => crate::arg_parsers::lenient_time(text.strip_prefix('@').unwrap_or(text))
                .map(|time| Self::Time(time.max(0))),
        }
    }

    /// Returns whether this position is known to be before `other`, without a lookup.
    pub fn is_before(self, other: Self) -> bool {
        match (self, other) {
            (Self::Time(own), Self::Time(other)) | (Self::Offset(own), Self::Offset(other)) => own < other,
            (Self::Last(own), Self::Last(other)) => own > other,
            _ => false,
        }
    }

    /// Returns the offset of this position, limited to the partition's log.
    pub async fn offset_in(
        self,
        client: &Client,
        (topic, partition): &TopicPartition,
        read_committed: bool,
    ) -> Result<i64, ClientError> {
        // An explicit offset may lie within an open transaction.
        let offset_at = async |time| match read_committed && !matches!(self, Self::Offset(_)) {
            true => client.stable_offset_at(topic, *partition, time).await,
            false => client.offset_at(topic, *partition, time).await,
        };
        let found = match self {
            Self::Earliest => offset_at(EARLIEST).await?,
            Self::Latest => offset_at(LATEST).await?,
            Self::Time(time) => offset_at(time).await?,
            Self::Offset(_) | Self::Last(_) => None,
        };
        if let Some(offset) = found {
            return Ok(offset);
        }
        let first = offset_at(EARLIEST).await?.unwrap_or_default();
        let end = offset_at(LATEST).await?.unwrap_or_default().max(first);
        Ok(match self {
            Self::Offset(offset) => offset.clamp(first, end),
            Self::Last(count) => end.saturating_sub(count).max(first),
            // No record is at or after that time.
            _ => end,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::RangeBound;

    #[test]
    fn positions_are_read() {
        for (text, position) in [
            ("earliest", RangeBound::Earliest),
            ("latest", RangeBound::Latest),
            ("12", RangeBound::Offset(12)),
            ("1970-01-02", RangeBound::Time(86_400_000)),
            ("99999d", RangeBound::Time(0)),
            ("-5", RangeBound::Last(5)),
            ("@1700000000000", RangeBound::Time(1_700_000_000_000)),
        ] {
            assert_eq!(RangeBound::parse(text), Ok(position), "{text}");
        }
        assert!(RangeBound::parse("soon").is_err());
    }
}
