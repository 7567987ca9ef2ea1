//! Finds the changes that made the inputs of two runs differ.
use crate::why::gather::candidate::{Candidate, Route};
use crate::why::gather::edit::Edit;
use crate::why::gather::effect::{Effect, content};
use crate::why::gather::inputs::{ChangedInput, Use};
use crate::why::gather::log_reader::LogReader;
use crate::why::gather::problem::LIMIT_RANGES;
use crate::why::gather::runs::Reading;
use crate::why::gather::text::mentions;
use crate::why::gather::{chain, edit, inputs, ways_back};
use api::server_side_apply::difference::FieldPath;
use api::typed::admissionregistration_v1::{
    MutatingAdmissionPolicy, MutatingAdmissionPolicyBinding, MutatingWebhookConfiguration,
};
use api::typed::apps_v1::{DaemonSet, Deployment};
use api::typed::core_v1::{Namespace, ServiceAccount};
use model::object::Object;
use model::object::key::Key;
use model::revision::Revision;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use store::history::query::Scope;

/// A pod has this annotation if a LimitRange gave it a default.
const LIMIT_RANGER: [&str; 3] = ["metadata", "annotations", "kubernetes.io/limit-ranger"];

/// Two readings of one workload.
pub(crate) struct Comparison<'c> {
    pub(crate) old: &'c Reading,
    pub(crate) new: &'c Reading,
    /// A present pod that a repair must help, and whether it keeps running with its inputs.
    pub(crate) pod: &'c Arc<Object>,
    pub(crate) keeps_running: bool,
}

/// Returns a candidate for each change. Those that the pod's command names come first, and
/// then the newest.
pub(crate) fn candidates(
    log: LogReader<'_>,
    comparison: &Comparison<'_>,
    differences: &[ChangedInput],
    route: &Route,
) -> Vec<Candidate> {
    let Comparison { old, new, pod, keeps_running } = *comparison;
    let workload = log.workload_of(pod);
    let command = inputs::commands(&log.decode(&new.pod));
    let mut candidates: BTreeMap<Revision, Candidate> = BTreeMap::new();
    for difference in differences {
        let (found, follow_up) = match &difference.object {
            Some((key, used)) => {
                let edits =
                    edit::between(log, Scope::object(key), used.revision(old), used.revision(new));
                let needs_start =
                    *used == Use::PodStart || (keeps_running && old.start != new.start);
                let found = writers(log, edits, &difference.field.path, difference);
                (Vec::from_iter(found), needs_start.then(|| ways_back::restart(log, pod)).flatten())
            }
            None => match of_template(log, comparison, &workload, difference) {
                Some(found)
                    if [Deployment::RESOURCE, DaemonSet::RESOURCE]
                        .contains(&&*workload.key.resource) =>
                {
                    (vec![found], None)
                }
                Some(found) => (vec![found], ways_back::replace_pods(log, pod)),
                None => {
                    (of_admission(log, comparison, difference), ways_back::replace_pods(log, pod))
                }
            },
        };
        for (last, first) in found {
            let candidate = candidates.entry(last.revision()).or_insert_with(|| Candidate {
                reversals: Vec::new(),
                ..Candidate::new(last, route.clone())
            });
            candidate.follow_up = candidate.follow_up.take().or(follow_up.clone());
            candidate.reversals.push(first);
            candidate.inputs.push(difference.clone());
        }
    }
    let mut candidates: Vec<_> = candidates.into_values().rev().collect();
    candidates.sort_by_cached_key(|candidate| {
        let mut names = candidate.inputs.iter().flat_map(|input| &input.names);
        Reverse(names.any(|name| mentions(&command, name)))
    });
    candidates
}

/// Returns the edit that wrote the new value, and the one that replaced the old value.
fn writers(
    log: LogReader<'_>,
    mut edits: Vec<Edit>,
    path: &FieldPath,
    difference: &ChangedInput,
) -> Option<(Edit, Edit)> {
    edits.retain(|edit| edit.changes(path));
    let first = edits.iter().find(|edit| replaces_old_value(log, edit, path, difference));
    Some((edits.first()?.clone(), first.or(edits.last())?.clone()))
}

fn replaces_old_value(
    log: LogReader<'_>,
    edit: &Edit,
    path: &FieldPath,
    difference: &ChangedInput,
) -> bool {
    edit.old
        .as_ref()
        .is_some_and(|old| path.get(&content(log, old)) == difference.field.old.as_ref())
}

fn created(log: LogReader<'_>, reading: &Reading) -> Revision {
    chain::creation(log, &reading.pod).map_or(reading.pod_start, |change| change.event.revision)
}

fn of_template(
    log: LogReader<'_>,
    comparison: &Comparison<'_>,
    workload: &Object,
    difference: &ChangedInput,
) -> Option<(Edit, Edit)> {
    let Comparison { old, new, .. } = comparison;
    let template = api::kinds::strategy_of(&workload.key.resource).pod_template;
    let (Some(template), false) = (template, old.pod.uid == new.pod.uid) else {
        let edits =
            edit::between(log, Scope::object(&new.pod.key), old.pod.revision, new.pod.revision);
        return writers(log, edits, &difference.field.path, difference);
    };

    let path: FieldPath = format!("{template}.{}", difference.field.path).parse().ok()?;
    let mut edits =
        edit::between(log, Scope::object(&workload.key), Revision(0), created(log, new));
    // A pod of the old template may be younger than the new template.
    edits.retain(|edit| {
        edit.effect == Effect::Update
            && (edit.time() > old.pod.created || replaces_old_value(log, edit, &path, difference))
    });
    writers(log, edits, &path, difference)
}

/// The template has not changed, so admission has treated the two pods differently.
fn of_admission(
    log: LogReader<'_>,
    comparison: &Comparison<'_>,
    difference: &ChangedInput,
) -> Vec<(Edit, Edit)> {
    let Comparison { old, new, .. } = comparison;
    let namespace = &*new.pod.key.namespace;
    let path = difference.field.path.to_string();
    let account = new.pod.facet.field("spec.serviceAccountName").unwrap_or_default();
    let mutating = [
        MutatingAdmissionPolicy::RESOURCE,
        MutatingAdmissionPolicyBinding::RESOURCE,
        MutatingWebhookConfiguration::RESOURCE,
    ];

    let scopes =
        if path.contains("].resources") && log.decode_at(&new.pod, &LIMIT_RANGER).is_string() {
            vec![Scope::resource(LIMIT_RANGES, Some(namespace))]
        } else if path.contains("imagePullSecrets") {
            vec![Scope::object(&Key::new(ServiceAccount::RESOURCE, namespace, account))]
        } else {
            let mut scopes = mutating.map(|resource| Scope::resource(resource, None)).to_vec();
            if mutating.iter().any(|resource| log.list(resource, None).next().is_some()) {
                scopes.push(Scope::object(&Key::new(Namespace::RESOURCE, "", namespace)));
            }
            scopes
        };
    let [after, through] = [old, new].map(|reading| created(log, reading));
    let edits = scopes.into_iter().flat_map(|scope| edit::between(log, scope, after, through));
    let is_read = |edit: &Edit| {
        let unread = if &*edit.key().resource == Namespace::RESOURCE {
            "metadata.annotations"
        } else {
            "metadata"
        };
        !edit.changes_only(|path| path.starts_with(unread))
    };
    edits.filter(is_read).map(|edit| (edit.clone(), edit)).collect()
}
