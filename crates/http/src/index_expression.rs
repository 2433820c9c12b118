//! Elasticsearch's index expressions: `logs`, `logs,metrics`, `logs-*,-logs-old`, `_all`. Authorization and search
//! share this parser, so they agree on the topics.

/// One entry of an index expression.
#[derive(Clone, Copy, Debug)]
pub enum IndexSelector<'a> {
    /// The topic with this name.
    Name(&'a str),
    /// The topics that match, where `*` is any text.
    Pattern(&'a str),
    /// Removes the earlier topics that match.
    Exclusion(&'a str),
}

impl<'a> IndexSelector<'a> {
    /// Splits an expression. The first entry has nothing to exclude from, so a `-` is part of its name.
    pub fn parse(expression: &'a str) -> impl Iterator<Item = Self> {
        let expression = if matches!(expression, "" | "_all") { "*" } else { expression };
        let entries = expression.split(',').map(str::trim).filter(|entry| !entry.is_empty());
        entries.enumerate().map(|(at, entry)| match entry.strip_prefix('-') {
            Some(excluded) if at > 0 => Self::Exclusion(excluded),
            _ if entry.contains('*') => Self::Pattern(entry),
            _ => Self::Name(entry),
        })
    }

    /// Returns the topics that an expression names, or `None` if it has a pattern.
    pub(crate) fn named_topics(expression: &'a str) -> Option<Vec<String>> {
        let mut names = Vec::new();
        for selector in Self::parse(expression) {
            match selector {
                Self::Name(name) => names.push(name.to_owned()),
                Self::Pattern(_) => return None,
                Self::Exclusion(_) => {}
            }
        }
        Some(names)
    }
}
