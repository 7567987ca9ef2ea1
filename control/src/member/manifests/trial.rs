//! Applies a directory of manifests to a test cluster, for `rutter check --manifests-dir`.
//!
//! It lists, reads, prepares and writes with the code of a member, so its verdict is that of a
//! member which finds these files at its first start.
use super::client::{Conflicts, FileClient};
use super::content::{FileContent, Finding};
use super::files::ManifestFiles;
use super::identity::{identity_of, key_of};
use super::record::ManifestRecord;
use super::source::{Listing, ManifestSource as _, Stamp};
use super::{explain_overwriting, shared_objects};
use crate::error::Cause;
use api::codec::manifests::Manifest;
use api::kinds::registry::KindRegistry;
use apiserver::server::ApiServer;
use debugger::describe::short_name;
use debugger::quoted_values;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

/// A directory, and what has become of its files so far.
pub struct Trial {
    source: ManifestFiles,
    api: ApiServer,
    stamps: BTreeMap<String, Stamp>,
    /// The warnings of the listing.
    warnings: Vec<String>,
    /// A sentence for each entry that cannot be used.
    pub errors: Vec<String>,
    /// The result of the last attempt for each file, by its path within the directory.
    pub files: BTreeMap<String, FileVerdict>,
}

#[derive(Default)]
pub struct FileVerdict {
    /// The kind, namespace and name of each object.
    pub objects: BTreeSet<String>,
    /// Empty if the file is applied.
    pub errors: Vec<Finding>,
    pub warnings: Vec<Finding>,
}

impl Trial {
    /// Lists `directory`.
    pub fn new(directory: PathBuf, api: ApiServer) -> Self {
        let source = ManifestFiles::new(directory);
        let Listing { stamps, errors, warnings, .. } = source.list();
        Self { source, api, stamps, warnings, errors, files: BTreeMap::new() }
    }

    /// Tries each file that is not yet applied, and returns whether another round may apply more.
    pub async fn apply_round(&mut self) -> bool {
        // The first parts of a large file may have defined a kind, although the file has failed.
        let mut has_progressed = self.files.is_empty();
        for (name, stamp) in &self.stamps {
            let conflicts = match self.files.get(name) {
                None => Conflicts::Overwrite,
                Some(verdict) if verdict.errors.is_empty() => continue,
                Some(_) => Conflicts::Refuse,
            };
            let verdict = self.apply(name, *stamp, conflicts).await.unwrap_or_else(|error| {
                let errors = vec![Finding { line: None, message: error.to_string() }];
                FileVerdict { errors, ..FileVerdict::default() }
            });
            has_progressed |= verdict.errors.is_empty();
            self.files.insert(name.clone(), verdict);
        }
        has_progressed && self.files.values().any(|verdict| !verdict.errors.is_empty())
    }

    /// Returns a warning for each directory that is left out, and for each file that has an object
    /// of an earlier one.
    pub fn notices(&self) -> Vec<String> {
        let objects = self.files.iter().map(|(name, verdict)| (name, &verdict.objects));
        [self.warnings.clone(), shared_objects(objects)].concat()
    }

    async fn apply(
        &self,
        name: &str,
        stamp: Stamp,
        conflicts: Conflicts,
    ) -> Result<FileVerdict, Cause> {
        let bytes = self.source.read(name, stamp)?;
        let mut content = FileContent::parse(name, &bytes, &self.api.kinds());
        let values = content.values();
        let mut verdict = FileVerdict {
            objects: values.iter().filter_map(identity_of).collect(),
            errors: std::mem::take(&mut content.errors),
            warnings: std::mem::take(&mut content.warnings),
        };
        if !verdict.errors.is_empty() {
            return Ok(verdict);
        }

        // The records of a recorded cluster are ignored, because each file counts as a new edit.
        let client = FileClient { api: &self.api, member: "check", file: name };
        let mut stored = ManifestRecord::default();
        let written = client.write(values, &mut stored, ManifestRecord::default(), conflicts).await;
        let objects = by_short_name(&content.objects, &self.api.kinds());
        let located = |message: &str| locate(&objects, message);
        match written {
            Ok(written) => {
                verdict.warnings.extend(written.warnings.iter().map(|text| located(text)))
            }
            Err(error) => verdict.errors.push(located(&explain_overwriting(error).to_string())),
        }
        Ok(verdict)
    }
}

/// Returns the objects by the names that a Transaction's messages use. Those lack the namespace, so
/// an object is `None` if its name is ambiguous.
fn by_short_name<'a>(
    objects: &'a [Manifest],
    kinds: &KindRegistry,
) -> BTreeMap<String, Option<&'a Manifest>> {
    let mut named = BTreeMap::new();
    for manifest in objects {
        let Some(key) = key_of(kinds, &manifest.value) else { continue };
        let entry = named.entry(short_name(kinds, &key));
        entry.and_modify(|object| *object = None).or_insert(Some(manifest));
    }
    named
}

/// Gives a message of the Transaction the line of the object that it names first.
fn locate(objects: &BTreeMap<String, Option<&Manifest>>, message: &str) -> Finding {
    let message = quoted_values::redact(message);
    let word = message.split(' ').find(|word| word.contains('/')).unwrap_or_default();
    let named = objects.get(word.trim_end_matches(':')).copied().flatten();
    Finding { line: named.map(|manifest| manifest.line("metadata.name")), message }
}
