//! A cluster link's writes to the mirror partitions that this node leads.

pub(crate) mod appends;
pub(crate) mod batches;
#[cfg(test)]
mod tests;
pub(crate) mod writer;
