//! Well-known files, which every schema can import without a reference.

mod google_types;

use std::sync::LazyLock;

use prost_reflect::DescriptorPool;

use super::file::ProtoFile;
use super::names::NameResolver;
use super::{descriptor, grammar};

const CONFLUENTS: &[(&str, &str)] = &[
    ("confluent/meta.proto", include_str!("meta.proto")),
    ("confluent/type/decimal.proto", include_str!("decimal.proto")),
    ("confluent/type/variant.proto", include_str!("variant.proto")),
];

/// The files by import name. Like all statics here, they are built on first use.
static FILES: LazyLock<Vec<(String, ProtoFile)>> = LazyLock::new(|| {
    let pool = DescriptorPool::global();
    // The decoding library bundles the files under `google/protobuf/`.
    let brought = pool.files().filter_map(|file| {
        Some((file.name().to_owned(), descriptor::read(&pool, &file.encode_to_vec()).ok()?))
    });
    brought.chain(texts().filter_map(|(name, text)| Some((name, grammar::parse(&text).ok()?)))).collect()
});

fn texts() -> impl Iterator<Item = (String, String)> {
    let confluents = CONFLUENTS.iter().map(|(name, text)| ((*name).to_owned(), (*text).to_owned()));
    let googles = google_types::FILES.iter().map(|(name, definitions)| {
        (
            format!("google/type/{name}.proto"),
            format!("syntax = 'proto3'; package google.type; {definitions}"),
        )
    });
    confluents.chain(googles)
}

static NAMES: LazyLock<NameResolver<'static>> =
    LazyLock::new(|| NameResolver::new(None, FILES.iter().map(|(_, file)| file), None));

static POOL: LazyLock<DescriptorPool> = LazyLock::new(|| {
    let mut pool = DescriptorPool::global();
    for (name, file) in FILES.iter() {
        if pool.get_file_by_name(name).is_none() {
            let bytes = descriptor::write(&DescriptorPool::global(), &NAMES, name, file, has);
            // A test checks that all files are added.
            let _ = pool.decode_file_descriptor_proto(bytes.as_slice());
        }
    }
    pool
});

/// Returns the types in the well-known files.
pub(super) fn names() -> &'static NameResolver<'static> {
    &NAMES
}

/// Returns the descriptors of the well-known files.
pub(super) fn pool() -> &'static DescriptorPool {
    &POOL
}

/// Returns whether a well-known file has this name.
pub(super) fn has(name: &str) -> bool {
    file(name).is_some()
}

/// Returns the well-known file with this name.
pub(super) fn file(name: &str) -> Option<&'static ProtoFile> {
    FILES.iter().find(|(known, _)| known == name).map(|(_, file)| file)
}

#[cfg(test)]
mod tests {
    #[test]
    fn all_well_known_files_load() {
        for (name, _) in super::texts() {
            assert!(super::pool().get_file_by_name(&name).is_some(), "{name}");
        }
        let notes = super::pool().get_extension_by_name("confluent.field_meta");
        assert_eq!(notes.map(|one| one.number()), Some(1088));
    }
}
