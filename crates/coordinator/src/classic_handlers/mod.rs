//! Handles the requests of the classic group protocol. The state of a group is in `classic`.

mod heartbeat;
mod join;
mod leave;
mod sync;

pub(crate) use join::new_member_id;
pub(crate) use sync::on_assignment_written;
