//! The wire format of shared topic calls. A request is a bookmark and a payload, and a response starts with a status
//! byte.

use bytes::{Buf, BufMut, Bytes, BytesMut, TryGetError};
use chronik_base::Uuid;

use super::{Bookmark, SharedRead, SharedTopicError};

/// The status bytes of responses.
const DONE: u8 = 0;
const MISSING: u8 = 1;
const CHANGED: u8 = 2;
const OVERTAKEN: u8 = 3;
const REFUSED: u8 = 4;
const UNAVAILABLE: u8 = 5;
const UNDECIDED: u8 = 6;

/// The encoded size of a bookmark.
const BOOKMARK_BYTES: usize = 16 + 4 + 8;

/// Encodes a bookmark followed by `rest`.
pub(super) fn with_bookmark(bookmark: Bookmark, rest: &[u8]) -> Bytes {
    let mut bytes = BytesMut::with_capacity(BOOKMARK_BYTES + rest.len());
    put_bookmark(&mut bytes, bookmark);
    bytes.put_slice(rest);
    bytes.freeze()
}

/// Splits a payload into its bookmark and the rest.
pub(super) fn bookmark(mut bytes: Bytes) -> Result<(Bookmark, Bytes), String> {
    let bookmark = get_bookmark(&mut bytes).map_err(|error| error.to_string())?;
    Ok((bookmark, bytes))
}

fn put_bookmark(bytes: &mut BytesMut, Bookmark { topic, epoch, offset }: Bookmark) {
    bytes.put_slice(&topic.0);
    bytes.put_i32(epoch);
    bytes.put_i64(offset);
}

fn get_bookmark(bytes: &mut Bytes) -> Result<Bookmark, TryGetError> {
    let mut topic = [0; 16];
    bytes.try_copy_to_slice(&mut topic)?;
    Ok(Bookmark { topic: Uuid(topic), epoch: bytes.try_get_i32()?, offset: bytes.try_get_i64()? })
}

pub(super) fn encode_read_response(response: Result<SharedRead, SharedTopicError>) -> Bytes {
    match response {
        Ok(SharedRead::Missing) => Bytes::from_static(&[MISSING]),
        Ok(SharedRead::Changed) => Bytes::from_static(&[CHANGED]),
        Ok(SharedRead::Batches { bytes: batches, next, at_end }) => {
            let mut bytes = BytesMut::with_capacity(2 + BOOKMARK_BYTES + batches.len());
            bytes.put_u8(DONE);
            bytes.put_u8(u8::from(at_end));
            put_bookmark(&mut bytes, next);
            bytes.put_slice(&batches);
            bytes.freeze()
        }
        Err(error) => encode_error(&error),
    }
}

pub(super) fn encode_append_response(response: Result<(), SharedTopicError>) -> Bytes {
    response.map_or_else(|error| encode_error(&error), |()| Bytes::from_static(&[DONE]))
}

fn encode_error(error: &SharedTopicError) -> Bytes {
    let (kind, text) = match error {
        SharedTopicError::Overtaken => (OVERTAKEN, ""),
        SharedTopicError::Refused(text) => (REFUSED, text.as_str()),
        SharedTopicError::Unavailable(text) => (UNAVAILABLE, text.as_str()),
        SharedTopicError::Undecided(text) => (UNDECIDED, text.as_str()),
    };
    [&[kind], text.as_bytes()].concat().into()
}

/// Decodes a read response. The outer error is a decoding failure.
pub(super) fn decode_read_response(mut bytes: Bytes) -> Result<Result<SharedRead, SharedTopicError>, String> {
    let read = |bytes: &mut Bytes| {
        let at_end = bytes.try_get_u8()? != 0;
        Ok((at_end, get_bookmark(bytes)?))
    };
    match first(&mut bytes)? {
        DONE => {
            let (at_end, next) = read(&mut bytes).map_err(|error: TryGetError| error.to_string())?;
            Ok(Ok(SharedRead::Batches { bytes, next, at_end }))
        }
        MISSING => Ok(Ok(SharedRead::Missing)),
        CHANGED => Ok(Ok(SharedRead::Changed)),
        kind => error(kind, &bytes).map(Err),
    }
}

/// Decodes an append response. The outer error is a decoding failure.
pub(super) fn decode_append_response(mut bytes: Bytes) -> Result<Result<(), SharedTopicError>, String> {
    match first(&mut bytes)? {
        DONE => Ok(Ok(())),
        kind => error(kind, &bytes).map(Err),
    }
}

fn first(bytes: &mut Bytes) -> Result<u8, String> {
    bytes.try_get_u8().map_err(|error| error.to_string())
}

fn error(kind: u8, text: &[u8]) -> Result<SharedTopicError, String> {
    let text = String::from_utf8_lossy(text).into_owned();
    match kind {
        OVERTAKEN => Ok(SharedTopicError::Overtaken),
        REFUSED => Ok(SharedTopicError::Refused(text)),
        UNAVAILABLE => Ok(SharedTopicError::Unavailable(text)),
        UNDECIDED => Ok(SharedTopicError::Undecided(text)),
        _ => Err(format!("unknown response status {kind}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn responses_round_trip() {
        let next = Bookmark { topic: Uuid([7; 16]), epoch: 3, offset: 1 << 40 };
        let batches = SharedRead::Batches { bytes: Bytes::from_static(b"abc"), next, at_end: true };
        let text = || "why".to_owned();
        let errors = [
            SharedTopicError::Overtaken,
            SharedTopicError::Refused(text()),
            SharedTopicError::Unavailable(text()),
            SharedTopicError::Undecided(text()),
        ];
        for response in [Ok(SharedRead::Missing), Ok(SharedRead::Changed), Ok(batches)]
            .into_iter()
            .chain(errors.iter().cloned().map(Err))
        {
            assert_eq!(decode_read_response(encode_read_response(response.clone())), Ok(response));
        }
        for response in [Ok(())].into_iter().chain(errors.into_iter().map(Err)) {
            assert_eq!(decode_append_response(encode_append_response(response.clone())), Ok(response));
        }
        assert_eq!(bookmark(with_bookmark(next, b"batch")), Ok((next, Bytes::from_static(b"batch"))));
        assert!(
            decode_read_response(Bytes::new()).is_err()
                && decode_append_response(Bytes::from_static(&[99])).is_err()
        );
        assert!(bookmark(Bytes::from_static(&[0; 27])).is_err());
    }
}
