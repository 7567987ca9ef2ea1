//! All that `undo` and `restore` know about single kinds, apart from volumes and Helm's records.
use crate::describe::{MANIFEST_RECORD_TYPE, NOISE};
use crate::moment::holds_marks;
use crate::past::Past;
use api::kinds::conditions;
use api::kinds::core::limit_range;
use api::kinds::core::node::JOIN_ANNOTATION;
use api::kinds::core::service::allocation::{self, ALLOCATOR_LABEL};
use api::kinds::core::service_account::{self, ACCOUNT_UID, ROOT_CA, TOKEN_SECRET};
use api::server_side_apply::difference::FieldPath;
use api::typed::apps_v1::StatefulSet;
use api::unstructured::{self, set, unset};
use api::volume_binding::objects::{
    BIND_COMPLETED, BOUND_BY_CONTROLLER, CLAIMS, PROVISIONED_BY, SELECTED_NODE, VOLUMES,
};
use model::object::Object;
use model::object::facet::Owner;
use model::object::key::Key;
use serde_json::Value;
use std::sync::Arc;
use store::history::query::Scope;
use store::view::View;

pub(super) const NAMESPACES: &str = "namespaces";
/// The uid of the deleted namespace from which this one was restored.
pub(super) const RESTORED_FROM: &[&str] = &["metadata", "annotations", "rutter.dev/restored-from"];
const DEFINITIONS: &str = "customresourcedefinitions.apiextensions.k8s.io";
const BOOTSTRAP_TOKEN: &str = "bootstrap.kubernetes.io/token";
const JOBS: &str = "jobs.batch";
const NODES: &str = "nodes";
const PODS: &str = "pods";
const REPLICA_SETS: &str = "replicasets.apps";
const SECRETS: &str = "secrets";
const SERVICES: &str = "services";

/// The objects of these resources restrict the writes to their namespace.
pub const NAMESPACE_LIMITS: [&str; 2] = [api::quota::RESOURCE, limit_range::STRATEGY.resource];
/// Controllers delete these objects all the time, so a search for lost dependents skips them.
pub(super) const OFTEN_DELETED: &[&str] = &[
    "events",
    "leases.coordination.k8s.io",
    "endpointslices.discovery.k8s.io",
    PODS,
    REPLICA_SETS,
];

/// The labels and annotations by which a tool marks the objects that it keeps as they are in Git.
const GITOPS_MARKS: [(&str, &str); 4] = [
    ("argocd.argoproj.io/tracking-id", "Argo CD"),
    ("argocd.argoproj.io/instance", "Argo CD"),
    ("kustomize.toolkit.fluxcd.io/name", "Flux"),
    ("helm.toolkit.fluxcd.io/name", "Flux"),
];

/// Whether this earlier version of an object may give access that was revoked since.
#[must_use]
pub fn gives_access(key: &Key, object: &Value) -> bool {
    let secret = api::typed::core_v1::Secret::new(object);
    match (&*key.resource, secret.r#type()) {
        (SECRETS, TOKEN_SECRET) => secret.data().get("token").is_some(),
        (SECRETS, BOOTSTRAP_TOKEN) => true,
        (resource, _) => resource.ends_with(".rbac.authorization.k8s.io"),
    }
}

/// Objects of a lower rank are written first.
pub(super) fn rank(resource: &str) -> u8 {
    match resource {
        NAMESPACES | DEFINITIONS => 0,
        "serviceaccounts" => 1,
        PODS
        | "rolebindings.rbac.authorization.k8s.io"
        | "clusterrolebindings.rbac.authorization.k8s.io" => 3,
        // A new quota has no usage yet, and a new webhook no server.
        "resourcequotas" => 4,
        _ if resource.ends_with(".admissionregistration.k8s.io") => 4,
        _ => 2,
    }
}

pub(super) fn plural(key: &Key) -> &str {
    key.resource.split('.').next().unwrap_or_default()
}

/// Whether the object records something, and is never taken back or brought back.
pub(super) fn is_record(object: &Object) -> bool {
    let (label, allocator) = ALLOCATOR_LABEL;
    match &*object.key.resource {
        "ipaddresses.networking.k8s.io" => object.facet.label(label) == Some(allocator),
        SECRETS => object.facet.field("type") == Some(MANIFEST_RECORD_TYPE),
        resource => NOISE.contains(&resource),
    }
}

/// Whether `undo` ignores the changes of this object.
pub(super) fn is_never_undone(object: &Object) -> bool {
    is_record(object) || holds_marks(&object.key)
}

/// Whether a reset leaves the object as it is. A provisioned volume follows its claim, and the
/// others belong to the machines, which do not go back.
pub(super) fn outlasts_reset(object: &Object) -> bool {
    match &*object.key.resource {
        "certificatesigningrequests.certificates.k8s.io"
        | "csinodes.storage.k8s.io"
        | "volumeattachments.storage.k8s.io" => true,
        VOLUMES => !object.value_at(&["metadata", "annotations", PROVISIONED_BY]).is_null(),
        SECRETS if object.facet.field("type") == Some(BOOTSTRAP_TOKEN) => true,
        _ => is_never_undone(object),
    }
}

/// Whether the object stands for a machine, which a reset neither adds nor removes.
pub(super) fn is_machine(key: &Key) -> bool {
    &*key.resource == NODES
}

pub(super) fn is_pod_of_workload(object: &Object) -> bool {
    &*object.key.resource == PODS && has_controller(object)
}

/// Whether the object can be deleted and made again without a loss of content, files or tokens.
pub(super) fn is_replaceable(key: &Key) -> bool {
    content(key).is_none() && !is_initial(key) && ![CLAIMS, VOLUMES].contains(&&*key.resource)
}

/// Whether the cluster itself removes this finalizer.
pub(super) fn is_own_finalizer(name: &str) -> bool {
    let domain = name.split('/').next().unwrap_or_default();
    let is_below = |own: &str| domain == own || domain.ends_with(&format!(".{own}"));
    ["orphan", "foregroundDeletion"].contains(&name)
        || ["kubernetes.io", "apiextensions.k8s.io", "rutter.dev"].into_iter().any(is_below)
}

/// Whether a controller makes such an object again when it is missing.
pub(super) fn is_made_anew(object: &Object) -> bool {
    match &*object.key.resource {
        // The role `admin` may not write ControllerRevisions.
        PODS | "controllerrevisions.apps" | "endpointslices.discovery.k8s.io" => {
            has_controller(object)
        }
        "endpoints" => object.facet.label("endpoints.kubernetes.io/managed-by").is_some(),
        "configmaps" => &*object.key.name == ROOT_CA,
        _ => false,
    }
}

/// Whether it is a ReplicaSet of a Deployment that exists. If it came back with its earlier number
/// of replicas, the Deployment would have too many pods.
pub(super) fn is_left_to_deployment(present: &View, object: &Object) -> bool {
    let exists = |name| {
        let deployment = present.get("deployments.apps", &object.key.namespace, name);
        deployment.is_some_and(|deployment| deployment.facet.deleting.is_none())
    };
    is_of_deployment(object) && object.facet.controller().is_some_and(|owner| exists(&owner.name))
}

pub(super) fn is_of_deployment(object: &Object) -> bool {
    &*object.key.resource == REPLICA_SETS && has_controller_of_kind(object, "Deployment")
}

/// Whether the cluster itself keeps the object's fields as they should be.
pub(super) fn is_maintained(object: &Object) -> bool {
    is_made_anew(object) || is_of_deployment(object) || holds_token(object)
}

/// Whether controllers add and remove the owners of such an object.
pub(super) fn is_adopted(key: &Key) -> bool {
    matches!(&*key.resource, PODS | REPLICA_SETS | CLAIMS | "controllerrevisions.apps")
}

/// Whether the object is a claim that has a volume.
pub(super) fn has_data(object: &Object) -> bool {
    &*object.key.resource == CLAIMS && object.facet.field("status.phase") == Some("Bound")
}

pub(super) fn is_unbound_claim(object: &Object) -> bool {
    &*object.key.resource == CLAIMS && !has_data(object)
}

/// Whether the object is the claim of an ephemeral volume, which is meant to end with its pod.
pub(super) fn is_ephemeral_claim(object: &Object) -> bool {
    let is_named_after = |pod: &Owner| object.key.name.starts_with(&format!("{}-", pod.name));
    &*object.key.resource == CLAIMS
        && has_controller_of_kind(object, "Pod")
        && object.facet.controller().is_some_and(is_named_after)
}

/// Whether an object with a `generateName` gets the same name each time.
pub(super) fn has_stable_name(object: &Object) -> bool {
    &*object.key.resource == PODS && has_controller_of_kind(object, "StatefulSet")
}

/// Whether Rutter derives the object from others.
pub(crate) fn is_derived(object: &Object) -> bool {
    is_record(object) || is_made_anew(object)
}

/// Whether each namespace has this object from its beginning.
pub(crate) fn is_initial(key: &Key) -> bool {
    matches!(
        (&*key.resource, &*key.name),
        ("serviceaccounts", service_account::DEFAULT) | ("configmaps", ROOT_CA)
    )
}

/// Whether the object has done its work, which it would repeat without its status.
pub(super) fn is_finished(object: &Object) -> bool {
    match &*object.key.resource {
        PODS => matches!(object.facet.field("status.phase"), Some("Succeeded" | "Failed")),
        JOBS => {
            let job = object.value();
            conditions::is_true(&job, "Complete") || conditions::is_true(&job, "Failed")
        }
        _ => false,
    }
}

/// For a kind whose spec is mostly immutable, returns the fields that can always be set back.
pub(super) fn mutable_fields(key: &Key) -> Option<Vec<FieldPath>> {
    let of_spec: &[&[&str]] = match &*key.resource {
        PODS => &[&["spec", "containers", "image"], &["spec", "initContainers", "image"]],
        JOBS => &[&["spec", "suspend"], &["spec", "parallelism"]],
        CLAIMS => &[],
        _ => return None,
    };
    let metadata: &[&[&str]] = &[&["metadata"]];
    Some(metadata.iter().chain(of_spec).map(|path| FieldPath::of(path)).collect())
}

/// Whether `earlier` is a bound claim whose namesake in `present` lacks its volume.
pub(super) fn is_replaced_claim(present: &View, earlier: &Object) -> bool {
    let volume = earlier.facet.field("spec.volumeName");
    has_data(earlier)
        && present
            .get_key(&earlier.key)
            .is_some_and(|now| now.facet.field("spec.volumeName") != volume)
}

/// The objects that are deleted with a namespace or a definition.
pub(super) fn content(key: &Key) -> Option<Scope> {
    match &*key.resource {
        NAMESPACES => Some(Scope::namespace(&key.name)),
        DEFINITIONS => Some(Scope::resource(&key.name, None)),
        _ => None,
    }
}

/// The fields that the cluster sets for one object, so that an earlier object's values do not fit.
pub(super) fn assigned(key: &Key) -> &'static [&'static [&'static str]] {
    match &*key.resource {
        NAMESPACES => &[RESTORED_FROM],
        SERVICES => &[&["spec", "clusterIP"], &["spec", "clusterIPs"]],
        PODS => &[&["spec", "nodeName"]],
        NODES => &[
            &["spec", "podCIDR"],
            &["spec", "podCIDRs"],
            &["metadata", "annotations", JOIN_ANNOTATION],
        ],
        CLAIMS => &[
            &["spec", "volumeName"],
            &["metadata", "annotations", BIND_COMPLETED],
            &["metadata", "annotations", BOUND_BY_CONTROLLER],
            &["metadata", "annotations", SELECTED_NODE],
        ],
        JOBS => &[
            &["spec", "selector", "matchLabels", "batch.kubernetes.io/controller-uid"],
            &["metadata", "labels", "batch.kubernetes.io/controller-uid"],
            &["metadata", "labels", "controller-uid"],
            &["spec", "template", "metadata", "labels", "batch.kubernetes.io/controller-uid"],
            &["spec", "template", "metadata", "labels", "controller-uid"],
        ],
        "deployments.apps" => &[&["metadata", "annotations", "deployment.kubernetes.io/revision"]],
        _ => &[],
    }
}

/// Copies the assigned fields from `present`.
pub(super) fn keep_assigned(key: &Key, present: &Value, object: &mut Value) {
    // The address `None` is the client's choice.
    let is_headless = |service: &Value| service["spec"]["clusterIP"] == "None";
    if &*key.resource == SERVICES && (is_headless(present) || is_headless(object)) {
        return;
    }
    for path in assigned(key) {
        copy(path, present, object);
    }
}

/// Copies the owners from `present`.
pub(super) fn keep_owners(present: &Value, object: &mut Value) {
    copy(&["metadata", "ownerReferences"], present, object);
}

/// Removes what belonged to the deleted `source` alone. Returns how the new object will differ.
pub(super) fn prepare_creation(present: &View, source: &Object, value: &mut Value) -> Vec<String> {
    let mut differences = Vec::new();
    match &*source.key.resource {
        SERVICES => {
            let taken = allocation::remove_taken(present, value).into_iter();
            differences.extend(taken.map(|what| format!("another service has its {what}")));
        }
        NAMESPACES => set(value, RESTORED_FROM, source.uid.to_string()),
        PODS => {
            unset(value, &["spec", "nodeName"]);
            unset(value, &["spec", "ephemeralContainers"]);
        }
        NODES => {
            // Another node may have the range by now.
            unset(value, &["spec", "podCIDR"]);
            unset(value, &["spec", "podCIDRs"]);
            differences.push(if present.recording().is_some() {
                "the kubelet on its machine must be restarted".into()
            } else {
                "its machine must join again with a new token of `rutter token --node`".into()
            });
        }
        JOBS if !unstructured::flag(value, "/spec/manualSelector") => {
            unset(value, &["spec", "selector"]);
            for label in ["batch.kubernetes.io/controller-uid", "controller-uid"] {
                unset(value, &["metadata", "labels", label]);
                unset(value, &["spec", "template", "metadata", "labels", label]);
            }
        }
        SECRETS if holds_token(source) => {
            unset(value, &["metadata", "annotations", ACCOUNT_UID]);
            unset(value, &["data"]);
            differences.push("it gets a new token".into());
        }
        _ => {}
    }
    if is_finished(source) {
        differences.push("it had finished, and runs again".into());
    }
    differences
}

/// Returns the tool that will undo a change of this object.
pub(crate) fn gitops_tool(object: &Object) -> Option<&'static str> {
    let annotations = object.value_at(&["metadata", "annotations"]);
    let has = |name: &str| object.facet.label(name).is_some() || annotations.get(name).is_some();
    GITOPS_MARKS.into_iter().find(|(name, _)| has(name)).map(|(_, tool)| tool)
}

pub(super) fn has_controller(object: &Object) -> bool {
    object.facet.controller().is_some()
}

pub(super) fn has_controller_of_kind(object: &Object, kind: &str) -> bool {
    object.facet.controller().is_some_and(|owner| *owner.kind == *kind)
}

fn copy(path: &[&str], from: &Value, to: &mut Value) {
    match path.iter().fold(from, |value, name| &value[*name]) {
        Value::Null => unset(to, path),
        value => set(to, path, value.clone()),
    }
}

fn holds_token(object: &Object) -> bool {
    &*object.key.resource == SECRETS && object.facet.field("type") == Some(TOKEN_SECRET)
}

/// Whether a StatefulSet gives a claim this name.
pub(super) fn has_template(past: Past<'_>, claim: &Key) -> bool {
    let Some((prefix, ordinal)) = claim.name.rsplit_once('-') else { return false };
    let names_claim = |owner: &Arc<Object>| {
        let Some(template) = prefix.strip_suffix(&format!("-{}", owner.key.name)) else {
            return false;
        };
        let value = owner.value();
        let mut templates = StatefulSet::new(&value).spec().volume_claim_templates().iter();
        owner.facet.deleting.is_none() && templates.any(|one| one.metadata().name() == template)
    };
    let mut sets = past.present.list(StatefulSet::RESOURCE, Some(&claim.namespace));
    ordinal.parse::<u64>().is_ok() && sets.any(names_claim)
}
