//! The fields of an index, and tokenization.
//!
//! | field | content |
//! |---|---|
//! | `partition` | the partition: indexed, and a column |
//! | `offset`, `timestamp` | columns |
//! | `key` | the key as a keyword |
//! | `value` | the words of a value that is not a JSON object, with their positions |
//! | `parts` | the words of the key, and of keywords such as `order-4711`, for queries that name no field |
//! | `exact` | numbers, booleans, dates and keywords, as columns |
//! | `keywords` | short strings, as terms |
//! | `typed` | numbers with all their digits, booleans and times, as terms that start with one of the [`tags`] |
//! | `text` | the words of longer strings, with their positions |
//!
//! The last four hold the fields of JSON values and headers. Nothing is stored: a hit is a partition and an offset, and
//! the record is read from the log.

use std::borrow::Cow;

use tantivy::schema::{
    DateOptions, DateTimePrecision, Field, IndexRecordOption, JsonObjectOptions, NumericOptions, Schema,
    TextFieldIndexing, TextOptions,
};
use tantivy::tokenizer::{
    LowerCaser, RawTokenizer, TextAnalyzer, Token, TokenStream, Tokenizer, TokenizerManager,
};

/// The first characters of the terms in `typed`.
pub(crate) mod tags {
    /// A number, in numeric order.
    pub(crate) const NUMBER: char = 'n';
    /// The nanoseconds of a time that is not in a date column, in numeric order.
    pub(crate) const TIME: char = 't';
    pub(crate) const BOOL: char = 'b';
    /// A number or a time as it was written, for prefixes.
    pub(crate) const SPELLING: char = 's';
}

/// The first characters of the terms that describe what the index lacks of a record.
pub(crate) mod markers {
    /// Their path in `typed`.
    pub(crate) const ROOT: &str = "m";
    /// Precedes the path of a field that has no term of its own.
    pub(crate) const EXISTS: char = 'e';
    /// A keyword was truncated.
    pub(crate) const LONG_KEYWORD: char = 'k';
    /// Text, headers or fields were omitted.
    pub(crate) const PARTIAL: char = 'p';
}

/// The position of a text's first word. It exceeds the maximum slop, so no phrase spans two values of a field.
const FIRST_POSITION: u32 = 101;

/// The tokenizer that splits at non-alphanumeric characters and lowercases.
const WORDS: &str = "chronik_words";
/// The tokenizer that keeps the whole text as one lowercase token.
const ONE_WORD: &str = "chronik_one_word";
/// The tokenizer that keeps the whole text as one unchanged token.
const RAW: &str = "raw";
/// Longer words and keywords are indexed by their beginning: see [`indexed_word`].
pub(crate) const WORD_BYTES_MAX: usize = 255;
/// The indexed prefix of a long key.
pub(crate) const KEY_BYTES_MAX: usize = 512;

/// The root of the JSON value's fields.
pub(crate) const VALUE_ROOT: &str = "v";
/// The root of the headers.
pub(crate) const HEADERS_ROOT: &str = "h";

/// The column names.
pub(crate) const PARTITION: &str = "partition";
pub(crate) const OFFSET: &str = "offset";
pub(crate) const TIMESTAMP: &str = "timestamp";
pub(crate) const EXACT: &str = "exact";

/// The field handles of an index.
#[derive(Clone, Debug)]
pub(crate) struct IndexFields {
    pub(crate) schema: Schema,
    pub(crate) partition: Field,
    pub(crate) offset: Field,
    pub(crate) timestamp: Field,
    pub(crate) key: Field,
    pub(crate) value: Field,
    pub(crate) parts: Field,
    pub(crate) exact: Field,
    pub(crate) keywords: Field,
    pub(crate) typed: Field,
    pub(crate) text: Field,
}

impl IndexFields {
    /// Creates the fields that every index has.
    pub(crate) fn new() -> Self {
        let mut builder = Schema::builder();
        let indexing = |tokenizer: &str, record| {
            TextFieldIndexing::default().set_tokenizer(tokenizer).set_index_option(record)
        };
        let words = indexing(WORDS, IndexRecordOption::WithFreqsAndPositions);
        let one_word = indexing(ONE_WORD, IndexRecordOption::Basic).set_fieldnorms(false);
        let raw = indexing(RAW, IndexRecordOption::Basic).set_fieldnorms(false);
        let date = DateOptions::default().set_fast().set_precision(DateTimePrecision::Milliseconds);
        let partition = builder.add_u64_field(PARTITION, NumericOptions::default().set_indexed().set_fast());
        let offset = builder.add_i64_field(OFFSET, NumericOptions::default().set_fast());
        let timestamp = builder.add_date_field(TIMESTAMP, date);
        let key = builder.add_text_field("key", TextOptions::default().set_indexing_options(raw.clone()));
        let value =
            builder.add_text_field("value", TextOptions::default().set_indexing_options(words.clone()));
        let parts =
            builder.add_text_field("parts", TextOptions::default().set_indexing_options(words.clone()));
        let json = JsonObjectOptions::default().set_expand_dots_enabled();
        let exact = builder.add_json_field(EXACT, json.clone().set_fast(RAW));
        let keywords = builder.add_json_field("keywords", json.clone().set_indexing_options(one_word));
        let typed = builder.add_json_field("typed", json.clone().set_indexing_options(raw));
        let text = builder.add_json_field("text", json.set_indexing_options(words));
        let schema = builder.build();
        Self { schema, partition, offset, timestamp, key, value, parts, exact, keywords, typed, text }
    }
}

/// Returns the tokenizers, by name.
pub(crate) fn tokenizers() -> TokenizerManager {
    let manager = TokenizerManager::default();
    manager.register(WORDS, WordTokenizer::default());
    manager.register(ONE_WORD, TextAnalyzer::builder(RawTokenizer::default()).filter(LowerCaser).build());
    manager
}

/// Splits a text at non-alphanumeric characters. Returns the position, byte offset and text of each word.
pub(crate) fn split_words(text: &str) -> WordSplitter<'_> {
    WordSplitter { text, at: 0, position: FIRST_POSITION }
}

/// See [`split_words`].
pub(crate) struct WordSplitter<'a> {
    text: &'a str,
    at: usize,
    position: u32,
}

impl<'a> Iterator for WordSplitter<'a> {
    type Item = (u32, usize, &'a str);

    fn next(&mut self) -> Option<Self::Item> {
        let start = self.at + self.text.get(self.at..)?.find(char::is_alphanumeric)?;
        let word = self.text.get(start..)?.split(|letter: char| !letter.is_alphanumeric()).next()?;
        let position = self.position;
        (self.at, self.position) = (start + word.len(), position.saturating_add(1));
        Some((position, start, word))
    }
}

/// Returns the shortest prefix that has at least this many bytes, or else the whole text.
pub(crate) fn prefix_of(text: &str, bytes: usize) -> &str {
    (bytes..text.len()).find_map(|end| text.get(..end)).unwrap_or(text)
}

/// Truncates a lowercase word to just over [`WORD_BYTES_MAX`]. Compared with a word, prefix or bound within that limit,
/// the result behaves like the whole word.
pub(crate) fn indexed_word(word: &str) -> &str {
    prefix_of(word, WORD_BYTES_MAX + 1)
}

/// Passes the words of [`split_words`] to the index, in lowercase.
#[derive(Clone, Default)]
struct WordTokenizer(Token);

struct WordTokens<'a> {
    words: WordSplitter<'a>,
    token: &'a mut Token,
}

impl Tokenizer for WordTokenizer {
    type TokenStream<'a> = WordTokens<'a>;

    fn token_stream<'a>(&'a mut self, text: &'a str) -> WordTokens<'a> {
        self.0.reset();
        WordTokens { words: split_words(text), token: &mut self.0 }
    }
}

impl TokenStream for WordTokens<'_> {
    fn advance(&mut self) -> bool {
        let Some((position, start, word)) = self.words.next() else { return false };
        self.token.position = position as usize;
        (self.token.offset_from, self.token.offset_to) = (start, start + word.len());
        self.token.text.clear();
        self.token.text.push_str(indexed_word(&lowercase(word)));
        true
    }

    fn token(&self) -> &Token {
        self.token
    }

    fn token_mut(&mut self) -> &mut Token {
        self.token
    }
}

/// Lowercases a text as the index does: character by character.
pub(crate) fn lowercase(text: &str) -> Cow<'_, str> {
    if !text.is_ascii() {
        Cow::Owned(text.chars().flat_map(char::to_lowercase).collect())
    } else if text.bytes().any(|byte| byte.is_ascii_uppercase()) {
        Cow::Owned(text.to_ascii_lowercase())
    } else {
        Cow::Borrowed(text)
    }
}

/// Returns the words of a text in lowercase, with their byte ranges.
pub(crate) fn words(text: &str) -> Vec<(String, std::ops::Range<usize>)> {
    split_words(text)
        .map(|(_, start, word)| (lowercase(word).into_owned(), start..start + word.len()))
        .collect()
}

/// Returns every lowercase form of a text that the index may contain. The index lowercases character by character, so
/// an uppercase Greek word gets a different final letter than its lowercase spelling.
pub(crate) fn lower_cases(text: &str) -> Vec<String> {
    let as_indexed = lowercase(text).into_owned();
    let mut forms = vec![as_indexed.replace('ς', "σ"), text.to_lowercase(), as_indexed];
    forms.sort();
    forms.dedup();
    forms
}

/// Converts a key to a term. A non-UTF-8 key is hex-encoded, with a leading zero. Keys with the same indexed prefix
/// share a term, so an exact lookup must compare the records.
pub(crate) fn key_term(key: &[u8]) -> Cow<'_, str> {
    key_text(key, KEY_BYTES_MAX)
}

/// Like [`key_term`], with another limit.
pub(crate) fn key_text(key: &[u8], bytes_max: usize) -> Cow<'_, str> {
    let part = key.get(..bytes_max).unwrap_or(key);
    match std::str::from_utf8(part) {
        Ok(text) => Cow::Borrowed(text),
        // The truncation may split a character.
        Err(error) if part.len() < key.len() && error.error_len().is_none() => {
            String::from_utf8_lossy(part.get(..error.valid_up_to()).unwrap_or_default())
        }
        Err(_) => {
            let mut term = String::with_capacity(1 + part.len() * 2);
            term.push('\0');
            for byte in part {
                for digit in [byte >> 4, byte & 15] {
                    term.push(char::from_digit(u32::from(digit), 16).unwrap_or('0'));
                }
            }
            Cow::Owned(term)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_terms() {
        assert_eq!(key_term(b"order-1"), "order-1");
        assert_eq!(key_term(&[0xff, 0x01]), "\0ff01");
        let long = "é".repeat(KEY_BYTES_MAX);
        assert_eq!(key_term(long.as_bytes()).len(), KEY_BYTES_MAX);
        let odd = format!("x{long}");
        assert_eq!(key_term(odd.as_bytes()).len(), KEY_BYTES_MAX - 1);
    }

    #[test]
    fn texts_are_split() {
        let split: Vec<_> = words("Connection reset, by-peer").into_iter().map(|(word, _)| word).collect();
        assert_eq!(split, ["connection", "reset", "by", "peer"]);
    }

    #[test]
    fn texts_have_lower_cases() {
        assert_eq!(lower_cases("New YORK"), ["new york"]);
        assert_eq!(lower_cases("ΟΔΟΣ"), ["οδος", "οδοσ"]);
        assert_eq!(lower_cases("οδος"), ["οδος", "οδοσ"]);
    }
}
