use std::io::Write;

use lz4_flex::frame::{BlockMode, BlockSize, FrameDecoder, FrameEncoder, FrameInfo};
use proptest::prelude::*;
use proptest::sample::{Index, select};

use super::*;
use crate::{Compression, decompress};

/// Short noise, which is stored uncompressed, or noise that repeats for up to 90,000 bytes.
fn contents() -> impl Strategy<Value = Vec<Vec<u8>>> {
    let noise = prop::collection::vec(any::<u8>(), 1..30);
    let part = (noise, select(&[1, 5, 3_000][..])).prop_map(|(noise, times)| noise.repeat(times));
    prop::collection::vec(part, 0..4)
}

fn frame_infos() -> impl Strategy<Value = FrameInfo> {
    let sizes = [BlockSize::Max64KB, BlockSize::Max256KB, BlockSize::Max1MB, BlockSize::Max4MB];
    // The reference zeroes a whole block for each frame, so large ones are rare.
    let size = prop_oneof![15 => Just(BlockSize::Max64KB), 1 => select(sizes.to_vec())];
    let mode = prop_oneof![7 => Just(BlockMode::Independent), 1 => Just(BlockMode::Linked)];
    (size, mode, any::<[bool; 3]>()).prop_map(|(size, mode, [blocks, content, has_size])| {
        let info = FrameInfo::new().block_size(size).block_mode(mode);
        info.block_checksums(blocks).content_checksum(content).content_size(has_size.then_some(0))
    })
}

/// Encodes a frame in which each part begins a new block.
fn frame(mut info: FrameInfo, parts: &[Vec<u8>]) -> Vec<u8> {
    info.content_size = info.content_size.map(|_| parts.concat().len() as u64);
    let mut encoder = FrameEncoder::with_frame_info(info, Vec::new());
    for part in parts {
        encoder.write_all(part).unwrap();
        encoder.flush().unwrap();
    }
    encoder.finish().unwrap()
}

/// Asserts that both decoders return the same bytes, or both fail. Returns the bytes.
fn agreed(frame: &[u8]) -> Option<Vec<u8>> {
    let mut content = Vec::new();
    let expected = FrameDecoder::new(frame).read_to_end(&mut content).ok().map(|_| content);
    let actual = decompress(Compression::Lz4, frame, usize::MAX).ok();
    let sizes = [&actual, &expected].map(|content| content.as_ref().map(Vec::len));
    assert!(actual == expected, "decoded sizes {sizes:?} for {frame:02x?}");
    actual
}

/// A header with a valid checksum.
fn header(flags: u8, block_size: u8, content_size: &[u8]) -> Vec<u8> {
    let descriptor = [&[flags, block_size], content_size].concat();
    [&MAGIC[..], &descriptor, &[(XxHash32::oneshot(0, &descriptor) >> 8) as u8]].concat()
}

proptest! {
    #[test]
    fn frames_are_decoded_as_by_lz4_flex(
        info in frame_infos(),
        parts in contents(),
        changes in prop::collection::vec((any::<Index>(), any::<u8>()), 4),
    ) {
        let valid = frame(info.clone(), &parts);
        prop_assert_eq!(Lz4Decoder::new(&valid).is_some(), info.block_mode == BlockMode::Independent);
        prop_assert!(agreed(&valid) == Some(parts.concat()));
        agreed(&valid.repeat(2));
        for (at, byte) in changes {
            let at = at.index(valid.len());
            let (before, after) = (&valid[..at], &valid[at + 1..]);
            agreed(before);
            agreed(&[before, after].concat());
            for new in [&[byte][..], &[0], &[valid[at] ^ (1 << (byte % 8))], &[byte, valid[at]]] {
                agreed(&[before, new, after].concat());
            }
        }
    }
}

#[test]
fn headers_are_checked_as_by_lz4_flex() {
    let blocks = [1, 0, 0, 0x80, b'x', 0, 0, 0, 0];
    for byte in 0..=u8::MAX {
        agreed(&[&header(byte, 0x40, &[])[..], &blocks].concat());
        agreed(&[&header(0x60, byte, &[])[..], &blocks].concat());
    }
    for size in 0..3u64 {
        let frame = [&header(0x68, 0x40, &size.to_le_bytes())[..], &blocks].concat();
        assert_eq!(agreed(&frame).is_some(), size == 1);
    }
}

#[test]
fn a_block_is_limited_by_its_frame_and_not_by_the_reused_buffer() {
    for (block_size, size_max) in [(0x70, 4 << 20), (0x60, 1 << 20), (0x50, 256 << 10), (0x40, 64 << 10)] {
        for size in [size_max, size_max + 1] {
            let plain = vec![7; size];
            for (block, flag) in [(&lz4_flex::block::compress(&plain), 0), (&plain, UNCOMPRESSED)] {
                let length = (block.len() as u32 | flag).to_le_bytes();
                let frame = [&header(0x60, block_size, &[])[..], &length, block, &[0; 4]].concat();
                assert_eq!(agreed(&frame).is_some(), size == size_max);
            }
        }
    }
}

#[test]
fn a_match_cannot_expose_an_earlier_batch() {
    let earlier = frame(FrameInfo::new(), &[b"secret ".repeat(100)]);
    // One literal, a match, and enough literals for the decoder's fast path or too few.
    for (offset, literals) in [(0, 5), (0, 14), (2, 5), (2, 14)] {
        agreed(&earlier).unwrap();
        let block = [&[0x1e, b'x', offset, 0, literals << 4][..], &vec![b'y'; literals.into()]].concat();
        let frame = [&header(0x60, 0x40, &[])[..], &[block.len() as u8, 0, 0, 0], &block, &[0; 4]].concat();
        assert_eq!(agreed(&frame), None);
    }
}

#[test]
fn only_one_complete_frame_is_stored_as_it_is() {
    for (block_checksums, content_checksum) in [(false, false), (true, false), (false, true), (true, true)] {
        let info = FrameInfo::new().block_checksums(block_checksums).content_checksum(content_checksum);
        let whole = frame(info, &[vec![1; 100], vec![2; 100]]);
        assert!(is_one_plain_frame(&whole));
        assert!((0..whole.len()).all(|length| !is_one_plain_frame(&whole[..length])));
        for after in [&[0][..], b"junk", &whole] {
            assert!(!is_one_plain_frame(&[&whole, after].concat()));
        }
    }
    assert!(!is_one_plain_frame(&frame(FrameInfo::new().block_mode(BlockMode::Linked), &[vec![1; 100]])));
}
