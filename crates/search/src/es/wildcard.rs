//! The `wildcard` query.

use super::EsError;
use super::object::Object;
use crate::query::{Ast, QueryTarget};

/// Parses a pattern in which `*` is any text, and a backslash escapes the next character.
pub(super) fn read(target: QueryTarget, pattern: String, options: &mut Object<'_>) -> Result<Ast, EsError> {
    options.without_effect(&["case_insensitive", "rewrite"]);
    let (mut parts, mut part, mut chars) = (Vec::new(), String::new(), pattern.chars());
    while let Some(next) = chars.next() {
        match next {
            '*' => parts.push(std::mem::take(&mut part)),
            '\\' => part.push(chars.next().unwrap_or(next)),
            '?' => {
                let problem =
                    r"single-character wildcards are not supported: use *, or \? for a question mark";
                return Err(EsError::new(&options.at("value"), problem));
            }
            literal => part.push(literal),
        }
    }
    parts.push(part);
    Ok(Ast::wildcard(target, parts))
}
