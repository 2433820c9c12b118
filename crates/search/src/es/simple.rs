//! The `simple_query_string` syntax, in which every input is valid: `+` for AND, `|` for OR, `-` for NOT, `"…"`, `(…)`,
//! `word*`, `word~1`.

use crate::query::{Ast, Clauses, QueryTarget};

/// The maximum query size.
const BYTES_MAX: usize = 16 << 10;
/// The maximum nesting depth of parentheses.
const DEPTH_MAX: usize = 32;
/// The maximum number of words and phrases.
const WORDS_MAX: usize = 256;

/// Parses a query. The default operator is OR, or AND with `all`.
///
/// # Errors
/// The query is too long or too deeply nested.
pub(crate) fn parse(text: &str, all: bool) -> Result<Ast, String> {
    if text.len() > BYTES_MAX {
        return Err(format!("{} bytes exceed the limit of {BYTES_MAX}", text.len()));
    }
    let mut parser = SimpleParser { chars: text.chars().collect(), at: 0, all, words: 0 };
    let found = parser.sequence(0)?;
    if parser.words > WORDS_MAX {
        return Err(format!("{} words exceed the limit of {WORDS_MAX}", parser.words));
    }
    Ok(found.unwrap_or(Ast::Nothing))
}

struct SimpleParser {
    chars: Vec<char>,
    at: usize,
    all: bool,
    words: usize,
}

impl SimpleParser {
    fn peek(&self) -> Option<char> {
        self.chars.get(self.at).copied()
    }

    fn eat(&mut self, expected: char) -> bool {
        let is = self.peek() == Some(expected);
        self.at += usize::from(is);
        is
    }

    /// Parses up to the end or the closing parenthesis. Operators apply from left to right.
    fn sequence(&mut self, depth: usize) -> Result<Option<Ast>, String> {
        if depth > DEPTH_MAX {
            return Err(format!("parentheses are nested deeper than {DEPTH_MAX} levels"));
        }
        // The parts so far, and whether all of them are required.
        let (mut found, mut together): (Option<Vec<Ast>>, bool) = (None, self.all);
        let (mut operator, mut is_not) = (None, false);
        while let Some(next) = self.peek() {
            let one = match next {
                ')' => {
                    // An unmatched closing parenthesis is ignored.
                    if depth > 0 {
                        break;
                    }
                    self.at += 1;
                    None
                }
                '+' | '|' => {
                    self.at += 1;
                    operator = Some(next == '+');
                    None
                }
                '-' => {
                    self.at += 1;
                    is_not = !is_not;
                    continue;
                }
                '(' => {
                    self.at += 1;
                    let inner = self.sequence(depth + 1)?;
                    self.eat(')');
                    inner
                }
                '"' => self.phrase(),
                space if space.is_whitespace() => {
                    self.at += 1;
                    None
                }
                _ => self.word(),
            };
            let Some(mut one) = one else { continue };
            if std::mem::take(&mut is_not) {
                one = Ast::Bool(Clauses { must_not: vec![one], ..Clauses::default() });
            }
            let both = operator.take().unwrap_or(self.all);
            found = Some(match found.take() {
                None => vec![one],
                Some(mut parts) if parts.len() == 1 || both == together => {
                    parts.push(one);
                    parts
                }
                Some(parts) => vec![joined(parts, together), one],
            });
            together = both;
        }
        Ok(found.map(|parts| joined(parts, together)))
    }

    fn phrase(&mut self) -> Option<Ast> {
        self.at += 1;
        let mut text = String::new();
        while let Some(next) = self.peek().filter(|next| *next != '"') {
            self.at += 1;
            text.extend(if next == '\\' { self.escaped() } else { Some(next) });
        }
        self.eat('"');
        let slop = self.letters().unwrap_or(0).min(100);
        self.words += 1;
        (!text.trim().is_empty()).then_some(Ast::Phrase(QueryTarget::Any, text, slop))
    }

    fn word(&mut self) -> Option<Ast> {
        let (mut text, mut starred) = (String::new(), Vec::new());
        while let Some(next) = self.peek() {
            if next.is_whitespace() || matches!(next, '"' | '(' | ')' | '+' | '|' | '~') {
                break;
            }
            self.at += 1;
            if next == '*' {
                starred.push(std::mem::take(&mut text));
            } else {
                text.extend(if next == '\\' { self.escaped() } else { Some(next) });
            }
        }
        let letters = self.letters();
        self.words += 1;
        Some(match letters {
            _ if !starred.is_empty() => {
                Ast::wildcard(QueryTarget::Any, starred.into_iter().chain([text]).collect())
            }
            _ if text.is_empty() => return None,
            Some(letters @ 1..) => Ast::Fuzzy(QueryTarget::Any, text, if letters == 1 { 1 } else { 2 }),
            _ => Ast::Word(QueryTarget::Any, text),
        })
    }

    fn escaped(&mut self) -> Option<char> {
        let next = self.peek();
        self.at += 1;
        next
    }

    /// Parses the number after `~`, which defaults to 2.
    fn letters(&mut self) -> Option<u32> {
        if !self.eat('~') {
            return None;
        }
        let mut digits = String::new();
        while let Some(digit) = self.peek().filter(char::is_ascii_digit) {
            digits.push(digit);
            self.at += 1;
        }
        Some(digits.parse().unwrap_or(2))
    }
}

fn joined(mut parts: Vec<Ast>, together: bool) -> Ast {
    match parts.len() {
        1 => parts.swap_remove(0),
        _ if together => Ast::all_of(parts),
        _ => Ast::any_of(parts),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn any(text: &str) -> Ast {
        Ast::Word(QueryTarget::Any, text.to_owned())
    }

    #[test]
    fn every_input_parses() {
        let not = |ast| Ast::Bool(Clauses { must_not: vec![ast], ..Clauses::default() });
        let cases = [
            ("", false, Ast::Nothing),
            ("a", false, any("a")),
            ("a b", false, Ast::any_of(vec![any("a"), any("b")])),
            ("a b", true, Ast::all_of(vec![any("a"), any("b")])),
            ("a + b", false, Ast::all_of(vec![any("a"), any("b")])),
            ("a | b", true, Ast::any_of(vec![any("a"), any("b")])),
            ("a b + c", false, Ast::all_of(vec![Ast::any_of(vec![any("a"), any("b")]), any("c")])),
            ("a + (b | c)", false, Ast::all_of(vec![any("a"), Ast::any_of(vec![any("b"), any("c")])])),
            ("a + -b", false, Ast::all_of(vec![any("a"), not(any("b"))])),
            ("\"a b\"~3", false, Ast::Phrase(QueryTarget::Any, "a b".to_owned(), 3)),
            (
                "ab* cd~1",
                true,
                Ast::all_of(vec![
                    Ast::Prefix(QueryTarget::Any, "ab".to_owned()),
                    Ast::Fuzzy(QueryTarget::Any, "cd".to_owned(), 1),
                ]),
            ),
            ("a-b \\+c", true, Ast::all_of(vec![any("a-b"), any("+c")])),
            (")( + ) | ~ ", false, Ast::Nothing),
            ("\"a", false, Ast::Phrase(QueryTarget::Any, "a".to_owned(), 0)),
            ("a:b AND", true, Ast::all_of(vec![any("a:b"), any("AND")])),
        ];
        for (text, all, expected) in cases {
            assert_eq!(parse(text, all), Ok(expected), "{text}");
        }
        assert!(parse(&"(".repeat(1000), false).is_err());
        assert!(parse(&"a ".repeat(1000), false).is_err());
    }
}
