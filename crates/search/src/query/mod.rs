//! Queries: the parser, the syntax tree, and their execution by the index.

mod ast;
mod column;
mod compile;
mod condition;
mod deadline;
mod forward;
mod highlight;
mod limits;
mod near;
mod parse;
mod pattern;
mod target;

pub(crate) use ast::{Ast, Clauses};
pub(crate) use compile::Compiler;
pub(crate) use condition::{
    CompileError, RangeCondition, TermRange, WordCondition, attribute_range, has_phrase, is_within,
};
pub(crate) use deadline::{QueryDeadline, TimeLimitedQuery};
pub(crate) use highlight::{HighlightOptions, HighlightTerms};
pub use parse::with_wildcards;
pub(crate) use parse::{Lucene, parse, parse_lucene};
pub(crate) use pattern::{TextPattern, fold_case};
pub(crate) use target::QueryTarget;
