//! Finds the known name that is closest to an unknown one.

/// Returns the name in `known` that is closest to `name`, if it is close enough to be a typo.
pub fn nearest<'a>(name: &str, known: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    // Count characters, not bytes: otherwise a long non-ASCII name would be close to everything.
    nearest_within((name.chars().count() / 3).max(2), name, known)
}

/// Returns the name in `known` that is closest to `name`, if at most `limit` characters differ.
pub(crate) fn nearest_within<'a>(
    limit: usize,
    name: &str,
    known: impl Iterator<Item = &'a str>,
) -> Option<&'a str> {
    // Names of very different length cannot be close. Comparing a name of several megabytes, which a client can send,
    // would take minutes.
    let length = name.chars().count();
    known
        .filter(|candidate| candidate.chars().count().abs_diff(length) <= limit)
        .map(|candidate| (distance(name, candidate), candidate))
        .filter(|(distance, _)| *distance <= limit)
        .min_by_key(|(distance, _)| *distance)
        .map(|(_, candidate)| candidate)
}

/// Returns the shortest name in `known` that contains every word of `name`.
pub(crate) fn with_words<'a>(name: &str, known: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let words = |name: &'a str| name.split(['.', '_', '-']);
    let has_all =
        |candidate: &&'a str| name.split(['.', '_', '-']).all(|word| words(candidate).any(|own| own == word));
    known.filter(has_all).min_by_key(|candidate| candidate.len())
}

/// Returns the Levenshtein distance.
fn distance(a: &str, b: &str) -> usize {
    let b: Vec<char> = b.chars().collect();
    let mut row: Vec<usize> = (0..=b.len()).collect();
    for (i, from) in a.chars().enumerate() {
        let mut diagonal = i;
        let mut left = i + 1;
        for (to, cell) in b.iter().zip(row.iter_mut().skip(1)) {
            let replaced = diagonal + usize::from(from != *to);
            diagonal = *cell;
            left = replaced.min(left + 1).min(*cell + 1);
            *cell = left;
        }
        if let Some(first) = row.first_mut() {
            *first = i + 1;
        }
    }
    row.last().copied().unwrap_or(0)
}

pub(crate) fn suggestion(name: Option<String>) -> String {
    name.map(|name| format!(" (did you mean {name}?)")).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn distances() {
        assert_eq!(distance("kitten", "sitting"), 3);
        assert_eq!(distance("", "abc"), 3);
        assert_eq!(distance("abc", ""), 3);
        assert_eq!(distance("same", "same"), 0);
    }

    #[test]
    fn suggests_only_what_is_near() {
        let known = ["log.retention.ms", "listen", "flush"];
        assert_eq!(nearest("log.retenton.ms", known.into_iter()), Some("log.retention.ms"));
        assert_eq!(nearest("listn", known.into_iter()), Some("listen"));
        assert_eq!(nearest("zzzzzz", known.into_iter()), None);
        assert_eq!(nearest("€€€€€€€€€", known.into_iter()), None);
        assert_eq!(with_words("retention.ms", known.into_iter()), Some("log.retention.ms"));
        assert_eq!(with_words("retention.hours", known.into_iter()), None);
    }
}
