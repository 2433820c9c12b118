//! Decodes zstd frames with a thread-local context, because creating one costs more than decoding a small batch.

use std::cell::Cell;
use std::io::{self, ErrorKind, Read};

use zstd::zstd_safe::{DCtx, DParameter, InBuffer, OutBuffer, ResetDirective, get_error_name};

use super::codec::{CompressionError, ZSTD_WINDOW_LOG_MAX};

/// A context larger than this is not reused, so that one batch with a large window does not occupy memory permanently.
const KEEP_MAX: usize = 4 << 20;

thread_local! {
    static SPARE: Cell<Option<DCtx<'static>>> = const { Cell::new(None) };
}

/// Decodes consecutive frames.
pub(super) struct ZstdDecoder<'a> {
    /// Present until the decoder is dropped.
    context: Option<DCtx<'static>>,
    input: InBuffer<'a>,
    /// True between frames: the input may end here.
    frame_done: bool,
}

impl<'a> ZstdDecoder<'a> {
    pub(super) fn new(data: &'a [u8]) -> Result<Self, CompressionError> {
        let context = match SPARE.take() {
            Some(context) => context,
            None => {
                let mut context = DCtx::try_create()
                    .ok_or_else(|| CompressionError::Failed(ErrorKind::OutOfMemory.into()))?;
                context
                    .set_parameter(DParameter::WindowLogMax(ZSTD_WINDOW_LOG_MAX))
                    .map_err(|code| CompressionError::Failed(io::Error::other(get_error_name(code))))?;
                context
            }
        };
        // An empty input is not a valid frame.
        Ok(Self { context: Some(context), input: InBuffer::around(data), frame_done: false })
    }
}

impl Read for ZstdDecoder<'_> {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        let Some(context) = &mut self.context else {
            return Ok(0);
        };
        if buf.is_empty() {
            return Ok(0);
        }
        loop {
            let at_end = self.input.pos() == self.input.src.len();
            if at_end && self.frame_done {
                return Ok(0);
            }
            if (self.frame_done || self.input.pos() == 0)
                && is_legacy_frame(self.input.src.get(self.input.pos()..).unwrap_or_default())
            {
                return Err(io::Error::new(ErrorKind::InvalidData, "frame of a zstd version before 0.8"));
            }
            let mut output = OutBuffer::around(&mut *buf);
            let hint = context
                .decompress_stream(&mut output, &mut self.input)
                .map_err(|code| io::Error::new(ErrorKind::InvalidData, get_error_name(code)))?;
            self.frame_done = hint == 0;
            let count = output.pos();
            if count > 0 {
                return Ok(count);
            }
            if at_end && !self.frame_done {
                return Err(io::Error::new(ErrorKind::UnexpectedEof, "incomplete frame"));
            }
        }
    }
}

/// Builds that share the library with librdkafka have decoders for these frames, which ignore the window limit.
fn is_legacy_frame(frame: &[u8]) -> bool {
    matches!(frame, [0x1e..=0x27, 0xb5, 0x2f, 0xfd, ..] | [0xfd, 0x2f, 0xb5, 0x1e, ..])
}

impl Drop for ZstdDecoder<'_> {
    fn drop(&mut self) {
        if let Some(mut context) = self.context.take()
            && context.sizeof() <= KEEP_MAX
            && context.reset(ResetDirective::SessionOnly).is_ok()
        {
            SPARE.set(Some(context));
        }
    }
}
