//! Decodes the protocol's primitive types from one frame. Never allocates for more elements than the remaining bytes
//! can hold.

use std::mem::size_of;

use bytes::Bytes;
use chronik_base::Uuid;

use crate::{DecodeError, Str};

/// The default memory limit for the decoded structs of one message, in bytes. [`Reader::with_memory_limit`] overrides
/// it.
pub const DECODED_MEMORY_LIMIT: usize = 64 << 20;

/// The maximum length of a string in a request, in bytes.
const REQUEST_TEXT_MAX: usize = i16::MAX as usize;

/// The maximum length of a config value in a request, in bytes: enough for the throttled replicas of 100,000
/// partitions. Parsing a list takes up to 30 times its length in memory.
pub const CONFIG_VALUE_MAX: usize = 4 << 20;

/// A request element's weight grows by one for every this many bytes of a string in an enclosing struct.
const BYTES_PER_ELEMENT: usize = 256;

/// The maximum number of array elements to preallocate. Longer arrays grow as their elements are decoded.
const MAX_PREALLOCATED_ELEMENTS: usize = 1024;

/// A cursor over one frame, or over the bytes of one record.
///
/// Strings and byte fields share the frame's buffer. `flexible` selects the compact lengths of KIP-482 instead of the
/// classic ones. `field` is the name reported in errors.
#[derive(Clone, Debug)]
pub struct Reader {
    bytes: Bytes,
    position: usize,
    end: usize,
    memory_left: usize,
    text_max: usize,
    /// The message's array element limit, and the remaining budget.
    elements_max: usize,
    elements_left: usize,
    /// The weight of one element: 1, plus extra for long strings in the enclosing structs.
    element_weight: usize,
}

macro_rules! integers {
    ($($name:ident $type:ty, $doc:literal;)*) => {
        $(
            #[doc = $doc]
            ///
            /// # Errors
            /// [`DecodeError::Truncated`].
            #[inline]
            pub fn $name(&mut self, field: &'static str) -> Result<$type, DecodeError> {
                self.fixed(field).map(<$type>::from_be_bytes)
            }
        )*
    };
}

impl Reader {
    /// Creates a reader at the start of `bytes`.
    pub fn new(bytes: Bytes) -> Self {
        Self::with_memory_limit(bytes, DECODED_MEMORY_LIMIT)
    }

    /// Creates a reader with a custom memory limit for the decoded structs, in bytes.
    pub fn with_memory_limit(bytes: Bytes, limit: usize) -> Self {
        let end = bytes.len();
        Self {
            bytes,
            position: 0,
            end,
            memory_left: limit,
            text_max: usize::MAX,
            elements_max: usize::MAX,
            elements_left: usize::MAX,
            element_weight: 1,
        }
    }

    /// Treats the remaining bytes as the body of a client request, with at most `elements_max` elements across all of
    /// its arrays (`request.max.elements`). An element takes a few bytes on the wire, but hundreds while it is handled.
    ///
    /// Handlers look up, compare and store a name once for each element nested under it, such as a group id for each
    /// partition. To bound that product in every API, an element's weight grows by one for every 256 bytes of each
    /// string that precedes it in the enclosing structs.
    ///
    /// As in Kafka, strings are limited to 32,767 bytes in every version.
    #[inline]
    pub fn limit_request(&mut self, elements_max: usize) {
        self.text_max = REQUEST_TEXT_MAX;
        // The element limit already bounds memory use.
        self.memory_left = usize::MAX;
        (self.elements_max, self.elements_left, self.element_weight) = (elements_max, elements_max, 1);
    }

    /// Accepts strings of up to [`CONFIG_VALUE_MAX`] bytes from here on.
    pub fn allow_long_texts(&mut self) {
        self.text_max = CONFIG_VALUE_MAX;
    }

    /// Returns the number of unread bytes.
    #[inline]
    pub fn remaining(&self) -> usize {
        self.end - self.position
    }

    /// Consumes the unread bytes without copying.
    pub fn rest(&mut self) -> Bytes {
        let rest = self.bytes.slice(self.position..self.end);
        self.position = self.end;
        rest
    }

    #[inline]
    fn fixed<const N: usize>(&mut self, field: &'static str) -> Result<[u8; N], DecodeError> {
        let remaining = self.remaining();
        let read = self.bytes.get(self.position..self.end).and_then(|rest| rest.first_chunk::<N>());
        match read {
            Some(read) => {
                let read = *read;
                self.position += N;
                Ok(read)
            }
            None => Err(DecodeError::Truncated { field, needed: N, remaining }),
        }
    }

    integers! {
        i8 i8, "Reads a signed 8-bit integer.";
        u8 u8, "Reads an unsigned 8-bit integer.";
        i16 i16, "Reads a signed 16-bit integer.";
        u16 u16, "Reads an unsigned 16-bit integer.";
        i32 i32, "Reads a signed 32-bit integer.";
        u32 u32, "Reads an unsigned 32-bit integer.";
        i64 i64, "Reads a signed 64-bit integer.";
        f64 f64, "Reads a 64-bit floating-point number.";
    }

    /// Reads a boolean. Any non-zero byte is true.
    ///
    /// # Errors
    /// [`DecodeError::Truncated`].
    #[inline]
    pub fn bool(&mut self, field: &'static str) -> Result<bool, DecodeError> {
        self.u8(field).map(|byte| byte != 0)
    }

    /// Reads a 128-bit identifier.
    ///
    /// # Errors
    /// [`DecodeError::Truncated`].
    #[inline]
    pub fn uuid(&mut self, field: &'static str) -> Result<Uuid, DecodeError> {
        self.fixed(field).map(Uuid)
    }

    /// Reads an unsigned variable-length integer of at most 32 bits.
    ///
    /// # Errors
    /// [`DecodeError::Truncated`], [`DecodeError::VarintTooLong`].
    #[inline]
    pub fn uvarint(&mut self, field: &'static str) -> Result<u32, DecodeError> {
        let mut value = 0u32;
        for shift in [0, 7, 14, 21, 28] {
            let byte = self.u8(field)?;
            let bits = u32::from(byte & 0x7f);
            if shift == 28 && bits > 0x0f {
                break;
            }
            value |= bits << shift;
            if byte & 0x80 == 0 {
                return Ok(value);
            }
        }
        Err(DecodeError::VarintTooLong { field, bits: 32 })
    }

    /// Reads a raw length or count. Returns `None` for null.
    #[inline]
    fn length(
        &mut self,
        flexible: bool,
        short: bool,
        field: &'static str,
    ) -> Result<Option<usize>, DecodeError> {
        if flexible {
            return self.uvarint(field).map(|n| n.checked_sub(1).map(|n| n as usize));
        }
        let length = if short { i32::from(self.i16(field)?) } else { self.i32(field)? };
        match length {
            -1 => Ok(None),
            length => match usize::try_from(length) {
                Ok(length) => Ok(Some(length)),
                Err(_) => Err(DecodeError::NegativeLength { field, length }),
            },
        }
    }

    #[inline]
    fn slice(&mut self, length: usize, field: &'static str) -> Result<Bytes, DecodeError> {
        let remaining = self.remaining();
        if length > remaining {
            return Err(DecodeError::Truncated { field, needed: length, remaining });
        }
        let slice = self.bytes.slice(self.position..self.position + length);
        self.position += length;
        Ok(slice)
    }

    /// Reads a nullable string.
    ///
    /// # Errors
    /// [`DecodeError::Truncated`], [`DecodeError::NegativeLength`], [`DecodeError::TextTooLong`],
    /// [`DecodeError::Utf8`].
    #[inline]
    pub fn nullable_string(
        &mut self,
        flexible: bool,
        field: &'static str,
    ) -> Result<Option<Str>, DecodeError> {
        let Some(length) = self.length(flexible, true, field)? else { return Ok(None) };
        if length > self.text_max {
            return Err(DecodeError::TextTooLong { field, length, most: self.text_max });
        }
        let slice = self.slice(length, field)?;
        self.element_weight += length / BYTES_PER_ELEMENT;
        Str::from_utf8(slice).map(Some).map_err(|source| DecodeError::Utf8 { field, source })
    }

    /// Reads a string.
    ///
    /// # Errors
    /// Those of [`Reader::nullable_string`], and [`DecodeError::Null`].
    #[inline]
    pub fn string(&mut self, flexible: bool, field: &'static str) -> Result<Str, DecodeError> {
        self.nullable_string(flexible, field)?.ok_or(DecodeError::Null { field })
    }

    /// Reads a nullable byte field, which shares the frame's buffer.
    ///
    /// # Errors
    /// [`DecodeError::Truncated`], [`DecodeError::NegativeLength`].
    #[inline]
    pub fn nullable_bytes(
        &mut self,
        flexible: bool,
        field: &'static str,
    ) -> Result<Option<Bytes>, DecodeError> {
        let Some(length) = self.length(flexible, false, field)? else { return Ok(None) };
        self.slice(length, field).map(Some)
    }

    /// Reads a byte field, which shares the frame's buffer.
    ///
    /// # Errors
    /// Those of [`Reader::nullable_bytes`], and [`DecodeError::Null`].
    #[inline]
    pub fn bytes(&mut self, flexible: bool, field: &'static str) -> Result<Bytes, DecodeError> {
        self.nullable_bytes(flexible, field)?.ok_or(DecodeError::Null { field })
    }

    /// Reads a nullable array whose elements take at least `least` bytes each.
    ///
    /// # Errors
    /// Any error from decoding an element, [`DecodeError::CountBeyondFrame`], [`DecodeError::TooManyElements`],
    /// [`DecodeError::MemoryLimit`].
    #[inline]
    pub fn nullable_array<T>(
        &mut self,
        flexible: bool,
        least: usize,
        field: &'static str,
        mut element: impl FnMut(&mut Self) -> Result<T, DecodeError>,
    ) -> Result<Option<Vec<T>>, DecodeError> {
        let Some(count) = self.length(flexible, false, field)? else { return Ok(None) };
        let remaining = self.remaining();
        let most = remaining / least.max(1);
        if count > most {
            return Err(DecodeError::CountBeyondFrame { field, count, remaining, most });
        }
        let weight = self.element_weight;
        let Some(left) = self.elements_left.checked_sub(count.saturating_mul(weight)) else {
            return Err(DecodeError::TooManyElements { field, count, weight, most: self.elements_max });
        };
        self.elements_left = left;
        let needed = count.saturating_mul(size_of::<T>());
        let Some(left) = self.memory_left.checked_sub(needed) else {
            return Err(DecodeError::MemoryLimit { field, needed, left: self.memory_left });
        };
        self.memory_left = left;
        let mut elements = Vec::with_capacity(count.min(MAX_PREALLOCATED_ELEMENTS));
        for _ in 0..count {
            elements.push(element(self)?);
            self.element_weight = weight;
        }
        Ok(Some(elements))
    }

    /// Reads an array whose elements take at least `least` bytes each.
    ///
    /// # Errors
    /// Those of [`Reader::nullable_array`], and [`DecodeError::Null`].
    #[inline]
    pub fn array<T>(
        &mut self,
        flexible: bool,
        least: usize,
        field: &'static str,
        element: impl FnMut(&mut Self) -> Result<T, DecodeError>,
    ) -> Result<Vec<T>, DecodeError> {
        self.nullable_array(flexible, least, field, element)?.ok_or(DecodeError::Null { field })
    }

    /// Reads the presence byte of a nullable struct. Returns true if the struct follows.
    ///
    /// # Errors
    /// [`DecodeError::Truncated`].
    #[inline]
    pub fn present(&mut self, field: &'static str) -> Result<bool, DecodeError> {
        self.i8(field).map(|byte| byte >= 0)
    }

    /// Reads the tagged fields at the end of a struct (KIP-482). Only flexible versions have them.
    ///
    /// `known` is called with each tag. It either reads the field and returns true, or returns false without reading,
    /// in which case the field is skipped.
    ///
    /// # Errors
    /// Any error from `known`, [`DecodeError::Truncated`], [`DecodeError::VarintTooLong`], [`DecodeError::TagTooLong`].
    #[inline]
    pub fn tagged(
        &mut self,
        flexible: bool,
        field: &'static str,
        mut known: impl FnMut(&mut Self, u32) -> Result<bool, DecodeError>,
    ) -> Result<(), DecodeError> {
        let count = if flexible { self.uvarint(field)? } else { 0 };
        for _ in 0..count {
            let tag = self.uvarint(field)?;
            let size = self.uvarint(field)? as usize;
            let remaining = self.remaining();
            if size > remaining {
                return Err(DecodeError::Truncated { field, needed: size, remaining });
            }
            // Prevent the field from reading past its declared size.
            let outer_end = std::mem::replace(&mut self.end, self.position + size);
            let read = known(self, tag);
            let tag_end = std::mem::replace(&mut self.end, outer_end);
            if !read? {
                self.position = tag_end;
            } else if self.position != tag_end {
                return Err(DecodeError::TagTooLong { field, tag, extra: tag_end - self.position });
            }
        }
        Ok(())
    }

    /// Skips the tagged fields at the end of a struct that defines no tags.
    ///
    /// # Errors
    /// Those of [`Reader::tagged`].
    #[inline]
    pub fn skip_tags(&mut self, flexible: bool, field: &'static str) -> Result<(), DecodeError> {
        self.tagged(flexible, field, |_, _| Ok(false))
    }

    /// Checks that the codec supports this version of a message.
    ///
    /// # Errors
    /// [`DecodeError::UnknownVersion`].
    #[inline]
    pub fn check_version(
        message: &'static str,
        version: i16,
        first: i16,
        last: i16,
    ) -> Result<(), DecodeError> {
        if (first..=last).contains(&version) {
            return Ok(());
        }
        Err(DecodeError::UnknownVersion { message, version, first, last })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reader(bytes: &'static [u8]) -> Reader {
        Reader::new(Bytes::from_static(bytes))
    }

    fn request(bytes: Bytes, elements_max: usize) -> Reader {
        let mut reader = Reader::new(bytes);
        reader.limit_request(elements_max);
        reader
    }

    #[test]
    fn integers_of_variable_length() {
        assert_eq!(reader(&[0x00]).uvarint("f"), Ok(0));
        assert_eq!(reader(&[0xac, 0x02]).uvarint("f"), Ok(300));
        assert_eq!(reader(&[0xff, 0xff, 0xff, 0xff, 0x0f]).uvarint("f"), Ok(u32::MAX));
        assert_eq!(
            reader(&[0xff, 0xff, 0xff, 0xff, 0x1f]).uvarint("f"),
            Err(DecodeError::VarintTooLong { field: "f", bits: 32 })
        );
        assert_eq!(
            reader(&[0x80]).uvarint("f"),
            Err(DecodeError::Truncated { field: "f", needed: 1, remaining: 0 })
        );
    }

    #[test]
    fn strings_in_both_forms() {
        assert_eq!(reader(b"\0\x02ab").string(false, "f"), Ok(Str::from("ab")));
        assert_eq!(reader(b"\x03ab").string(true, "f"), Ok(Str::from("ab")));
        assert_eq!(reader(b"\xff\xff").nullable_string(false, "f"), Ok(None));
        assert_eq!(reader(b"\0").nullable_string(true, "f"), Ok(None));
        assert_eq!(reader(b"\0").string(true, "f"), Err(DecodeError::Null { field: "f" }));
        assert_eq!(
            reader(b"\xff\xfe").string(false, "f"),
            Err(DecodeError::NegativeLength { field: "f", length: -2 })
        );
        assert_eq!(
            reader(b"\0\x09ab").string(false, "f"),
            Err(DecodeError::Truncated { field: "f", needed: 9, remaining: 2 })
        );
    }

    #[test]
    fn request_strings_are_limited_in_both_encodings() {
        let text = |length: usize| {
            let mut writer = crate::Writer::new();
            writer.string(true, &Str::from("a".repeat(length)));
            writer.into_bytes().unwrap()
        };
        assert!(Reader::new(text(32_768)).string(true, "f").is_ok());
        assert!(request(text(32_767), 0).string(true, "f").is_ok());
        let error = DecodeError::TextTooLong { field: "f", length: 32_768, most: 32_767 };
        assert_eq!(request(text(32_768), 0).string(true, "f"), Err(error));
        for (length, is_accepted) in [(CONFIG_VALUE_MAX, true), (CONFIG_VALUE_MAX + 1, false)] {
            let mut reader = request(text(length), 0);
            reader.allow_long_texts();
            assert_eq!(reader.string(true, "f").is_ok(), is_accepted);
        }
    }

    #[test]
    fn counts_are_checked_before_anything_is_reserved() {
        let error = reader(b"\x7f\xff\xff\xff\0\0\0\0").array(false, 2, "f", |r| r.i16("e"));
        assert!(
            matches!(error, Err(DecodeError::CountBeyondFrame { count: 0x7fff_ffff, most: 2, .. })),
            "{error:?}"
        );
        let many = Bytes::from(vec![0u8; 1 << 20]);
        let mut frame = 1_000_000i32.to_be_bytes().to_vec();
        frame.extend_from_slice(&many);
        let error = Reader::new(Bytes::from(frame)).array(false, 1, "f", |r| r.i8("e").map(|_| [0u64; 16]));
        assert!(matches!(error, Err(DecodeError::MemoryLimit { needed: 128_000_000, .. })), "{error:?}");
    }

    #[test]
    fn elements_weigh_more_under_long_names() {
        // Topics, each with the length of its name and the number of its partitions.
        let read = |topics: &[(usize, usize)]| {
            let mut writer = crate::Writer::new();
            writer.length(true, Some(topics.len()));
            for &(name, partitions) in topics {
                writer.string(true, &Str::from("a".repeat(name)));
                writer.length(true, Some(partitions));
                (0..partitions).for_each(|_| writer.i32(0));
            }
            let topic = |r: &mut Reader| {
                r.string(true, "name")?;
                r.array(true, 4, "partitions", |r| r.i32("partition"))
            };
            request(writer.into_bytes().unwrap(), 100).array(true, 2, "topics", topic).map(drop)
        };
        let too_many = |count, weight| {
            Err(DecodeError::TooManyElements { field: "partitions", count, weight, most: 100 })
        };
        assert_eq!(read(&[(255, 49), (255, 49)]), Ok(()));
        assert_eq!(read(&[(255, 49), (255, 50)]), too_many(50, 1));
        assert_eq!(read(&[(512, 33)]), Ok(()));
        assert_eq!(read(&[(512, 34)]), too_many(34, 3));
        assert_eq!(read(&[(32_000, 0), (1, 98)]), Ok(()), "a name does not weigh on the next topic");
    }

    #[test]
    fn unknown_tags_are_skipped_and_known_ones_must_fit() {
        // Two tags: 5 (unknown, 2 bytes), 1 (known, an i16).
        let mut r = reader(&[2, 5, 2, 9, 9, 1, 2, 0, 7, 42]);
        let mut seen = 0;
        let result = r.tagged(true, "f", |r, tag| {
            if tag != 1 {
                return Ok(false);
            }
            seen = r.i16("f.one")?;
            Ok(true)
        });
        assert_eq!((result, seen, r.remaining()), (Ok(()), 7, 1));
        // The field needs two bytes, but the tag declares one, although the frame has more.
        let result = reader(&[1, 1, 1, 0, 7]).tagged(true, "f", |r, _| r.i16("f.one").map(|_| true));
        assert_eq!(result, Err(DecodeError::Truncated { field: "f.one", needed: 2, remaining: 1 }));
        let result = reader(&[1, 1, 3, 0, 7, 0]).tagged(true, "f", |r, _| r.i16("f.one").map(|_| true));
        assert_eq!(result, Err(DecodeError::TagTooLong { field: "f", tag: 1, extra: 1 }));
    }
}
