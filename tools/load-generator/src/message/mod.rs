//! Message generation: keys, values, and the stamp that identifies a message.

mod keys;
mod payload;
mod sizes;
mod stamp;

pub use keys::{KeySpec, Keys};
pub use payload::{PayloadSpec, Payloads};
pub use sizes::{SizeSpec, Sizes};
pub use stamp::{STAMP_LEN, Stamp, Stamped};
