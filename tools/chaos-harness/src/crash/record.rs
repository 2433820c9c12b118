//! Self-describing records, which can be verified without storing them.

use chronik_base::Random;
/// Identifies a record: the producer, the target index, and a sequence number per producer and partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Identity {
    pub producer: u16,
    pub target: u16,
    pub sequence: u64,
}

const MAGIC: &[u8; 4] = b"CRSH";
const HEADER: usize = 4 + 2 + 2 + 8;
const CHECKSUM: usize = 4;

/// Encodes a record. The bytes depend only on the seed and the identity.
pub fn encode(seed: u64, identity: Identity) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(HEADER + 512);
    bytes.extend_from_slice(MAGIC);
    bytes.extend_from_slice(&identity.producer.to_be_bytes());
    bytes.extend_from_slice(&identity.target.to_be_bytes());
    bytes.extend_from_slice(&identity.sequence.to_be_bytes());
    let who = u64::from(identity.producer) << 48 | u64::from(identity.target) << 32;
    let mut random = Random::new(seed ^ who ^ identity.sequence);
    let filler = match random.below(1000) {
        // Occasionally exceed a disk block, a socket read and a small segment's index interval.
        0..2 => random.within(20_000..200_000) as usize,
        2..50 => 0,
        _ => random.within(1..800) as usize,
    };
    bytes.resize(HEADER + filler, 0);
    random.fill(&mut bytes[HEADER..]);
    let checksum = crc32c::crc32c(&bytes);
    bytes.extend_from_slice(&checksum.to_be_bytes());
    bytes
}

/// Decodes a record's identity, or returns why the record is invalid.
pub fn identify(bytes: &[u8]) -> Result<Identity, &'static str> {
    let Some((body, checksum)) = bytes.split_last_chunk::<CHECKSUM>() else { return Err("too short") };
    let Some((header, _)) = body.split_first_chunk::<HEADER>() else { return Err("too short") };
    if crc32c::crc32c(body) != u32::from_be_bytes(*checksum) {
        return Err("checksum mismatch");
    }
    let [m0, m1, m2, m3, p0, p1, t0, t1, sequence @ ..] = *header;
    if [m0, m1, m2, m3] != *MAGIC {
        return Err("invalid magic");
    }
    Ok(Identity {
        producer: u16::from_be_bytes([p0, p1]),
        target: u16::from_be_bytes([t0, t1]),
        sequence: u64::from_be_bytes(sequence),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_is_self_describing_and_deterministic() {
        for sequence in 0..2000 {
            let identity = Identity { producer: 3, target: 5, sequence };
            let bytes = encode(7, identity);
            assert_eq!(identify(&bytes), Ok(identity));
            assert_eq!(bytes, encode(7, identity));
        }
    }

    #[test]
    fn a_corrupt_record_is_rejected() {
        let mut bytes = encode(7, Identity { producer: 3, target: 5, sequence: 1 });
        for at in 0..bytes.len() {
            bytes[at] ^= 1;
            assert!(identify(&bytes).is_err(), "byte {at}");
            bytes[at] ^= 1;
        }
        assert!(identify(&[]).is_err());
    }
}
