//! Parses the subscribed topics from a consumer's metadata.

use std::collections::BTreeSet;
use std::sync::Arc;

/// The maximum number of topic names to parse. Each takes many times more memory than it does in the request.
const TOPICS_MAX: usize = 100_000;

/// Adds the topics of a consumer's subscription to `topics`. Returns false if the bytes are not a subscription, or if
/// the total would exceed [`TOPICS_MAX`] topics.
///
/// The layout (`ConsumerProtocolSubscription`) is a version followed by a list of topic names. Later versions only
/// append fields, so this prefix can be parsed in every version.
pub(crate) fn subscribed_topics(metadata: &[u8], topics: &mut BTreeSet<Arc<str>>) -> bool {
    read(metadata, topics).is_some()
}

fn read(metadata: &[u8], topics: &mut BTreeSet<Arc<str>>) -> Option<()> {
    let (version, mut rest) = metadata.split_first_chunk::<2>()?;
    if i16::from_be_bytes(*version) < 0 {
        return None;
    }
    let (count, tail) = rest.split_first_chunk::<4>()?;
    rest = tail;
    for _ in 0..u32::try_from(i32::from_be_bytes(*count)).ok()? {
        let (length, tail) = rest.split_first_chunk::<2>()?;
        let length = usize::try_from(i16::from_be_bytes(*length)).ok()?;
        let (name, tail) = tail.split_at_checked(length)?;
        topics.insert(std::str::from_utf8(name).ok()?.into());
        if topics.len() > TOPICS_MAX {
            return None;
        }
        rest = tail;
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn topics(metadata: &[u8]) -> Option<Vec<String>> {
        let mut topics = BTreeSet::new();
        subscribed_topics(metadata, &mut topics).then(|| topics.iter().map(|t| t.to_string()).collect())
    }

    #[test]
    fn reads_topics_of_any_version() {
        assert_eq!(topics(b"\0\0\0\0\0\x02\0\x01b\0\x01a"), Some(vec!["a".into(), "b".into()]));
        assert_eq!(topics(b"\0\x03\0\0\0\x01\0\x01aand what later versions add"), Some(vec!["a".into()]));
        assert_eq!(topics(b"\0\0\0\0\0\0"), Some(vec![]));
    }

    #[test]
    fn the_number_of_topics_is_bounded() {
        for (count, is_read) in [(100_000u32, true), (100_001, false)] {
            let mut metadata = [&[0, 0][..], &count.to_be_bytes()].concat();
            (0..count).for_each(|number| metadata.extend(format!("\0\x06{number:06}").bytes()));
            assert_eq!(subscribed_topics(&metadata, &mut BTreeSet::new()), is_read);
        }
    }

    #[test]
    fn rejects_malformed_subscriptions() {
        let whole: &[u8] = b"\0\0\0\0\0\x02\0\x01b\0\x01a";
        for length in 0..whole.len() {
            assert_eq!(topics(&whole[..length]), None, "{length} bytes");
        }
        assert_eq!(topics(b"\xff\xff\0\0\0\0"), None);
        assert_eq!(topics(b"\0\0\xff\xff\xff\xff"), None);
        assert_eq!(topics(b"\0\0\0\0\0\x01\0\x01\xff"), None);
    }
}
