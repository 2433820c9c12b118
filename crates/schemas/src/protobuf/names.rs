//! Resolves the names of types and extensions.

use std::collections::HashMap;

use super::file::{Extend, ProtoField, ProtoFile, ProtoMessage, ProtoType};

/// All types and extensions that a file can name.
#[derive(Default)]
pub(super) struct NameResolver<'a> {
    types: HashMap<String, DefinedType<'a>>,
    extensions: HashMap<String, &'a ProtoField>,
    /// The well-known types, which every file can name.
    known: Option<&'static NameResolver<'static>>,
}

#[derive(Clone, Copy)]
pub(super) struct DefinedType<'a> {
    pub definition: TypeDefinition<'a>,
    /// The type's package; empty if it has none.
    pub package: &'a str,
    /// Whether the type is defined in the schema itself, not in an import.
    pub is_own: bool,
}

#[derive(Clone, Copy)]
pub(super) enum TypeDefinition<'a> {
    Message(&'a ProtoMessage),
    Enum,
}

impl<'a> NameResolver<'a> {
    /// Collects the names of a file and its imports. On a conflict the later import wins, and the file's own names take
    /// precedence over all.
    pub(super) fn new(
        own: Option<&'a ProtoFile>,
        imported: impl Iterator<Item = &'a ProtoFile>,
        known: Option<&'static NameResolver<'static>>,
    ) -> Self {
        let mut names = NameResolver { known, ..NameResolver::default() };
        imported.for_each(|file| names.add(file, false));
        own.into_iter().for_each(|file| names.add(file, true));
        names
    }

    fn add(&mut self, file: &'a ProtoFile, is_own: bool) {
        let package = file.package.as_deref().unwrap_or("");
        self.add_extensions(package, &file.extends);
        self.add_types(package, package, &file.types, is_own);
    }

    fn add_types(&mut self, scope: &str, package: &'a str, types: &'a [ProtoType], is_own: bool) {
        for one in types {
            let name = within(scope, one.name());
            let definition = match one {
                ProtoType::Enum(_) => TypeDefinition::Enum,
                ProtoType::Message(message) => {
                    self.add_extensions(&name, &message.extends);
                    self.add_types(&name, package, &message.types, is_own);
                    TypeDefinition::Message(message)
                }
            };
            self.types.insert(name, DefinedType { definition, package, is_own });
        }
    }

    fn add_extensions(&mut self, scope: &str, extends: &'a [Extend]) {
        for field in extends.iter().flat_map(|extend| &extend.fields) {
            self.extensions.insert(within(scope, &field.name), field);
        }
    }

    /// Resolves a type name in a scope. Returns the full name and the type.
    pub(super) fn find(&self, scope: &str, name: &str) -> Option<(String, DefinedType<'a>)> {
        search(scope, name, |full| {
            let known = || self.known.and_then(|known| known.types.get(full).copied());
            self.types.get(full).copied().or_else(known)
        })
    }

    /// Resolves an extension name in a scope. Returns the full name and the field.
    pub(super) fn find_extension(&self, scope: &str, name: &str) -> Option<(String, &'a ProtoField)> {
        search(scope, name, |full| {
            let known = || self.known.and_then(|known| known.extensions.get(full).copied());
            self.extensions.get(full).copied().or_else(known)
        })
    }
}

/// Qualifies a name with a scope, which may be empty.
pub(super) fn within(scope: &str, name: &str) -> String {
    if scope.is_empty() { name.to_owned() } else { format!("{scope}.{name}") }
}

/// Searches from the innermost scope outwards. A name with a leading dot is fully qualified.
fn search<T>(scope: &str, name: &str, look: impl Fn(&str) -> Option<T>) -> Option<(String, T)> {
    if let Some(full) = name.strip_prefix('.') {
        return look(full).map(|found| (full.to_owned(), found));
    }
    let mut scope = scope;
    loop {
        let full = within(scope, name);
        if let Some(found) = look(&full) {
            return Some((full, found));
        }
        if scope.is_empty() {
            return None;
        }
        scope = scope.rsplit_once('.').map_or("", |(outer, _)| outer);
    }
}
