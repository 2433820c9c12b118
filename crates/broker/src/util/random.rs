//! Random identifiers, seeded by the operating system. They are not suitable as secrets.

use std::collections::hash_map::RandomState;
use std::hash::{BuildHasher, Hasher};

use chronik_base::Uuid;

/// Returns a random number, derived from the standard library's OS-seeded hash keys.
pub(crate) fn u64() -> u64 {
    let mut hasher = RandomState::new().build_hasher();
    hasher.write_u8(0);
    hasher.finish()
}

/// Returns a random, non-reserved UUID. Its text never starts with a dash, which command lines would parse as an
/// option.
pub fn uuid() -> Uuid {
    loop {
        let mut bytes = [0; 16];
        bytes[..8].copy_from_slice(&u64().to_be_bytes());
        bytes[8..].copy_from_slice(&u64().to_be_bytes());
        let id = Uuid::from_random(bytes);
        if !id.to_string().starts_with('-') {
            return id;
        }
    }
}
