//! Runs the scheduler and its state machines against a modelled source and modelled logs.

mod copying;
mod harness;
mod sessions;
mod stops;
