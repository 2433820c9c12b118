//! Decodes Chronik's own binary formats, on disk and between nodes. Each read names its field for the error, and no
//! length or count can exceed the remaining bytes.

use std::marker::PhantomData;

use bytes::{Buf, Bytes};

use crate::ids::{NodeId, Uuid};

/// A decoding error.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CodecError {
    /// The input ends too early.
    #[error("unexpected end of data while reading {0}")]
    Short(&'static str),
    /// An invalid number, count, flag or string.
    #[error("cannot decode {0}")]
    Malformed(&'static str),
    /// The input has trailing bytes.
    #[error("{0} unexpected trailing bytes")]
    Trailing(usize),
    /// A version of a call between nodes that this version of Chronik does not know.
    #[error("version {0} of the call is not known here: run the same version of Chronik on all nodes")]
    CallVersion(u8),
    /// A kind of command or entry that this version of Chronik does not know.
    #[error("{what} kind {kind} is unknown: it was written by a newer version of Chronik; run that version")]
    UnknownKind {
        /// The item being decoded, such as "the command".
        what: &'static str,
        /// The kind.
        kind: u8,
    },
    /// A version of a command that this version of Chronik does not know.
    #[error(
        "unsupported version {version} of the command {name} (the highest supported is {known}): it was \
         written by a newer version of Chronik; run that version"
    )]
    UnknownVersion {
        /// The command.
        name: &'static str,
        /// Its version.
        version: u8,
        /// The highest supported version.
        known: u8,
    },
}

impl CodecError {
    /// Returns whether a newer version of Chronik stored the bytes.
    pub fn is_newer(&self) -> bool {
        matches!(self, CodecError::UnknownKind { .. } | CodecError::UnknownVersion { .. })
    }
}

/// Input whose parts can be taken without copying.
pub trait ByteSource: Buf + AsRef<[u8]> + Sized {
    /// Removes the first `count` bytes, unless there are fewer.
    fn split_front(&mut self, count: usize) -> Option<Self>;
}

impl ByteSource for &[u8] {
    fn split_front(&mut self, count: usize) -> Option<Self> {
        self.split_off(..count)
    }
}

impl ByteSource for Bytes {
    fn split_front(&mut self, count: usize) -> Option<Self> {
        (count <= self.len()).then(|| self.split_to(count))
    }
}

/// How a format encodes its numbers.
pub trait NumberEncoding: Sized {
    /// Reads a length or a count.
    fn length<S: ByteSource>(reader: &mut ByteReader<S, Self>, what: &'static str)
    -> Result<u64, CodecError>;
}

/// Numbers have the width of their type, and lengths 32 bits.
pub struct FixedWidth<const LITTLE_ENDIAN: bool>;

/// Little-endian numbers with the width of their type, and 32-bit lengths.
pub type LittleEndian = FixedWidth<true>;

/// Big-endian numbers with the width of their type, and 32-bit lengths.
pub type BigEndian = FixedWidth<false>;

/// Numbers and lengths are unsigned LEB128, after zigzag if they are signed.
pub struct Varint;

impl<const LITTLE_ENDIAN: bool> NumberEncoding for FixedWidth<LITTLE_ENDIAN> {
    fn length<S: ByteSource>(
        reader: &mut ByteReader<S, Self>,
        what: &'static str,
    ) -> Result<u64, CodecError> {
        reader.u32(what).map(u64::from)
    }
}

impl NumberEncoding for Varint {
    fn length<S: ByteSource>(
        reader: &mut ByteReader<S, Self>,
        what: &'static str,
    ) -> Result<u64, CodecError> {
        reader.unsigned(what)
    }
}

/// Reads fields from the front of its input. Every method fails with a [`CodecError`] that names `what`.
pub struct ByteReader<S, E> {
    bytes: S,
    encoding: PhantomData<E>,
}

impl<S: ByteSource, E: NumberEncoding> ByteReader<S, E> {
    /// Starts at the first byte.
    pub fn new(bytes: S) -> Self {
        Self { bytes, encoding: PhantomData }
    }

    /// Fails unless all bytes have been read.
    pub fn finish(self) -> Result<(), CodecError> {
        if self.bytes.has_remaining() { Err(CodecError::Trailing(self.bytes.remaining())) } else { Ok(()) }
    }

    /// Returns the unread bytes.
    pub fn rest(self) -> S {
        self.bytes
    }

    /// Returns the unread bytes, for a part that has its own decoder.
    pub fn unread(&mut self) -> &mut S {
        &mut self.bytes
    }

    /// Reads `count` bytes.
    pub fn take(&mut self, count: usize, what: &'static str) -> Result<S, CodecError> {
        self.bytes.split_front(count).ok_or(CodecError::Short(what))
    }

    #[inline]
    fn array<const N: usize>(&mut self, what: &'static str) -> Result<[u8; N], CodecError> {
        let array = *self.bytes.as_ref().first_chunk().ok_or(CodecError::Short(what))?;
        self.bytes.advance(N);
        Ok(array)
    }

    /// Reads a byte.
    #[inline]
    pub fn u8(&mut self, what: &'static str) -> Result<u8, CodecError> {
        self.array(what).map(u8::from_be_bytes)
    }

    /// Reads a byte that must be 0 or 1.
    pub fn flag(&mut self, what: &'static str) -> Result<bool, CodecError> {
        match self.u8(what)? {
            0 => Ok(false),
            1 => Ok(true),
            _ => Err(CodecError::Malformed(what)),
        }
    }

    /// Reads 16 bytes.
    #[inline]
    pub fn uuid(&mut self, what: &'static str) -> Result<Uuid, CodecError> {
        self.array(what).map(Uuid)
    }

    /// Reads a count of items that take at least one byte each.
    pub fn count(&mut self, what: &'static str) -> Result<usize, CodecError> {
        let count = usize::try_from(E::length(self, what)?).map_err(|_| CodecError::Malformed(what))?;
        if count > self.bytes.remaining() { Err(CodecError::Short(what)) } else { Ok(count) }
    }

    /// Reads a length, and that many bytes.
    pub fn blob(&mut self, what: &'static str) -> Result<S, CodecError> {
        let length = self.count(what)?;
        self.take(length, what)
    }

    /// Reads a length, and that many bytes of UTF-8.
    pub fn string(&mut self, what: &'static str) -> Result<String, CodecError> {
        str::from_utf8(self.blob(what)?.as_ref()).map(str::to_owned).map_err(|_| CodecError::Malformed(what))
    }

    /// Reads a flag, and a string if it is set.
    pub fn optional_text(&mut self, what: &'static str) -> Result<Option<String>, CodecError> {
        self.flag(what)?.then(|| self.string(what)).transpose()
    }

    /// Reads a flag, and a value if it is set.
    pub fn optional<T>(
        &mut self,
        get: impl FnOnce(&mut Self) -> Result<T, CodecError>,
    ) -> Result<Option<T>, CodecError> {
        self.flag("a flag")?.then(|| get(self)).transpose()
    }

    /// Reads a count, and that many items.
    pub fn list<T>(
        &mut self,
        what: &'static str,
        mut each: impl FnMut(&mut Self) -> Result<T, CodecError>,
    ) -> Result<Vec<T>, CodecError> {
        let count = self.count(what)?;
        // An item may need far more memory than encoded bytes, so the list grows only as items are decoded.
        let mut items = Vec::with_capacity(count.min(1024));
        for _ in 0..count {
            items.push(each(self)?);
        }
        Ok(items)
    }

    /// Reads a list of strings.
    pub fn texts(&mut self, what: &'static str) -> Result<Vec<String>, CodecError> {
        self.list(what, |reader| reader.string(what))
    }
}

impl<'a, E: NumberEncoding> ByteReader<&'a [u8], E> {
    /// Like [`ByteReader::string`], without copying.
    pub fn text(&mut self, what: &'static str) -> Result<&'a str, CodecError> {
        str::from_utf8(self.blob(what)?).map_err(|_| CodecError::Malformed(what))
    }
}

macro_rules! fixed_width {
    ($($number:ident),+) => {$(
        /// Reads a number of this type.
        #[inline]
        pub fn $number(&mut self, what: &'static str) -> Result<$number, CodecError> {
            let bytes = self.array(what)?;
            Ok(if LITTLE_ENDIAN { $number::from_le_bytes(bytes) } else { $number::from_be_bytes(bytes) })
        }
    )+};
}

impl<S: ByteSource, const LITTLE_ENDIAN: bool> ByteReader<S, FixedWidth<LITTLE_ENDIAN>> {
    fixed_width!(i16, u16, i32, u32, i64, u64);

    /// Reads a node id.
    pub fn node(&mut self, what: &'static str) -> Result<NodeId, CodecError> {
        self.i32(what)
    }

    /// Reads a flag, and a node id if it is set.
    pub fn optional_node(&mut self, what: &'static str) -> Result<Option<NodeId>, CodecError> {
        self.flag(what)?.then(|| self.node(what)).transpose()
    }
}

impl<S: ByteSource> ByteReader<S, Varint> {
    /// Reads an unsigned number.
    pub fn unsigned(&mut self, what: &'static str) -> Result<u64, CodecError> {
        let mut value = 0u64;
        for shift in (0..64).step_by(7) {
            let byte = self.u8(what)?;
            let part = u64::from(byte & 0x7f);
            if shift == 63 && part > 1 {
                return Err(CodecError::Malformed(what));
            }
            value |= part << shift;
            if byte & 0x80 == 0 {
                return Ok(value);
            }
        }
        Err(CodecError::Malformed(what))
    }

    /// Reads a signed number.
    pub fn signed(&mut self, what: &'static str) -> Result<i64, CodecError> {
        let value = self.unsigned(what)?;
        Ok((value >> 1) as i64 ^ -((value & 1) as i64))
    }

    /// Reads a signed number that must fit into `T`.
    pub fn number<T: TryFrom<i64>>(&mut self, what: &'static str) -> Result<T, CodecError> {
        T::try_from(self.signed(what)?).map_err(|_| CodecError::Malformed(what))
    }

    /// Reads a list of node ids.
    pub fn nodes(&mut self, what: &'static str) -> Result<Vec<NodeId>, CodecError> {
        self.list(what, |reader| reader.number(what))
    }

    /// Reads a flag, and a list of node ids if it is set.
    pub fn optional_nodes(&mut self, what: &'static str) -> Result<Option<Vec<NodeId>>, CodecError> {
        self.flag(what)?.then(|| self.nodes(what)).transpose()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reader<E: NumberEncoding>(bytes: &[u8]) -> ByteReader<&[u8], E> {
        ByteReader::new(bytes)
    }

    #[test]
    fn numbers_follow_their_encoding() {
        assert_eq!(reader::<BigEndian>(&[1, 2]).u16("a"), Ok(0x102));
        assert_eq!(reader::<LittleEndian>(&[1, 2]).u16("a"), Ok(0x201));
        assert_eq!(reader::<Varint>(&[0x81, 2]).unsigned("a"), Ok(0x101));
        assert_eq!(reader::<Varint>(&[3]).signed("a"), Ok(-2));
        assert_eq!(reader::<Varint>(&[0xff; 10]).unsigned("a"), Err(CodecError::Malformed("a")));
        assert_eq!(reader::<Varint>(&[0x80, 4]).number::<u8>("a"), Err(CodecError::Malformed("a")));
    }

    #[test]
    fn errors_name_their_field() {
        assert_eq!(reader::<BigEndian>(&[0; 7]).i64("an offset"), Err(CodecError::Short("an offset")));
        assert_eq!(reader::<BigEndian>(&[2]).flag("a flag"), Err(CodecError::Malformed("a flag")));
        assert_eq!(reader::<Varint>(&[1, 0xff]).text("a name"), Err(CodecError::Malformed("a name")));
        assert_eq!(reader::<Varint>(&[1, 2]).finish(), Err(CodecError::Trailing(2)));
    }

    #[test]
    fn a_count_beyond_the_input_reads_no_item() {
        let list = reader::<LittleEndian>(&[3, 0, 0, 0, 1, 1]).list::<u8>("items", |_| unreachable!());
        assert_eq!(list, Err(CodecError::Short("items")));
    }

    #[test]
    fn a_blob_shares_the_memory_of_its_input() {
        let input = Bytes::from_static(&[0, 0, 0, 2, 7, 8, 9]);
        let mut reader = ByteReader::<_, BigEndian>::new(input.clone());
        let blob = reader.blob("a").unwrap();
        assert_eq!((blob.as_ptr(), &blob[..]), (input[4..].as_ptr(), &[7, 8][..]));
        assert_eq!(reader.rest(), [9][..]);
    }
}
