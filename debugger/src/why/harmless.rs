//! Recognizes changes that are unlikely to have done harm: those of labels, annotations and objects
//! that nothing reads, and repairs.
use crate::why::diagnosis::Diagnosis;
use crate::why::text::mentions;
use api::admission::configuration::RESOURCES as ADMISSION;
use api::server_side_apply::difference::FieldChange;
use api::typed::core_v1::{ConfigMap, Pod, Secret};
use api::typed::networking_v1::{Ingress, NetworkPolicy};
use model::note::Note;
use model::object::key::Key;
use std::cell::OnceCell;
use store::history::query::RecordedChange;

/// The prefixes of keys that only describe an object. Any other prefix belongs to a program.
const DESCRIPTIVE: [&str; 4] =
    ["app.kubernetes.io/", "kubectl.kubernetes.io/", "helm.sh/", "kubernetes.io/change-cause"];

/// Finds out whether anything selects or reads a label, an annotation or an object.
pub(super) struct Readers<'a> {
    diagnosis: &'a Diagnosis<'a>,
    /// The messages, and the specs that may have a selector.
    text: OnceCell<String>,
}

impl<'a> Readers<'a> {
    pub(super) fn new(diagnosis: &'a Diagnosis<'a>) -> Self {
        Self { diagnosis, text: OnceCell::new() }
    }

    /// Whether the field is a label or an annotation that nothing selects or reads.
    pub(super) fn ignore_field(&self, field: &FieldChange) -> bool {
        let path = field.path.to_string();
        let entry = path.strip_prefix("metadata.labels");
        let Some(entry) = entry.or(path.strip_prefix("metadata.annotations")) else { return false };
        let name = entry.trim_matches(['.', '[', '"', ']']);
        let is_of_program =
            name.contains('/') && !DESCRIPTIVE.iter().any(|prefix| name.starts_with(prefix));
        !name.is_empty() && !is_of_program && !mentions(self.text.get_or_init(|| self.read()), name)
    }

    /// Whether nothing refers to an object that is only a neighbour of the examined ones.
    pub(super) fn ignore_neighbour(&self, key: &Key) -> bool {
        if !self.diagnosis.path.is_empty() {
            return true;
        }
        // No object was examined, so every object is a neighbour.
        let inquiry = self.diagnosis.inquiry;
        let home = Some(&*key.namespace);
        let mut users =
            inquiry.list(Pod::RESOURCE, home).chain(inquiry.list(Ingress::RESOURCE, home));
        let name = format!("\"{}\"", key.name);
        matches!(&*key.resource, ConfigMap::RESOURCE | Secret::RESOURCE)
            && !users.any(|user| user.mentions(&["spec"], &name))
    }

    fn read(&self) -> String {
        let diagnosis = self.diagnosis;
        let inquiry = self.diagnosis.inquiry;
        let home = diagnosis.path.first().map(|object| &*object.key.namespace);
        let policies = ADMISSION.iter().flat_map(|resource| inquiry.list(resource, None));
        let policies = policies.chain(inquiry.list(NetworkPolicy::RESOURCE, home)).cloned();
        let related = diagnosis.related.keys().filter_map(|key| inquiry.get(key));

        let mut text = diagnosis.evidence.clone();
        for object in related.chain(policies) {
            for field in ["spec", "webhooks"] {
                text += &inquiry.decode_at(&object, &[field]).to_string();
                text.push('\n');
            }
        }
        text
    }
}

/// Whether `rutter undo` or `rutter restore` made the change.
pub(super) fn is_repair(change: &RecordedChange) -> bool {
    let Note::Request(note) = Note::parse(&change.command.note) else { return false };
    note.transaction.is_some_and(|name| name.starts_with("undo") || name.starts_with("restore"))
}
