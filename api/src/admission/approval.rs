//! Records which pods an administrator has written. Kubernetes has no such plug-in.
//!
//! A node with the runtime `fallback` runs pods with the rights of the user who has started it. So
//! it runs a command only if the pod, and each ConfigMap and Secret that the pod reads, has the
//! annotation [`APPROVED`]. The annotation means that only administrators have decided the
//! object's content, because these rules hold:
//!
//! - With the setting [`APPROVE_COMMANDS`], an object that an administrator creates is approved. An
//!   administrator can also approve one later. Any other change by an administrator leaves the
//!   annotation as it is, because that change may keep a tenant's command.
//! - In every cluster, an object loses the approval when anybody else creates it or changes its
//!   content. With the setting, the annotation then says `false`, so that an administrator's copy
//!   of the object does not approve it. An undo brings an approval back only with its content.
//! - An object that a controller creates has the approval of its owner, whatever the owner's
//!   template says. No new object is approved if one of its owners is not, because
//!   `kubectl create job --from` copies a tenant's template with its annotations.
use super::request::{AdmissionRequest, AdmissionResponse, Operation, Plugin};
use crate::authorization::AuthorizationAttributes;
use crate::kinds;
use crate::parts::settings::APPROVE_COMMANDS;
use crate::status::Status;
use crate::typed::apps_v1::{ControllerRevision, StatefulSet};
use crate::typed::core_v1::{ConfigMap, Node, Pod, Secret};
use crate::unstructured::{annotation, at, items, set, text, unset};
use model::object::Object;
use serde_json::Value;
use std::collections::BTreeMap;

/// The value `true` approves the object, and any other value does not.
pub const APPROVED: &str = "rutter.dev/approved";
/// The end of the `containerRuntimeVersion` of a node that runs only approved commands.
pub const FALLBACK_SUFFIX: &str = "+fallback";
/// The right that makes a user an administrator.
pub const EVERYTHING: AuthorizationAttributes<'static> = AuthorizationAttributes {
    verb: "*",
    group: "*",
    resource: "*",
    subresource: "",
    namespace: "",
    name: "",
    path: "",
    fields: &[],
};

/// For the requests of clients.
pub const PLUGIN: Plugin = Plugin { name: NAME, admit: Some(admit), validate: Some(validate) };
/// For the objects that controllers create.
pub const FOR_CONTROLLERS: Plugin =
    Plugin { name: NAME, admit: Some(admit_for_controller), validate: None };

const NAME: &str = "CommandApproval";
const PATH: [&str; 3] = ["metadata", "annotations", APPROVED];

#[must_use]
pub fn is_approved(object: &Value) -> bool {
    annotation(object, APPROVED) == "true"
}

/// Whether two versions of an object differ at most in their replicas and their status. Labels and
/// annotations count, because a container can read those of its pod. So do fields such as a
/// CronJob's schedule, because they decide when a command runs.
#[must_use]
pub fn has_same_content(old: &Value, new: &Value) -> bool {
    let is_same = |path: &str| at(old, path) == at(new, path);
    let others =
        ["/data", "/binaryData", "/stringData", "/metadata/labels", "/metadata/annotations"];
    spec_without_replicas(old).eq(spec_without_replicas(new)) && others.into_iter().all(is_same)
}

fn spec_without_replicas(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    let fields = object["spec"].as_object().into_iter().flatten();
    BTreeMap::from_iter(fields.filter(|(name, _)| *name != "replicas")).into_iter()
}

/// Marks an object as not approved, so that an administrator's write does not approve it.
pub fn deny(object: &mut Value) {
    set(object, &PATH, "false");
}

/// Whether the stored Node runs only approved commands.
#[must_use]
pub fn is_required_by(node: &Object) -> bool {
    let runtime = Node::FIELD.status().node_info().container_runtime_version().decode(node);
    runtime.as_str().is_some_and(|runtime| runtime.ends_with(FALLBACK_SUFFIX))
}

/// Gives an object that a controller has made from the template of `owner` the owner's approval.
pub fn inherit(object: &mut Value, owner: &Value) {
    match annotation(owner, APPROVED) {
        "" => unset(object, &PATH),
        value => set(object, &PATH, value),
    }
}

#[expect(clippy::unnecessary_wraps, reason = "every plug-in has this signature")]
fn admit(request: &AdmissionRequest<'_>, object: &mut Value) -> Result<(), Status> {
    if !applies_to(request) {
        return Ok(());
    }
    // A client that writes the whole object does not know the annotation.
    if annotation(object, APPROVED).is_empty() {
        match request.old {
            Some(old) => inherit(object, old),
            None if is_switched_on(request) => set(object, &PATH, "true"),
            None => {}
        }
    }
    if is_forged(request, object) || is_new_with_unapproved_owner(request, object) {
        withdraw(request, object);
    }
    Ok(())
}

fn is_new_with_unapproved_owner(request: &AdmissionRequest<'_>, object: &Value) -> bool {
    request.old.is_none()
        && items(&object["metadata"], "ownerReferences")
            .iter()
            .any(|reference| !is_approved_by_owner(request, object, reference))
}

/// A webhook may have changed the object after the mutating pass of the plug-ins.
fn validate(
    request: &AdmissionRequest<'_>,
    object: &Value,
    _: &mut AdmissionResponse,
) -> Result<(), Status> {
    if applies_to(request) && is_forged(request, object) {
        let detail = format!("only an administrator may write an object that has {APPROVED}");
        return Err(request.forbidden(object, &detail));
    }
    Ok(())
}

#[expect(clippy::unnecessary_wraps, reason = "every plug-in has this signature")]
fn admit_for_controller(request: &AdmissionRequest<'_>, object: &mut Value) -> Result<(), Status> {
    let is_workload = kinds::strategy(request.kind).pod_template.is_some();
    if request.operation != Operation::Create || !(is_workload || request.is_for(Pod::RESOURCE)) {
        return Ok(());
    }
    let is_approved = is_switched_on(request)
        && match items(&object["metadata"], "ownerReferences").first() {
            Some(reference) => is_approved_by_owner(request, object, reference),
            // Without an owner, a workload is one of Rutter's own, such as the ingress proxy.
            None => is_workload,
        };
    if is_approved {
        set(object, &PATH, "true");
    } else {
        withdraw(request, object);
    }
    Ok(())
}

fn is_approved_by_owner(request: &AdmissionRequest<'_>, object: &Value, reference: &Value) -> bool {
    let kind = kinds::builtin().iter().find(|kind| *kind.kind == *text(reference, "kind"));
    let read = |resource: &str, name: &str| request.cluster.get(resource, request.namespace, name);
    let Some(owner) = kind.and_then(|kind| read(&kind.resource, text(reference, "name"))) else {
        return false;
    };
    let value = owner.value();
    if owner.uid.to_string() != text(reference, "uid") || !is_approved(&value) {
        return false;
    }

    // A StatefulSet also makes pods from an earlier template, which a tenant may have written. A
    // revision that is not stored yet has the present template.
    if &*owner.key.resource == StatefulSet::RESOURCE {
        let name = text(&object["metadata"]["labels"], "controller-revision-hash");
        return read(ControllerRevision::RESOURCE, name).is_none_or(|revision| {
            at(&revision.value(), "/data/spec/template/spec") == at(&value, "/spec/template/spec")
        });
    }
    true
}

/// Whether the request stores an object that decides what a pod runs.
fn applies_to(request: &AdmissionRequest<'_>) -> bool {
    matches!(request.operation, Operation::Create | Operation::Update)
        && (matches!(
            &*request.kind.resource,
            Pod::RESOURCE | ConfigMap::RESOURCE | Secret::RESOURCE
        ) || kinds::strategy(request.kind).pod_template.is_some())
}

fn is_switched_on(request: &AdmissionRequest<'_>) -> bool {
    APPROVE_COMMANDS.read(request.cluster) == Some(true)
}

/// Whether `object` claims an approval that the request's user cannot give.
fn is_forged(request: &AdmissionRequest<'_>, object: &Value) -> bool {
    if !is_approved(object) || (request.may)(&EVERYTHING) {
        return false;
    }
    !request.old.is_some_and(|old| is_approved(old) && has_same_content(old, object))
}

fn withdraw(request: &AdmissionRequest<'_>, object: &mut Value) {
    if is_switched_on(request) {
        deny(object);
    } else {
        unset(object, &PATH);
    }
}

#[cfg(test)]
mod tests {
    use super::super::fake_cluster::{FakeCluster, kind};
    use super::*;
    use crate::user::UserInfo;
    use model::revision::Millis;
    use serde_json::json;

    /// Returns the annotation that is stored for a write of a ConfigMap.
    fn written(cluster: &FakeCluster, user: &str, old: Option<&Value>, mut new: Value) -> String {
        let request = AdmissionRequest {
            operation: if old.is_some() { Operation::Update } else { Operation::Create },
            kind: kind(ConfigMap::RESOURCE),
            subresource: "",
            namespace: "shop",
            name: "script",
            user: &UserInfo::new(user, &[]),
            from_loopback: false,
            now: Millis(0),
            dry_run: false,
            old,
            cluster,
            may: &|_| user == "admin",
        };
        let mut response = AdmissionResponse::default();
        let is_refused = validate(&request, &new, &mut response).is_err();
        admit(&request, &mut new).expect("it never refuses");
        assert!(!(is_refused && is_approved(&new)), "both passes agree");
        annotation(&new, APPROVED).to_owned()
    }

    #[test]
    fn only_the_content_of_administrators_is_approved() {
        let parts = json!({
            "metadata": {"namespace": "kube-system", "name": "parts"},
            "data": {"approve-commands": "true"},
        });
        let fallback = FakeCluster::default().with(ConfigMap::RESOURCE, &parts);
        let object = |approval: &str, script: &str| {
            let mut object = json!({"data": {"run": script}});
            if !approval.is_empty() {
                set(&mut object, &PATH, approval);
            }
            object
        };
        let owned = |approval: &str| {
            let mut object = object(approval, "a");
            let owner = json!({"kind": "CronJob", "name": "unapproved", "uid": "1"});
            object["metadata"]["ownerReferences"] = json!([owner]);
            object
        };
        // The last two columns are the results with the setting and without it.
        let table = [
            ("admin", None, object("", "a"), "true", ""),
            ("admin", None, object("false", "a"), "false", "false"),
            ("admin", Some(object("true", "a")), object("", "b"), "true", "true"),
            ("admin", Some(object("", "a")), object("", "b"), "", ""),
            ("admin", Some(object("false", "a")), object("true", "a"), "true", "true"),
            ("admin", None, owned(""), "false", ""),
            ("admin", None, owned("true"), "false", ""),
            ("admin", Some(owned("false")), owned("true"), "true", "true"),
            ("ann", None, object("", "a"), "false", ""),
            ("ann", None, object("true", "a"), "false", ""),
            ("ann", Some(object("false", "a")), object("true", "a"), "false", ""),
            ("ann", Some(object("true", "a")), object("true", "b"), "false", ""),
            ("ann", Some(object("true", "a")), object("true", "a"), "true", "true"),
        ];
        for (user, old, new, with, without) in table {
            let results = [&fallback, &FakeCluster::default()]
                .map(|cluster| written(cluster, user, old.as_ref(), new.clone()));
            assert_eq!(results, [with, without], "{user} writes {new} over {old:?}");
        }
    }
}
