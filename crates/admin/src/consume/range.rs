//! Resolves the topics, `--partition`, `--from` and `--until` to offsets.

use std::collections::{BTreeMap, BTreeSet};

use chronik_base::TopicId;
use chronik_client::{Client, ReadOptions, TopicPartition, TopicReader};

use super::args::ConsumeArgs;
use super::bound::RangeBound;
use crate::{names, output};

/// An offset for each partition.
pub type PartitionOffsets = BTreeMap<TopicPartition, i64>;

/// From here on, a number is more likely a time in milliseconds (since 2001) than an offset.
const LIKE_MILLISECONDS: i64 = 1_000_000_000_000;

/// The records to read, as of the start of the command.
pub struct ReadRange {
    pub topics: Vec<String>,
    pub topic_ids: BTreeMap<String, TopicId>,
    pub starts: PartitionOffsets,
    pub high_watermarks: PartitionOffsets,
    pub read_committed: bool,
    until: Option<RangeBound>,
    /// The offsets of an `until` that is relative to the log.
    stops: PartitionOffsets,
}

impl ReadRange {
    /// Looks up the topics and their offsets.
    pub async fn resolve(args: &ConsumeArgs, client: &Client) -> anyhow::Result<Self> {
        let (topics, read_committed) = (topics(args, client).await?, args.is_read_committed()?);
        let (mut starts, mut stops) = (PartitionOffsets::new(), PartitionOffsets::new());
        let partitions = partitions(args, client, &topics).await?;
        let mut topic_ids = BTreeMap::new();
        for topic in &topics {
            topic_ids.insert(topic.clone(), client.topic(topic, false).await?.id);
        }
        let mut high_watermarks = PartitionOffsets::new();
        for partition in partitions {
            high_watermarks
                .insert(partition.clone(), RangeBound::Latest.offset_in(client, &partition, false).await?);
            starts
                .insert(partition.clone(), args.start().offset_in(client, &partition, read_committed).await?);
            if let Some(until @ (RangeBound::Earliest | RangeBound::Latest | RangeBound::Last(_))) =
                args.until
            {
                stops.insert(partition.clone(), until.offset_in(client, &partition, read_committed).await?);
            }
        }
        let furthest = starts.values().max().copied().unwrap_or_default();
        if let RangeBound::Offset(offset) = args.start()
            && offset > furthest
        {
            anyhow::bail!(
                "--from {offset} is beyond the end offset of {}, which is {furthest}; for a time in \
                 milliseconds, use --from @{offset}",
                topics.join(", ")
            );
        }
        if let Some(RangeBound::Offset(offset @ LIKE_MILLISECONDS..)) = args.until {
            output::warning(&format!(
                "--until {offset} is an offset; for a time in milliseconds, use --until @{offset}"
            ));
        }
        Ok(Self { topics, topic_ids, starts, high_watermarks, read_committed, until: args.until, stops })
    }

    /// Creates one reader per topic, from these positions to the end of the range.
    pub fn readers(&self, client: &Client, positions: &PartitionOffsets) -> Vec<TopicReader> {
        let options = ReadOptions { read_committed: self.read_committed, ..ReadOptions::default() };
        let mut readers = BTreeMap::new();
        for ((topic, index), position) in positions {
            let reader =
                readers.entry(topic).or_insert_with(|| client.read(topic, BTreeMap::new(), options.clone()));
            reader.set_topic_id(self.topic_ids.get(topic).copied().unwrap_or_default());
            self.add_partition(reader, *index, *position);
        }
        readers.into_values().collect()
    }

    /// Makes `reader` read a partition from `position` to the end of the range.
    pub fn add_partition(&self, reader: &mut TopicReader, index: i32, position: i64) {
        let partition = (reader.topic().to_owned(), index);
        reader.seek(index, position);
        match self.until {
            None => {}
            Some(RangeBound::Time(time)) => reader.stop_at_time(time),
            Some(RangeBound::Offset(offset)) => reader.stop_at_offset(index, offset),
            // A partition that was added later had no records at the start.
            Some(_) => reader.stop_at_offset(index, self.stops.get(&partition).copied().unwrap_or_default()),
        }
    }
}

/// Returns the named topics and those that match `--regex`, each once.
async fn topics(args: &ConsumeArgs, client: &Client) -> anyhow::Result<Vec<String>> {
    let mut topics: BTreeSet<String> = args.topics.iter().cloned().collect();
    if let Some(pattern) = &args.regex {
        let all = client.metadata(None, false).await?.topics;
        let names = all.iter().filter(|topic| !topic.is_internal).filter_map(|topic| topic.name.as_deref());
        let matching: Vec<&str> = names.filter(|name| pattern.is_match(name)).collect();
        anyhow::ensure!(
            !matching.is_empty(),
            "no topic matches --regex {pattern}: it must match the whole name, as in 'orders.*'; `chronik topic \
             list` shows all topics"
        );
        topics.extend(matching.into_iter().map(str::to_owned));
    }
    Ok(topics.into_iter().collect())
}

async fn partitions(
    args: &ConsumeArgs,
    client: &Client,
    topics: &[String],
) -> anyhow::Result<Vec<TopicPartition>> {
    let mut partitions = Vec::new();
    for topic in topics {
        let existing = names::topic(client, topic, false).await?.partitions;
        if let Some(missing) = args.partition.iter().find(|index| !existing.contains_key(index)) {
            let last = existing.len().saturating_sub(1);
            anyhow::bail!("topic {topic} has no partition {missing}: its partitions are 0 to {last}");
        }
        let selected =
            if args.partition.is_empty() { existing.into_keys().collect() } else { args.partition.clone() };
        partitions.extend(selected.into_iter().map(|index| (topic.clone(), index)));
    }
    Ok(partitions)
}
