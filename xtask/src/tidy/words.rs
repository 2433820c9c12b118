//! Terminology rules: the code and the docs use Kafka's terms (docs/internals/glossary.md).

use super::sources::File;

/// Retired words and phrases, each group with its replacement.
const RETIRED: &[(&[&str], &str)] = &[
    (&["answer", "answers", "answered", "answering", "answerer", "unanswered"], "response, respond"),
    (&["ask", "asks", "asked", "asking", "question", "questions"], "request, query"),
    (&["asker", "askers"], "principal, request context"),
    (&["tell", "tells", "told", "teller", "tellers"], "report, notify, distinguish"),
    (&["sign in", "signs in", "sign ins", "signed in", "signing in"], "authenticate"),
    (&["proven", "stranger", "strangers"], "authenticated, cached or mock credentials"),
    (&["record of changes"], "audit log"),
    (&["hold back", "holds back", "held back", "holding back"], "throttle, delay"),
    (&["gate", "gates"], "backpressure, memory pool"),
    (&["door", "doors", "entrance"], "middleware, listener context"),
    (&["unwelcome", "turned away", "turn away", "turns away"], "rejected"),
    (&["company"], "group commit"),
    (&["keeper"], "checkpointer"),
    (&["taken for dead"], "fenced"),
    (&["write down", "writes down", "written down"], "persist"),
    (&["patience"], "timeout"),
    (&["overhear", "overhears", "overhearing", "overheard"], "metadata push"),
    (&["ear"], "handler"),
    (&["office"], "coordinator epoch"),
    (&["openings"], "transaction verification"),
    (&["neighbour", "neighbours"], "peer, adjacent"),
    (&["wish", "wishes"], "request, target"),
    (&["ground"], "util"),
    (&["left out"], "omitted, dropped, skipped"),
    (&["messages a second", "records a second"], "per second"),
    (&["somebody", "nobody", "everybody", "anybody", "whoever"], "the subject's name"),
];

/// Text that may contain a retired word in any file.
const EXEMPT: &[&str] = &[
    // Ordinary uses: the console's button, a punctuation mark and a product name.
    "Sign in",
    "question mark",
    "ZooKeeper",
    // A deprecated setting, with its flag and environment variable.
    "search.answer.max.bytes",
    "search-answer-max-bytes",
    "SEARCH_ANSWER_MAX_BYTES",
    // Deprecated metrics.
    "chronik_sign_ins",
    "chronik_consumer_lag_left_out",
    "chronik_follower_lag_left_out",
    "chronik_partition_left_out",
    // A released route, error code and JSON fields of the HTTP API.
    "/console/sign-in",
    "not_signed_in",
    "partitions_left_out",
    "damaged_left_out",
    // The former name of `cargo xtask response-compare`, which is still an alias.
    "answer-compare",
];

/// Text that may contain a retired word in one file, as (path, text).
const EXEMPT_IN_FILE: &[(&str, &str)] = &[
    // The last stage of a Produce request, a released name in OTLP traces and the slow request log.
    ("crates/partitions/src/delayed/stages.rs", "\"answer\""),
    ("crates/broker/src/requests.rs", "answer 0.1 ms"),
    // Earlier versions match on this text.
    ("crates/search/src/problem.rs", "\"aggregations were left out\""),
    // A flag alias of chronik-bench, and a field of its result files.
    ("tools/load-generator/src/args.rs", "\"patience\""),
    // Fields of the chaos test's JSON report.
    ("tools/chaos-harness/src/chaos/report.rs", "\"left_out\""),
    ("tools/chaos-harness/src/chaos/report.rs", "\"sign_ins\""),
];

/// Files that list the retired words.
const EXEMPT_FILES: &[&str] = &["xtask/src/tidy/words.rs", "docs/internals/glossary.md"];

/// Type names that do not say what the type is.
const VAGUE_TYPES: &[&str] = &[
    "Place", "Places", "Wanted", "Kind", "Found", "Known", "Seen", "Shown", "Kept", "Part", "Which", "What",
    "How", "Who",
];

const LOG_MACROS: &[&str] = &["error!(", "warn!(", "info!(", "debug!(", "trace!("];

/// The beginnings of log messages whose format, including its values, must not change.
const FIXED_LOG_FORMATS: &[&str] = &[
    // The design specifies this line, and a scenario test matches it.
    "\"ISR quorum timeout for ",
    // The listener lines. Programs parse the main listener's line to detect that the node is ready.
    "\"{served}\"",
    // The rate-limited logs of connections and peers, whose callers supply the message.
    "\"{}\", text()",
    "\"{subject}\"",
];

/// Finds retired words in identifiers, messages, comments and prose.
pub(super) fn retired(file: &File) -> Vec<String> {
    if EXEMPT_FILES.contains(&file.path.as_str()) {
        return Vec::new();
    }
    let in_file = EXEMPT_IN_FILE.iter().filter(|(path, _)| *path == file.path).map(|(_, text)| text);
    let exemptions: Vec<&str> = EXEMPT.iter().chain(in_file).copied().collect();
    let mut violations = Vec::new();
    for (index, line) in file.text.lines().enumerate() {
        let line = exemptions.iter().fold(line.to_owned(), |line, exempt| line.replace(exempt, " x "));
        let words = words(&line);
        for (phrases, replacement) in RETIRED {
            let is_present =
                |phrase: &&&str| words.contains(**phrase) && words.contains(&format!(" {phrase} "));
            violations.extend(phrases.iter().filter(is_present).map(|phrase| {
                format!("{}:{}: \"{phrase}\" is retired; write: {replacement}", file.path, index + 1)
            }));
        }
    }
    violations
}

/// Splits snake case, camel case and prose into lowercase words, with a space before and after each.
fn words(line: &str) -> String {
    let mut words = String::from(" ");
    let mut previous = ' ';
    for character in line.chars() {
        let is_boundary = !character.is_alphanumeric() || character.is_uppercase() && previous.is_lowercase();
        if is_boundary && !words.ends_with(' ') {
            words.push(' ');
        }
        if character.is_alphanumeric() {
            words.push(character.to_ascii_lowercase());
        } else if matches!(character, ',' | '.' | ';' | ':' | '(' | ')') {
            // A phrase does not continue across punctuation.
            words.push_str("| ");
        }
        previous = character;
    }
    words + " "
}

/// Finds declarations of types with vague names.
pub(super) fn vague_types(file: &File) -> Vec<String> {
    let mut violations = Vec::new();
    for (number, code) in file.product_lines() {
        let mut tokens = code.split(|c: char| !c.is_alphanumeric() && c != '_').filter(|t| !t.is_empty());
        let name =
            tokens.find(|token| matches!(*token, "struct" | "enum" | "trait" | "type")).and(tokens.next());
        if let Some(name) = name.filter(|name| VAGUE_TYPES.contains(name)) {
            violations.push(format!("{}:{number}: `{name}` does not say what the type is", file.path));
        }
    }
    violations
}

/// Finds log calls that format values into their message.
pub(super) fn variable_log_messages(file: &File) -> Vec<String> {
    let lines = file.product_lines();
    let mut violations = Vec::new();
    for (index, (number, code)) in lines.iter().enumerate() {
        let is_whole_word = |at: usize| !code[..at].ends_with(|c: char| c.is_alphanumeric() || c == '_');
        let Some(start) = LOG_MACROS.iter().find_map(|name| code.find(name).filter(|at| is_whole_word(*at)))
        else {
            continue;
        };
        let following = lines[index + 1..].iter().flat_map(|(_, code)| code.chars());
        let call = code[start..].chars().chain(following);
        let is_fixed = |message: String| FIXED_LOG_FORMATS.iter().any(|text| message.starts_with(text));
        if has_placeholder(call.clone()) && !is_fixed(call.skip_while(|c| *c != '"').collect()) {
            violations.push(format!("{}:{number}: move the values from the message to fields", file.path));
        }
    }
    violations
}

/// Returns whether a string that is a direct argument of the macro call contains a format placeholder.
fn has_placeholder(mut call: impl Iterator<Item = char>) -> bool {
    let (mut depth, mut in_string) = (0, false);
    while let Some(character) = call.next() {
        match (character, in_string) {
            ('\\', true) => _ = call.next(),
            ('"', _) => in_string = !in_string,
            ('{', true) if depth == 1 => return true,
            ('(', false) => depth += 1,
            (')', false) if depth == 1 => return false,
            (')', false) => depth -= 1,
            _ => {}
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(text: &str) -> File {
        File { path: "a.rs".to_owned(), text: text.to_owned(), is_test: false }
    }

    #[test]
    fn retired_words_are_found_in_every_case_style() {
        for text in ["struct PeerEar;", "fn is_held_back()", "const SIGN_INS: u8", "\"it is taken for dead\""]
        {
            assert_eq!(retired(&file(text)).len(), 1, "{text}");
        }
        assert_eq!(retired(&file("\nlet patience;")), ["a.rs:2: \"patience\" is retired; write: timeout"]);
    }

    #[test]
    fn parts_of_words_and_released_names_pass() {
        for text in ["background task", "aggregate", "chronik_sign_ins_total", "(left, out)"] {
            assert_eq!(retired(&file(text)), [""; 0], "{text}");
        }
    }

    #[test]
    fn exemptions_are_narrow() {
        let in_file = |path: &str, text| retired(&File { path: path.to_owned(), ..file(text) }).len();
        assert_eq!(in_file("tools/load-generator/src/args.rs", "alias = \"patience\""), 0);
        assert_eq!(in_file("tools/load-generator/src/args.rs", "let patience;"), 1);
        assert_eq!(in_file("a.rs", "alias = \"patience\""), 1);
        assert_eq!(in_file("a.rs", "records_left_out"), 1);
    }

    #[test]
    fn vague_type_names_are_rejected() {
        assert_eq!(vague_types(&file("pub(crate) struct Place<'a> {\nenum PlaceKind {")).len(), 1);
    }

    #[test]
    fn log_messages_must_be_constant() {
        let count = |text| variable_log_messages(&file(text)).len();
        assert_eq!(count("warn!(\n  node = id(),\n  \"failed: {error}\"\n);"), 1);
        assert_eq!(count("warn!(at = %format!(\"{a}\"), \"failed (twice)\");\nformat!(\"{b}\");"), 0);
        assert_eq!(count("warn!(\n  suppressed,\n  \"ISR quorum timeout for {topic}\"\n);"), 0);
        assert_eq!(count("compile_error!(\"{a}\");"), 0);
    }
}
