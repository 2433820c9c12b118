//! The lexer for `.proto` files: words, numbers and quoted strings.

use super::file::Literal;
use super::literal;
use crate::InvalidSchema;

/// The maximum nesting depth of messages, and of option values. Descriptor decoders allow 100 for both together, and
/// this also bounds the stack depth.
pub(super) const DEEPEST: usize = 32;

/// The maximum length of a fully qualified name. Type resolution searches each of its components, and normalized text
/// repeats it at every field.
pub(super) const LONGEST_NAME: usize = 512;

pub(super) struct ProtoLexer<'a> {
    text: &'a str,
    at: usize,
    depth: usize,
}

impl<'a> ProtoLexer<'a> {
    pub(super) fn new(text: &'a str) -> Self {
        ProtoLexer { text: text.strip_prefix('\u{feff}').unwrap_or(text), at: 0, depth: 0 }
    }

    /// Returns the number of bytes read.
    pub(super) fn position(&self) -> usize {
        self.at
    }

    /// Returns an error at the current position.
    pub(super) fn error_here(&self, what: impl std::fmt::Display) -> InvalidSchema {
        let before = self.text.get(..self.at).unwrap_or(self.text);
        let line = before.matches('\n').count() + 1;
        let column = before.rsplit('\n').next().unwrap_or("").chars().count() + 1;
        InvalidSchema(format!("line {line}, column {column}: {what}"))
    }

    /// Enters a recursive construct. Call [`leave`](Self::leave) after parsing it.
    pub(super) fn enter(&mut self) -> Result<(), InvalidSchema> {
        self.depth += 1;
        if self.depth > DEEPEST {
            return Err(self.error_here(format_args!("nesting exceeds {DEEPEST} levels")));
        }
        Ok(())
    }

    pub(super) fn leave(&mut self) {
        self.depth = self.depth.saturating_sub(1);
    }

    fn byte(&self) -> Option<u8> {
        self.text.as_bytes().get(self.at).copied()
    }

    fn rest(&self) -> &'a str {
        self.text.get(self.at..).unwrap_or("")
    }

    /// Skips whitespace and comments.
    fn skip(&mut self) -> Result<(), InvalidSchema> {
        loop {
            let rest = self.rest();
            let trimmed = rest.trim_start_matches([' ', '\t', '\r', '\n', '\u{b}', '\u{c}']);
            self.at += rest.len() - trimmed.len();
            if trimmed.starts_with("//") {
                self.at += trimmed.find('\n').unwrap_or(trimmed.len());
            } else if let Some(comment) = trimmed.strip_prefix("/*") {
                let end = comment.find("*/").ok_or_else(|| self.error_here("unterminated comment"))?;
                self.at += end + 4;
            } else {
                return Ok(());
            }
        }
    }

    /// Returns whether only whitespace and comments remain.
    pub(super) fn is_at_end(&mut self) -> Result<bool, InvalidSchema> {
        self.skip()?;
        Ok(self.rest().is_empty())
    }

    /// Returns the next character without consuming it.
    pub(super) fn peek(&mut self) -> Result<u8, InvalidSchema> {
        self.skip()?;
        self.byte().ok_or_else(|| self.error_here("unexpected end of input"))
    }

    /// Consumes this character if it is next.
    pub(super) fn take(&mut self, expected: u8) -> Result<bool, InvalidSchema> {
        let found = self.peek()? == expected;
        self.at += usize::from(found);
        Ok(found)
    }

    /// Consumes this character, which must be next.
    pub(super) fn expect(&mut self, expected: u8) -> Result<(), InvalidSchema> {
        if self.take(expected)? {
            return Ok(());
        }
        let found = self.rest().chars().next().unwrap_or(' ');
        Err(self.error_here(format_args!("expected '{}', found {found:?}", char::from(expected))))
    }

    /// Reads letters, digits, `_` and `-`, and dots if they are allowed.
    fn letters(&mut self, dots: bool) -> Result<&'a str, InvalidSchema> {
        self.skip()?;
        let rest = self.rest();
        let fits = |c: char| c.is_ascii_alphanumeric() || c == '_' || c == '-' || (dots && c == '.');
        let end = rest.find(|c| !fits(c)).unwrap_or(rest.len());
        let (word, after) = rest.split_at(end);
        if word.is_empty() {
            let found = after.chars().next().map_or("end of input".to_owned(), |c| format!("{c:?}"));
            return Err(self.error_here(format_args!("expected an identifier, found {found}")));
        }
        self.at += end;
        Ok(word)
    }

    /// Reads a word, which may contain dots.
    pub(super) fn word(&mut self) -> Result<&'a str, InvalidSchema> {
        self.letters(true)
    }

    /// Reads a name without dots.
    pub(super) fn name(&mut self) -> Result<String, InvalidSchema> {
        let word = self.word()?;
        self.check_name(word)?;
        Ok(word.to_owned())
    }

    /// Checks that a name is a valid identifier for generated code.
    pub(super) fn check_name(&self, word: &str) -> Result<(), InvalidSchema> {
        let starts = word.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_');
        if starts && word.bytes().all(|c| c.is_ascii_alphanumeric() || c == b'_') {
            return Ok(());
        }
        Err(self.error_here(format_args!(
            "invalid name '{word}': expected letters, digits and '_', not starting with a digit"
        )))
    }

    /// Reads a dotted name.
    pub(super) fn full_name(&mut self) -> Result<String, InvalidSchema> {
        let first = self.word()?;
        self.full_name_after(first)
    }

    /// Reads the dotted name that starts with this word. It may have a leading dot.
    pub(super) fn full_name_after(&mut self, first: &str) -> Result<String, InvalidSchema> {
        let mut name = first.to_owned();
        while self.take(b'.')? {
            name.push('.');
            name.push_str(self.word()?);
        }
        self.check_length(name.len())?;
        name.strip_prefix('.').unwrap_or(&name).split('.').try_for_each(|part| self.check_name(part))?;
        Ok(name)
    }

    /// Checks the length of a fully qualified name.
    pub(super) fn check_length(&self, length: usize) -> Result<(), InvalidSchema> {
        if length <= LONGEST_NAME {
            return Ok(());
        }
        Err(self.error_here(format_args!("the fully qualified name exceeds {LONGEST_NAME} characters")))
    }

    /// Reads an option name: `name`, `(name)`, `[name]` or `[type/url]`. Returns the bare name and the opening bracket,
    /// if any.
    pub(super) fn option_name(&mut self, dots: bool) -> Result<(String, Option<u8>), InvalidSchema> {
        let close = match self.peek()? {
            b'(' => b')',
            b'[' => b']',
            _ => return Ok((self.letters(dots)?.to_owned(), None)),
        };
        let open = self.byte();
        self.at += 1;
        let mut name = self.word()?.to_owned();
        while close == b']' && self.take(b'/')? {
            name.push('/');
            name.push_str(self.word()?);
        }
        self.expect(close)?;
        Ok((name, open))
    }

    /// Consumes this keyword if it is next. Unlike a [word](Self::word), it ends before a minus sign.
    pub(super) fn take_keyword(&mut self, keyword: &str) -> Result<bool, InvalidSchema> {
        self.skip()?;
        let after = self.rest().strip_prefix(keyword);
        let found =
            after.is_some_and(|after| !after.starts_with(|c: char| c.is_ascii_alphanumeric() || c == '_'));
        self.at += if found { keyword.len() } else { 0 };
        Ok(found)
    }

    /// Reads a number or an identifier, with its sign. A plus sign is dropped.
    pub(super) fn signed_word(&mut self) -> Result<String, InvalidSchema> {
        let sign = if !self.take(b'+')? && self.take(b'-')? { "-" } else { "" };
        let word = self.word()?;
        let mut text = format!("{sign}{word}");
        let is_number = word.starts_with(|c: char| c.is_ascii_digit() || c == '.');
        if is_number && word.ends_with(['e', 'E']) && self.byte() == Some(b'+') {
            self.at += 1;
            text.push('+');
            text.push_str(self.word()?);
        }
        Ok(text)
    }

    /// Reads a 32-bit integer.
    pub(super) fn number(&mut self) -> Result<i32, InvalidSchema> {
        let word = self.signed_word()?;
        let number = literal::integer(&word).and_then(|number| i32::try_from(number).ok());
        number.ok_or_else(|| self.error_here(format_args!("expected an integer, found '{word}'")))
    }

    /// Reads a quoted string that must be text.
    pub(super) fn quoted(&mut self) -> Result<String, InvalidSchema> {
        match self.string()? {
            Literal::Text(text) => Ok(text),
            _ => Err(self.error_here("the escape sequences of this string are not valid UTF-8")),
        }
    }

    /// Reads a quoted string, whose escape sequences may form any bytes. Adjacent strings are concatenated.
    pub(super) fn string(&mut self) -> Result<Literal, InvalidSchema> {
        let mut bytes = Vec::new();
        loop {
            let quote = self.peek()?;
            if !matches!(quote, b'"' | b'\'') {
                return Err(self.error_here("expected a quoted string"));
            }
            self.at += 1;
            self.until(char::from(quote), &mut bytes)?;
            self.skip()?;
            if !matches!(self.byte(), Some(b'"' | b'\'')) {
                return Ok(
                    String::from_utf8(bytes).map_or_else(|e| Literal::Bytes(e.into_bytes()), Literal::Text)
                );
            }
        }
    }

    fn until(&mut self, quote: char, bytes: &mut Vec<u8>) -> Result<(), InvalidSchema> {
        loop {
            let rest = self.rest();
            let end = rest.find([quote, '\\']).ok_or_else(|| self.error_here("unterminated string"))?;
            bytes.extend_from_slice(rest.as_bytes().get(..end).unwrap_or_default());
            self.at += end + 1;
            if rest.as_bytes().get(end) != Some(&b'\\') {
                return Ok(());
            }
            let length = literal::unescape(self.rest(), bytes);
            self.at += length.ok_or_else(|| self.error_here("incomplete or invalid escape sequence"))?;
        }
    }
}
