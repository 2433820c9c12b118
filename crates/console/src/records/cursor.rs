//! A position in a topic: one offset for each partition of a page. Unlike a timestamp, it divides the records into two
//! sets whatever their timestamps are, and compaction and new records do not move it.

use std::fmt::{self, Write};
use std::str::FromStr;

use chronik_http::ApiError;

use crate::form::bad;

/// The most partitions that a page merges. This bounds a cursor to 13 KiB; it usually takes 3 KiB.
pub(super) const PARTITIONS_MAX: usize = 1024;

/// Each digit has five bits of a number, lowest first. The second half means that more digits follow.
const DIGITS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZ012345abcdefghijklmnopqrstuvwxyz6789-_";

/// The offsets of consecutive partitions. `None` stands for a partition that has not been readable yet.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Cursor(pub(super) Vec<Option<i64>>);

/// Writes each offset as its zigzag-encoded difference from the previous one, plus 1. `None` is 0.
impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut previous = 0;
        for offset in &self.0 {
            let mut number = offset.map_or(0, |offset| {
                let difference = i128::from(offset) - std::mem::replace(&mut previous, i128::from(offset));
                ((difference << 1) ^ (difference >> 127)) + 1
            });
            loop {
                let digit = (number & 31) as usize + if number > 31 { 32 } else { 0 };
                f.write_char(char::from(*DIGITS.get(digit).ok_or(fmt::Error)?))?;
                number >>= 5;
                if number == 0 {
                    break;
                }
            }
        }
        Ok(())
    }
}

impl FromStr for Cursor {
    type Err = ApiError;

    fn from_str(text: &str) -> Result<Self, ApiError> {
        let invalid =
            || bad("the link's position is invalid or truncated: start the search again".to_owned());
        let (mut offsets, mut previous, mut number, mut shift) = (Vec::new(), 0, 0i128, 0);
        for byte in text.bytes() {
            let digit = DIGITS.iter().position(|digit| *digit == byte).ok_or_else(invalid)?;
            if shift > 60 || offsets.len() == PARTITIONS_MAX {
                return Err(invalid());
            }
            number |= (digit as i128 & 31) << shift;
            shift += 5;
            if digit >= 32 {
                continue;
            }
            offsets.push(match number - 1 {
                -1 => None,
                zigzag => {
                    previous += (zigzag >> 1) ^ -(zigzag & 1);
                    Some(i64::try_from(previous).ok().filter(|offset| *offset >= 0).ok_or_else(invalid)?)
                }
            });
            (number, shift) = (0, 0);
        }
        if shift > 0 { Err(invalid()) } else { Ok(Self(offsets)) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn length(offset: impl Fn(i64) -> Option<i64>) -> usize {
        let cursor = Cursor((0..PARTITIONS_MAX as i64).map(offset).collect());
        let text = cursor.to_string();
        assert_eq!(text.parse(), Ok(cursor));
        text.len()
    }

    #[test]
    fn cursors_round_trip_and_are_bounded() {
        assert_eq!(length(|at| Some(if at % 2 == 0 { i64::MAX } else { 0 })), 13 << 10);
        assert!(length(|at| Some(5_000_000_000 + at * 7_919 % 10_000)) < (3 << 10) + 8);
        assert_eq!(length(|at| (at % 2 == 0).then_some(0)), 1 << 10);
    }

    #[test]
    fn invalid_cursors_are_rejected() {
        let too_large = Cursor(vec![Some(i64::MAX)]).to_string() + "D";
        for text in ["a", "C", "B B", "é", &"_".repeat(40), &"B".repeat(PARTITIONS_MAX + 1), &too_large] {
            assert!(text.parse::<Cursor>().is_err(), "{text}");
        }
    }
}
