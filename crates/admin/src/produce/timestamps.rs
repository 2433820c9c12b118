//! Warns when the topic will replace a given timestamp, or delete the record because of it.

use chronik_client::{Client, timestamp};

use crate::output;

const CONFIGS: [&str; 3] = ["message.timestamp.type", "cleanup.policy", "retention.ms"];

/// Warns at most once.
pub enum TimestampCheck {
    /// The topic's configs are fetched for the first record with a timestamp of its own.
    Unread,
    Replaced,
    Retention {
        ms: i64,
    },
    Done,
}

impl TimestampCheck {
    /// Checks the timestamp of the record that `source` names.
    pub async fn check(&mut self, client: &Client, topic: &str, time: i64, source: impl Fn() -> String) {
        if matches!(self, Self::Unread) {
            *self = Self::of(client, topic).await;
        }
        let warning = match *self {
            Self::Replaced => format!(
                "topic {topic} replaces the records' timestamps; to keep them, run `chronik topic alter {topic} --set \
                 message.timestamp.type=CreateTime`"
            ),
            Self::Retention { ms } if (0..timestamp::now_ms().saturating_sub(ms)).contains(&time) => format!(
                "the timestamp of {} is older than the retention of topic {topic} (retention.ms={ms}), so the record \
                 may be deleted soon; raise retention.ms, or use --timestamp now",
                source()
            ),
            _ => return,
        };
        output::warning(&warning);
        *self = Self::Done;
    }

    async fn of(client: &Client, topic: &str) -> Self {
        // A producer need not be allowed to describe configs.
        let configs = client.topic_configs(topic, Some(&CONFIGS)).await.unwrap_or_default();
        let value = |name: &str| configs.iter().find(|config| *config.name == *name)?.value.as_deref();
        let [kind, policy, retention] = CONFIGS.map(|name| value(name).unwrap_or_default());
        match retention.parse::<i64>() {
            _ if kind == "LogAppendTime" => Self::Replaced,
            Ok(ms @ 0..) if policy.contains("delete") => Self::Retention { ms },
            _ => Self::Done,
        }
    }
}
