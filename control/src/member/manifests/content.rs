//! Turns the bytes of a file into the objects that k3s would create from it (k3s: `objectSet`).
//!
//! The Transaction does the rest, because it knows the schemas: it drops unknown fields, and keeps
//! the items that a list repeats.
use super::identity::{identity_of, key_of};
use crate::limits::MANIFEST_MEMORY_BYTES_MAX;
use api::codec::manifests::{Budget, Manifest, Manifests};
use api::kinds::registry::KindRegistry;
use api::typed::AnyObject;
use serde_json::Value;
use std::collections::BTreeMap;
use std::fmt;

/// The error for a document of which [`lacks_separator`] is true.
pub const MISSING_SEPARATOR: &str = "this document has two objects; put a line with --- between \
    them. kubectl would lose the first, and a directory of manifests refuses the file";

/// An error or a warning about a file.
pub struct Finding {
    /// `None` if it concerns the whole file.
    pub line: Option<usize>,
    pub message: String,
}

/// What one file contains.
pub(super) struct FileContent {
    /// Each object once, and ready to be applied.
    pub(super) objects: Vec<Manifest>,
    /// With one of these, no object of the file is written.
    pub(super) errors: Vec<Finding>,
    pub(super) warnings: Vec<Finding>,
    pub(super) digest: String,
}

/// Whether the document is two objects without a `---` between them. Its value would be the second
/// one, with those fields of the first that it lacks.
pub fn lacks_separator(manifest: &Manifest) -> bool {
    let is_repeated = |field: &str| manifest.duplicates.iter().any(|path| path == field);
    is_repeated("kind") && is_repeated("metadata")
}

/// Removes the fields of a saved object that belong to the cluster from which it was saved.
pub fn remove_server_fields(object: &mut Value) {
    AnyObject::FIELD.metadata().resource_version().remove(object);
    AnyObject::FIELD.metadata().uid().remove(object);
    AnyObject::FIELD.metadata().managed_fields().remove(object);
}

/// The warning for one of `Manifest::duplicates`.
pub fn duplicate_warning(field: &str) -> String {
    format!("duplicate field {field:?}; its last value counts")
}

impl FileContent {
    pub(super) fn parse(name: &str, bytes: &[u8], kinds: &KindRegistry) -> Self {
        let digest = blake3::hash(bytes).to_string();
        let mut content =
            Self { objects: Vec::new(), errors: Vec::new(), warnings: Vec::new(), digest };
        if let Some(error) = excess_of_memory(name, bytes) {
            content.errors.push(error);
            return content;
        }
        let mut manifests = Manifests::default();
        manifests.add_bytes(name, bytes);
        for malformed in manifests.malformed {
            content.errors.push(Finding { line: Some(malformed.line), message: malformed.message });
        }

        let mut positions = BTreeMap::new();
        for mut manifest in manifests.objects {
            if lacks_separator(&manifest) {
                content.errors.push(Finding::at(&manifest, "kind", MISSING_SEPARATOR.into()));
                continue;
            }
            for field in &manifest.duplicates {
                content.warnings.push(Finding::at(&manifest, field, duplicate_warning(field)));
            }
            prepare(&mut manifest.value);
            content.add(manifest, kinds, &mut positions);
        }
        content
    }

    pub(super) fn values(&self) -> Vec<Value> {
        self.objects.iter().map(|manifest| manifest.value.clone()).collect()
    }

    /// Adds an object, or replaces an earlier one of its name. `positions` has the index of each.
    fn add(
        &mut self,
        manifest: Manifest,
        kinds: &KindRegistry,
        positions: &mut BTreeMap<String, usize>,
    ) {
        let Some(identity) = identity_of(&manifest.value) else {
            return self.objects.push(manifest);
        };
        // Only the key knows that a ClusterRole with a namespace is the one without it.
        let key = key_of(kinds, &manifest.value).map_or(identity.clone(), |key| key.to_string());
        let position = *positions.entry(key).or_insert(self.objects.len());
        let Some(earlier) = self.objects.get_mut(position) else {
            return self.objects.push(manifest);
        };

        let line = earlier.line("metadata.name");
        let message = format!("{identity} is there twice, so this replaces the one of line {line}");
        self.warnings.push(Finding::at(&manifest, "metadata.name", message));
        *earlier = manifest;
    }
}

impl Finding {
    pub(super) fn at(manifest: &Manifest, field: &str, message: String) -> Self {
        Self { line: Some(manifest.line(field)), message }
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.line {
            Some(line) => write!(f, "line {line}: {}", self.message),
            None => f.write_str(&self.message),
        }
    }
}

/// Returns an error if the objects would need too much memory, which it finds out without that.
fn excess_of_memory(name: &str, bytes: &[u8]) -> Option<Finding> {
    let memory_bytes = MANIFEST_MEMORY_BYTES_MAX;
    let mut counter = Manifests::counting(Budget { json_bytes: usize::MAX, memory_bytes });
    counter.add_bytes(name, bytes);
    let line = Some(counter.exceeded?.line);
    let message = format!(
        "with any aliases expanded, the objects up to here need more memory than the limit of {} \
         MiB; divide the file",
        memory_bytes >> 20
    );
    Some(Finding { line, message })
}

/// Changes what a create accepts, but a server-side apply does not.
fn prepare(object: &mut Value) {
    remove_server_fields(object);
    // As in k3s, each edit of the file then creates another object.
    let metadata = AnyObject::new(object).metadata();
    if metadata.name().is_empty() && !metadata.generate_name().is_empty() {
        let name = api::validation::names::generate(metadata.generate_name(), rt::random());
        AnyObject::FIELD.metadata().name().set(object, name.as_str());
    }
}
