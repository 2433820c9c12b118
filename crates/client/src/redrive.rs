//! Lists the dead letters of a share group, and discards or redrives them. A redrive produces their records to their
//! partitions again.

mod letter;
mod progress;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use chronik_base::ErrorCode;
use chronik_records::{BatchBuilder, BatchOptions, Compression};
use schemars::JsonSchema;
use serde::Serialize;
use tokio::time::Instant;

pub use self::letter::{DeadLetter, LetterRange};
use self::letter::{FoundLetter, JobCopy};
use self::progress::FinishedLetters;
use crate::{Client, ClientError, ConfigOwner, EARLIEST, LATEST, ReadOptions, TopicPartition, TopicReader};

/// The group config that names the dead-letter topic.
pub const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";
/// A step starts no more work after this long, and each of its writes may take as long.
const STEP_TIME: Duration = Duration::from_secs(5);
/// The size of one read, and of the letters that are kept from it.
const READ_BYTES: i32 = 1 << 20;
/// The most records in one batch.
const BATCH_RECORDS: usize = 100;

/// What [`Client::redrive`] does with the letters that it finds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LetterAction {
    /// Only lists them.
    List,
    /// Produces their records again.
    Redrive,
    /// Records that they need no redrive.
    Discard,
}

/// The result of [`Client::redrive`].
#[derive(Debug, Default, Serialize, JsonSchema)]
pub struct RedriveStep {
    /// The group's dead-letter topic.
    pub dead_letter_topic: String,
    /// The letters that had not been redriven before.
    pub letters: Vec<DeadLetter>,
    /// How many of them are redriven now.
    pub redriven: usize,
    /// How many of them are discarded now.
    pub discarded: usize,
    /// The ranges that this request did not reach. Send them as `letters` to continue.
    pub remaining: Vec<String>,
}

fn refused(group: &str, code: ErrorCode, message: String) -> ClientError {
    ClientError::Refused { what: format!("group {group}"), code: code.code(), message: Some(message) }
}

fn too_scattered(group: &str) -> ClientError {
    let message =
        "too many scattered letters are redriven or discarded: redrive or discard the older ones first";
    refused(group, ErrorCode::OffsetMetadataTooLarge, message.to_owned())
}

fn unreadable(group: &str, topic: &str, LetterRange { partition, first, .. }: LetterRange) -> ClientError {
    let message = format!(
        "reading {topic}-{partition} at offset {first} has failed for {STEP_TIME:?}: see `chronik cluster status`, or name \
         later letters"
    );
    refused(group, ErrorCode::KafkaStorageError, message)
}

/// Names the required permissions in an authorization error.
fn with_permissions(mut error: ClientError) -> ClientError {
    let is_denied = matches!(
        error.code(),
        Some(ErrorCode::GroupAuthorizationFailed | ErrorCode::TopicAuthorizationFailed)
    );
    if let (true, ClientError::Refused { message, .. }) = (is_denied, &mut error) {
        *message = Some("a redrive needs Describe and DescribeConfigs on the group, Read on the group GROUP.redrive and on the \
             dead-letter topic, and Write on the topic; see `chronik acl allow`".to_owned());
    }
    error
}

impl Client {
    /// Lists up to `limit` dead letters of a share group that are not redriven or discarded yet, and applies `action`.
    /// Without `selected` ranges, it covers the whole dead-letter topic.
    ///
    /// # Errors
    /// The group has no dead-letter topic, or a request other than a letter's own fails.
    pub async fn redrive(
        &self,
        group: &str,
        selected: &[LetterRange],
        limit: usize,
        action: LetterAction,
    ) -> Result<RedriveStep, ClientError> {
        let until = Instant::now() + STEP_TIME;
        let configs = self
            .configs(ConfigOwner::Group(group), Some(&[DEAD_LETTER_TOPIC]))
            .await
            .map_err(with_permissions)?;
        let topic = configs
            .iter()
            .find_map(|config| config.value.as_deref())
            .filter(|name| !name.is_empty())
            .ok_or_else(|| {
                refused(
                    group,
                    ErrorCode::InvalidConfig,
                    format!("it does not exist, or has no dead-letter topic; the group config {DEAD_LETTER_TOPIC} names one"),
                )
            })?;
        let partitions = self.topic(topic, false).await.map_err(with_permissions)?.partitions;
        let all = partitions.keys().map(|&partition| LetterRange { partition, first: 0, last: i64::MAX });
        let mut ranges = if selected.is_empty() { all.collect() } else { VecDeque::from(selected.to_vec()) };
        let keys = Vec::from_iter(BTreeSet::from_iter(
            ranges.iter().map(|range| (topic.to_owned(), range.partition)),
        ));
        let (starts, ends) = (self.offsets_at(&keys, EARLIEST).await?, self.offsets_at(&keys, LATEST).await?);
        let mut finished = self.finished_letters(group, topic).await.map_err(with_permissions)?;
        for range in &mut ranges {
            let (key, partition) = ((topic.to_owned(), range.partition), range.partition);
            let (start, end) = starts.get(&key).zip(ends.get(&key)).ok_or_else(|| {
                match partitions.contains_key(&partition) {
                    true => refused(
                        group,
                        ErrorCode::LeaderNotAvailable,
                        format!("{topic}-{partition} has no leader"),
                    ),
                    false => refused(
                        group,
                        ErrorCode::InvalidRequest,
                        format!("{topic} has no partition {partition}"),
                    ),
                }
            })?;
            if !selected.is_empty() && range.first >= *end {
                return Err(refused(
                    group,
                    ErrorCode::OffsetOutOfRange,
                    format!("{topic} has no letter {partition}:{}", range.first),
                ));
            }
            finished.entry(partition).or_default().add(0, *start);
            // A record that fails again gets a new letter, which is for the next redrive.
            range.last = range.last.min(end - 1);
        }
        let sources = if action == LetterAction::Redrive {
            self.share_topics(group).await.map_err(with_permissions)?
        } else {
            BTreeMap::new()
        };
        let step = RedriveStep { dead_letter_topic: topic.to_owned(), ..RedriveStep::default() };
        let mut redriver = Redriver { client: self, group, topic, sources, until, step };
        let mut has_advanced = false;
        while let Some(range) = ranges.front_mut() {
            let finished = finished.entry(range.partition).or_default();
            range.first = finished.next(range.first);
            let room = limit.saturating_sub(redriver.step.letters.len());
            if range.first > range.last {
                ranges.pop_front();
            } else if room == 0 || Instant::now() >= until {
                break;
            } else {
                let next =
                    redriver.advance(*range, finished, room, action).await.map_err(with_permissions)?;
                has_advanced |= next > range.first;
                // The caller would repeat this step forever.
                if !has_advanced && Instant::now() >= until {
                    return Err(unreadable(group, topic, *range));
                }
                range.first = next;
            }
        }
        let remaining =
            ranges.iter().filter(|range| range.first <= range.last).map(ToString::to_string).collect();
        Ok(RedriveStep { remaining, ..redriver.step })
    }
}

struct Redriver<'a> {
    client: &'a Client,
    group: &'a str,
    topic: &'a str,
    /// The topics that the group reads, each with its creation time if the brokers report it. A forged letter must not
    /// reach any other.
    sources: BTreeMap<String, Option<i64>>,
    until: Instant,
    step: RedriveStep,
}

impl Redriver<'_> {
    fn reader(&self, topic: &str, partition: i32, offset: i64, max_bytes: i32) -> TopicReader {
        let options = ReadOptions {
            max_bytes,
            partition_max_bytes: max_bytes,
            read_committed: false,
            ..ReadOptions::default()
        };
        self.client.read(topic, BTreeMap::from([(partition, offset)]), options)
    }

    /// Handles up to `room` letters from the start of a range. Returns the offset to continue at.
    async fn advance(
        &mut self,
        range: LetterRange,
        finished: &mut FinishedLetters,
        room: usize,
        action: LetterAction,
    ) -> Result<i64, ClientError> {
        let (mut reader, mut found, mut bytes) =
            (self.reader(self.topic, range.partition, range.first, READ_BYTES), Vec::new(), 0);
        let read = reader.poll(|partition, record| {
            let is_open = record.offset <= range.last && finished.next(record.offset) == record.offset;
            if is_open && let Some(one) = FoundLetter::parse(self.group, partition, record) {
                bytes += one.job.as_ref().map_or(0, |job| job.bytes);
                found.push(one);
            }
            record.offset < range.last && found.len() < room && bytes < READ_BYTES as usize
        });
        read.await?;
        let mut end =
            reader.positions().get(&range.partition).map_or(range.first, |next| (range.last + 1).min(*next));
        if action == LetterAction::Discard {
            *finished = finished.with(range.first, end).ok_or_else(|| too_scattered(self.group))?;
            self.client.commit_letters(self.group, (self.topic, range.partition), finished).await?;
            self.step.discarded += found.iter().filter(|one| one.offset < end).count();
        } else if action == LetterAction::Redrive {
            // Nothing is produced unless it can be recorded.
            self.client.commit_letters(self.group, (self.topic, range.partition), finished).await?;
            end = self.execute(&mut found, range.first, end, finished).await;
            self.client.commit_letters(self.group, (self.topic, range.partition), finished).await?;
        }
        self.step.letters.extend(found.into_iter().filter(|one| one.offset < end).map(|one| one.letter));
        Ok(end)
    }

    /// Redrives the letters that the offsets `from..end` have. Returns the offset that it has reached.
    async fn execute(
        &mut self,
        mut found: &mut [FoundLetter],
        mut from: i64,
        end: i64,
        finished: &mut FinishedLetters,
    ) -> i64 {
        let (mut most, start) = (BATCH_RECORDS, from);
        while let Some(first) = found.first() {
            if from > start && Instant::now() >= self.until {
                return from;
            }
            let target = (first.letter.topic.clone(), first.letter.partition);
            let is_alike = |one: &&FoundLetter| {
                one.job.is_some() && (&one.letter.topic, one.letter.partition) == (&target.0, target.1)
            };
            let count = found.iter().take(most).take_while(is_alike).count().max(1);
            let (batch, _) = found.split_at_mut(count);
            let next = batch.last().map_or(end, |last| last.offset + 1);
            let outcome = match finished.with(from, next) {
                _ if !self.sources.contains_key(&target.0) => Err(refused(
                    self.group,
                    ErrorCode::InvalidRequest,
                    format!("it does not read {}-{}, or you may not describe that topic", target.0, target.1),
                )),
                None => Err(too_scattered(self.group)),
                Some(more) => self.produce(&target, batch).await.map(|()| *finished = more),
            };
            match outcome {
                Ok(()) => self.step.redriven += count,
                // One record can fail its whole batch.
                Err(error)
                    if count > 1
                        && matches!(
                            error.code(),
                            Some(ErrorCode::MessageTooLarge | ErrorCode::InvalidRecord)
                        ) =>
                {
                    most = 1;
                    continue;
                }
                Err(error) => batch.iter_mut().for_each(|one| one.letter.error = Some(error.to_string())),
            }
            (found, from) = (found.split_at_mut(count).1, next);
        }
        if let Some(more) = finished.with(from, end) {
            *finished = more;
        }
        end
    }

    async fn produce(
        &self,
        (topic, partition): &TopicPartition,
        letters: &[FoundLetter],
    ) -> Result<(), ClientError> {
        let invalid = |error: chronik_records::BuildError| {
            refused(self.group, ErrorCode::InvalidRecord, error.to_string())
        };
        let mut outcome = Ok(());
        for compression in [Compression::None, Compression::Zstd] {
            let mut batch =
                BatchBuilder::new(BatchOptions { encoding: compression.into(), ..BatchOptions::default() });
            for FoundLetter { letter, job, .. } in letters {
                let job = match job {
                    Some(job) => job,
                    None => &self.original(letter).await?,
                };
                job.append_to(&mut batch, self.group).map_err(invalid)?;
            }
            outcome = self
                .client
                .produce(topic, *partition, batch.finish().map_err(invalid)?, -1, STEP_TIME)
                .await
                .map(drop);
            // A record may fit only compressed.
            if letters.len() > 1
                || !outcome.as_ref().is_err_and(|error| error.code() == Some(ErrorCode::MessageTooLarge))
            {
                break;
            }
        }
        outcome
    }

    /// Reads the record of a letter that has no copy.
    async fn original(&self, letter: &DeadLetter) -> Result<JobCopy, ClientError> {
        let (mut reader, mut job) = (self.reader(&letter.topic, letter.partition, letter.offset, 1), None);
        let is_unread = |reader: &TopicReader| {
            reader.positions().get(&letter.partition) == Some(&letter.offset) && !reader.is_at_end()
        };
        while is_unread(&reader) && Instant::now() < self.until + STEP_TIME {
            let read = reader.poll(|_, record| {
                // A topic that is newer than the letter has other records.
                let created_ms =
                    self.sources.get(&letter.topic).copied().flatten().unwrap_or(record.timestamp);
                job = JobCopy::of(record)
                    .filter(|_| record.offset == letter.offset && created_ms <= letter.timestamp);
                false
            });
            match read.await {
                Err(error) if error.code() == Some(ErrorCode::OffsetOutOfRange) => break,
                read => read?,
            };
        }
        job.ok_or_else(|| {
            let message = "the letter has no copy (errors.deadletterqueue.copy.record.enable), and its record is deleted or unreadable";
            refused(self.group, ErrorCode::OffsetOutOfRange, message.to_owned())
        })
    }
}
