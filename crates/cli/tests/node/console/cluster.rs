//! The overview, groups, nodes and the audit log.
