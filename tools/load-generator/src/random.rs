//! Distributions of the generated load.

use chronik_base::Random;

/// Returns a number below `bound`, or 0 if `bound` is 0.
pub fn below(random: &mut Random, bound: u64) -> u64 {
    // The high half of the product is uniform enough, and needs no division.
    ((u128::from(random.u64()) * u128::from(bound)) >> 64) as u64
}

/// Returns a number in `[0, 1)`.
pub fn unit(random: &mut Random) -> f64 {
    (random.u64() >> 11) as f64 / (1u64 << 53) as f64
}

/// Appends random bytes.
pub fn append(random: &mut Random, count: usize, out: &mut Vec<u8>) {
    let end = out.len() + count;
    out.reserve(count + 8);
    while out.len() < end {
        out.extend_from_slice(&random.u64().to_le_bytes());
    }
    out.truncate(end);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_keep_their_bounds_and_repeat_with_their_seed() {
        let mut random = Random::new(7);
        let mut seen = [false; 10];
        for _ in 0..1000 {
            seen[below(&mut random, 10) as usize] = true;
            assert!((0.0..1.0).contains(&unit(&mut random)));
        }
        assert_eq!(seen, [true; 10]);
        let bytes = |seed| {
            let mut out = vec![1];
            append(&mut Random::new(seed), 13, &mut out);
            out
        };
        assert_eq!(bytes(3).len(), 14);
        assert_eq!(bytes(3), bytes(3));
        assert_ne!(bytes(3), bytes(4));
    }
}
