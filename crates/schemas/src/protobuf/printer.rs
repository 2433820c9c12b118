//! Prints a `.proto` file as Confluent's registry does. Clients and other registries compare these texts, so order,
//! spaces and blank lines are significant.

use super::file::{
    Constant, Enum, Extend, Extensions, Literal, Oneof, ProtoField, ProtoFieldType, ProtoFile, ProtoGroup,
    ProtoMessage, ProtoOption, ProtoService, ProtoType, Range, Rpc, Syntax, enums, is_scalar, messages,
};
use super::grammar::GREATEST_NUMBER;
use super::literal;
use super::reader::ProtoLexer;

/// Returns the text of the file.
pub(super) fn print(file: &ProtoFile) -> String {
    let mut printer = Printer { text: String::new() };
    printer.file(file);
    printer.text
}

struct Printer {
    text: String,
}

/// The body of a message, enum or similar. Blank lines separate its sections, and empty braces stay on one line.
struct Braces {
    level: usize,
    is_empty: bool,
}

impl Printer {
    fn file(&mut self, file: &ProtoFile) {
        match file.syntax {
            Some(Syntax::Proto2) => self.add("syntax = \"proto2\";\n"),
            Some(Syntax::Proto3) => self.add("syntax = \"proto3\";\n"),
            None => {}
        }
        if let Some(package) = &file.package {
            self.add(&format!("package {package};\n"));
        }
        if !(file.imports.is_empty() && file.public_imports.is_empty()) {
            self.add("\n");
            for name in &file.imports {
                self.add(&format!("import \"{}\";\n", escaped(name)));
            }
            for name in &file.public_imports {
                self.add(&format!("import public \"{}\";\n", escaped(name)));
            }
        }
        if !file.options.is_empty() {
            self.add("\n");
            self.options(&file.options, 0);
        }
        if !file.types.is_empty() {
            self.add("\n");
            self.types(&file.types, 0);
        }
        if !file.extends.is_empty() {
            self.add("\n");
            file.extends.iter().for_each(|extend| self.extend(extend, 0));
        }
        if !file.services.is_empty() {
            self.add("\n");
            file.services.iter().for_each(|service| self.service(service));
        }
    }

    fn add(&mut self, text: &str) {
        self.text.push_str(text);
    }

    fn indent(&mut self, level: usize) {
        for _ in 0..level {
            self.text.push_str("  ");
        }
    }

    fn line(&mut self, level: usize, text: &str) {
        self.indent(level);
        self.add(text);
        self.add("\n");
    }

    fn open(&mut self, level: usize, head: &str) -> Braces {
        self.indent(level);
        self.add(head);
        self.add(" {");
        Braces { level, is_empty: true }
    }

    /// Starts a section, unless it is empty.
    fn part<T>(&mut self, braces: &mut Braces, items: &[T]) {
        if items.is_empty() {
            return;
        }
        if !std::mem::replace(&mut braces.is_empty, false) {
            self.indent(braces.level);
        }
        self.add("\n");
    }

    fn close(&mut self, braces: &Braces) {
        if !braces.is_empty {
            self.indent(braces.level);
        }
        self.add("}\n");
    }

    /// Messages come before enums.
    fn types(&mut self, types: &[ProtoType], level: usize) {
        messages(types).for_each(|message| self.message(message, level));
        enums(types).for_each(|one| self.one_enum(one, level));
    }

    fn message(&mut self, message: &ProtoMessage, level: usize) {
        let inner = level + 1;
        let mut braces = self.open(level, &format!("message {}", message.name));
        self.part(&mut braces, &message.reserved);
        message.reserved.iter().for_each(|ranges| self.reserved(ranges, GREATEST_NUMBER, inner));
        self.part(&mut braces, &message.options);
        self.options(&message.options, inner);
        self.part(&mut braces, &message.fields);
        message.fields.iter().for_each(|field| self.field(field, inner));
        self.part(&mut braces, &message.oneofs);
        message.oneofs.iter().for_each(|oneof| self.oneof(oneof, inner));
        self.part(&mut braces, &message.groups);
        message.groups.iter().for_each(|group| self.group(group, inner));
        self.part(&mut braces, &message.extensions);
        message.extensions.iter().for_each(|extensions| self.extensions(extensions, inner));
        self.part(&mut braces, &message.extends);
        message.extends.iter().for_each(|extend| self.extend(extend, inner));
        self.part(&mut braces, &message.types);
        self.types(&message.types, inner);
        self.close(&braces);
    }

    fn reserved(&mut self, ranges: &[Range], greatest: i32, level: usize) {
        self.line(level, &format!("reserved {};", listed(ranges, greatest)));
    }

    fn extensions(&mut self, extensions: &Extensions, level: usize) {
        self.indent(level);
        self.add("extensions ");
        self.add(&listed(&extensions.ranges, GREATEST_NUMBER));
        self.settings(extensions.options.iter().collect(), level);
        self.add(";\n");
    }

    fn extend(&mut self, extend: &Extend, level: usize) {
        let mut braces = self.open(level, &format!("extend {}", extend.name));
        self.part(&mut braces, &extend.fields);
        extend.fields.iter().for_each(|field| self.field(field, level + 1));
        self.close(&braces);
    }

    fn oneof(&mut self, oneof: &Oneof, level: usize) {
        let mut braces = self.open(level, &format!("oneof {}", oneof.name));
        self.part(&mut braces, &oneof.options);
        self.options(&oneof.options, level + 1);
        self.part(&mut braces, &oneof.fields);
        oneof.fields.iter().for_each(|field| self.field(field, level + 1));
        self.part(&mut braces, &oneof.groups);
        oneof.groups.iter().for_each(|group| self.group(group, level + 1));
        self.close(&braces);
    }

    fn group(&mut self, group: &ProtoGroup, level: usize) {
        let label = group.label.map_or(String::new(), |label| format!("{} ", label.word()));
        let mut braces = self.open(level, &format!("{label}group {} = {}", group.name, group.number));
        self.part(&mut braces, &group.fields);
        group.fields.iter().for_each(|field| self.field(field, level + 1));
        self.close(&braces);
    }

    fn one_enum(&mut self, one: &Enum, level: usize) {
        let mut braces = self.open(level, &format!("enum {}", one.name));
        self.part(&mut braces, &one.reserved);
        one.reserved.iter().for_each(|ranges| self.reserved(ranges, i32::MAX, level + 1));
        // An enum has no blank lines between its sections.
        if braces.is_empty {
            self.part(&mut braces, &one.options);
        }
        self.options(&one.options, level + 1);
        if braces.is_empty {
            self.part(&mut braces, &one.constants);
        }
        one.constants.iter().for_each(|constant| self.constant(constant, level + 1));
        self.close(&braces);
    }

    fn constant(&mut self, constant: &Constant, level: usize) {
        self.indent(level);
        self.add(&format!("{} = {}", constant.name, constant.number));
        self.settings(constant.options.iter().collect(), level);
        self.add(";\n");
    }

    fn field(&mut self, field: &ProtoField, level: usize) {
        self.indent(level);
        if let Some(label) = field.label {
            self.add(label.word());
            self.add(" ");
        }
        match &field.kind {
            ProtoFieldType::Named(name) => self.add(name),
            ProtoFieldType::Map(key, value) => self.add(&format!("map<{key}, {value}>")),
        }
        self.add(&format!(" {} = {}", field.name, field.number));
        let own = own_settings(field).collect::<Vec<_>>();
        self.settings(field.options.iter().chain(&own).collect(), level);
        self.add(";\n");
    }

    fn service(&mut self, service: &ProtoService) {
        let mut braces = self.open(0, &format!("service {}", service.name));
        self.part(&mut braces, &service.options);
        self.options(&service.options, 1);
        self.part(&mut braces, &service.calls);
        service.calls.iter().for_each(|call| self.call(call, 1));
        self.close(&braces);
    }

    fn call(&mut self, call: &Rpc, level: usize) {
        let stream = |streams| if streams { "stream " } else { "" };
        self.indent(level);
        self.add(&format!("rpc {} ({}{})", call.name, stream(call.request_streams), call.request));
        self.add(&format!(" returns ({}{})", stream(call.response_streams), call.response));
        if !call.options.is_empty() {
            self.add(" {\n");
            self.options(&call.options, level + 1);
            self.indent(level);
            self.add("}");
        }
        self.add(";\n");
    }

    /// Prints options as separate statements.
    fn options(&mut self, options: &[ProtoOption], level: usize) {
        for option in options {
            self.indent(level);
            self.add("option ");
            self.setting(option, level);
            self.add(";\n");
        }
    }

    /// Prints options in square brackets, if there are any.
    fn settings(&mut self, settings: Vec<&ProtoOption>, level: usize) {
        if !settings.is_empty() {
            self.add(" ");
            self.bracketed(&settings, level, |printer, one, level| printer.setting(one, level));
        }
    }

    /// Prints items in brackets. A single item stays on the same line.
    fn bracketed<T: Copy>(&mut self, items: &[T], level: usize, mut print: impl FnMut(&mut Self, T, usize)) {
        if let [one] = items {
            self.add("[");
            print(self, *one, level);
            self.add("]");
            return;
        }
        self.add("[\n");
        for (place, item) in items.iter().enumerate() {
            self.indent(level + 1);
            print(self, *item, level + 1);
            self.add(if place + 1 < items.len() { ",\n" } else { "\n" });
        }
        self.indent(level);
        self.add("]");
    }

    fn setting(&mut self, setting: &ProtoOption, level: usize) {
        if setting.custom {
            self.add(&format!("({})", setting.name));
        } else {
            self.add(&setting.name);
        }
        match &setting.value {
            Literal::Inner(inner) => {
                self.add(".");
                self.setting(inner, level);
            }
            Literal::List(items) => {
                self.add(" = ");
                let items = items.iter().collect::<Vec<_>>();
                self.bracketed(&items, level, |printer, one, level| printer.literal(one, level));
            }
            value => {
                self.add(" = ");
                self.literal(value, level);
            }
        }
    }

    fn literal(&mut self, literal: &Literal, level: usize) {
        match literal {
            Literal::Text(text) => self.add(&format!("\"{}\"", escaped(text))),
            Literal::Bytes(bytes) => self.add(&format!("\"{}\"", literal::escape(bytes))),
            Literal::Word(word) | Literal::Number(word) => self.add(word),
            Literal::Inner(inner) => self.setting(inner, level),
            Literal::Map(entries) => {
                self.add("{\n");
                for (place, (name, value)) in entries.iter().enumerate() {
                    self.indent(level + 1);
                    self.add(&format!("{name}: "));
                    self.literal(value, level + 1);
                    self.add(if place + 1 < entries.len() { ",\n" } else { "\n" });
                }
                self.indent(level);
                self.add("}");
            }
            Literal::List(items) => {
                self.add("[\n");
                for (place, item) in items.iter().enumerate() {
                    self.indent(level + 1);
                    self.literal(item, level + 1);
                    self.add(if place + 1 < items.len() { ",\n" } else { "\n" });
                }
                self.indent(level);
                self.add("]");
            }
        }
    }
}

/// Returns a field's pseudo-options: its own attributes that are written like options.
pub(super) fn own_settings(field: &ProtoField) -> impl Iterator<Item = ProtoOption> {
    let setting = |name: &str, value| ProtoOption { name: name.to_owned(), custom: false, value };
    let default =
        field.default.as_ref().map(|value| setting("default", literal_of_default(&field.kind, value)));
    let json_name = field.json_name.as_ref().map(|text| setting("json_name", Literal::Text(text.clone())));
    default.into_iter().chain(json_name)
}

/// Returns a default as a literal of the field's type.
fn literal_of_default(kind: &ProtoFieldType, value: &Literal) -> Literal {
    let Some(text) = value.plain() else { return value.clone() };
    match kind {
        // Without quotes, this text could not be parsed again.
        _ if !ProtoLexer::new(text).signed_word().is_ok_and(|word| word == text) => {
            Literal::Text(text.to_owned())
        }
        ProtoFieldType::Named(name) if matches!(name.as_str(), "string" | "bytes") => {
            Literal::Text(text.to_owned())
        }
        ProtoFieldType::Named(name) if is_scalar(name) && name != "bool" => Literal::Number(text.to_owned()),
        _ => Literal::Word(text.to_owned()),
    }
}

/// Formats ranges, where `max` stands for `greatest`.
fn listed(ranges: &[Range], greatest: i32) -> String {
    let texts = ranges.iter().map(|range| match range {
        Range::Name(name) => format!("\"{}\"", escaped(name)),
        Range::Number(number) => number.to_string(),
        Range::Numbers(first, last) if *last >= greatest => format!("{first} to max"),
        Range::Numbers(first, last) => format!("{first} to {last}"),
    });
    texts.collect::<Vec<_>>().join(", ")
}

fn escaped(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        let short = match c {
            '\u{7}' => 'a',
            '\u{8}' => 'b',
            '\u{c}' => 'f',
            '\n' => 'n',
            '\r' => 'r',
            '\t' => 't',
            '\u{b}' => 'v',
            '\\' | '\'' | '"' => c,
            _ => {
                escaped.push(c);
                continue;
            }
        };
        escaped.push('\\');
        escaped.push(short);
    }
    escaped
}
