//! Replaces the crate `crc-fast` for `object_store`, through `[patch.crates-io]`.
//!
//! `object_store` needs it only for an S3 checksum option that Chronik does not set, yet it links 0.7 MB of tables for
//! other algorithms. This crate computes the same checksum with the crate `crc`, without a table.

use crc::{CRC_64_NVME, Crc, NoTable};

static NVME: Crc<u64, NoTable> = Crc::<u64, NoTable>::new(&CRC_64_NVME);

/// The algorithms that `object_store` uses.
pub enum CrcAlgorithm {
    /// CRC-64/NVME.
    Crc64Nvme,
}

/// A checksum in progress.
pub struct Digest(crc::Digest<'static, u64, NoTable>);

impl Digest {
    /// Starts a checksum.
    pub fn new(CrcAlgorithm::Crc64Nvme: CrcAlgorithm) -> Self {
        Self(NVME.digest())
    }

    /// Adds bytes.
    pub fn update(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    /// Returns the checksum of all added bytes.
    pub fn finalize(self) -> u64 {
        self.0.finalize()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_standard_check_value_is_computed_from_parts() {
        let mut digest = Digest::new(CrcAlgorithm::Crc64Nvme);
        digest.update(b"1234");
        digest.update(b"56789");
        assert_eq!(digest.finalize(), 0xae8b_1486_0a79_9888);
    }
}
