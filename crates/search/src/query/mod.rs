//! Queries: the parser, the syntax tree, and their execution by the index.

mod ast;
mod compile;
mod deadline;
mod forward;
mod parse;
mod target;
mod wanted;

pub(crate) use ast::{Ast, Clauses};
pub(crate) use compile::Compiler;
pub(crate) use deadline::{QueryDeadline, TimeLimitedQuery};
pub(crate) use parse::{Lucene, parse, parse_lucene};
pub(crate) use target::QueryTarget;
pub(crate) use wanted::{HighlightOptions, HighlightTerms};
