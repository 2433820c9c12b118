//! Reads and writes the file.

mod access;
mod checker;
mod document;
mod export;
mod schemas;
mod sources;
mod topics;
mod users;

use std::collections::BTreeMap;
use std::io::Read;
use std::path::Path;

use self::checker::SpecChecker;
use self::document::SpecDocument;
pub use self::export::{ExportedFile, export};
pub use self::sources::{InvalidSpec, SpecFiles};
use crate::configs::ConfigLevel;
use crate::spec::ClusterSpec;

impl ClusterSpec {
    /// Reads and validates a file or a directory, and the files that they name.
    ///
    /// # Errors
    /// A file is unreadable or invalid.
    pub fn load(path: &Path) -> Result<Self, InvalidSpec> {
        let mut files = SpecFiles::default();
        files.add_path(path)?;
        Self::of_files(&files)
    }

    /// Like [`ClusterSpec::load`], for any input. Errors call it `name`, and its paths are relative to `directory`.
    ///
    /// # Errors
    /// The input is unreadable or invalid.
    pub fn read(input: impl Read, name: &str, directory: &Path) -> Result<Self, InvalidSpec> {
        let mut files = SpecFiles::default();
        files.add(input, name, directory)?;
        Self::of_files(&files)
    }

    /// Validates the documents of the files, and merges each into the earlier ones.
    ///
    /// # Errors
    /// A file is invalid.
    pub fn of_files(SpecFiles { files, .. }: &SpecFiles) -> Result<Self, InvalidSpec> {
        let (mut spec, mut checker) = (Self::default(), SpecChecker::default());
        let documents = files.iter().flat_map(|file| &file.documents);
        let mut pending =
            schemas::entry_counts(documents.clone().flat_map(|one| one.schemas.iter().flatten()));
        let user_entries = documents.flat_map(|one| one.users.iter().flatten());
        let passwords: users::PasswordSources<'_> =
            user_entries.map(|entry| (entry.value.name.as_str(), entry)).collect();
        let mut topic_names = BTreeMap::new();
        for file in files {
            checker.begin_file(&file.name, &file.directory);
            for document in &file.documents {
                spec.merge_topics(&mut checker, document, &mut topic_names);
                spec.merge_access(&mut checker, document, &passwords);
                spec.merge_schemas(&mut checker, document, &mut pending);
            }
        }
        let warnings = checker.finish().map_err(InvalidSpec)?;
        let is_empty = spec == Self::default();
        spec.warnings = warnings;
        spec.warnings
            .extend(files.iter().filter(|_| is_empty).map(|file| format!("{} declares nothing", file.name)));
        Ok(spec)
    }

    fn merge_topics(
        &mut self,
        checker: &mut SpecChecker<'_>,
        document: &SpecDocument,
        names: &mut topics::TopicNames,
    ) {
        if let Some(entries) = document.cluster.as_ref().and_then(|cluster| cluster.configs.as_ref()) {
            self.configs.get_or_insert_default().extend(topics::configs(
                checker,
                ConfigLevel::Cluster,
                entries,
            ));
        }
        if let Some(entries) = &document.groups {
            merge(self.groups.get_or_insert_default(), topics::groups(checker, entries));
        }
        if let Some(entries) = &document.topics {
            let merged = self.topics.get_or_insert_default();
            for (name, later) in topics::topics(checker, entries, names) {
                let topic = merged.entry(name).or_default();
                topic.partitions = later.partitions.or(topic.partitions);
                topic.replication_factor = later.replication_factor.or(topic.replication_factor);
                topic.configs.extend(later.configs);
            }
        }
    }

    fn merge_access(
        &mut self,
        checker: &mut SpecChecker<'_>,
        document: &SpecDocument,
        passwords: &users::PasswordSources<'_>,
    ) {
        if let Some(entries) = &document.users {
            self.users.get_or_insert_default().extend(users::users(checker, entries, passwords));
        }
        if let Some(entries) = &document.acls {
            self.acls.get_or_insert_default().extend(access::acls(checker, entries, &mut self.acl_mistakes));
        }
        if let Some(entries) = &document.user_groups {
            merge(self.user_groups.get_or_insert_default(), access::user_groups(checker, entries));
        }
        if let Some(entries) = &document.quotas {
            merge(self.quotas.get_or_insert_default(), access::quotas(checker, entries));
        }
    }

    fn merge_schemas(
        &mut self,
        checker: &mut SpecChecker<'_>,
        document: &SpecDocument,
        pending: &mut schemas::EntryCounts,
    ) {
        let of_registry = document.cluster.as_ref().and_then(|cluster| cluster.schema_compatibility.as_ref());
        let entries = document.schemas.as_deref();
        self.compatibility.extend(schemas::compatibility(checker, of_registry, entries.unwrap_or_default()));
        if let Some(entries) = entries {
            self.schemas.get_or_insert_default().extend(schemas::schemas(checker, entries, pending));
        }
    }
}

/// Adds the values of each later entry to the earlier entry with its key.
fn merge<K: Ord, V: Default + IntoIterator + Extend<<V as IntoIterator>::Item>>(
    earlier: &mut BTreeMap<K, V>,
    later: BTreeMap<K, V>,
) {
    later.into_iter().for_each(|(key, values)| earlier.entry(key).or_default().extend(values));
}
