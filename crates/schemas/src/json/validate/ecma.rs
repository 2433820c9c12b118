//! Rewrites the parts of ECMA-262 regular expressions that the engines reject or read differently, and estimates the
//! worst case of backtracking.

/// The cost of a lookaround that may read the whole string, relative to one that reads a fixed number of characters.
const SCAN: usize = 16;

/// The backtracking engine has only Unicode word boundaries.
const BOUNDARY: &str = r"(?:(?<=\w)(?!\w)|(?<!\w)(?=\w))";
const NO_BOUNDARY: &str = r"(?:(?<=\w)(?=\w)|(?<!\w)(?!\w))";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum RegexEngine {
    Linear,
    Backtracking,
}

/// Between two backtracking steps, a match reads at most `weight` times the string's size to the power of `degree`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct BacktrackingCost {
    pub(super) weight: usize,
    pub(super) degree: u32,
}

impl BacktrackingCost {
    /// Returns the bytes that a match may read.
    pub(super) fn reads(self, bytes: usize, backtracks: usize) -> usize {
        bytes.max(1).saturating_pow(self.degree).saturating_mul(self.weight).saturating_mul(backtracks)
    }
}

/// What a part of a pattern costs.
#[derive(Clone, Copy, Default)]
struct PartCost {
    /// Whether it may consume any number of characters.
    is_long: bool,
    /// The highest degree of its lookarounds that run once, and of those that are in a repetition.
    once: u32,
    repeated: u32,
    /// The sum of the costs of its lookarounds and backreferences.
    checks: usize,
}

impl PartCost {
    fn then(self, next: Self) -> Self {
        Self {
            is_long: self.is_long || next.is_long,
            once: self.once.max(next.once),
            repeated: self.repeated.max(next.repeated),
            checks: self.checks.saturating_add(next.checks),
        }
    }

    fn repeat(self, least: usize) -> Self {
        let repeated = if self.once > 0 { self.repeated.max(self.once + 1) } else { self.repeated };
        // The required iterations run even if they consume nothing.
        Self { is_long: true, once: 0, repeated, checks: self.checks.saturating_mul(least.max(1)) }
    }

    fn degree(self) -> u32 {
        self.once.max(self.repeated).max(self.is_long.into())
    }

    fn in_lookaround(self) -> Self {
        let checks = self.checks.saturating_add(if self.is_long { SCAN } else { 1 });
        Self { is_long: false, once: self.degree(), repeated: 0, checks }
    }
}

/// Returns the pattern for an engine, and its cost if it has lookarounds, backreferences or word boundaries. Invalid
/// syntax is copied, for the engine to reject.
pub(super) fn translate(pattern: &str, engine: RegexEngine) -> (String, Option<BacktrackingCost>) {
    let (mut rest, mut out) = (pattern, String::new());
    // The open groups: whether each is a lookaround, and the cost of what precedes it.
    let mut groups: Vec<(bool, PartCost)> = Vec::new();
    let (mut before, mut last) = (PartCost::default(), PartCost::default());
    // Comments and other extensions of the engine would make the estimate wrong.
    let mut has_extension = false;
    while !rest.is_empty() {
        if let Some((least, after)) = repetition(rest) {
            out.push_str(rest.strip_suffix(after).unwrap_or_default());
            (last, rest) = (last.repeat(least), after);
            continue;
        }
        before = before.then(std::mem::take(&mut last));
        match next_token(&mut rest).as_str() {
            "(" => {
                let is_lookaround = ["?=", "?!", "?<=", "?<!"].iter().any(|kind| rest.starts_with(kind));
                let kind = rest.strip_prefix('?').unwrap_or_default();
                has_extension |=
                    kind.trim_start_matches(['i', 'm', 's', 'u', 'R', 'U', '-']).starts_with(['x', '#', '~']);
                groups.push((is_lookaround, std::mem::take(&mut before)));
                out.push('(');
            }
            ")" => {
                let (is_lookaround, outer) = groups.pop().unwrap_or_default();
                last = if is_lookaround { before.in_lookaround() } else { before };
                before = outer;
                out.push(')');
            }
            "[" => class(&mut rest, &mut out),
            "{" => out.push_str(r"\{"),
            "}" => out.push_str(r"\}"),
            "]" => out.push_str(r"\]"),
            token @ (r"\b" | r"\B") => {
                last.checks = 1;
                out.push_str(match (engine, token) {
                    (RegexEngine::Linear, r"\b") => r"(?-u:\b)",
                    (RegexEngine::Linear, _) => r"(?-u:\B)",
                    (RegexEngine::Backtracking, r"\b") => BOUNDARY,
                    (RegexEngine::Backtracking, _) => NO_BOUNDARY,
                });
            }
            token => {
                if matches!(token.as_bytes(), [b'\\', b'k' | b'1'..=b'9']) {
                    last = PartCost { is_long: true, checks: 1, ..last };
                }
                out.push_str(token);
            }
        }
    }
    let all = before.then(last);
    let weight = if has_extension { usize::MAX } else { all.checks.div_ceil(SCAN) };
    let cost = BacktrackingCost { weight, degree: all.degree().max(1) };
    (out, (all.checks > 0).then_some(cost))
}

/// Parses `*`, `+` or a count in braces, and returns the least number of iterations and the remaining text.
fn repetition(text: &str) -> Option<(usize, &str)> {
    if let Some(after) = text.strip_prefix(['*', '+']) {
        return Some((1, after));
    }
    let is_digit = |next: char| next.is_ascii_digit();
    let counts = text.strip_prefix('{')?;
    let after = counts.trim_start_matches(is_digit);
    let least = counts.strip_suffix(after).filter(|digits| !digits.is_empty())?;
    let after = after.strip_prefix(',').map_or(after, |most| most.trim_start_matches(is_digit));
    Some((least.parse().unwrap_or(usize::MAX), after.strip_prefix('}')?))
}

/// Rewrites a character class, after its `[`.
fn class(rest: &mut &str, out: &mut String) {
    for (end, replacement) in [("]", r"[^\s\S]"), ("^]", r"[\s\S]")] {
        if let Some(after) = rest.strip_prefix(end) {
            *rest = after;
            return out.push_str(replacement);
        }
    }
    let is_set = |text: &str| {
        matches!(text.as_bytes(), [b'\\', b'd' | b'D' | b's' | b'S' | b'w' | b'W' | b'p' | b'P', ..])
    };
    out.push('[');
    let mut token = String::new();
    while !rest.is_empty() && token != "]" {
        let follows_set = is_set(&token);
        token = next_token(rest);
        // A set cannot be the end of a range, so the hyphen in `[\w-.]` stands for itself.
        if token == "-" && (follows_set || is_set(rest)) {
            out.push('\\');
        }
        out.push_str(&token);
    }
}

/// Removes a character or an escape from the start of the text, and returns it as the engines write it.
fn next_token(rest: &mut &str) -> String {
    if let Some((character, after)) = surrogate_pair(rest) {
        *rest = after;
        return character.into();
    }
    let text = *rest;
    let mut chars = text.chars();
    let escaped = if chars.next() == Some('\\') { chars.next() } else { None };
    *rest = chars.as_str();
    match escaped {
        // The engines read these as word boundaries, and as a call of a group.
        Some(literal @ ('<' | '>' | 'g')) => return format!(r"\x{:x}", u32::from(literal)),
        Some('p' | 'P' | 'u' | 'x') if rest.starts_with('{') => {
            *rest = rest.split_once('}').map_or("", |(_, after)| after);
        }
        _ => {}
    }
    text.strip_suffix(*rest).unwrap_or_default().to_owned()
}

/// Parses two escapes such as `\ud83d\ude00`, and returns their character and the remaining text.
fn surrogate_pair(text: &str) -> Option<(char, &str)> {
    fn unit(text: &str) -> Option<(u16, &str)> {
        let (digits, after) = text.strip_prefix(r"\u")?.split_at_checked(4)?;
        Some((u16::from_str_radix(digits, 16).ok()?, after))
    }
    let (high, after) = unit(text)?;
    let (low, after) = unit(after)?;
    let character = char::decode_utf16([high, low]).next()?.ok()?;
    (character.len_utf16() == 2).then_some((character, after))
}
