//! The query language, with Lucene's syntax: `level:error AND user.id:42`.
//!
//! ```text
//! query   = or
//! or      = and (("OR" | "||") and)*
//! and     = (clause (("AND" | "&&")? clause)*            the default operator is AND
//! clause  = ("NOT" | "!" | "-" | "+")? primary ("^" number)?
//! primary = "(" query ")" | field ":" value | value
//! value   = word | pattern | word"~"n? | "phrase" ("~"n)? | range | compare word | "(" query ")" | "*"
//! pattern = a word with one or more "*"
//! compare = ">" | ">=" | "<" | "<="
//! range   = ("[" | "{") bound "TO" bound ("]" | "}")
//! ```
//! A backslash escapes the next character.
//!
//! Elasticsearch clients use the same syntax with Lucene's rules ([`Lucene`]), where the default operator is OR.

use std::ops::{Bound, Range};

use super::ast::{Ast, Clauses};
use super::target::QueryTarget;

/// The maximum query size.
pub const QUERY_BYTES_MAX: usize = 16 << 10;
/// The maximum nesting depth of parentheses.
const DEPTH_MAX: usize = 32;
/// The maximum number of words, phrases and ranges in one query.
const CLAUSES_MAX: usize = 256;

/// A syntax error in a query.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("at character {position} of the query: expected {expected}, found {found}")]
pub struct ParseError {
    /// The position, in characters from 0.
    pub position: usize,
    /// The expected input.
    pub expected: String,
    /// The actual input.
    pub found: String,
    /// How to correct the query.
    pub hint: &'static str,
}

/// The remedies for syntax errors.
const AS_TEXT: &str = r#"to search for text with special characters, put it in double quotes, as in "a (b)""#;
const VALUE: &str = r#"write a value after each colon and operator, as in status:shipped AND price:>50; put text with special characters in double quotes"#;
const RANGE: &str =
    "write a range as price:[10 TO 20], price:{10 TO *} or price:>10, or put the text in double quotes";
const PARENTHESES: &str = r#"close each "(" with ")", or put the text in double quotes"#;
const QUOTES: &str = r#"close the phrase with ", or write \" for a literal double quote"#;
const PREFIX: &str = r"write wildcards as ship*, status:*ship* or *two\ words*, or \* for a literal asterisk";
const COLON: &str = r"field names have no wildcards; write \: for a literal colon, as in *http\://host*";
const SHORTER: &str = "split the query into smaller ones";

impl ParseError {
    fn hint(self, hint: &'static str) -> Self {
        Self { hint, ..self }
    }
}

/// Lucene's rules, where they differ from ours.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Lucene {
    /// Whether the default operator is AND.
    pub(crate) all: bool,
}

/// Parses a query. An empty query matches every record.
///
/// # Errors
/// The position of the first error, and what was expected there.
pub fn parse(text: &str) -> Result<Ast, ParseError> {
    read(text, None).map(|(ast, _)| ast.with_unspaced_text())
}

/// Rewrites a query to find its words within longer ones too: `*Timeout*` for `Timeout`. Returns `None` if that cannot
/// find more.
pub fn with_wildcards(query: &str) -> Option<String> {
    let (_, words) = read(query, None).ok().filter(|(_, words)| !words.is_empty())?;
    let mut chars: Vec<char> = query.chars().collect();
    for (span, mut pattern) in words.into_iter().rev() {
        // Quotes need no spaces around them, but a pattern does.
        let before = span.start.checked_sub(1).and_then(|at| chars.get(at));
        if before.is_some_and(|before| !before.is_whitespace() && !"(:+".contains(*before)) {
            pattern.insert(0, ' ');
        }
        if chars.get(span.end).is_some_and(|after| !after.is_whitespace() && !")^".contains(*after)) {
            pattern.push(' ');
        }
        chars.splice(span, pattern.chars());
    }
    Some(String::from_iter(chars)).filter(|rewritten| parse(rewritten).is_ok())
}

/// Returns the pattern that finds this text within any other.
fn pattern_around(text: &str) -> String {
    let escaped = text.chars().flat_map(|letter| {
        let is_special = letter.is_whitespace() || r#"\*:()"[]{}^~|&"#.contains(letter);
        is_special.then_some('\\').into_iter().chain([letter])
    });
    format!("*{}*", String::from_iter(escaped))
}

/// Parses a query by Lucene's rules. An empty query matches no record.
///
/// # Errors
/// As for [`parse`]. Regular expressions and single-character wildcards are also rejected.
pub(crate) fn parse_lucene(text: &str, lucene: Lucene) -> Result<Ast, ParseError> {
    read(text, Some(lucene)).map(|(ast, _)| ast)
}

/// The position of each [whole word](Ast::whole_word) that is not excluded, and the pattern to replace it with.
type WholeWords = Vec<(Range<usize>, String)>;

fn read(text: &str, lucene: Option<Lucene>) -> Result<(Ast, WholeWords), ParseError> {
    if text.len() > QUERY_BYTES_MAX {
        return Err(ParseError {
            position: 0,
            expected: format!("a query of at most {QUERY_BYTES_MAX} bytes"),
            found: format!("{} bytes", text.len()),
            hint: SHORTER,
        });
    }
    let mut parser = QueryStringParser {
        chars: text.chars().collect(),
        at: 0,
        clauses: 0,
        lucene,
        whole_words: Vec::new(),
    };
    parser.skip_space();
    if parser.peek().is_none() {
        return Ok((if lucene.is_some() { Ast::Nothing } else { Ast::All }, Vec::new()));
    }
    let ast = parser.either(&QueryTarget::Any, 0)?;
    match parser.peek() {
        None => Ok((ast, parser.whole_words)),
        Some(_) => Err(parser.expected("AND, OR, or the end")),
    }
}

struct QueryStringParser {
    chars: Vec<char>,
    at: usize,
    clauses: usize,
    lucene: Option<Lucene>,
    whole_words: WholeWords,
}

/// How a clause counts under Lucene's rules.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Occur {
    Must,
    Should,
    MustNot,
}

/// A word as it was written.
struct QueryWord {
    /// The text before each unescaped `*`.
    starred: Vec<String>,
    /// The rest.
    text: String,
    /// Whether the word contains an escape, and so cannot be an operator.
    escaped: bool,
}

impl QueryStringParser {
    fn peek(&self) -> Option<char> {
        self.chars.get(self.at).copied()
    }

    fn second(&self) -> Option<char> {
        self.chars.get(self.at + 1).copied()
    }

    fn skip_space(&mut self) {
        while self.peek().is_some_and(char::is_whitespace) {
            self.at += 1;
        }
    }

    fn eat(&mut self, expected: char) -> bool {
        let is = self.peek() == Some(expected);
        self.at += usize::from(is);
        is
    }

    /// Consumes an operator, written as a separate word or as two symbols.
    fn eat_operator(&mut self, word: &str, sign: &str) -> bool {
        for (text, is_word) in [(word, true), (sign, false)] {
            let length = text.chars().count();
            let there = self
                .chars
                .get(self.at..self.at + length)
                .is_some_and(|at| at.iter().copied().eq(text.chars()));
            let next = self.chars.get(self.at + length);
            let ends = !is_word || next.is_none_or(|next| next.is_whitespace() || *next == '(');
            if there && ends {
                self.at += length;
                self.skip_space();
                return true;
            }
        }
        false
    }

    fn expected(&self, expected: &str) -> ParseError {
        self.expected_at(self.at, expected)
    }

    fn expected_at(&self, position: usize, expected: &str) -> ParseError {
        let found = match self.chars.get(position) {
            Some(found) => format!("{found:?}"),
            None => "the end".to_owned(),
        };
        ParseError { position, expected: expected.to_owned(), found, hint: AS_TEXT }
    }

    /// Parses by Lucene's rules. Each operator applies to its two adjacent clauses, without precedence: in `a OR b AND
    /// c`, `b` and `c` are required.
    fn classic(&mut self, target: &QueryTarget, depth: usize, all: bool) -> Result<Ast, ParseError> {
        let mut parts: Vec<(Occur, Ast)> = Vec::new();
        let (mut after_and, mut after_or) = (false, false);
        loop {
            let must_not = self.eat_operator("NOT", "!") || self.eat_sign('-');
            let must = !must_not && self.eat_sign('+');
            let ast = self.boosted(target, depth)?;
            if let Some(last) = parts.last_mut().filter(|last| last.0 != Occur::MustNot) {
                if after_and {
                    last.0 = Occur::Must;
                } else if after_or && all {
                    last.0 = Occur::Should;
                }
            }
            let is_needed = if all { !after_or } else { must || after_and };
            parts.push(match (must_not, is_needed) {
                (true, _) => (Occur::MustNot, ast),
                (false, true) => (Occur::Must, ast),
                (false, false) => (Occur::Should, ast),
            });
            after_and = self.eat_operator("AND", "&&");
            after_or = !after_and && self.eat_operator("OR", "||");
            if !after_and && !after_or && matches!(self.peek(), None | Some(')')) {
                break;
            }
        }
        if let [(Occur::Must | Occur::Should, _)] = parts.as_slice()
            && let Some((_, only)) = parts.pop()
        {
            return Ok(only);
        }
        let mut clauses = Clauses::default();
        for (occur, ast) in parts {
            match occur {
                Occur::Must => clauses.must.push(ast),
                Occur::Should => clauses.should.push(ast),
                Occur::MustNot => clauses.must_not.push(ast),
            }
        }
        Ok(Ast::Bool(clauses))
    }

    fn either(&mut self, target: &QueryTarget, depth: usize) -> Result<Ast, ParseError> {
        if let Some(Lucene { all }) = self.lucene {
            return self.classic(target, depth, all);
        }
        let mut any = vec![self.both(target, depth)?];
        while self.eat_operator("OR", "||") {
            any.push(self.both(target, depth)?);
        }
        Ok(if any.len() == 1 { any.swap_remove(0) } else { Ast::any_of(any) })
    }

    fn both(&mut self, target: &QueryTarget, depth: usize) -> Result<Ast, ParseError> {
        let mut clauses = Clauses::default();
        loop {
            let must_not = self.eat_operator("NOT", "!") || self.eat_sign('-');
            if !must_not {
                self.eat_sign('+');
            }
            let earlier_words = self.whole_words.len();
            let ast = self.boosted(target, depth)?;
            if must_not {
                self.whole_words.truncate(earlier_words);
                clauses.must_not.push(ast)
            } else {
                clauses.must.push(ast)
            }
            if self.eat_operator("AND", "&&") {
                continue;
            }
            let ends = match self.peek() {
                None | Some(')') => true,
                Some('|') => self.second() == Some('|'),
                Some('O') => self.is_or(),
                Some(_) => false,
            };
            if ends {
                break;
            }
        }
        Ok(match (clauses.must.len(), clauses.must_not.len()) {
            (1, 0) => clauses.must.swap_remove(0),
            _ => Ast::Bool(clauses),
        })
    }

    fn is_or(&mut self) -> bool {
        let at = self.at;
        let is = self.eat_operator("OR", "||");
        self.at = at;
        is
    }

    fn eat_sign(&mut self, sign: char) -> bool {
        let is = self.peek() == Some(sign) && self.second().is_some_and(|next| !next.is_whitespace());
        self.at += usize::from(is);
        is
    }

    fn boosted(&mut self, target: &QueryTarget, depth: usize) -> Result<Ast, ParseError> {
        let mut ast = self.primary(target, depth)?;
        if self.eat('^') {
            let start = self.at;
            let number: f32 = self.number_text().parse().unwrap_or(0.0);
            if !(number > 0.0 && number <= 1000.0) {
                return Err(self.expected_at(start, "a positive number, up to 1000"));
            }
            ast = Ast::Boost(Box::new(ast), number);
        }
        self.skip_space();
        Ok(ast)
    }

    fn primary(&mut self, target: &QueryTarget, depth: usize) -> Result<Ast, ParseError> {
        if depth >= DEPTH_MAX {
            return Err(self.expected(&format!("at most {DEPTH_MAX} levels of parentheses")).hint(SHORTER));
        }
        if self.peek() == Some('(') {
            return self.parenthesised(target, depth);
        }
        if *target == QueryTarget::Any && self.peek() != Some('"') {
            let start = self.at;
            if let Some(word) = self.word(true)?
                && self.peek() == Some(':')
            {
                if word.starred == [""] && word.text.is_empty() {
                    self.at += 1;
                    return self.value(&QueryTarget::Any, depth);
                }
                if !word.starred.is_empty() {
                    return Err(self.expected_at(start, "a full field name before \":\"").hint(COLON));
                }
                self.at += 1;
                self.skip_space();
                if self.lucene.is_some() && word.text == "_exists_" {
                    let start = self.at;
                    let name =
                        self.word(false)?.filter(|name| name.starred.is_empty() && !name.text.is_empty());
                    let name = name.ok_or_else(|| self.expected_at(start, "a full field name"))?;
                    return Ok(Ast::Exists(QueryTarget::of(&name.text)));
                }
                let target = QueryTarget::of(&word.text);
                return if self.peek() == Some('(') {
                    self.parenthesised(&target, depth)
                } else {
                    self.value(&target, depth)
                };
            }
            self.at = start;
        }
        self.value(target, depth)
    }

    fn parenthesised(&mut self, target: &QueryTarget, depth: usize) -> Result<Ast, ParseError> {
        self.at += 1;
        self.skip_space();
        let ast = self.either(target, depth + 1)?;
        if !self.eat(')') {
            return Err(self.expected("\")\"").hint(PARENTHESES));
        }
        Ok(ast)
    }

    fn value(&mut self, target: &QueryTarget, _depth: usize) -> Result<Ast, ParseError> {
        self.clauses += 1;
        if self.clauses > CLAUSES_MAX {
            return Err(self
                .expected(&format!("at most {CLAUSES_MAX} words, phrases and ranges"))
                .hint(SHORTER));
        }
        match self.peek() {
            Some('/') if self.lucene.is_some() => Err(self.expected(
                "a value (regular expressions are not supported; write \"\\/\" for a literal slash)",
            )),
            Some('"') => self.phrase(target),
            Some('[' | '{') => self.range(target),
            Some('>' | '<') => self.comparison(target),
            _ => self.plain(target),
        }
    }

    fn plain(&mut self, target: &QueryTarget) -> Result<Ast, ParseError> {
        let start = self.at;
        let word = self.word(*target == QueryTarget::Any)?;
        let Some(word) = word else {
            return Err(self.expected("a word, a \"phrase\", a range, or \"(\"").hint(VALUE));
        };
        let operator = matches!(word.text.as_str(), "AND" | "OR" | "NOT" | "TO");
        if operator && !word.escaped && word.starred.is_empty() {
            return Err(self
                .expected_at(
                    start,
                    &format!("a word, a \"phrase\", a range, or \"(\" instead of {}", word.text),
                )
                .hint(VALUE));
        }
        if self.eat('~') {
            let start = self.at;
            let distance = match self.number_text().as_str() {
                "" => {
                    if word.text.chars().count() > 5 {
                        2
                    } else {
                        1
                    }
                }
                "0" => return Ok(Ast::Word(target.clone(), word.text)),
                "1" => 1,
                "2" => 2,
                _ => return Err(self.expected_at(start, "an edit distance of 0, 1 or 2")),
            };
            return Ok(Ast::Fuzzy(target.clone(), word.text, distance));
        }
        let ast = Ast::wildcard(target.clone(), word.starred.into_iter().chain([word.text]).collect());
        if let Some(text) = ast.whole_word() {
            self.whole_words.push((start..self.at, pattern_around(text)));
        }
        Ok(ast)
    }

    fn phrase(&mut self, target: &QueryTarget) -> Result<Ast, ParseError> {
        let opening = self.at;
        let text = self.quoted()?;
        let slop = if self.eat('~') {
            let start = self.at;
            let number = self.number_text().parse().ok().filter(|number| *number <= 100);
            number.ok_or_else(|| self.expected_at(start, "a number of words, up to 100"))?
        } else {
            0
        };
        let ast = Ast::Phrase(target.clone(), text, slop);
        // In `"*two words*"`, the asterisks are meant as wildcards.
        if let Some(text) =
            ast.whole_word().map(|text| text.trim_matches(['*', ' '])).filter(|text| !text.is_empty())
        {
            self.whole_words.push((opening..self.at, pattern_around(text)));
        }
        Ok(ast)
    }

    fn quoted(&mut self) -> Result<String, ParseError> {
        self.at += 1;
        let mut text = String::new();
        loop {
            match self.peek() {
                None => return Err(self.expected("\" at the end of the phrase").hint(QUOTES)),
                Some('"') => {
                    self.at += 1;
                    return Ok(text);
                }
                Some('\\') if self.second().is_some() => {
                    text.extend(self.second());
                    self.at += 2;
                }
                Some(other) => {
                    text.push(other);
                    self.at += 1;
                }
            }
        }
    }

    fn range(&mut self, target: &QueryTarget) -> Result<Ast, ParseError> {
        if *target == QueryTarget::Any {
            return Err(self.expected("FIELD: before a range").hint(RANGE));
        }
        let inclusive = self.peek() == Some('[');
        self.at += 1;
        let from = self.bound()?;
        if !self.eat_operator("TO", "TO") {
            return Err(self.expected("TO").hint(RANGE));
        }
        let to = self.bound()?;
        let to_inclusive = match self.peek() {
            Some(']') => true,
            Some('}') => false,
            _ => return Err(self.expected("\"]\" or \"}\"").hint(RANGE)),
        };
        self.at += 1;
        let bound = |text: Option<String>, inclusive| match (text, inclusive) {
            (None, _) => Bound::Unbounded,
            (Some(text), true) => Bound::Included(text),
            (Some(text), false) => Bound::Excluded(text),
        };
        Ok(Ast::Range(target.clone(), bound(from, inclusive), bound(to, to_inclusive)))
    }

    /// Parses one bound of a range; `None` for `*`.
    fn bound(&mut self) -> Result<Option<String>, ParseError> {
        self.skip_space();
        let bound = if self.peek() == Some('"') {
            Some(self.quoted()?)
        } else {
            let (mut text, mut escaped) = (String::new(), false);
            while let Some(mut next) =
                self.peek().filter(|next| !next.is_whitespace() && !"[]{}\"".contains(*next))
            {
                if next == '\\' {
                    self.at += 1;
                    next = self.peek().ok_or_else(|| self.expected("a character after \"\\\""))?;
                    escaped = true;
                }
                text.push(next);
                self.at += 1;
            }
            match text.as_str() {
                "" => return Err(self.expected("a value or *").hint(RANGE)),
                "*" if !escaped => None,
                _ => Some(text),
            }
        };
        self.skip_space();
        Ok(bound)
    }

    fn comparison(&mut self, target: &QueryTarget) -> Result<Ast, ParseError> {
        if *target == QueryTarget::Any {
            return Err(self.expected("FIELD: before a comparison").hint(RANGE));
        }
        let greater = self.eat('>');
        if !greater {
            self.at += 1;
        }
        let inclusive = self.eat('=');
        self.skip_space();
        let value = if self.peek() == Some('"') {
            self.quoted()?
        } else {
            let start = self.at;
            let word = self.word(false)?.filter(|word| word.starred.is_empty() && !word.text.is_empty());
            word.ok_or_else(|| self.expected_at(start, "a value").hint(RANGE))?.text
        };
        let bound = if inclusive { Bound::Included(value) } else { Bound::Excluded(value) };
        let (from, to) = if greater { (bound, Bound::Unbounded) } else { (Bound::Unbounded, bound) };
        Ok(Ast::Range(target.clone(), from, to))
    }

    /// Parses the word at this position. With `is_name`, a colon ends it.
    fn word(&mut self, is_name: bool) -> Result<Option<QueryWord>, ParseError> {
        let mut word = QueryWord { text: String::new(), starred: Vec::new(), escaped: false };
        let start = self.at;
        while let Some(next) = self.peek() {
            match next {
                '\\' => {
                    let Some(second) = self.second() else {
                        self.at += 1;
                        return Err(self.expected("a character after \"\\\""));
                    };
                    word.text.push(second);
                    word.escaped = true;
                    self.at += 2;
                    continue;
                }
                '*' => word.starred.push(std::mem::take(&mut word.text)),
                '?' if self.lucene.is_some() => {
                    return Err(self.expected(
                        "a literal character (single-character wildcards are not supported; write \
                         \"\\?\" to escape one)",
                    ));
                }
                ':' if is_name => break,
                '(' | ')' | '"' | '[' | ']' | '{' | '}' | '^' | '~' => break,
                '|' if self.second() == Some('|') => break,
                '&' if self.second() == Some('&') => break,
                space if space.is_whitespace() => break,
                other => word.text.push(other),
            }
            self.at += 1;
        }
        if !word.starred.is_empty() && self.peek().is_some_and(|next| "(\"[]{}~".contains(next)) {
            return Err(self.expected("the end of the word with wildcards").hint(PREFIX));
        }
        Ok((self.at > start).then_some(word))
    }

    fn number_text(&mut self) -> String {
        let mut text = String::new();
        while let Some(next) = self.peek().filter(|next| next.is_ascii_digit() || *next == '.') {
            text.push(next);
            self.at += 1;
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use chronik_base::Random;

    use super::*;

    fn json(name: &str) -> QueryTarget {
        QueryTarget::Json(name.to_owned())
    }

    fn word(name: &str, text: &str) -> Ast {
        Ast::Word(json(name), text.to_owned())
    }

    fn any(text: &str) -> Ast {
        Ast::Word(QueryTarget::Any, text.to_owned())
    }

    #[test]
    fn queries_are_parsed() {
        let text = |text: &str| text.to_owned();
        let cases = [
            ("", Ast::All),
            ("*", Ast::All),
            ("*:*", Ast::All),
            ("error", any("error")),
            ("level:error AND user.id:42", Ast::all_of(vec![word("level", "error"), word("user.id", "42")])),
            ("level:error user.id:42", Ast::all_of(vec![word("level", "error"), word("user.id", "42")])),
            ("a OR b", Ast::any_of(vec![any("a"), any("b")])),
            ("a || b c", Ast::any_of(vec![any("a"), Ast::all_of(vec![any("b"), any("c")])])),
            (
                "a -b",
                Ast::Bool(Clauses { must: vec![any("a")], must_not: vec![any("b")], ..Clauses::default() }),
            ),
            ("NOT a", Ast::Bool(Clauses { must_not: vec![any("a")], ..Clauses::default() })),
            ("level:(a OR b)", Ast::any_of(vec![word("level", "a"), word("level", "b")])),
            ("msg:\"a \\\"b\\\"\"~2", Ast::Phrase(json("msg"), text("a \"b\""), 2)),
            ("key:ord*", Ast::Prefix(QueryTarget::Key, text("ord"))),
            ("name:smith~", Ast::Fuzzy(json("name"), text("smith"), 1)),
            ("headers.trace:abc", Ast::Word(QueryTarget::Header(text("trace")), text("abc"))),
            ("n:>=10", Ast::Range(json("n"), Bound::Included(text("10")), Bound::Unbounded)),
            ("n:{1 TO 5]", Ast::Range(json("n"), Bound::Excluded(text("1")), Bound::Included(text("5")))),
            (
                "at:[2026\\-11\\-25T12\\:00 TO \\*]",
                Ast::Range(json("at"), Bound::Included(text("2026-11-25T12:00")), Bound::Included(text("*"))),
            ),
            (
                "timestamp:[2026-01-01T00:00:00Z TO *]",
                Ast::Range(
                    QueryTarget::Timestamp,
                    Bound::Included(text("2026-01-01T00:00:00Z")),
                    Bound::Unbounded,
                ),
            ),
            ("user:*", Ast::Exists(json("user"))),
            ("a^2", Ast::Boost(Box::new(any("a")), 2.0)),
            ("value.key:x", word("key", "x")),
            ("url:http\\://x", word("url", "http://x")),
            ("ts:12:30", word("ts", "12:30")),
            ("ORDER", any("ORDER")),
            ("city.keyword:Bern", word("city", "Bern")),
        ];
        for (query, expected) in cases {
            assert_eq!(parse(query), Ok(expected), "{query}");
        }
    }

    #[test]
    fn errors_have_a_position_and_an_expectation() {
        let cases = [
            ("level:", 6, "a word"),
            ("(a", 2, "\")\""),
            ("a)", 1, "the end"),
            ("\"a", 2, "\""),
            ("n:[1 5]", 5, "TO"),
            ("n:[1 TO 5", 9, "\"]\""),
            ("a AND", 5, "a word"),
            ("AND a", 0, "instead of AND"),
            ("a^x", 2, "number"),
            ("a~7", 2, "0, 1 or 2"),
            ("[1 TO 2]", 0, "FIELD:"),
            ("a*b~", 3, "wildcards"),
            ("us*:a", 0, "full field name"),
        ];
        for (query, position, expected) in cases {
            let error = parse(query).unwrap_err();
            assert_eq!(error.position, position, "{query}: {error}");
            assert!(error.expected.contains(expected), "{query}: {error}");
        }
        for (query, hint) in
            [("level:", VALUE), ("(a", PARENTHESES), ("\"a", QUOTES), ("n:[1 5]", RANGE), ("*\"a\"*", PREFIX)]
        {
            assert_eq!(parse(query).unwrap_err().hint, hint, "{query}");
        }
        assert!(parse(&"(".repeat(10_000)).unwrap_err().expected.contains("levels"));
        assert!(parse(&"a ".repeat(5_000)).unwrap_err().expected.contains("words"));
    }

    #[test]
    fn lucene_has_rules_of_its_own() {
        let bool = |must: &[&str], should: &[&str], must_not: &[&str]| {
            let words = |words: &[&str]| words.iter().map(|word| any(word)).collect();
            Ast::Bool(Clauses {
                must: words(must),
                should: words(should),
                must_not: words(must_not),
                minimum: None,
            })
        };
        let cases = [
            ("a b", false, bool(&[], &["a", "b"], &[])),
            ("a b", true, bool(&["a", "b"], &[], &[])),
            ("a OR b", true, bool(&[], &["a", "b"], &[])),
            ("a AND b", false, bool(&["a", "b"], &[], &[])),
            ("a OR b AND c", false, bool(&["b", "c"], &["a"], &[])),
            ("+a b -c", false, bool(&["a"], &["b"], &["c"])),
            ("a && !b", false, bool(&["a"], &[], &["b"])),
            ("NOT a", false, bool(&[], &[], &["a"])),
            ("(a)", false, any("a")),
            ("_exists_:user.id", false, Ast::Exists(json("user.id"))),
            ("x:(a b)", false, Ast::any_of(vec![word("x", "a"), word("x", "b")])),
            ("path:\\/api", false, word("path", "/api")),
            (" \u{3000} ", false, Ast::Nothing),
        ];
        for (query, all, expected) in cases {
            assert_eq!(parse_lucene(query, Lucene { all }), Ok(expected), "{query}");
        }
        for query in ["/a.*/", "x:/a/", "te?t", "us*:a", "_exists_:a*", "a AND"] {
            assert!(parse_lucene(query, Lucene { all: false }).is_err(), "{query}");
        }
    }

    /// Random query fragments and random strings must each parse or be rejected.
    #[test]
    fn arbitrary_text_is_parsed_or_rejected() {
        let pieces = [
            "a",
            "b:",
            "c.d:",
            ":",
            "\"",
            "(",
            ")",
            "[",
            "]",
            "{",
            "}",
            "~",
            "^",
            "*",
            "<",
            ">",
            "=",
            "|",
            "||",
            "&&",
            "!",
            "+",
            "-",
            "\\",
            " ",
            " TO ",
            " AND ",
            " OR ",
            "NOT ",
            "1",
            "2.5",
            "é",
            "\u{1f600}",
            "\0",
            "now-1h",
        ];
        let mut random = Random::new(1);
        for _ in 0..20_000 {
            let mut text = String::new();
            for _ in 0..random.below(16) {
                text.push_str(random.pick(&pieces));
            }
            for read in [parse(&text), parse_lucene(&text, Lucene { all: random.one_in(2) })] {
                if let Err(error) = read {
                    assert!(error.position <= text.chars().count(), "{text:?}: {error}");
                }
            }
        }
    }
}
