//! Checks CSV on its way to the parser, which accepts any quoting and any size, and counts only some line endings.

use std::collections::VecDeque;
use std::io::{self, Read};

use crate::input::InputLimit;

const REMEDY: &str = "write a quote within quotes as \"\", or pass --literal-quotes if quotes are only text";

#[derive(Clone, Copy, PartialEq, Eq)]
enum CellState {
    RowStart,
    Start,
    Plain,
    Quoted,
    /// After a quote that either closes the cell or escapes another.
    Closing,
}

/// Returns the bytes before a fault, and then an error.
pub(super) struct QuoteCheck<'a, R> {
    input: R,
    separator: u8,
    has_quotes: bool,
    limit: &'a InputLimit,
    state: CellState,
    line: u64,
    is_after_return: bool,
    row_line: u64,
    row_bytes: usize,
    /// The first lines of the rows that the parser has not returned yet.
    row_lines: VecDeque<u64>,
    fault: Option<String>,
}

impl<'a, R> QuoteCheck<'a, R> {
    pub(super) fn new(input: R, separator: u8, has_quotes: bool, limit: &'a InputLimit) -> Self {
        Self {
            input,
            separator,
            has_quotes,
            limit,
            state: CellState::RowStart,
            line: 1,
            is_after_return: false,
            row_line: 1,
            row_bytes: 0,
            row_lines: VecDeque::new(),
            fault: None,
        }
    }

    /// Returns the first line of the row that the parser has just returned.
    pub(super) fn next_row_line(&mut self) -> u64 {
        self.row_lines.pop_front().unwrap_or(self.line)
    }

    fn step(&mut self, byte: u8) -> Result<(), String> {
        use CellState::*;
        let is_line_end = matches!(byte, b'\r' | b'\n');
        if self.state == RowStart && !is_line_end {
            (self.row_line, self.row_bytes) = (self.line, 0);
            self.row_lines.push_back(self.line);
        }
        self.line += u64::from(is_line_end && !(byte == b'\n' && self.is_after_return));
        self.is_after_return = byte == b'\r';
        self.state = match (self.state, byte) {
            (Quoted, b'"') => Closing,
            (Quoted, _) | (Closing, b'"') => Quoted,
            _ if is_line_end => RowStart,
            _ if byte == self.separator => Start,
            (Closing, _) => {
                return Err(format!("line {}: text follows a closing quote; {REMEDY}", self.line));
            }
            (RowStart | Start, b'"') if self.has_quotes => Quoted,
            _ => Plain,
        };
        self.row_bytes += usize::from(self.state != RowStart);
        if self.row_bytes > self.limit.bytes {
            return Err(self.limit.exceeded_by(&format!("line {}", self.row_line)));
        }
        Ok(())
    }
}

impl<R: Read> Read for QuoteCheck<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let mut valid = 0;
        if self.fault.is_none() {
            let count = self.input.read(buffer)?;
            if count == 0 && self.state == CellState::Quoted {
                self.fault = Some(format!("line {}: a quoted value does not end; {REMEDY}", self.row_line));
            }
            for byte in buffer.iter().take(count) {
                self.fault = self.step(*byte).err();
                if self.fault.is_some() {
                    break;
                }
                valid += 1;
            }
        }
        match &self.fault {
            Some(fault) if valid == 0 => Err(io::Error::other(fault.clone())),
            _ => Ok(valid),
        }
    }
}
