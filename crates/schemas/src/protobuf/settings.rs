//! Parses options and their values.

use std::collections::HashMap;

use super::file::{Literal, ProtoOption};
use super::reader::ProtoLexer;
use crate::InvalidSchema;

impl ProtoLexer<'_> {
    /// Parses a field's options in square brackets, if there are any.
    pub(super) fn settings(&mut self) -> Result<Vec<ProtoOption>, InvalidSchema> {
        let mut settings = Vec::new();
        if !self.take(b'[')? {
            return Ok(settings);
        }
        loop {
            settings.push(self.setting(b'=')?);
            if self.take(b']')? {
                return Ok(settings);
            }
            self.expect(b',')?;
        }
    }

    /// Parses `name = value`, or `name: value` within a value.
    pub(super) fn setting(&mut self, between: u8) -> Result<ProtoOption, InvalidSchema> {
        let (name, around) = self.option_name(true)?;
        let name = if around == Some(b'[') { format!("[{name}]") } else { name };
        let mut parts = Vec::new();
        while between == b'=' && self.take(b'.')? {
            let (part, around) = self.option_name(false)?;
            parts.push((part, around == Some(b'(')));
            if parts.len() > 16 {
                return Err(self.error_here("an option name may have at most 16 parts"));
            }
        }
        // The colon is optional before a map or a list of maps.
        if between == b'=' || !matches!(self.peek()?, b'{' | b'<' | b'[') {
            self.expect(between)?;
        }
        let mut value = self.literal()?;
        for (name, custom) in parts.into_iter().rev() {
            value = Literal::Inner(Box::new(ProtoOption { name, custom, value }));
        }
        Ok(ProtoOption { name, custom: around == Some(b'('), value })
    }

    fn literal(&mut self) -> Result<Literal, InvalidSchema> {
        Ok(match self.peek()? {
            open @ (b'{' | b'<') => {
                self.enter()?;
                let map = self.map(open, if open == b'{' { b'}' } else { b'>' })?;
                self.leave();
                Literal::Map(map)
            }
            b'[' => {
                self.enter()?;
                let list = self.list()?;
                self.leave();
                Literal::List(list)
            }
            b'"' | b'\'' => self.string()?,
            b'0'..=b'9' | b'-' | b'+' => Literal::Number(self.signed_word()?),
            _ => Literal::Word(self.signed_word()?),
        })
    }

    fn map(&mut self, open: u8, close: u8) -> Result<Vec<(String, Literal)>, InvalidSchema> {
        self.expect(open)?;
        let mut entries: Vec<(String, Literal)> = Vec::new();
        let mut places = HashMap::new();
        while !self.take(close)? {
            let ProtoOption { name, value, .. } = self.setting(b':')?;
            let place = *places.entry(name.clone()).or_insert(entries.len());
            match entries.get_mut(place) {
                Some((_, before)) => join(before, value),
                None => entries.push((name, value)),
            }
            let _ = self.take(b',')? || self.take(b';')?;
        }
        Ok(entries)
    }

    fn list(&mut self) -> Result<Vec<Literal>, InvalidSchema> {
        self.expect(b'[')?;
        let mut items = Vec::new();
        while !self.take(b']')? {
            items.push(self.literal()?);
            if !self.take(b',')? && self.peek()? != b']' {
                return Err(self.error_here("expected ',' or ']'"));
            }
        }
        Ok(items)
    }
}

/// Combines the values of a repeated name.
fn join(before: &mut Literal, value: Literal) {
    if !matches!(before, Literal::List(_)) {
        let first = std::mem::replace(before, Literal::List(Vec::new()));
        join(before, first);
    }
    if let Literal::List(items) = before {
        match value {
            Literal::List(more) => items.extend(more),
            one => items.push(one),
        }
    }
}
