//! Parses a `.proto` file.
//!
//! The parser accepts what Confluent's registry accepts, which is slightly more than `protoc`, so that it can read that
//! registry's topic. Type resolution happens elsewhere.

use std::collections::HashSet;

use super::file::{
    Constant, Enum, Extend, Extensions, Label, Literal, Oneof, ProtoField, ProtoFieldType, ProtoFile,
    ProtoGroup, ProtoMessage, ProtoOption, ProtoService, ProtoType, Range, Rpc, Syntax, is_scalar,
};
use super::reader::{DEEPEST, ProtoLexer};
use crate::InvalidSchema;

/// The largest field number.
pub(super) const GREATEST_NUMBER: i32 = 536_870_911;

/// The limit, in bytes, on extension options, which the normalized form repeats for each range.
const MOST_REPEATED: usize = 4 << 20;

/// Parses the text of a file.
///
/// # Errors
/// The syntax error and its position.
pub(super) fn parse(text: &str) -> Result<ProtoFile, InvalidSchema> {
    let mut parser = ProtoParser { reader: ProtoLexer::new(text), is_proto3: false, scope: 0, repeated: 0 };
    parser.file()
}

struct ProtoParser<'a> {
    reader: ProtoLexer<'a>,
    is_proto3: bool,
    /// The combined name length of the package and the enclosing messages.
    scope: usize,
    repeated: usize,
}

impl ProtoParser<'_> {
    fn file(&mut self) -> Result<ProtoFile, InvalidSchema> {
        let mut file = ProtoFile::default();
        let mut names = HashSet::new();
        let mut is_first = true;
        while !self.reader.is_at_end()? {
            if self.reader.take(b';')? {
                is_first = false;
                continue;
            }
            match self.reader.word()? {
                "syntax" if is_first => {
                    file.syntax = Some(self.syntax()?);
                    self.is_proto3 = file.syntax == Some(Syntax::Proto3);
                }
                "package" => {
                    let package = self.reader.full_name()?;
                    if package.split('.').count() > DEEPEST {
                        return Err(self
                            .reader
                            .error_here(format_args!("a package name may have at most {DEEPEST} levels")));
                    }
                    self.scope = package.len();
                    file.package = Some(package);
                    self.reader.expect(b';')?;
                }
                "import" => self.import(&mut file)?,
                "option" => file.options.push(self.option()?),
                "message" => file.types.push(ProtoType::Message(self.message()?)),
                "enum" => file.types.push(ProtoType::Enum(self.one_enum()?)),
                "extend" => file.extends.push(self.extend()?),
                "service" => file.services.push(self.service()?),
                "edition" => {
                    return Err(self.reader.error_here("editions are not supported; use proto2 or proto3"));
                }
                "syntax" => return Err(self.reader.error_here("'syntax' must come first in a file")),
                other => return Err(self.reader.error_here(format_args!("unexpected '{other}'"))),
            }
            is_first = false;
            if let Some(last) = file.types.last()
                && names.len() < file.types.len()
                && !names.insert(last.name().to_owned())
            {
                return Err(self.reader.error_here(format_args!("'{}' is defined twice", last.name())));
            }
        }
        Ok(file)
    }

    fn syntax(&mut self) -> Result<Syntax, InvalidSchema> {
        self.reader.expect(b'=')?;
        let name = self.reader.quoted()?;
        let syntax = match name.as_str() {
            "proto2" => Syntax::Proto2,
            "proto3" => Syntax::Proto3,
            _ => {
                return Err(self
                    .reader
                    .error_here(format_args!("expected proto2 or proto3, found '{name}'")));
            }
        };
        self.reader.expect(b';')?;
        Ok(syntax)
    }

    fn import(&mut self, file: &mut ProtoFile) -> Result<(), InvalidSchema> {
        let how = if matches!(self.reader.peek()?, b'"' | b'\'') { "" } else { self.reader.word()? };
        let name = self.reader.quoted()?;
        match how {
            "" => file.imports.push(name),
            "public" => file.public_imports.push(name),
            // A weak import is optional.
            "weak" => {}
            other => return Err(self.reader.error_here(format_args!("unexpected '{other}' after 'import'"))),
        }
        self.reader.expect(b';')
    }

    /// Parses what follows the `option` keyword.
    fn option(&mut self) -> Result<ProtoOption, InvalidSchema> {
        let setting = self.reader.setting(b'=')?;
        self.reader.expect(b';')?;
        Ok(setting)
    }

    fn message(&mut self) -> Result<ProtoMessage, InvalidSchema> {
        let mut message = ProtoMessage { name: self.reader.name()?, ..ProtoMessage::default() };
        self.reader.enter()?;
        let outer = self.scope;
        self.scope += 1 + message.name.len();
        self.reader.check_length(self.scope)?;
        self.reader.expect(b'{')?;
        while !self.reader.take(b'}')? {
            if self.reader.take(b';')? {
                continue;
            }
            match self.reader.word()? {
                "option" => message.options.push(self.option()?),
                "reserved" => message.reserved.push(self.reserved(GREATEST_NUMBER)?),
                "extensions" => message.extensions.push(self.extensions()?),
                "message" => message.types.push(ProtoType::Message(self.message()?)),
                "enum" => message.types.push(ProtoType::Enum(self.one_enum()?)),
                "extend" => message.extends.push(self.extend()?),
                "oneof" => message.oneofs.push(self.oneof()?),
                word => match self.member(word)? {
                    MessageMember::Field(field) => message.fields.push(field),
                    MessageMember::Group(group) => message.groups.push(group),
                },
            }
        }
        self.reader.leave();
        self.scope = outer;
        Ok(message)
    }

    fn extend(&mut self) -> Result<Extend, InvalidSchema> {
        let name = self.reader.full_name()?;
        Ok(Extend { name, fields: self.fields()? })
    }

    /// Parses fields between braces.
    fn fields(&mut self) -> Result<Vec<ProtoField>, InvalidSchema> {
        let mut fields = Vec::new();
        self.reader.expect(b'{')?;
        while !self.reader.take(b'}')? {
            if self.reader.take(b';')? {
                continue;
            }
            let word = self.reader.word()?;
            match self.member(word)? {
                MessageMember::Field(field) => fields.push(field),
                MessageMember::Group(_) => return Err(self.reader.error_here("a group is not allowed here")),
            }
        }
        Ok(fields)
    }

    /// Parses a field or group that starts with this word.
    fn member(&mut self, word: &str) -> Result<MessageMember, InvalidSchema> {
        let label = match word {
            "optional" => Some(Label::Optional),
            "repeated" => Some(Label::Repeated),
            "required" if self.is_proto3 => {
                return Err(self.reader.error_here("'required' fields are not allowed in proto3"));
            }
            "required" => Some(Label::Required),
            _ => None,
        };
        let word = if label.is_some() { self.reader.word()? } else { word };
        let is_map = word == "map" && self.reader.peek()? == b'<';
        if label.is_none() && !self.is_proto3 && !is_map {
            return Err(self.reader.error_here(format_args!(
                "expected 'optional', 'required' or 'repeated' before '{word}'; only proto3 allows \
                 omitting the label"
            )));
        }
        if label.is_some() && is_map {
            return Err(self.reader.error_here("a map field cannot have a label"));
        }
        if word == "group" && self.reader.peek()? != b'.' {
            return Ok(MessageMember::Group(self.group(label)?));
        }
        Ok(MessageMember::Field(self.field(label, word)?))
    }

    /// Parses the rest of a field whose type starts with this word.
    fn field(&mut self, label: Option<Label>, word: &str) -> Result<ProtoField, InvalidSchema> {
        let kind = if word == "map" && self.reader.peek()? == b'<' {
            self.reader.expect(b'<')?;
            let key = self.reader.name()?;
            if !is_scalar(&key) || matches!(key.as_str(), "bytes" | "double" | "float") {
                return Err(self.reader.error_here(format_args!("invalid map key type '{key}'")));
            }
            self.reader.expect(b',')?;
            let value = self.reader.full_name()?;
            self.reader.expect(b'>')?;
            ProtoFieldType::Map(key, value)
        } else {
            ProtoFieldType::Named(self.reader.full_name_after(word)?)
        };
        let name = self.reader.name()?;
        self.reader.expect(b'=')?;
        let number = self.reader.number()?;
        let mut options = self.reader.settings()?;
        let default = self.take_out(&mut options, "default")?;
        let json_name = match self.take_out(&mut options, "json_name")? {
            Some(Literal::Bytes(_)) => return Err(self.reader.error_here("'json_name' is not valid UTF-8")),
            name => name.as_ref().and_then(Literal::plain).map(str::to_owned),
        };
        self.reader.expect(b';')?;
        Ok(ProtoField { label, kind, name, number, default, json_name, options })
    }

    /// Removes a pseudo-option, which belongs to the field itself.
    fn take_out(&self, options: &mut Vec<ProtoOption>, name: &str) -> Result<Option<Literal>, InvalidSchema> {
        let mut found = None;
        for option in options.extract_if(.., |option| !option.custom && option.name == name) {
            if matches!(option.value, Literal::Map(_) | Literal::List(_) | Literal::Inner(_)) {
                return Err(self
                    .reader
                    .error_here(format_args!("'{name}' must be a string, a number or an identifier")));
            }
            found = Some(option.value);
        }
        Ok(found)
    }

    fn group(&mut self, label: Option<Label>) -> Result<ProtoGroup, InvalidSchema> {
        let name = self.reader.name()?;
        self.reader.expect(b'=')?;
        let number = self.reader.number()?;
        Ok(ProtoGroup { label, name, number, fields: self.fields()? })
    }

    fn oneof(&mut self) -> Result<Oneof, InvalidSchema> {
        let name = self.reader.name()?;
        let mut oneof = Oneof { name, options: Vec::new(), fields: Vec::new(), groups: Vec::new() };
        self.reader.expect(b'{')?;
        while !self.reader.take(b'}')? {
            match self.reader.word()? {
                "option" => oneof.options.push(self.option()?),
                "group" => oneof.groups.push(self.group(None)?),
                word => oneof.fields.push(self.field(None, word)?),
            }
        }
        Ok(oneof)
    }

    fn one_enum(&mut self) -> Result<Enum, InvalidSchema> {
        let name = self.reader.name()?;
        let mut one = Enum { name, reserved: Vec::new(), options: Vec::new(), constants: Vec::new() };
        self.reader.expect(b'{')?;
        while !self.reader.take(b'}')? {
            if self.reader.take(b';')? {
                continue;
            }
            match self.reader.word()? {
                "option" => one.options.push(self.option()?),
                "reserved" => one.reserved.push(self.reserved(i32::MAX)?),
                name => {
                    self.reader.check_name(name)?;
                    self.reader.expect(b'=')?;
                    let number = self.reader.number()?;
                    let options = self.reader.settings()?;
                    self.reader.expect(b';')?;
                    one.constants.push(Constant { name: name.to_owned(), number, options });
                }
            }
        }
        Ok(one)
    }

    fn reserved(&mut self, greatest: i32) -> Result<Vec<Range>, InvalidSchema> {
        let mut ranges = Vec::new();
        loop {
            ranges.push(match self.reader.peek()? {
                b'"' | b'\'' => Range::Name(self.reader.quoted()?),
                _ => self.range(greatest)?,
            });
            if self.reader.take(b';')? {
                return Ok(ranges);
            }
            self.reader.expect(b',')?;
        }
    }

    fn extensions(&mut self) -> Result<Extensions, InvalidSchema> {
        let mut ranges = vec![self.range(GREATEST_NUMBER)?];
        while self.reader.take(b',')? {
            ranges.push(self.range(GREATEST_NUMBER)?);
        }
        let start = self.reader.position();
        let options = self.reader.settings()?;
        self.repeated += ranges.len().saturating_mul(self.reader.position() - start);
        if self.repeated > MOST_REPEATED {
            return Err(self.reader.error_here("too many extension ranges for options of this length"));
        }
        self.reader.expect(b';')?;
        Ok(Extensions { ranges, options })
    }

    /// Parses `5`, `5 to 9` or `5 to max`, where `max` is `greatest`.
    fn range(&mut self, greatest: i32) -> Result<Range, InvalidSchema> {
        let first = self.reader.number()?;
        if matches!(self.reader.peek()?, b',' | b';' | b'[') {
            return Ok(Range::Number(first));
        }
        if !self.reader.take_keyword("to")? {
            let word = self.reader.word()?;
            return Err(self.reader.error_here(format_args!("expected ',', ';' or 'to', found '{word}'")));
        }
        let last = match self.reader.peek()? {
            b'm' if self.reader.word()? == "max" => greatest,
            b'm' => return Err(self.reader.error_here("expected a number or 'max'")),
            _ => self.reader.number()?,
        };
        Ok(Range::Numbers(first, last))
    }

    fn service(&mut self) -> Result<ProtoService, InvalidSchema> {
        let mut service = ProtoService { name: self.reader.name()?, options: Vec::new(), calls: Vec::new() };
        self.reader.expect(b'{')?;
        while !self.reader.take(b'}')? {
            if self.reader.take(b';')? {
                continue;
            }
            match self.reader.word()? {
                "option" => service.options.push(self.option()?),
                "rpc" => service.calls.push(self.call()?),
                other => {
                    return Err(self.reader.error_here(format_args!("unexpected '{other}' in a service")));
                }
            }
        }
        Ok(service)
    }

    fn call(&mut self) -> Result<Rpc, InvalidSchema> {
        let name = self.reader.name()?;
        let (request, request_streams) = self.message_of_call()?;
        let word = self.reader.word()?;
        if word != "returns" {
            return Err(self.reader.error_here(format_args!("expected 'returns', found '{word}'")));
        }
        let (response, response_streams) = self.message_of_call()?;
        let mut options = Vec::new();
        if self.reader.take(b'{')? {
            while !self.reader.take(b'}')? {
                if self.reader.take(b';')? {
                    continue;
                }
                match self.reader.word()? {
                    "option" => options.push(self.option()?),
                    other => {
                        return Err(self.reader.error_here(format_args!("unexpected '{other}' in an rpc")));
                    }
                }
            }
        } else {
            self.reader.expect(b';')?;
        }
        Ok(Rpc { name, request, request_streams, response, response_streams, options })
    }

    /// Parses the type in parentheses, and whether it is a stream.
    fn message_of_call(&mut self) -> Result<(String, bool), InvalidSchema> {
        self.reader.expect(b'(')?;
        let word = self.reader.word()?;
        let streams = word == "stream" && self.reader.peek()? != b')';
        let name = if streams { self.reader.full_name()? } else { self.reader.full_name_after(word)? };
        self.reader.expect(b')')?;
        Ok((name, streams))
    }
}

enum MessageMember {
    Field(ProtoField),
    Group(ProtoGroup),
}
