//! The reqwest configuration that all outgoing HTTP requests share.
