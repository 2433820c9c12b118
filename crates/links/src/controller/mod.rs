//! The work of the metadata leader. All progress is in the metadata, so any successor continues it.
//!
//! | module | purpose |
//! |---|---|
//! | `selection`, `configs`, `planner` | which topics are mirrored, and with which partitions and configs; no I/O |
//! | `tombstones` | when a longer `delete.retention.ms` at the source counts; no I/O |
//! | `topics` | reads the source's topics, and commits the plans |
//! | `clients` | the groups and producers that still use the source |
//! | `syncer` | the periodic syncs of one link |
//! | `drain`, `seal` | the decisions of a cutover; no I/O |
//! | `promotion` | executes them |
//! | `supervisor` | starts the tasks, and responds to calls |

mod clients;
mod configs;
mod drain;
mod planner;
mod promotion;
mod seal;
mod selection;
mod supervisor;
mod syncer;
mod tombstones;
mod topics;

pub(crate) use clients::{groups_blocker, late_writes, watched_since};
pub(crate) use planner::{MirrorPlans, PlanMode, summarize};
pub(crate) use seal::{provisional_ends, transition};
pub(crate) use selection::{origin_of, select_new, would_mirror};
pub(crate) use supervisor::LinkController;
pub(crate) use topics::{commit_plans, find_namesakes, plan_topics};
